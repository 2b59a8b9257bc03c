"""Routes for the audit trail and for raw entries of the replicated log."""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from typing import Any, Final, Literal

from api.access.identity.permissions import P, any_of
from api.access.identity.redaction import describe_redacted
from api.base.errors import RECORD_NOT_FOUND, Malformed, NotServed, Refused
from api.base.schemas import trading as trading_schemas
from api.operations.queries import history_lists
from api.operations.queries import state as queries_state
from api.operations.queries.history_pages import gaps, match
from api.operations.responses.admin import owner_name
from api.operations.responses.audit import PUBLIC_ACTIONS, is_action, stored_actions
from api.rest.admin.instruments import warned
from api.rest.route import Call, Result, Route, read
from node.exchange import rejects
from node.exchange.commands import ADDED, SOURCE_LIMITS
from node.exchange.identity.users import User
from node.exchange.machine import Machine

VIEW: Final = any_of(P.VIEW_AUDIT_LOGS)
ENTRIES: Final = any_of(P.MANAGE_CLUSTER)
OWN_ORIGINS: Final = ("", ADDED, SOURCE_LIMITS)  # instead of a client's address
FAILED_LOGIN: Final = ("detail", history_lists.FAILED_LOGIN)
# A bust's subject is its instrument, so its two accounts are only in its details.
BUST_PARTIES: Final = {"extracted": [("detail", f'"{side}_account_id":"([^"]+)"') for side in ("buy", "sell")]}
SEARCHED_USERS_MAX: Final = 200
PLAUSIBLE_NS_MIN: Final = 10**17  # in 1973; today in seconds, milliseconds or microseconds is far less


class AuditQuery(trading_schemas.PastQuery, frozen=True, kw_only=True):
    """Audit trail filters."""

    # Only what this user (an id or a name) did, and what was done to them or to their accounts.
    user_id: trading_schemas.Text = ""
    account_id: trading_schemas.Text = ""  # Only records about this account.
    # Only records about this account, user, instrument or product. An instrument's records include those of its
    # product, and a product's those of all its months.
    subject: trading_schemas.Text = ""
    # Only this `action_name` or `action`, in any letter case, such as `ModifyProduct`, `SetRoles` or `AttemptLogin`.
    action: trading_schemas.Text = ""
    result: Literal["SUCCESS", "FAILED", ""] = ""  # Only executed requests, or only rejected ones and failed logins.
    # If false, only requests from a client's address. If true, only the rest, such as the listings and the simulated
    # history that the exchange adds by itself.
    automatic: bool | None = None
    # Only records by or about this user, account, instrument or product. If you may see users, a part of a user's
    # name or real name is enough.
    search: trading_schemas.Text = ""


def _market_subjects(machine: Machine, code: str) -> list[str]:
    """Return the ids of a product and all its months, or of an instrument and its product, or else nothing."""
    if contracts := queries_state.contracts_of(machine, code):
        products = dict.fromkeys(contract.product_key for contract in contracts)
        return [*products, *(contract.instrument_id for contract in contracts)]
    try:
        contract = queries_state.instrument(machine, code)
    except Refused:
        return []
    return [contract.instrument_id, contract.product_key]


def _filter_warnings(query: AuditQuery, total: int) -> Iterator[str]:
    """Yield a warning for each filter that probably does not mean what the caller thinks."""
    if query.action and not total and not is_action(query.action):
        names = {name.lower(): name for name in PUBLIC_ACTIONS}
        closest = difflib.get_close_matches(query.action.lower(), names, n=1)
        hint = f"; did you mean {names[closest[0]]}?" if closest else ""
        yield f"no record has the action {query.action!r}, and no command has that name{hint}"
    for name, time_ns in ("start_ns", query.start_ns), ("end_ns", query.end_ns):
        if 0 < time_ns < PLAUSIBLE_NS_MIN:
            yield f"{name} {time_ns} is before 1974; give nanoseconds, or a time such as 2026-11-23 09:00:00"


async def _user_subjects(call: Call, text: str) -> list[str]:
    """Expand a user name to the user's id and stored name, because only the record of a user's creation has the name.
    Return any other text unchanged.
    """
    user = None if text in call.context.machine.users else await call.services.names.find(text)
    return [text] if user is None else [text, user.user_id, user.username]


def _account_ids(machine: Machine, subjects: list[str]) -> list[str]:
    """Return the accounts of the users among `subjects`."""
    users = [machine.users[subject] for subject in subjects if subject in machine.users]
    return [account_id for user in users for account_id in user.accounts]


async def _search_subjects(call: Call, text: str) -> list[str]:
    """Return the ids and names that a search means.

    If the text is part of too many names, only the user or contract that it names exactly counts. Raises Malformed if
    there is none.
    """
    machine, scanner = call.context.machine, call.services.scanner
    subjects = [*await _user_subjects(call, text), *_market_subjects(machine, text)]
    if call.principal.may(P.VIEW_USERS):
        sought = text.casefold()

        def is_named(user: User) -> bool:
            names = user.username, user.real_name, *map(owner_name, user.accounts.values())
            return any(sought in name.casefold() for name in names)

        first_page = trading_schemas.ListQuery(page_size=SEARCHED_USERS_MAX)
        named = await scanner.page("users", scanner.users(), first_page, lambda user: user, is_named)
        if named["total"] <= SEARCHED_USERS_MAX:
            for user in named["users"]:
                subjects += user.user_id, user.username
        elif subjects == [text]:
            raise Malformed(
                f"search {text!r} matches more than {SEARCHED_USERS_MAX} users; give more of the name",
                zh=f"“{text}”匹配的用户超过 {SEARCHED_USERS_MAX} 个，请输入更完整的姓名",
            )
    return [*subjects, *_account_ids(machine, subjects)]


async def logs(call: Call) -> Result:
    """Search the audit trail, newest first. It records every change except orders, and every denied login or
    permission.
    """
    query: AuditQuery = call.query
    where = []
    user = await _user_subjects(call, query.user_id) if query.user_id else []
    if user:
        where.append(match(("actor", "subject"), *user, *_account_ids(call.context.machine, user)) | BUST_PARTIES)
    if query.account_id:
        where.append(match("subject", query.account_id) | BUST_PARTIES)
    if query.subject:
        subjects = await _user_subjects(call, query.subject)
        where.append(match("subject", *subjects, *_market_subjects(call.context.machine, query.subject)))
    if query.search:
        where.append(match(("actor", "subject"), *await _search_subjects(call, query.search)) | BUST_PARTIES)
    if query.action:
        where.append(match("action", *stored_actions(query.action), lowercase=True))
    if query.result:
        where.append(match("code", 0, negated=query.result != "SUCCESS") | {"unless": FAILED_LOGIN})
    if query.automatic is not None:
        where.append(match("origin", *OWN_ORIGINS, negated=not query.automatic))
    found = await history_lists.audit_records(call.context, query, where)
    if not found["total"]:  # checked only now, because a rejection may name a user or account that never existed
        queries_state.account_id(call.context.machine, query.account_id)
        if user and not any(name in call.context.machine.users for name in user):
            raise Refused(rejects.USER_NOT_FOUND, f"user_id {query.user_id!r}", zh=query.user_id)
    return warned(Result(found, headers=gaps(call.context)), *_filter_warnings(query, found["total"]))


async def one(call: Call) -> Result:
    """Get one audit record by its `log_id`."""
    requested = call.path["log_id"]
    index, _, seq = requested.partition("-")
    if all(part.isascii() and part.isdigit() and len(part) <= 18 for part in (index, seq)):
        where = [match("log_index", int(index)), match("seq", int(seq))]
        found = await history_lists.audit_records(call.context, trading_schemas.PastQuery(), where)
        if found["logs"]:
            return Result(found["logs"][0])
    raise NotServed(RECORD_NOT_FOUND, f"log_id {requested!r}", zh=requested)


async def entry(call: Call) -> Result:
    """Get an applied entry of the replicated log, decoded. Secrets such as password hashes are omitted."""
    requested = call.path["index"]
    context = call.context
    found = (
        context.replica.entry(int(requested))
        if requested.isascii() and requested.isdigit() and len(requested) <= 18
        else None
    )
    if found is None:
        status = context.replica.status()
        held = f"{context.node} only has log entries {status.first_index} to {status.applied_index}"
        raise NotServed(
            RECORD_NOT_FOUND,
            f"index {requested!r}: {held}",
            zh=f"本节点只保存第 {status.first_index} 至 {status.applied_index} 条日志",
        )
    digest = context.hub.digest_at(found.index)
    commands: list[dict[str, Any]] = []
    for raw in found.commands:
        name, fields = describe_redacted(raw)
        commands.append({"command": name, "fields": fields})
    members = None if found.members is None else [{"name": one.name, "voter": one.voter} for one in found.members]
    return Result(
        {
            "index": found.index,
            "term": found.term,
            "time_ns": found.time_ns,
            "state_hash": digest.hex() if digest is not None else None,
            "commands": commands,
            "members": members,
        }
    )


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/audit/logs", VIEW, logs, query=AuditQuery),
    read("/admin/audit/logs/<log_id>", VIEW, one),
    read("/admin/log/<index>", ENTRIES, entry),
)
