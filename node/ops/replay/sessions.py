"""Logs in the users who replay a recorded day on a real cluster, and tracks which resting order each trade filled."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from typing import Final

import trio

from node.host.runtime import entropy
from node.ops.replay.accounts import AccountAllocator, ReplayUser
from node.ops.replay.errors import ReplayError
from node.ops.replay.instrument import INSTRUMENT_ID
from qaexchange import (
    CancelAll,
    ClientError,
    Forbidden,
    Reset,
    SocketSettings,
    Trade,
    TradeEvent,
    TradingSocket,
    TrioClient,
)

INIT_CASH: Final = 10_000_000_000  # the day's turnover is 400 million
CALL_TIMEOUT_S: Final = 30.0
MAKER_TIMEOUT_S: Final = 5.0  # time to wait for the maker's trade event before querying for it
TRADES_PAGE: Final = 200
TRADES_PAGES_MAX: Final = 4  # the wanted trade is a recent one


@dataclass(slots=True)
class UserSession:
    """One of a replay's users, with an open WebSocket. `accounts` holds the user's account ids, in the order of
    `player.accounts`.
    """

    player: ReplayUser
    client: TrioClient
    socket: TradingSocket
    accounts: list[str]


@dataclass(slots=True)
class MakerIndex:
    """Maps each trade id to the resting order that it filled, using the trade events that the orders' owners
    receive.
    """

    _orders: dict[str, str] = field(default_factory=dict)  # trade id -> order id
    _lot: trio.lowlevel.ParkingLot = field(default_factory=trio.lowlevel.ParkingLot)

    def learn(self, trade: Trade) -> None:
        if not trade.is_taker:
            self._orders[trade.trade_id] = trade.order_id
            self._lot.unpark_all()

    def known(self, trade_id: str) -> str | None:
        return self._orders.get(trade_id)

    async def wait(self, trade_id: str, timeout_s: float) -> str | None:
        """Wait for the event that tells which resting order a trade filled, and return that order. Return None on
        timeout.
        """
        with trio.move_on_after(timeout_s):
            while trade_id not in self._orders:
                await self._lot.park()
        return self._orders.get(trade_id)


class SessionGroup:
    """The logged-in sessions of all users who place the orders of a replayed trading day."""

    def __init__(self, actors: Sequence[UserSession]) -> None:
        self.sessions = actors
        self.makers = MakerIndex()
        self._account_ids = [account for session in actors for account in session.accounts]

    def account(self, number: int) -> str:
        """Return the exchange's account id for the replay's account with index `number`."""
        return self._account_ids[number]

    @property
    def reconnects(self) -> int:
        return sum(session.socket.reconnects for session in self.sessions)

    async def listen(self, session: UserSession) -> None:
        """Process one user's private events until its socket closes."""
        async for event in session.socket.events:
            if isinstance(event, TradeEvent):
                self.makers.learn(event)
            elif isinstance(event, Reset):
                await self._ask(session)  # the stream has a gap, so query the missed trades

    async def maker(self, trade_id: str) -> str | None:
        """Return the resting order that a trade filled, or None if neither pushed events nor queries reveal it."""
        known = self.makers.known(trade_id) or await self.makers.wait(trade_id, MAKER_TIMEOUT_S)
        if known is None:
            for session in self.sessions:
                await self._ask(session)
            known = self.makers.known(trade_id)
        return known

    async def _ask(self, session: UserSession) -> None:
        for account in session.accounts:
            for page in range(1, TRADES_PAGES_MAX + 1):
                found = await session.socket.query_trades(
                    account, page=page, page_size=TRADES_PAGE, timeout_s=CALL_TIMEOUT_S
                )
                for trade in found.items:
                    self.makers.learn(trade)
                if page * TRADES_PAGE >= found.total:
                    break

    async def clear(self) -> None:
        """Cancel all resting orders, best effort, so that the replay leaves an empty book."""
        for session in self.sessions:
            try:
                await session.socket.send_many(
                    [CancelAll(account, INSTRUMENT_ID) for account in session.accounts], timeout_s=CALL_TIMEOUT_S
                )
            except ClientError:
                return


@asynccontextmanager
async def open_sessions(
    urls: Sequence[str], allocator: AccountAllocator, trust: ssl.SSLContext | None = None
) -> AsyncIterator[SessionGroup]:
    """Register new users with funded accounts, and open a socket for each. Raises ReplayError.

    `trust` is the TLS context for nodes that serve HTTPS.
    """
    run = entropy.random_bytes(4).hex()
    async with AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(TrioClient(urls, timeout_s=CALL_TIMEOUT_S, ssl_context=trust))
            for _ in allocator.players
        ]
        accounts: list[list[str]] = [[] for _ in allocator.players]
        try:
            async with trio.open_nursery() as nursery:
                for player, client in zip(allocator.players, clients, strict=True):
                    nursery.start_soon(
                        _register_user, client, player, f"replay-{run}-{player.name}", accounts[player.number]
                    )
        except* Forbidden as group:
            raise ReplayError(
                f"the replay cannot fund its accounts ({group.exceptions[0]}); "
                "set self_service_funding = true under [accounts] in cluster.toml"
            ) from None
        except* ClientError as group:
            raise ReplayError(f"the accounts of the replay could not be opened: {group.exceptions[0]}") from None
        actors = []
        for player, client in zip(allocator.players, clients, strict=True):
            settings = SocketSettings(events=player.rests)  # takers' events are not needed
            socket = await stack.enter_async_context(client.open_socket(settings))
            actors.append(UserSession(player, client, socket, accounts[player.number]))
        yield SessionGroup(actors)


async def _register_user(client: TrioClient, player: ReplayUser, username: str, accounts: list[str]) -> None:
    password = entropy.random_password()
    await client.register(username, password)
    await client.login(username, password)
    for number in player.accounts:
        account = await client.open_account(f"{player.name}-{number}", init_cash=INIT_CASH)
        accounts.append(account.account_id)
