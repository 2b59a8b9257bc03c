"""The route of the change feed: its cursors, rights and errors."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

import msgspec

from api.access.identity.permissions import P, any_of
from api.access.limits import pacing, request_cost
from api.access.limits.defaults import CONSUMER_RETRY_MS
from api.base.change_ports import (
    START,
    TABLES,
    ChangeQuery,
    Changes,
    ChangesMissing,
    ChangesPruned,
    Cursor,
    CursorDiverged,
    Selection,
)
from api.base.errors import (
    CHANGES_HIDDEN,
    CHANGES_MISSING,
    CHANGES_PRUNED,
    CURSOR_DIVERGED,
    ApiError,
    Forbidden,
    Malformed,
    Unauthenticated,
    Unavailable,
)
from api.base.ports import OwnQueryLimit, QueryRefused, Requester, Scope, SettledScope
from api.base.schemas import big_integers
from api.base.schemas.changes import ChangesQuery
from api.operations.queries import history_pages
from api.rest.data import scope_of
from api.rest.route import Call, Result, Route, read
from api.transport.http.messages import unavailable
from node.exchange.machine import Machine
from node.views.exchange_identity import identity_of

NOW: Final = "now"
_CURSOR: Final = re.compile(r"([0-9]{1,18})-([0-9]{1,19})(?:-([0-9a-f]{12}))?(?:-r([0-9a-f]{1,4}))?")
# A cursor has a bit for each of these tables that its reader could see in full. Add new tables only at the end.
_RESTRICTED: Final = (
    "orders", "fills", "funds", "order_fees", "positions", "statements", "corrections", "accounts", "users",
    "conditionals", "notices",
)  # fmt: skip


async def changes(call: Call) -> Result:
    """List the changes after a cursor, in commit order: orders, fills, cash movements, statements and more.

    A page has whole log entries. Store its `cursor` in one transaction with its changes, and pass it as `after` in the
    next request. You then get every change exactly once, also across failovers. You see all accounts if your roles
    allow that, and otherwise your own.

    A cursor that cannot be continued gets `CHANGES_PRUNED`, `CHANGES_MISSING`, `CHANGES_HIDDEN` or `CURSOR_DIVERGED`.
    """
    query: ChangesQuery = call.query
    reader = _Reader(call)
    reader.select()
    rights = reader.rights
    _check_rights(query, rights)
    try:
        page = await _read(call, reader)
    except QueryRefused as refused:
        if refused.kind == "busy" and not isinstance(refused, OwnQueryLimit):
            refused.retry_ms = CONSUMER_RETRY_MS
        raise history_pages.error_of(call.context, refused, fixed=True) from None
    except CursorDiverged:
        raise _diverged(query.after) from None
    except ChangesPruned as pruned:
        raise _pruned(pruned) from None
    except ChangesMissing as missing:
        raise _missing(call, missing) from None
    request_cost.count(page.row_count)
    pieces = []
    for piece in page.pieces:
        if query.big_integers == "text":
            await pacing.pace()
        pieces.append(big_integers.rewritten(piece) if query.big_integers == "text" else piece)
    rows = msgspec.Raw(b"[%b]" % b",".join(pieces))
    cursor = _format_cursor(call.context.machine, page.last, rights)
    return Result({"changes": rows, "cursor": cursor, "has_more": page.has_more})


class _Reader:
    """The rows that a request asks for and may see. A waiting request checks them every second, so they are cached."""

    def __init__(self, call: Call) -> None:
        self.rights = 0  # the mask of the restricted tables that the caller sees in full
        self._call = call
        self._names = _tables(call.query.tables)
        self._access: object = None  # what the selection depends on
        self._selection: Selection = {}

    def select(self) -> Selection:
        """Return the rows that the caller may see now. Raises ApiError if the request may not go on."""
        call = self._call
        principal = call.principal
        if not principal.is_valid:  # also after a change of roles
            raise Unauthenticated("your token or API key was revoked during the request")
        if call.query.level == "stale":
            call.services.leadership.require_recent_leader()
        else:
            call.services.leadership.require()
        access = principal.permissions, list(principal.user.accounts)
        if access != self._access:
            scope = scope_of(call.context.machine, principal)
            self._selection = _selection(scope, self._names)
            self.rights = sum(1 << bit for bit, table in enumerate(_RESTRICTED) if scope.get(table, ()) is None)
            self._access = access
        return self._selection


def _check_rights(query: ChangesQuery, rights: int) -> None:
    """Raise ApiError if the cursor would pass over rows that its earlier reader could see, and the caller cannot."""
    match = _CURSOR.fullmatch(query.after)
    if match is None or match[4] is None or query.allow_gaps:
        return
    lost = int(match[4], 16) & ~rights
    wanted = _tables(query.tables) or TABLES
    hidden = [table for bit, table in enumerate(_RESTRICTED) if lost >> bit & 1 and table in wanted]
    if hidden:
        raise ApiError(
            CHANGES_HIDDEN,
            f"after: this cursor was read with the right to see all rows of {', '.join(hidden)}, which you lack. Go on "
            "with a key that has this right, or pass allow_gaps=true to go on without those rows",
            zh="请改用有权查看全部账户的密钥，或用 allow_gaps=true 跳过这些记录",
            details={"tables": hidden},
        )


async def _read(call: Call, reader: _Reader) -> Changes:
    parameters: ChangesQuery = call.query
    context = call.context
    principal = call.principal
    is_administrator = principal.may(request_cost.EXEMPT_PERMISSION)
    query = ChangeQuery(
        Requester(principal.user_id, routine=True, administrator=is_administrator, is_bulk=True),
        parameters.limit,
        parameters.wait_ms / 1000,
        skips_pruned=parameters.allow_gaps,
        skips_missing=parameters.allow_gaps and not context.monitoring.health.is_fetching_history(),
    )
    if parameters.after == NOW:
        return Changes([], 0, await context.history.changes.newest(query), has_more=False)
    after = _parse_cursor(context.machine, parameters.after)
    if parameters.level == "stale" and after[0] > context.machine.index:
        raise unavailable(f"this node has not applied log entry {after[0]} yet; ask the leader")
    feed = context.history.changes
    if not query.wait_s:
        return await feed.read(after, query, reader.select)
    waiting = context.history.waiting_consumers
    try:
        waiting.acquire(principal.user_id, administrator=is_administrator)
    except Unavailable:
        page = await feed.read(after, replace(query, wait_s=0), reader.select)
        if page.row_count or page.has_more:
            return page
        raise
    try:
        with call.services.in_flight.suspend(call.slot):
            return await feed.read(after, query, reader.select)
    finally:
        waiting.release(principal.user_id)


def _tables(text: str) -> list[str]:
    names = text.split(",") if text else []
    for name in names:
        if name not in TABLES:
            raise Malformed(f"tables: {name!r} is not in the feed; choose from {', '.join(TABLES)}")
    return names


def _selection(scope: Scope, names: list[str]) -> Selection:
    """Return the rows of the named tables, or of all, that are in a user's scope. Raises Forbidden."""
    selection: dict[str, list[str] | None] = {}
    for name in names or TABLES:
        if name in scope:
            accounts = scope[name]
            selection[name] = accounts.own if isinstance(accounts, SettledScope) else accounts
        elif names:
            raise Forbidden(f"tables: your roles do not allow {name!r}", zh=f"您的角色不能读取 {name}")
    return selection


def _format_cursor(machine: Machine, entry: Cursor, rights: int) -> str:
    """Format a cursor. A recording's clock repeats its times after a restore, so the cursor then has the identity."""
    index, time_ns = entry
    text = f"{index}-{time_ns}"
    if machine.playback.recorded_time and entry != START:
        text += f"-{identity_of(machine)}"
    if rights and machine.rules.cursors_have_rights:  # nodes of 0.20.0 reject this part
        text += f"-r{rights:x}"
    return text


def _parse_cursor(machine: Machine, cursor: str) -> Cursor:
    """Parse a cursor. Raises Malformed or CursorDiverged."""
    if not cursor:
        return START
    match = _CURSOR.fullmatch(cursor)
    if match is None:
        raise Malformed(f"after: {cursor!r} is not a cursor; give the `cursor` of your last page, `now`, or nothing")
    if match[3] not in (None, identity_of(machine)):
        raise CursorDiverged
    return int(match[1]), int(match[2])


def _diverged(cursor: str) -> ApiError:
    return ApiError(
        CURSOR_DIVERGED,
        f"after: this exchange has no entry {cursor}. It was restored or rolled back to an earlier state, or the "
        "cursor is from another exchange. Your copy may have changes that it lacks, so start a new "
        "copy without a cursor",
        zh="请不带游标从头建立新的副本",
    )


def _pruned(pruned: ChangesPruned) -> ApiError:
    return ApiError(
        CHANGES_PRUNED,
        f"{pruned.table} was pruned up to trading day {pruned.trading_day}, and the cursor is not past that day. Load "
        "the pruned days from their exported files, and pass allow_gaps=true until you have caught up",
        zh="请从导出的文件载入这些交易日，并用 allow_gaps=true 继续",
        details={"table": pruned.table, "trading_day": pruned.trading_day},
    )


def _missing(call: Call, missing: ChangesMissing) -> ApiError:
    is_fetching = call.context.monitoring.health.is_fetching_history()
    remedy = (
        "It is fetching them from another node, so try again"
        if is_fetching
        else "No running node has them. Start a node that does, or pass allow_gaps=true to go on without them"
    )
    return ApiError(
        CHANGES_MISSING,
        f"this node lacks rows of log entries {missing.first} to {missing.last}. {remedy}",
        zh="正在从其他节点获取，请稍后重试" if is_fetching else "请启动存有这些记录的节点，或用 allow_gaps=true 跳过",
        retry="after_ms",
        retry_after_ms=history_pages.FETCHING_RETRY_MS,
        details={"gaps": [[missing.first, missing.last]], "is_fetching": is_fetching},
        is_routine=True,
    )


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/data/changes", any_of(P.VIEW_OWN_ACCOUNT, P.VIEW_ALL_ACCOUNTS), changes, query=ChangesQuery),
)
