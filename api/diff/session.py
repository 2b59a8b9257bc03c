"""One DIFF connection: dispatches its requests and sends the patches that keep its data up to date.

Flow control uses a single credit. A connection starts with it, sending a frame of patches spends it, and `peek_message`
restores it. A client that is busy for an hour therefore gets all changes in one frame afterwards, and almost nothing is
queued in the meantime.

There is no idle timeout, because TqSdk does not answer pings while a strategy is computing. TCP keep-alive detects dead
peers.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

import msgspec
import trio

from api.access.identity import actions
from api.access.identity.tokens import REPORT_S
from api.access.limits import request_cost
from api.access.limits.pacing import pace
from api.access.tls import ClientStream, receive_in_turn
from api.base.errors import (
    OVERLOADED,
    TOO_MANY_REQUESTS,
    ApiError,
    ErrorBody,
    Internal,
    Malformed,
    Unauthenticated,
)
from api.base.frame_encoding import Encoding, Update
from api.base.timers import Timer
from api.diff import past_trades
from api.diff import requests as rq
from api.diff.account_requests import AccountRequests
from api.diff.codec import frame
from api.diff.errors import malformed
from api.diff.market_data.market import Market
from api.diff.notices import INFO, WARNING, Notices
from api.diff.orders import Orders
from api.diff.portfolio import Portfolio
from api.diff.push_scheduler import call_or_disconnect
from api.diff.shared_state import SharedState
from api.services.tickets import ProgramStart, program_start
from api.socket_backend.access import authorize
from api.socket_backend.publishing.state_changes import NOTICES
from api.socket_backend.queries import (
    Change,
    IsTokenValid,
    LogIn,
    MarkInUse,
    NodeEvents,
    OtherSessionCount,
    SessionClaim,
    UserEvents,
)
from api.socket_backend.values import Caller, LoginResult, PrivateEvents
from api.socket_backend.values import Portfolio as Now
from api.transport.sockets import closing
from api.transport.sockets.connection import BaseConnection
from qaexchange.bodies.events import NoticeEvent

log = logging.getLogger(__name__)

KEY_WATCH_S: Final = 60.0  # recheck API key expiry this often, in case the system clock is changed
# After a reconnect, TqSdk sends the orders that it queued while disconnected just before `req_login`, and then waits
# for them forever. So a few orders may wait briefly for the login.
EARLY_ORDERS_MAX: Final = 100
EARLY_ORDER_WAIT_S: Final = 1.0
# This goes with the market data, because after a reconnect TqSdk prints no notice of a trading login that fails.
RESTART_ADVICE: Final = (
    "TqAuth 令牌已失效（已过期、已撤销、角色已变更或交易所已从备份恢复）。"
    "TqKq 账户不再更新；从备份恢复后，其他账户即使登录成功，持仓也可能有误。请重新启动策略"
)
TRADES_MISSING: Final = (
    f"成交记录不完整：成交超过 {past_trades.TRADES_MAX} 笔，或历史记录暂时无法读取。"
    "资金和持仓不受影响；完整的成交请通过 REST 接口查询"
)
AT_ONCE_MAX: Final = 200  # a patch with more orders and trades than this is built in chunks


class Session:
    """Handles one client's WebSocket connection to the DIFF protocol. `serve` runs until the connection closes."""

    sockets: Final = 1

    def __init__(
        self,
        shared: SharedState,
        connection: BaseConnection[Encoding],
        caller: Caller | None,
        *,
        market: bool,
        trading: bool,
        start: ProgramStart | None = None,
        is_suspended: bool = False,
    ) -> None:
        """Create the session of one TqSdk client. `caller` is the user identified by the handshake's token, if any.

        `market` and `trading` say whether this endpoint offers market data and trading. `is_suspended` is True
        if the handshake's token does not work now, but may again.
        """
        self._shared = shared
        self._context = shared.context
        self._backend = shared.services.backend
        self._connection = connection
        self._handshake_caller = caller
        self._start = start
        self._has_ended_token = caller is None and start is not None and not is_suspended
        self._trading = trading
        self._trader: LoginResult | None = None
        self._name = shared.context.security.random_bytes(8).hex()
        self._credit = True
        self._updates_paused = False  # True while a background task prepares the next frame
        self._notices = Notices(self._name)
        self._refused: dict[str, Any] = {}  # unsent updates for orders that do not exist on the exchange
        self._margins: dict[str, dict[str, Any] | None] = {}  # unsent margin estimates, by order id
        self._early: list[dict[str, Any]] = []  # orders and cancels that wait for the login
        self._market = Market(shared, self) if market else None
        self._portfolio: Portfolio | None = None
        self._orders: Orders | None = None
        self._account_requests: AccountRequests | None = None
        self._nursery: trio.Nursery
        self._handlers: dict[str, tuple[type[rq.Pack] | None, Callable[[Any], None]]] = {
            "insert_order": (rq.InsertOrder, lambda pack: self._require_orders().insert(pack)),
            "cancel_order": (rq.CancelOrder, self._cancel),
            "pre_insert_order": (rq.InsertOrder, self._estimate_margin),
            "req_transfer": (rq.Transfer, lambda pack: self._require_account().transfer(pack)),
            "qry_settlement_info": (rq.SettlementInfo, lambda pack: self._require_account().settlement(pack)),
            "change_password": (rq.ChangePassword, lambda pack: self._require_account().password(pack)),
            "insert_condition_order": (rq.InsertConditionOrder, lambda pack: self._require_account().place(pack)),
            "cancel_condition_order": (rq.CancelOrder, lambda pack: self._require_account().cancel(pack)),
            "qry_condition_order": (None, self._send_conditionals),
            "subscribe_quote": (rq.SubscribeQuote, lambda pack: self._require_market().subscribe(pack)),
            "set_chart": (None, lambda pack: self._require_market().set_chart(pack)),
            "ins_query": (rq.InsQuery, lambda pack: self._require_market().ask(pack)),
        }

    # Lifecycle

    @property
    def user_id(self) -> str | None:
        if self._trader is not None:
            return self._trader.caller.user_id
        return self._handshake_caller.user_id if self._handshake_caller is not None else None

    @property
    def payer(self) -> str:
        """The key that this client's requests are rate-limited under: its user id, or its IP address if it is not
        logged in.
        """
        return self.user_id or self._connection.address

    async def serve(self) -> None:
        """Serve the connection until either side closes it."""
        connection = self._connection
        connection.keep_alive()
        self._backend.listen(NodeEvents(), self)
        use_reports = Timer(0, self._report_use, self.broken)
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                connection.outbox.start(nursery)
                if self._has_ended_token and self._market is not None:
                    self._notices.add(WARNING, 0, RESTART_ADVICE)
                if self._handshake_caller is not None and self._handshake_caller.key_id:
                    nursery.start_soon(self._close_on_key_expiry, self._handshake_caller)
                if self._trading and self._market is None:
                    connection.send_frame(frame({"aid": "rtn_brokers", "brokers": [self._context.cluster]}))
                self.tell()
                while payloads := await connection.receive(self._read):
                    for payload in payloads:
                        await self._handle_request(rq.read(payload))
                    self.tell()
                self._leave()
                await connection.finish()
                nursery.cancel_scope.cancel()
        finally:
            use_reports.cancel()
            connection.closing = True
            connection.outbox.close()
            self._leave()
            self._market, self._handlers = None, {}  # these form cycles, and a leader does not collect old ones

    def _leave(self) -> None:
        """Remove all of this DIFF connection's subscriptions and log it out."""
        self._backend.leave(NodeEvents(), self)
        if self._market is not None:
            self._market.close()
        self._log_out()

    def _log_out(self) -> None:
        if self._trader is None:
            return
        user_id = self._trader.caller.user_id
        self._shared.scheduler.clients.pop(self, None)
        self._backend.leave(SessionClaim(user_id, self._name), self)
        self._backend.leave(UserEvents(user_id), self)
        self._backend.leave(Change(NOTICES, user_id), self)
        self._trader = self._portfolio = self._orders = self._account_requests = None

    @property
    def user_ids(self) -> list[str]:
        return [one.user_id for one in (self._handshake_caller, self._trader and self._trader.caller) if one]

    def revoked(self, user_id: str) -> None:
        """Close the connection if its credentials have been revoked, for example by a password change."""
        for caller in (self._handshake_caller, self._trader.caller if self._trader is not None else None):
            if caller is not None and caller.user_id == user_id and not self._backend.ask(IsTokenValid(caller)):
                self._connection.close(closing.TOKEN_REVOKED)

    def leadership_lost(self) -> None:
        self._connection.close_soon(lambda: self._connection.close(closing.NOT_LEADER))

    def going_away(self) -> None:
        """Close the connection because the node is shutting down.

        Close code 1001 is avoided, because TqSdk treats it as its own close and does not log in again.
        """
        self._connection.close(closing.RESTARTING)

    def broken(self) -> None:
        self._connection.close(closing.INTERNAL)

    def taken_over(self) -> None:
        """Do nothing. This callback reports that another connection has claimed the same session name, which cannot
        happen here because DIFF session names are random.
        """

    # Requests from the client

    async def _read(self, stream: ClientStream, max_bytes: int, turn: Callable[[], Awaitable[None]]) -> bytes:
        read = partial(self._shared.peeks.read, self._peeked) if self._connection.between_messages else receive_in_turn
        return await read(stream, max_bytes, turn)

    def _peeked(self) -> None:
        self._credit = True
        call_or_disconnect(self, self.tell)

    async def _handle_request(self, pack: dict[str, Any] | None) -> None:
        """Handle one request from a DIFF client. An error is sent to the client as a notification, and the connection
        stays open.
        """
        if pack is None:
            return
        aid = pack["aid"]
        if aid == "peek_message":
            self._credit = True
            return
        if self._trader is None and aid in ("insert_order", "cancel_order") and len(self._early) < EARLY_ORDERS_MAX:
            if not self._early:
                self._nursery.start_soon(self._reject_without_login, self._early)
            self._early.append(pack)
            return
        early = []
        if aid == "req_login":
            early, self._early = self._early, []
        for request in (pack, *early):
            await self._dispatch(request)

    async def _reject_without_login(self, early: list[dict[str, Any]]) -> None:
        await trio.sleep(EARLY_ORDER_WAIT_S)
        if early is self._early:
            self._early = []
            for _ in early:
                self.notify_error(Unauthenticated(zh="请先发送 req_login 登录").body, "请求被拒绝")

    async def _dispatch(self, pack: dict[str, Any]) -> None:
        aid = pack["aid"]
        try:
            if aid == "req_login":
                await self._log_in(rq.convert(pack, rq.Login))
                return
            handler = self._handlers.get(aid)
            if handler is None:
                return
            if aid not in ("insert_order", "cancel_order"):
                self._shared.services.rates.socket_requests.take(self.payer)
                await self._context.replica.turn()  # yield, because one read can contain hundreds of requests
            kind, handle = handler
            request = rq.convert(pack, kind) if kind is not None else pack
            if isinstance(request, rq.SubscribeQuote):
                await self._require_market().prepare(request)
            handle(request)
        except msgspec.ValidationError as error:
            self.notify_error(Malformed(f"{aid}: {error}").body, "请求有误")
        except ApiError as error:
            self.notify_error(error.body, "请求被拒绝")
        except Exception:
            log.exception("DIFF request %s failed", aid)
            self.notify_error(Internal().body, "请求未完成")

    def _require_orders(self) -> Orders:
        if self._orders is None:
            raise Unauthenticated(zh="请先发送 req_login 登录")
        return self._orders

    def _require_account(self) -> AccountRequests:
        if self._account_requests is None:
            raise Unauthenticated(zh="请先发送 req_login 登录")
        return self._account_requests

    def _cancel(self, pack: rq.CancelOrder) -> None:
        self._require_orders().cancel(pack)
        if self._portfolio is not None:
            self._portfolio.recall(pack.order_id)

    def _estimate_margin(self, pack: rq.InsertOrder) -> None:
        self._margins[pack.order_id] = self._require_account().margin(pack)

    def _send_conditionals(self, _pack: Any) -> None:
        with request_cost.Meter(self._shared.services.rates.rows, self.payer, request_cost.ORDINARY_ROWS):
            self._require_account().conditionals()

    def send(self, data: bytes) -> None:
        """Send a WebSocket frame immediately, without waiting for the client to ask for an update (`peek_message`). Use
        this for direct replies, never for merge patches.
        """
        self._connection.send_frame(data)

    def run(self, work: Callable[..., Awaitable[None]], *args: Any) -> None:
        """Run `work` in a background task that is cancelled when the connection closes."""

        async def guarded() -> None:
            try:
                await work(*args)
            except Exception:
                log.exception("a background DIFF request failed")
                self.notify_error(Internal().body, "请求未完成")

        self._nursery.start_soon(guarded)

    def _require_market(self) -> Market:
        """Return the object that manages this client's market data subscriptions. Raises ApiError if this endpoint
        serves only trading, or if the client may not see market data.
        """
        if self._market is None:
            raise malformed("此地址仅用于交易，行情请连接 /ws/diff 或 /ws/diff/md")
        caller = self._trader.caller if self._trader is not None else self._handshake_caller
        if caller is None:
            if not self._context.settings.public_market_data:
                raise Unauthenticated(zh="查看行情需要登录，但 TqAuth 令牌缺失、已过期或已撤销，请重新启动策略")
        else:
            authorize(self._backend, caller, actions.VIEW_MARKET, "DIFF market data")
        return self._market

    async def _log_in(self, pack: rq.Login) -> None:
        services = self._shared.services
        await pace()
        try:
            services.rates.address_requests.take(self._connection.address)
            trader = await self._backend.do(LogIn(pack.user_name, pack.password, self._connection.address))
            if trader is None:  # clients reconnect automatically and log in again
                self._connection.close(closing.NOT_LEADER)
                return
            self._log_out()
            user_id = trader.caller.user_id
            most = self._context.settings.user_sockets_max
            if self._backend.ask(OtherSessionCount(user_id, self._name)) >= most:
                raise ApiError(TOO_MANY_REQUESTS, zh=f"{user_id} 在本节点的连接已达上限 {most} 个")
        except ApiError as error:
            self._reject_login(error.body)
            return
        if self._connection.closing:
            return
        self._trader = trader
        key = pack.user_name
        self._portfolio = Portfolio(key, self._backend, trader, self._start or program_start(pack.password))
        self._orders = Orders(
            services, trader, key, self._report_order, self.notify_error, self.broken, self._shared.copies
        )
        self._account_requests = AccountRequests(self._backend, trader, key, self, self._connection.address)
        self._report_use()
        if trader.caller.key_id:
            self._nursery.start_soon(self._close_on_key_expiry, trader.caller)
        self._backend.listen(SessionClaim(user_id, self._name), self)
        self._backend.listen(UserEvents(user_id), self)
        self._shared.scheduler.clients[self] = None
        self._notices.add(INFO, 0, f"登录成功: {trader.account_id}")
        self._backend.listen(Change(NOTICES, user_id), self)
        self._shared.scheduler.push_soon(self)

    def _reject_login(self, error: ErrorBody) -> None:
        """Report a failed login. If the same login may succeed later, close the connection, because clients log in
        again only on a new one.
        """
        if error.code == OVERLOADED.code:
            self._connection.close(closing.OVERLOADED)
            return
        self.notify_error(error, "登录失败")
        if error.retry != "no" or error.details.get("suspended"):
            self.tell()
            self._connection.close(closing.NOT_AUTHENTICATED)

    def _report_use(self) -> float:
        """Keep the logins of access tokens from idling out, and return the delay until the next report."""
        trading_caller = self._trader.caller if self._trader else None
        for caller in (self._handshake_caller, trading_caller):
            if caller is not None and caller.claims.is_access_token:
                self._backend.ask(MarkInUse(caller))
        return REPORT_S

    async def _close_on_key_expiry(self, caller: Caller) -> None:
        """Close the connection when the API key of its handshake or its login expires."""
        while caller is self._handshake_caller or (self._trader is not None and caller is self._trader.caller):
            left_s = caller.expires_s - self._context.clock.wall_ns() / 1e9
            if left_s <= 0:
                self._connection.close(closing.TOKEN_REVOKED)
                return
            await trio.sleep(min(left_s, KEY_WATCH_S))

    # Updates to the client

    def private(self, update: Update[PrivateEvents]) -> None:
        if self._portfolio is not None and self._portfolio.observe(update.fact.events) and self._credit:
            self._shared.scheduler.push_soon(self)

    def changed(self, update: Update[Any]) -> None:
        """Ignore an update about orders, risk or logins. A TqSdk (DIFF protocol) session never subscribes to these."""

    def noticed(self, notices: list[NoticeEvent]) -> None:
        for notice in notices:
            if self._trader is not None and notice.account_id == self._trader.account_id:
                self._notices.add_account_notice(notice)
                self._shared.scheduler.push_soon(self)

    def revalue(self) -> None:
        if self._credit and self._portfolio is not None and self._portfolio.revalue():
            self.tell()

    def _report_order(self, order_id: str, fields: dict[str, Any]) -> None:
        self._refused[order_id] = fields
        self._shared.scheduler.push_soon(self)

    def notify_error(self, error: ErrorBody, what: str) -> None:
        self._notices.notify_error(error, what)
        self._shared.scheduler.push_soon(self)

    def tell(self) -> None:
        """Send pending changes if the client has asked for them with `peek_message`.

        `trade` and `notify` go in separate elements, because the JavaScript client drops anything next to a `notify`.
        """
        if not self._credit or self._updates_paused or self._connection.gone:
            return
        alone = self._portfolio is None or (self._portfolio.up_to_date and not self._refused and not self._margins)
        if self._market is not None and alone and not self._notices:
            if self._market.up_to_date:
                return
            lone = self._market.single_quote_frame()
            if lone is not None:
                if lone:
                    self._credit = False
                    self._connection.send_frame(lone)
                return
        portfolio = self._portfolio
        if portfolio is not None and (rows := portfolio.rows_due()) > request_cost.ORDINARY_ROWS:
            if self._shared.in_debt(self.payer):
                self._run_with_updates_paused(partial(self._shared.services.rates.rows.cleared, self.payer))
                return
            self._shared.meter(self.payer).count(rows)
        if portfolio is None or (now := portfolio.look()) is None:
            self._send({})
        elif portfolio.needs_history or len(now.orders) + len(now.fills) > AT_ONCE_MAX:
            self._run_with_updates_paused(partial(self._send_in_turns, portfolio, now))
        else:
            self._send(portfolio.patch(now))

    def _run_with_updates_paused(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run `work` in the background, and send the client no updates until it finishes. The client's requests are
        still handled in the meantime.
        """

        async def made() -> None:
            try:
                await work()
            except Exception:
                log.exception("could not update a DIFF client; disconnecting it")
                self.broken()
            self._updates_paused = False
            self._shared.scheduler.push_soon(self)

        self._updates_paused = True
        self._nursery.start_soon(made)

    async def _send_in_turns(self, portfolio: Portfolio, now: Now) -> None:
        if portfolio.needs_history:
            charged = len(now.fills)
            now, is_whole = await portfolio.add_past_trades(now)
            self._shared.meter(self.payer).count(len(now.fills) - charged)
            if not is_whole:
                self._notices.add(WARNING, 0, TRADES_MISSING)
        account_patch = await portfolio.patch_in_turns(now)
        if self._portfolio is portfolio:  # otherwise the client has logged in again or disconnected
            self._send(account_patch)

    def _send(self, account_patch: dict[str, Any]) -> None:
        """Send the client one frame with all pending changes: the given account patch, market data and
        notifications.
        """
        data: list[dict[str, Any]] = []
        if self._portfolio is not None:
            if self._refused:
                account_patch["orders"] = self._refused | account_patch.get("orders", {})
                self._refused = {}
            if self._margins:
                account_patch["pre_insert_orders"], self._margins = self._margins, {}
            if account_patch:
                data.append({"trade": {self._portfolio.key: account_patch}})
        if self._market is not None:
            data += self._market.patches()
        if self._notices:
            data.append({"notify": self._notices.take()})
        if data:
            self._credit = False
            self._connection.send_frame(frame({"aid": "rtn_data", "data": data}))
