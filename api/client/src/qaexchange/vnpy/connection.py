"""The vn.py gateway's connection to the exchange, which logs in and runs in its own thread.

Requests from vn.py's threads are queued and run in order. The underlying client follows the leader: after a failover it
resends unanswered requests with the same ids and resumes private events where they stopped.
"""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import trio
from vnpy.event import Event
from vnpy.trader.event import EVENT_TICK
from vnpy.trader.gateway import BaseGateway
from vnpy.trader.object import BarData, HistoryRequest, OrderData, OrderRequest

from qaexchange.errors import ClientError, OutcomeUnknown, RateLimited, ServerError, Unavailable
from qaexchange.models import Instrument, Level
from qaexchange.rest import TrioClient
from qaexchange.vnpy import translation
from qaexchange.vnpy.bars import bars
from qaexchange.vnpy.blotter import Blotter, format_error, reject
from qaexchange.vnpy.contracts import Contracts
from qaexchange.vnpy.funds import Funds
from qaexchange.vnpy.quotes import Quotes
from qaexchange.vnpy.setting import Setting
from qaexchange.websocket.trading import TradingSocket
from qaexchange.websocket.wire import AccountEvent, NoticeEvent, OrderEvent, TickEvent, TradeEvent

LEAVE_S = 2.0  # time that `close` allows for queued requests to be sent
RETRY_S = 1.0
SUSPENDED_RETRY_S = 5.0  # longer, because the exchange audits each failed login
TEMPORARY = (Unavailable, OutcomeUnknown, RateLimited, ServerError)  # errors after which the gateway tries again

Job = Callable[[], Awaitable[object]]

log = logging.getLogger(__name__)


class Connection:
    """A thread-safe connection from the vn.py gateway to the exchange.

    `wanted` holds the subscribed instrument ids. The gateway owns it, so subscriptions carry over to the next
    connection.
    """

    def __init__(self, gateway: BaseGateway, setting: Setting, wanted: dict[str, None]) -> None:
        self.ready = False  # True once logged in and the initial state has been published
        self._gateway = gateway
        self._setting = setting
        self._wanted = wanted
        self._unsent: dict[str, OrderData] = {}
        self._ticks_sent = self._ticks_handled = 0  # each is written by one thread
        self._jobs, self._next = trio.open_memory_channel[Job](math.inf)
        self._scope = trio.CancelScope()
        self._begun = threading.Event()
        # A daemon thread lets the program exit even if the gateway was not closed.
        self._thread = threading.Thread(target=self._run, name=gateway.gateway_name, daemon=True)
        self._token: trio.lowlevel.TrioToken
        self._client: TrioClient
        self._blotter: Blotter
        self._funds: Funds
        self._quotes: Quotes
        self._nursery: trio.Nursery

    # Called from vn.py's threads

    @property
    def alive(self) -> bool:
        return self._thread.is_alive()

    def start(self) -> None:
        """Start connecting in the background. The result appears in vn.py's log."""
        self._thread.start()
        self._begun.wait()

    def send(self, order: OrderData, request: OrderRequest) -> None:
        self._unsent[order.orderid] = order
        if not self._post(partial(self._send, order, request)):
            self._reject_unsent()

    def cancel(self, orderid: str) -> None:
        self._post(lambda: self._blotter.cancel(orderid))

    def subscribe(self, instrument_id: str) -> None:
        self._post(partial(self._subscribe, instrument_id))

    def refresh(self) -> None:
        """Ask the connection's thread to fetch the account's funds and positions and pass them to vn.py."""
        self._post(self._ask_funds)

    def history(self, request: HistoryRequest) -> list[BarData]:
        """Fetch historical bars, blocking until they arrive.

        Raises ClientError, ValueError, or RuntimeError if the connection closes.
        """
        return trio.from_thread.run(bars, self._client, request, self._gateway.gateway_name, trio_token=self._token)

    def close(self) -> None:
        """Stop the connection and wait for its thread to exit."""
        if self.ready and self._post(self._leave):
            self._thread.join(LEAVE_S)
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._scope.cancel)
        self._thread.join(LEAVE_S)

    def _count_tick(self, event: Event) -> None:
        self._ticks_handled += event.data.gateway_name == self._gateway.gateway_name

    def _post(self, job: Job) -> bool:
        try:
            self._token.run_sync_soon(self._take, job)
        except trio.RunFinishedError:
            return False
        return True

    def _reject_unsent(self) -> None:
        with suppress(KeyError):  # raised when empty; safe if two threads run this at once
            while True:
                reject(self._gateway, self._unsent.popitem()[1], "the connection is closed")

    # Run in the connection's thread

    def _run(self) -> None:
        self._gateway.event_engine.register(EVENT_TICK, self._count_tick)
        try:
            trio.run(self._main)
        finally:
            self._gateway.event_engine.unregister(EVENT_TICK, self._count_tick)
            self.ready = False
            self._begun.set()
            self._reject_unsent()

    async def _main(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        self._begun.set()
        with self._scope:
            try:
                await self._keep_serving()
            except* (ClientError, ValueError) as group:
                self._log(f"Not connected: {format_error(_first(group))}")
            except* Exception as group:  # a bug in the gateway must not stop vn.py
                log.exception("the gateway failed")
                self._log(f"Not connected: {_first(group)!r}")
            finally:
                self.ready = False
                self._next.close()

    async def _keep_serving(self) -> None:
        """Run the connection, retrying for as long as the exchange is unavailable (for example, not yet started),
        the user is frozen, or the API key is suspended.
        """
        reported = False
        while True:
            pause_s = RETRY_S
            try:
                await self._serve()
            except* ClientError as group:
                if group.subgroup(_is_suspension) is not None:
                    pause_s = SUSPENDED_RETRY_S
                elif group.split(TEMPORARY)[1] is not None:
                    raise
                if self.ready or not reported:
                    self._log(f"Not connected, but still trying: {format_error(_first(group))}")
                self.ready, reported = False, True
                self._reject_unsent()
            await trio.sleep(pause_s)

    async def _serve(self) -> None:
        """Log in, pass the account's current state to vn.py, then pass on changes. Raises ClientError or ValueError."""
        gateway, setting = self._gateway, self._setting
        async with TrioClient(setting.urls) as client:
            self._client = client
            await client.login(setting.user, setting.password)
            account_id = setting.choose(await client.accounts()).account_id
            cluster = await client.cluster()
            members = [member["api_url"] for member in cluster["members"]]
            if client.route.current in members or not cluster.get("forwards"):  # otherwise the address is a proxy's
                for url in members:
                    client.route.learn(url)  # users often configure a single node, which may fail
            contracts = Contracts(client, gateway)
            instruments = await contracts.refresh()
            async with client.open_socket() as socket, trio.open_nursery() as nursery:
                self._nursery = nursery
                self._blotter = Blotter(client, socket, account_id, gateway, nursery)
                self._funds = Funds(
                    socket, account_id, gateway, self._blotter.recount_frozen, self._blotter.follow_position
                )
                self._quotes = Quotes(client, socket, self._publish_tick)
                self._quotes.backlog = lambda: self._ticks_sent - self._ticks_handled
                self._funds.include(await self._blotter.begin())
                await self._funds.refresh()
                self.ready = True
                self._log(f"Connected to {socket.url}: account {account_id}, {len(instruments)} contracts")
                for instrument_id in list(self._wanted):
                    await self._subscribe(instrument_id)
                nursery.start_soon(self._follow_events, socket, account_id)
                nursery.start_soon(self._follow_leader, socket)
                nursery.start_soon(self._follow_notices, socket, account_id)
                nursery.start_soon(self._blotter.watch_stops)
                nursery.start_soon(self._funds.run)
                nursery.start_soon(self._quotes.run)
                nursery.start_soon(contracts.run, self._quotes.update_terms)
                async for job in self._next:
                    await job()

    def _take(self, job: Job) -> None:
        with suppress(trio.BrokenResourceError):  # closed: orders are rejected, and other jobs are dropped
            self._jobs.send_nowait(job)

    async def _send(self, order: OrderData, request: OrderRequest) -> None:
        if self._unsent.pop(order.orderid, None) is not None:  # None: rejected while the connection was down
            await self._blotter.send(order, request)

    async def _ask_funds(self) -> None:
        self._funds.ask()

    async def _leave(self) -> None:
        self._scope.cancel()

    async def _subscribe(self, instrument_id: str) -> None:
        self._nursery.start_soon(self._follow_prices, instrument_id)

    async def _follow_prices(self, instrument_id: str) -> None:
        while True:
            try:
                return await self._quotes.follow(instrument_id)
            except Unavailable:
                continue  # timed out waiting for a leader; keep trying
            except ClientError as error:
                self._wanted.pop(instrument_id, None)
                return self._log(f"Cannot subscribe to {instrument_id}: {format_error(error)}")

    async def _follow_events(self, socket: TradingSocket, account_id: str) -> None:
        async for event in socket.events:
            if isinstance(event, TradeEvent | OrderEvent | AccountEvent):
                if event.account_id != account_id:
                    continue  # the stream covers all of the user's accounts
                if isinstance(event, TradeEvent):
                    self._blotter.trade(event)
                elif isinstance(event, OrderEvent):
                    self._blotter.order(event)
                else:
                    self._funds.tell(event, event.positions)
            else:
                await self._reload(self._blotter.begin)  # private events were lost

    async def _reload(self, publish: Callable[[], Awaitable[set[str]]]) -> None:
        """Retry `publish` until it succeeds, then pass vn.py the funds and the positions that it names."""
        while True:
            try:
                self._funds.include(await publish())
            except TEMPORARY:
                await trio.sleep(RETRY_S)
            else:
                return self._funds.ask()

    async def _follow_notices(self, socket: TradingSocket, account_id: str) -> None:
        """Write margin calls, liquidations and other notices about the account to vn.py's log."""
        while True:
            try:
                async for notice in await socket.subscribe("notices"):
                    if isinstance(notice, NoticeEvent) and notice.account_id == account_id:
                        time = f"{translation.moment(notice.time_ns):%Y-%m-%d %H:%M:%S}"
                        self._log(f"Notice of {time}: {notice.message} ({notice.message_zh})")
                        if notice.kind == "trade_busted":
                            await self._reload(self._blotter.reverse_busted)
                return
            except TEMPORARY:
                await trio.sleep(RETRY_S)

    async def _follow_leader(self, socket: TradingSocket) -> None:
        while True:
            await socket.wait_disconnected()
            self._log(f"Lost the connection to {socket.url}; looking for the leader")
            await socket.wait_connected()
            self._log(f"Connected to {socket.url}")
            self._funds.ask()

    def _publish_tick(self, day: TickEvent, bids: list[Level], asks: list[Level], terms: Instrument | None) -> None:
        self._ticks_sent += 1
        self._gateway.on_tick(translation.tick(day, bids, asks, terms, self._gateway.gateway_name))

    def _log(self, text: str) -> None:
        self._gateway.write_log(text)


def _is_suspension(error: BaseException) -> bool:
    return isinstance(error, ClientError) and bool(error.details.get("suspended"))


def _first(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the first exception in a possibly nested group."""
    first = group.exceptions[0]
    return _first(first) if isinstance(first, BaseExceptionGroup) else first
