"""The demo traders of `qaexchange up`: bots that trade at random through the public API.

Each trader is a separate user (demo1, demo2, …) with one account and one trading socket, which follows the leader. It
joins the queues of the simulated market, takes liquidity, cancels orders, and prefers closing positions to growing
them. Without a simulated market, it quotes around the reference price. The random seed determines decisions but not
fills, so two runs are similar but not identical.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import os
import random
import ssl
from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Final, Literal

import msgspec
import trio

from node.host.config.loader import ClusterConfig, DemoConfig
from node.host.errors import SecretsError
from node.host.runtime import entropy, json_files
from node.host.security import client_tls
from node.ops.local import own_users
from qaexchange import (
    AccountEvent,
    BookMirror,
    ClientError,
    Direction,
    Instrument,
    Level,
    NewOrder,
    NotFound,
    Offset,
    OrderEvent,
    OutcomeUnknown,
    Position,
    Rejected,
    Reset,
    TimeCondition,
    TradingSocket,
    TrioClient,
    Unavailable,
)
from storage import system

CASH: Final = Decimal(10_000_000)  # initial balance, and the amount of each top-up
CASH_LOW: Final = Decimal(2_000_000)  # available funds below which an account is topped up
INSTRUMENTS_MAX: Final = 4  # instruments traded at a time
REPLAY_EXCHANGE: Final = "SIM"  # skipped, because `qaexchange replay` needs an empty book
ORDERS_LIVE_MAX: Final = 6  # per trader and instrument
LOTS_HELD_MAX: Final = 4  # closable lots per instrument and side, above which a trader reduces its position
LOTS_PER_ORDER_MAX: Final = 3
TICKS_AROUND: Final = 6  # maximum distance of a quote from the trader's fair price
TICKS_OF_DRIFT: Final = 40  # maximum distance of the fair price from the reference price
TICKS_FAR: Final = 100  # traders neither take nor join a quote that is further from the last price
LOG_IN_S: Final = 60.0  # all traders hash their passwords at once, which is slow on a busy machine
LATENCIES_KEPT: Final = 2_048
RATE_WINDOW_S: Final = 10.0
PAUSE_AFTER_ERROR_S: Final = 1.0
REFRESH_S: Final = 60.0  # interval for refreshing the instruments, since contracts expire
PAGE_SIZE: Final = 200
CANCEL_SHARE: Final = 0.25  # probability of cancelling while orders are live
TAKE_SHARE: Final = 0.3  # probability that an order takes liquidity
GENERATED_TAKE_SHARE: Final = 0.05  # the same in a simulated market, whose books the traders should not empty
GENERATED_WAIT_S: Final = 60.0  # a contract that has traded gets no history, so traders wait for the generator
GENERATED_POLL_S: Final = 0.25
POLLED_MAX: Final = 8  # main contracts that show whether the generated market has started
REDUCE_SHARE: Final = 0.75  # probability of reducing a position above LOTS_HELD_MAX
CLOSE_SHARE: Final = 0.5  # probability of closing a smaller position
INSUFFICIENT_FUNDS: Final = 1001
CLOSED_BY_DAY: Final = frozenset({"SHFE", "INE"})  # exchanges where today's lots need CLOSETODAY (RULES.md, close-lots)


class _DemoFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    secret: str


@dataclass(slots=True)
class DemoStats:
    """Combined statistics of all demo traders, in bounded memory."""

    acknowledged: int = 0  # orders and cancels that the exchange accepted
    rejected: int = 0  # rejected by the exchange, which is normal in trading
    errors: int = 0  # other failures: timeout, no leader, lost connection
    reconnects: int = 0
    trading: int = 0  # traders with an account and an open socket
    last_error: str = ""
    latencies_s: deque[float] = field(default_factory=lambda: deque(maxlen=LATENCIES_KEPT))
    acknowledged_at_s: deque[float] = field(default_factory=lambda: deque(maxlen=LATENCIES_KEPT))
    failing: dict[str, str] = field(default_factory=dict)  # each trader's error, until the exchange answers it again

    def note(self, now_s: float, latency_s: float) -> None:
        self.acknowledged += 1
        self.latencies_s.append(latency_s)
        self.acknowledged_at_s.append(now_s)

    def rate(self, now_s: float) -> float:
        """Return acknowledgements per second over the last `RATE_WINDOW_S`."""
        times = self.acknowledged_at_s
        recent = sum(at > now_s - RATE_WINDOW_S for at in times)
        full = len(times) == times.maxlen and recent == len(times)
        return recent / (max(now_s - times[0], 1e-3) if full else RATE_WINDOW_S)

    def latency_ms(self, quantile: float) -> float | None:
        """Return a quantile of the recent acknowledgement latencies in ms, or None if there are none."""
        if not self.latencies_s:
            return None
        ordered = sorted(self.latencies_s)
        return 1000 * ordered[min(len(ordered) - 1, int(quantile * len(ordered)))]


class DemoTraders:
    """The demo traders of one cluster, and their status lines for `qaexchange up`."""

    def __init__(self, config: ClusterConfig, *, generated: bool = False) -> None:
        """Set up the demo trading bots. If `generated` is true, they wait for the simulated market to start before
        placing orders.
        """
        self._config = config
        self._generated = generated
        self.figures = DemoStats()

    async def run(self) -> None:
        """Trade until cancelled. Raises SecretsError if the traders' secret file is unusable."""
        config = self._config
        await run_demo(
            [node.api_url for node in config.nodes],
            config.demo,
            demo_secret(config.secrets_dir / "demo.json"),
            self.figures,
            rng=random.Random(config.demo.seed),  # noqa: S311 (a seeded demo)
            ssl_context=client_tls.trust(config),
            generated=self._generated,
            preferred=lambda: own_contracts(config, date.today()),
            config=config,
        )

    def lines(self) -> list[str]:
        """Return the status lines to display."""
        stats = self.figures
        p50, p99 = stats.latency_ms(0.5), stats.latency_ms(0.99)
        latency = "" if p50 is None or p99 is None else f", acknowledged in {p50:.1f} ms (p50), {p99:.1f} ms (p99)"
        text = (
            f"demo traders: {stats.trading} trading, {stats.rate(trio.current_time()):.1f} orders/s{latency}; "
            f"{stats.acknowledged} acknowledged, {stats.rejected} rejected, {stats.errors} errors, "
            f"{stats.reconnects} reconnects"
        )
        error = next(reversed(stats.failing.values()), "")
        return [text, f"last error: {error}"] if error else [text]


def own_contracts(config: ClusterConfig, today: date) -> set[str]:
    """Return the contracts that `cluster.toml` lists without `[products]`.

    The traders prefer these, because a script may create one of the others only as long as nobody has traded it.
    """
    return {one.instrument_id for one in config.instruments} | {
        f"{table.exchange}.{month.code(table.exchange, table.product)}"
        for table in config.contracts
        for month in table.traded(today, config.holidays)
    }


def demo_secret(path: Path) -> bytes:
    """Load or create the per-cluster secret from which the traders' passwords are derived (mode 0600).

    Raises SecretsError.
    """
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        try:
            return json_files.decode(path.read_bytes(), _DemoFile).secret.encode()
        except json_files.LaterFile as error:
            raise SecretsError(f"{path}: {error}") from None
        except (OSError, msgspec.DecodeError, UnicodeDecodeError) as error:
            raise SecretsError(f"{path}: cannot be used: {error}; remove it with the cluster's data") from None
    except OSError as error:
        raise SecretsError(f"{path}: cannot be created: {error.strerror or error}") from error
    made = _DemoFile(secret=entropy.random_bytes(32).hex())
    with os.fdopen(descriptor, "wb") as file:
        file.write(msgspec.json.encode(made) + b"\n")
        file.flush()
        system.os.fsync(file.fileno())
    return made.secret.encode()


def password_of(secret: bytes, username: str) -> str:
    """Derive a trader's password, which is stable across restarts and unique to this cluster."""
    return base64.urlsafe_b64encode(hmac.digest(secret, username.encode(), hashlib.sha256))[:32].decode()


async def run_demo(
    urls: Sequence[str],
    settings: DemoConfig,
    secret: bytes,
    figures: DemoStats,
    *,
    rng: random.Random,
    ssl_context: ssl.SSLContext | None = None,
    generated: bool = False,
    preferred: Callable[[], Collection[str]] = tuple,
    config: ClusterConfig | None = None,
) -> None:
    """Run the demo trading bots until cancelled: `settings.traders` bots that together send
    `settings.orders_per_second`.

    Each bot registers unless its user exists, then logs in. After any cluster error, it counts the error and starts
    over. If `generated` is true, it first waits for the simulated market to start. It trades main contracts: those
    that `preferred` returns, if there are any. With `config`, it can register where registration is closed.
    """
    if not settings.traders:
        return
    period_s = settings.traders / settings.orders_per_second
    wait_until = trio.current_time() + (GENERATED_WAIT_S if generated else 0)
    async with trio.open_nursery() as nursery:
        for number in range(1, settings.traders + 1):
            name = f"demo{number}"
            own = random.Random(rng.getrandbits(64))  # noqa: S311
            trader = _Trader(
                urls, name, password_of(secret, name), period_s, figures, own, ssl_context, preferred, config
            )
            nursery.start_soon(trader.run, wait_until)


@dataclass(slots=True)
class _Market:
    """One demo trading bot's state for one instrument: its order book, live orders and position."""

    instrument: Instrument
    reference: Decimal
    book: BookMirror
    drift: int = 0  # offset of the trader's fair price from the reference price, in ticks
    live: dict[str, None] = field(default_factory=dict)  # ids of its live orders, oldest first
    held: Position | None = None

    def near(self, level: Level | None) -> Level | None:
        """Return a level of the book, unless it is far from the last price."""
        last_price = self.book.last_price or self.reference
        if level is None or abs(level.price - last_price) > TICKS_FAR * self.instrument.price_tick:
            return None
        return level


class _Trader:
    def __init__(
        self,
        urls: Sequence[str],
        name: str,
        password: str,
        period_s: float,
        figures: DemoStats,
        rng: random.Random,
        ssl_context: ssl.SSLContext | None,
        preferred: Callable[[], Collection[str]] = tuple,
        config: ClusterConfig | None = None,
    ) -> None:
        self._config = config
        self._preferred = preferred
        self._urls = urls
        self._ssl_context = ssl_context
        self._name = name
        self._password = password
        self._period_s = period_s
        self._stats = figures
        self._rng = rng
        self._account_id = ""
        self._markets: dict[str, _Market] = {}

    # Session

    async def run(self, wait_until: float) -> None:
        while True:
            try:
                rng = random.Random(self._rng.getrandbits(64))  # noqa: S311
                async with TrioClient(self._urls, rng=rng, ssl_context=self._ssl_context) as client:
                    await self._log_in(client)
                    await self._find_account(client)
                    while trio.current_time() < wait_until and not await _is_generated(client):  # noqa: ASYNC110
                        await trio.sleep(GENERATED_POLL_S)
                    async with client.open_socket() as socket:
                        await self._trade(client, socket)
            except ClientError as error:
                self._failed(error)
            await trio.sleep(PAUSE_AFTER_ERROR_S)

    async def _log_in(self, client: TrioClient) -> None:
        patient = client.with_options(timeout_s=LOG_IN_S)
        await own_users.log_in(patient, self._name, self._password, self._config)

    async def _find_account(self, client: TrioClient) -> None:
        """Find or open the trader's account, and top it up if funds are low."""
        accounts = await client.accounts()
        if accounts:
            account = accounts[0]
        else:
            # A fixed idempotency key ensures one account per trader, even after a crash before the response.
            account = await client.open_account(self._name, init_cash=CASH, request_id=f"{self._name}-account")
        self._account_id = account.account_id
        if account.available < CASH_LOW:
            await client.deposit(account.account_id, CASH)

    def _failed(self, error: ClientError) -> None:
        self._stats.errors += 1
        self._stats.last_error = f"{self._name}: {error}"
        self._stats.failing[self._name] = f"{self._name}: {error.message.partition(';')[0]}"  # without each node's part

    # Trading

    async def _trade(self, client: TrioClient, socket: TradingSocket) -> None:
        """Trade until the socket closes. Raises the ClientError that closed it."""
        await self._load_markets(client, socket)
        stats = self._stats
        stats.trading += 1
        reconnects = 0
        failure: ClientError | None = None
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._follow_events, socket)
                due = trio.current_time() + self._rng.uniform(0, self._period_s)
                look_around = due + REFRESH_S
                while True:
                    await trio.sleep_until(due)
                    if not socket.connected:
                        await socket.wait_connected()
                    if due > look_around:
                        await self._follow_listings(client, socket)
                        look_around = due + REFRESH_S
                    await self._act(client, socket)
                    stats.reconnects += socket.reconnects - reconnects
                    reconnects = socket.reconnects
                    # Do not catch up in a burst after a delay, such as an election.
                    due = max(due + self._period_s, trio.current_time())
        except* ClientError as group:
            failure = _first(group)
        finally:
            stats.trading -= 1
        if failure is not None:
            raise failure

    async def _load_markets(self, client: TrioClient, socket: TradingSocket) -> None:
        """Load the instruments, subscribe to their books, and load existing live orders and positions."""
        self._markets = {}
        await self._follow_listings(client, socket)
        if not self._markets:
            raise NotFound("no instrument with a reference price is in continuous trading", asked="demo traders")
        await self._find_live_orders(socket)
        self._set_positions(await socket.query_position(self._account_id))

    def _set_positions(self, positions: Sequence[Position]) -> None:
        for position in positions:
            if market := self._markets.get(position.instrument_id):
                market.held = position

    async def _follow_listings(self, client: TrioClient, socket: TradingSocket) -> None:
        """Refresh the bot's instruments to the first few main contracts that are in continuous trading. If none are,
        keep the current ones.
        """
        listed = [
            each
            for each in await client.instruments(main=True)
            if each.phase == "continuous" and each.pre_settlement and each.exchange_id != REPLAY_EXCHANGE
        ]
        preferred = self._preferred()
        listed = [each for each in listed if each.instrument_id in preferred] or listed
        chosen = {each.instrument_id: each for each in listed[:INSTRUMENTS_MAX]}
        for instrument_id, instrument in chosen.items():
            assert instrument.pre_settlement is not None
            if market := self._markets.get(instrument_id):
                market.instrument, market.reference = instrument, instrument.pre_settlement
            else:
                book = await socket.subscribe_orderbook(instrument_id, depth=5)
                self._markets[instrument_id] = _Market(instrument, instrument.pre_settlement, book)
        for instrument_id in [each for each in self._markets if chosen and each not in chosen]:
            del self._markets[instrument_id]
            await socket.unsubscribe_orderbook(instrument_id)

    async def _find_live_orders(self, socket: TradingSocket) -> None:
        page = await socket.query_orders(self._account_id, alive=True, page_size=PAGE_SIZE)
        for market in self._markets.values():
            market.live.clear()
        for order in reversed(page.items):
            if traded := self._markets.get(order.instrument_id):
                traded.live[order.order_id] = None

    async def _follow_events(self, socket: TradingSocket) -> None:
        """Track live orders and positions. Each order event carries the full state, so a stale one is harmless."""
        async for event in socket.events:
            if isinstance(event, Reset):
                await self._find_live_orders(socket)
                self._set_positions(await socket.query_position(self._account_id))
            elif isinstance(event, AccountEvent):
                self._set_positions(event.positions)
            elif isinstance(event, OrderEvent) and (market := self._markets.get(event.instrument_id)):
                if event.alive:
                    market.live[event.order_id] = None
                else:
                    market.live.pop(event.order_id, None)

    async def _act(self, client: TrioClient, socket: TradingSocket) -> None:
        """Send one order or cancel, and record the result."""
        market = self._markets[self._rng.choice(list(self._markets))]
        try:
            asked_at = trio.current_time()
            if market.live and (len(market.live) >= ORDERS_LIVE_MAX or self._rng.random() < CANCEL_SHARE):
                await socket.cancel(self._account_id, next(iter(market.live)))
            else:
                await socket.submit(self._decide(market))
            now = trio.current_time()
            self._stats.note(now, now - asked_at)
            self._stats.failing.pop(self._name, None)
        except (Rejected, NotFound) as error:
            self._stats.rejected += 1
            self._stats.failing.pop(self._name, None)
            if error.code == INSUFFICIENT_FUNDS:
                await client.deposit(self._account_id, CASH)
        except (Unavailable, OutcomeUnknown) as error:
            self._failed(error)

    def _decide(self, market: _Market) -> NewOrder:
        """Choose the bot's next order at random: a passive one near the best price or the bot's own fair price, or one
        that takes the best opposite price.
        """
        rng = self._rng
        market.drift = max(-TICKS_OF_DRIFT, min(TICKS_OF_DRIFT, market.drift + rng.choice((-1, 0, 0, 1))))
        side: Direction = rng.choice(("BUY", "SELL"))
        lots = rng.randint(1, LOTS_PER_ORDER_MAX)
        offset: Offset = "OPEN"
        if market.held is not None:
            long, short = _closable(market.held, "long"), _closable(market.held, "short")
            # Reduce only sometimes: if all traders hold the same side, some must add to it for others to close.
            if max(long[0], short[0]) > LOTS_HELD_MAX and rng.random() < REDUCE_SHARE:
                side = "SELL" if long[0] > short[0] else "BUY"
            closable, closing = long if side == "SELL" else short
            if closable > LOTS_HELD_MAX or (closable and rng.random() < CLOSE_SHARE):
                lots, offset = min(lots, closable), closing
        bid, ask = market.near(market.book.best_bid), market.near(market.book.best_ask)
        own, other = (bid, ask) if side == "BUY" else (ask, bid)
        if market.instrument.simulated and (best := own or other) is not None:
            if other is not None and rng.random() < GENERATED_TAKE_SHARE:
                return self._order(market, side, offset, other.price, 1, "IOC")
            behind = rng.randint(0 if own else 1, TICKS_AROUND) * market.instrument.price_tick
            return self._order(market, side, offset, best.price + (-behind if side == "BUY" else behind), 1, "GFD")
        if other is not None and rng.random() < TAKE_SHARE:
            return self._order(market, side, offset, other.price, lots, "IOC")
        away = rng.randint(0, TICKS_AROUND)
        ticks = market.drift + (-away if side == "BUY" else away)
        price = market.reference + ticks * market.instrument.price_tick
        return self._order(market, side, offset, price, lots, "GFD")

    def _order(
        self, market: _Market, side: Direction, offset: Offset, price: Decimal, lots: int, condition: TimeCondition
    ) -> NewOrder:
        """Build an order, clamping its price to the instrument's limits."""
        terms = market.instrument
        if terms.upper_limit is not None:
            price = min(price, terms.upper_limit)
        if terms.lower_limit is not None:
            price = max(price, terms.lower_limit)
        return NewOrder(self._account_id, terms.instrument_id, side, offset, lots, price, time_condition=condition)


async def _is_generated(client: TrioClient) -> bool:
    return any(instrument.simulated for instrument in await client.instruments(main=True, page_size=POLLED_MAX))


def _closable(position: Position, side: Literal["long", "short"]) -> tuple[int, Offset]:
    """Return how many lots of a long or short position one order can close, and the offset flag for that order."""
    if side == "long":
        lots, frozen = position.volume_long, position.volume_long_frozen
        today, frozen_today = position.volume_long_today, position.volume_long_frozen_today
    else:
        lots, frozen = position.volume_short, position.volume_short_frozen
        today, frozen_today = position.volume_short_today, position.volume_short_frozen_today
    if position.exchange_id not in CLOSED_BY_DAY:
        return lots - frozen, "CLOSE"
    of_today, of_history = today - frozen_today, (lots - today) - (frozen - frozen_today)
    return (of_today, "CLOSETODAY") if of_today >= of_history else (of_history, "CLOSE")


def _first(group: BaseExceptionGroup[ClientError]) -> ClientError:
    """Return the first error in nested exception groups."""
    first = group.exceptions[0]
    return _first(first) if isinstance(first, BaseExceptionGroup) else first
