"""The front's listener. It starts a session for each connection, and the shared market when the first one needs it."""

from __future__ import annotations

import hmac
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from operator import countOf
from typing import Final

import trio

from api.access.identity.client_address import address_key
from api.ctp.errors import SetupError
from api.ctp.front import frames
from api.ctp.front.frames import Greeting, Malformed
from api.ctp.front.link import Link
from api.ctp.front.market import Market
from api.ctp.front.market_data import MarketDataSession
from api.ctp.front.session import Session
from api.ctp.front.settings import FrontSettings
from api.ctp.front.ticks import Ticks
from api.ctp.front.trader import TraderSession
from api.ctp.interface.abi import abi_of
from qaexchange import ClientError, SocketSettings, TrioClient

log = logging.getLogger(__name__)

CONNECTIONS_MAX: Final = 900  # a program has two
ANONYMOUS_MAX: Final = 400  # connections from one address that have given no password, as those for market data
FILES_NEEDED: Final = 4 * CONNECTIONS_MAX + 1_024  # a trading session also has connections to the nodes
GREETING_S: Final = 5.0
LOGIN_S: Final = 60.0
RETRY_S: Final = 1.0
KEEP_ALIVE_S: Final = 30.0  # half of the shortest idle timeout


class Front:
    """Serves CTP programs until cancelled.

    `client` reads the contracts and market data for all of them. It must be logged in, or `log_in` must do that.
    """

    def __init__(
        self,
        client: TrioClient,
        settings: FrontSettings,
        log_in: Callable[[TrioClient], Awaitable[object]] | None = None,
    ) -> None:
        self._client = client
        self._settings = settings
        self._log_in = log_in
        self._connections = 0
        self._anonymous: dict[trio.SocketStream, str] = {}  # with the keys of their addresses
        self._today: tuple[Market, Ticks] | None = None
        self._problem = ""  # why there is no market
        self._wanted = trio.Event()
        self._tried = trio.Event()

    async def serve(self, listeners: list[trio.SocketListener]) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_market)
            nursery.start_soon(self._stay_logged_in)
            await trio.serve_listeners(self._serve_connection, listeners)

    # Connections

    async def _serve_connection(self, stream: trio.SocketStream) -> None:
        try:
            peer = stream.socket.getpeername()[0]
        except OSError:  # it has disconnected already
            return
        key = address_key(peer)
        if self._connections >= CONNECTIONS_MAX or countOf(self._anonymous.values(), key) >= ANONYMOUS_MAX:
            return
        self._connections += 1
        self._anonymous[stream] = key
        forget = partial(self._anonymous.pop, stream, None)
        try:
            async with self._client_for(peer) as client, trio.open_nursery() as nursery:
                link = Link(stream, nursery.cancel_scope)
                link.scope.deadline = trio.current_time() + LOGIN_S
                nursery.start_soon(link.keep_sending)
                await self._converse(link, self._client if self._settings.secret else client, nursery, forget)
                nursery.cancel_scope.cancel()
        except* trio.BrokenResourceError, trio.TooSlowError:
            pass
        except* Malformed as group:
            log.warning("closed the connection of a CTP program: %s", _first(group))
        except* ClientError as group:
            log.warning("closing the connection of a CTP program: %s", _first(group))
            await trio.sleep(RETRY_S)  # the program logs in again at once
        except* Exception:
            log.exception("a CTP session failed")
        finally:
            self._connections -= 1
            forget()

    def _client_for(self, peer: str) -> TrioClient:
        """Return a client for one program. Nodes on this machine can tell the programs' computers apart."""
        own, alias = self._client, self._settings.alias
        is_local = all("//127.0.0.1:" in url for url in (*own.route.urls, own.leader_url))
        source = alias(peer) if alias and is_local and ":" not in peer else None
        return TrioClient(own.route.urls, ssl_context=own.ssl_context, local_address=source)

    async def _converse(
        self, link: Link, client: TrioClient, nursery: trio.Nursery, authenticated: Callable[[], object]
    ) -> None:
        with trio.fail_after(GREETING_S):
            greeting = await link.greeting()
        try:
            market, ticks = await self._admit(link, greeting)
        except SetupError as error:
            link.send(frames.call(frames.REFUSED, str(error).encode()[:1000]))
            return await link.flush()
        session: Session
        if greeting.side == "Md":
            session = MarketDataSession(link, market, ticks)
        else:
            client.route.follow(self._client.leader_url)
            session = TraderSession(link, market, client, nursery, greeting, self._settings, authenticated)
        nursery.start_soon(_close_after, market, session)
        await session.serve()

    async def _admit(self, link: Link, greeting: Greeting) -> tuple[Market, Ticks]:
        """Accept a connection once the exchange answers. Raises SetupError."""
        if self._settings.secret and not hmac.compare_digest(greeting.secret.encode(), self._settings.secret.encode()):
            raise SetupError("this CTP front serves only the program that `qaexchange ctp run` started")
        abi = abi_of(greeting.version, greeting.side)
        if self._today is None:
            self._wanted.set()
            await self._tried.wait()
        if self._today is None:
            raise SetupError(f"the CTP front cannot use the exchange: {self._problem}")
        link.accept(abi, greeting.side, strict=self._settings.strict)
        return self._today

    # The shared market

    async def _keep_market(self) -> None:
        while True:
            await self._wanted.wait()
            try:
                await self._follow_day()
            except* Exception as group:
                error = _first(group)
                if str(error) != self._problem:
                    trace = None if isinstance(error, ClientError) else error
                    log.warning("the CTP front cannot use the exchange: %s", error, exc_info=trace)
                if isinstance(error, ClientError) and error.details.get("deleted"):
                    self._client.session.token = None  # so that `log_in` finds another user
                self._problem = str(error)
                self._announce(None)
                await trio.sleep(RETRY_S)

    async def _follow_day(self) -> None:
        """Serve one trading day. Its end closes all connections, as at a broker, so that programs log in again."""
        if self._log_in is not None and self._client.token is None:
            await self._log_in(self._client)
        market = Market(self._client)
        await market.load()
        async with self._client.open_socket(SocketSettings(events=False)) as socket, trio.open_nursery() as nursery:
            self._problem = ""
            ticks = Ticks(market, socket, nursery, strict=self._settings.strict)
            self._announce((market, ticks))
            try:
                await market.follow()
                await ticks.end_day()
            finally:
                self._today = None
                market.ended.set()
            nursery.cancel_scope.cancel()

    def _announce(self, today: tuple[Market, Ticks] | None) -> None:
        self._tried.set()
        self._today, self._wanted, self._tried = today, trio.Event(), trio.Event()

    async def _stay_logged_in(self) -> None:
        """Use the client while no program does, because the login of an unused client expires."""
        while self._log_in is None:
            if self._today is None:
                with suppress(ClientError):
                    await self._client.me()
            await trio.sleep(KEEP_ALIVE_S)


async def _close_after(market: Market, session: Session) -> None:
    await market.ended.wait()
    await session.close()


def _first(group: BaseException) -> BaseException:
    return _first(group.exceptions[0]) if isinstance(group, BaseExceptionGroup) else group
