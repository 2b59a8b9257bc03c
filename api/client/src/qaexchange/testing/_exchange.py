"""A test exchange, as the test sees it."""

from __future__ import annotations

import os
import secrets
import tempfile
import warnings
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal, InvalidOperation
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

from qaexchange.admin import SettlementPrice
from qaexchange.bodies.admin.live import LiveSnapshot
from qaexchange.errors import NotFound, Rejected
from qaexchange.models import Instrument
from qaexchange.sync_client import SyncClient
from qaexchange.testing._admin import AdminClient
from qaexchange.testing._host import Host
from qaexchange.testing._trader import Trader

TRADING_DAY: Final = "2026-10-12"  # never change it: users' tests name the contracts of this day
YEARS: Final = range(2010, 2100)
TIMEOUT_S: Final = 60.0  # for a call, including a failover on a busy machine
ATTEMPT_TIMEOUT_S: Final = 15.0
FAULT_S_MAX: Final = 600
VOLUME_MAX: Final = 1_000_000
VOLUME: Final = 1_000  # that a quote offers by default
FULL_DEPTH: Final = 10  # a snapshot of this depth replaces every earlier level
CHINA: Final = timezone(timedelta(hours=8))
OPENING: Final = time(9, 30)  # of each trading day, as in `node.ops.testing.clock`
MINUTE: Final = timedelta(minutes=1)
DAY_S: Final = 86_400

Number = Decimal | int | float | str

RUNNING: Final[list[Exchange]] = []  # the pytest plugin shows their logs


class Exchange:
    """A new exchange on free loopback ports, with the shipped products. It runs for the length of a `with` block.

    * `nodes`: 1, or 3 for failovers.
    * `trading_day`: the first trading day, as a date or as YYYY-MM-DD.
    * `directory`: a new or empty directory for its files, which stay there. By default they are deleted at the end.
    * `rules_level`: the exchange's rules of an earlier release, from 11 on. The default is the newest.

    Once it runs, it has these attributes:

    * `url`: the address for REST, `/ws` and DIFF. It follows the leader, but can return 421 or 503 in an election.
    * `urls` and `fix_addresses`: each node's own URL, and its FIX address as HOST:PORT.
    * `ctp_front`: the address for CTP programs.
    * `admin`: a client that is logged in as the administrator.

    A bad argument raises ValueError. If the exchange cannot run, the error is RuntimeError.
    """

    url: str
    urls: list[str]
    fix_addresses: list[str]
    ctp_front: str
    admin: SyncClient

    def __init__(
        self,
        *,
        nodes: int = 1,
        trading_day: date | str = TRADING_DAY,
        directory: str | os.PathLike[str] | None = None,
        rules_level: int | None = None,
    ) -> None:
        if type(nodes) is not int or nodes not in (1, 3):
            raise ValueError(f"nodes must be 1 or 3, not {nodes!r}")
        if rules_level is not None and type(rules_level) is not int:
            raise ValueError(f"rules_level must be a whole number, not {rules_level!r}")
        self._rules_level = rules_level  # only the server knows the range
        self._nodes = nodes
        self._first_day = _day(trading_day)
        self._directory = directory
        self._host: Host | None = None

    def __enter__(self) -> Self:
        if self._host is not None:
            raise RuntimeError("this exchange is already running")
        with ExitStack() as stack:
            directory = self._directory or stack.enter_context(tempfile.TemporaryDirectory(prefix="qaexchange-"))
            host = Host(_empty_directory(directory), self._nodes, self._first_day, self._rules_level)
            stack.callback(host.stop)
            ready = host.ask()
            self.url, self.urls = ready["url"], ready["urls"]
            self.fix_addresses, self.ctp_front = ready["fix"], ready["ctp"]
            self.admin: SyncClient = stack.enter_context(self._client(AdminClient))
            self.admin.login("admin", ready["password"])
            self._tqsdk: dict[str, str] = ready["tqsdk"]
            self._traders = 0
            self._volumes: dict[str, int] = {}  # of each contract's last quote
            self._last_prices: dict[str, Decimal] = {}  # of the contracts that were quoted today
            self._log_index = 0
            self._today = ""
            self._target: datetime  # of the last `advance` today
            self._play()
            self._host, self._stack = host, stack.pop_all()
        RUNNING.append(self)
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if isinstance(error, Exception):
            error.add_note(self._running().log_tail())
        RUNNING.remove(self)
        self._host = None
        self._stack.close()

    if not TYPE_CHECKING:  # so that type checkers still report a misspelt attribute

        def __getattr__(self, name: str) -> Any:
            if name in Exchange.__annotations__:
                raise AttributeError(f"this exchange has no {name} until it runs; use it in a `with` block")
            return object.__getattribute__(self, name)

    @property
    def trading_day(self) -> date:
        """The open trading day."""
        if self._host is None:
            return self._first_day
        return date.fromisoformat(self.admin.market_session().trading_day or self._today)

    def trader(self, username: str | None = None, *, cash: Number = 1_000_000) -> Trader:
        """Register a user, and open an account with `cash` yuan."""
        self._running()
        init_cash = _number("cash", cash)
        self._traders += 1
        username, password = username or f"trader{self._traders}", secrets.token_hex(12)
        client = self._stack.enter_context(self._client())
        client.register(username, password)
        client.login(username, password)
        account_id = client.open_account("main", init_cash=init_cash).account_id
        token = client.create_key("test").key
        env = {
            "QAEXCHANGE_URL": self.url,
            "QAEXCHANGE_URLS": " ".join(self.urls),
            "QAEXCHANGE_FIX": " ".join(self.fix_addresses),
            "QAEXCHANGE_USER": username,
            "QAEXCHANGE_PASSWORD": password,
            "QAEXCHANGE_TOKEN": token,
            "QAEXCHANGE_ACCOUNT": account_id,
            "no_proxy": ",".join(filter(None, ("127.0.0.1", os.environ.get("no_proxy") or os.environ.get("NO_PROXY")))),
            **self._tqsdk,
        }
        return Trader(username=username, password=password, token=token, account_id=account_id, client=client, env=env)

    def quote(
        self,
        instrument: str,
        price: Number,
        *,
        bid: Number | None = None,
        ask: Number | None = None,
        volume: int | None = None,
    ) -> str:
        """Let a contract trade at `price`, and return its id. A product code stands for its main contract.

        When this returns, the waiting orders that the price has reached are filled, and stops have been placed. The
        market then offers 1,000 lots at `bid` and at `ask`, by default one tick from the price. With `volume`, that
        many lots trade and are offered, so waiting orders get no more. A bid at the upper limit, or an ask at the lower
        one, locks the market: the orders that wait on that side stay.

        The first quote of a contract that nobody has used also sets its previous settlement price, and so its limits.

        Raises ValueError if the quote cannot be played, as outside the day's limits.
        """
        self._running()
        if volume is not None and (type(volume) is not int or not 1 <= volume <= VOLUME_MAX):
            raise ValueError(f"volume must be a whole number from 1 to {VOLUME_MAX:,}, not {volume!r}")
        terms = self._instrument(instrument)
        name, last = terms.instrument_id, _ticks("price", price, terms)
        best_bid = last - 1 if bid is None else _ticks("bid", bid, terms)
        best_ask = last + 1 if ask is None else _ticks("ask", ask, terms)
        if not best_bid <= last <= best_ask or best_bid == best_ask:
            shown = [ticks * terms.price_tick for ticks in (best_bid, last, best_ask)]
            raise ValueError("bid {}, price {} and ask {} must be in this order, with bid below ask".format(*shown))
        if name not in self._volumes:
            terms = self._start_at(name, last)
        for field, value in (("price", price), ("bid", bid), ("ask", ask)):
            if value is not None:
                _check_limits(field, _number(field, value), terms)
        offered = volume or VOLUME
        # The market's own lots from the last quote are ahead of users' orders at their price.
        lots = offered + self._volumes.get(name, 0)
        is_locked = terms.upper_limit == best_bid * terms.price_tick or terms.lower_limit == best_ask * terms.price_tick
        if volume or is_locked:
            trades = [(last, volume or 2 * lots, 0)]  # the node fits a trade without a direction to the book
        else:
            trades = [(last, lots, -1), (last, lots, 1)]
        bids = [(best_bid, offered)] if best_bid else []
        self._play(LiveSnapshot(name, bids, [(best_ask, offered)], trades, depth=FULL_DEPTH))
        self._volumes[name] = offered
        self._last_prices[name] = last * terms.price_tick
        return name

    def advance(self, *, minutes: float = 0, seconds: float = 0, to: time | str | None = None) -> None:
        """Put the clock forward by a length of time, or `to` a time of the same day, such as "14:55" (China time).

        When this returns, bars have closed and due work is done. The clock keeps running, but a length counts from the
        previous target, which is 9:30 at the start of each day. So the same steps give the same bars.

        Raises ValueError for a target before the previous one, or on another day.
        """
        host = self._running()
        clock = self._play()
        target = _target(self._target, minutes, seconds, to)
        # Quotes push the clock too, so it may overtake a short step. That is harmless until the minute ends.
        is_short = target - self._target < MINUTE
        limit = self._target.replace(second=0, microsecond=0) + MINUTE if is_short else target
        if clock >= limit:
            message = f"the clock had passed {limit:%X} by itself, and is at {clock:%X}, so bars may differ"
            warnings.warn(message, RuntimeWarning, stacklevel=2)
        host.ask("plan", {"time_ns": round(target.timestamp() * 10**6) * 1_000})
        self._target = target
        self._play()

    def settle(self, *, roll: str | Sequence[str] = ()) -> None:
        """End the trading day, and open the next one. A contract that was quoted today settles at its last quote.

        `roll` names the next main contract of a product, such as "rb2705", or several. The new day has no quotes until
        you give one.

        Raises ValueError unless each of those is a later month than its product's main contract.
        """
        host = self._running()
        self._play()
        day = self._today
        main_contracts = self._next_main_contracts(roll)
        chosen = self._chosen_prices()
        prices = [
            SettlementPrice(instrument_id=name, settlement_price=price)
            for name, price in self._last_prices.items()
            if name not in chosen  # through `admin`
        ]
        if prices:
            self.admin.set_settlement_prices(prices, trading_day=day)
        if main_contracts:
            host.ask("plan", {"roll_day": int(day.replace("-", "")), "main_contracts": main_contracts})
            try:
                self._play()
            finally:
                host.ask("plan", {})
        self.admin.settle(day)  # after a roll, this only raises the error if the day could not be settled
        self._play()

    def drop_reply(self) -> None:
        """Lose the reply to the next order: the leader commits it, and disconnects all clients before it replies."""
        self._running().ask("drop-reply", FAULT_S_MAX)

    def kill_leader(self, seconds: float = 5) -> None:
        """Kill the leader, and return at once. It restarts after `seconds`. This needs three nodes."""
        self._take_leader("kill", seconds)

    def isolate_leader(self, seconds: float = 5) -> None:
        """Cut the leader off from the other nodes for `seconds`, and return at once. This needs three nodes."""
        self._take_leader("isolate", seconds)

    def _take_leader(self, fault: str, seconds: float) -> None:
        host = self._running()
        if self._nodes == 1:
            raise ValueError(f"{fault}_leader needs three nodes; use nodes=3, as in @pytest.mark.qaexchange(nodes=3)")
        if type(seconds) not in (int, float) or not 0 < seconds <= FAULT_S_MAX:
            raise ValueError(f"seconds must be above 0 and at most {FAULT_S_MAX}, not {seconds!r}")
        host.ask(fault, seconds)

    def _running(self) -> Host:
        if self._host is None:
            raise RuntimeError("this exchange is not running; use it in a `with` block")
        return self._host

    def _client(self, kind: type[SyncClient] = SyncClient) -> SyncClient:
        return kind(self.urls, timeout_s=TIMEOUT_S, attempt_timeout_s=ATTEMPT_TIMEOUT_S)

    def _chosen_prices(self) -> dict[str, Decimal]:
        """Return the settlement prices that the test has set for today."""
        prices = self.admin.settlement_prices().prices
        return {price.instrument_id: price.settlement_price for price in prices if price.settlement_price}

    def _start_at(self, name: str, ticks: int) -> Instrument:
        """Make a price an unused contract's previous settlement price, and return its new terms."""
        chosen = self._chosen_prices().get(name)
        self._play(LiveSnapshot(name, [], [], [], pre_settlement=ticks))
        terms = self._instrument(name)
        if chosen is not None:  # the contract has been listed again, without it
            _check_limits("the settlement price", chosen, terms)
            self.admin.set_settlement_price(name, chosen)
        return terms

    def _next_main_contracts(self, roll: str | Sequence[str]) -> list[str]:
        by_product: dict[str, str] = {}
        for name in roll if isinstance(roll, Sequence) and not isinstance(roll, str) else [roll]:
            new = self._instrument(name, "roll to")
            product = f"{new.exchange_id}.{new.product}"
            main = self.admin.instrument(product)
            if (new.expiry_day or "") <= (main.expiry_day or ""):
                raise ValueError(f"cannot roll to {name}: name a later month than {main.instrument_id}, the main one")
            if product in by_product:
                raise ValueError(f"cannot roll to both {by_product[product]} and {new.instrument_id}; name one")
            by_product[product] = new.instrument_id
        return list(by_product.values())

    def _instrument(self, name: str, action: str = "quote") -> Instrument:
        if not isinstance(name, str):
            raise ValueError(f"instrument must be a contract or a product code, not {name!r}")  # noqa: TRY004
        try:
            terms = self.admin.instrument(name)
        except (NotFound, Rejected) as error:
            raise ValueError(f"cannot {action} {name!r} on {self._today}: {error.message}") from None
        if terms.status != "active":
            raise ValueError(f"cannot {action} {terms.instrument_id} on {self._today}: it is {terms.status}")
        return terms

    def _play(self, *snapshots: LiveSnapshot) -> datetime:
        """Play snapshots, and return the time. Even without one, the node first finishes the work that is due."""
        day = self._today if snapshots else None
        status = self.admin.play_live(trading_day=day, after_index=self._log_index, snapshots=snapshots, any_time=True)
        self._log_index = status.log_index
        if status.trading_day != self._today:
            self._today, self._last_prices = status.trading_day or "", {}
            self._target = datetime.combine(date.fromisoformat(self._today), OPENING, CHINA)
            if snapshots:  # the test has settled through `admin`
                return self._play(*snapshots)
        for name, reason in status.skipped.items():
            raise ValueError(f"cannot quote {name} on {self._today}: {reason or 'it is not in continuous trading'}")
        return datetime.fromtimestamp(status.time_ns / 10**9, CHINA)


def _target(previous: datetime, minutes: float, seconds: float, to: time | str | None) -> datetime:
    for field, value in (("minutes", minutes), ("seconds", seconds)):
        if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= DAY_S:
            raise ValueError(f"{field} must be a number from 0 to the end of the day, not {value!r}")
    length = timedelta(minutes=minutes, seconds=seconds)
    if to is not None and length:
        raise ValueError("give either `to`, or `minutes` and `seconds`")
    target = previous + length if to is None else datetime.combine(previous.date(), _time_of_day(to), CHINA)
    if target < previous:
        raise ValueError(f"cannot go back from {previous:%X} to {target:%X}; settle() opens the next day at 9:30")
    if target.date() != previous.date():
        raise ValueError(f"cannot advance by {length} from {previous:%X}, past midnight; only settle() ends a day")
    return target


def _time_of_day(value: time | str) -> time:
    if isinstance(value, time) and value.tzinfo is None:
        return value
    for pattern in ("%H:%M", "%H:%M:%S"):
        with suppress(TypeError, ValueError):
            return datetime.strptime(value, pattern).replace(tzinfo=CHINA).time()  # type: ignore[arg-type]
    raise ValueError(f"to must be a time of day without a zone, such as '14:55' or '14:55:30', not {value!r}")


def _day(value: date | str) -> date:
    try:
        day = value if isinstance(value, date) else date.fromisoformat(value)
    except (TypeError, ValueError):
        raise ValueError(f"trading_day must be a date, or text such as {TRADING_DAY!r}, not {value!r}") from None
    if day.year not in YEARS:
        raise ValueError(f"trading_day must be in the years {YEARS[0]} to {YEARS[-1]}, not {day}")
    if day.weekday() > 4:
        raise ValueError(f"trading_day must be a weekday, and {day} is a {day:%A}")
    return day.date() if isinstance(day, datetime) else day


def _empty_directory(directory: str | os.PathLike[str]) -> Path:
    path = Path(directory).absolute()
    path.mkdir(parents=True, exist_ok=True)
    if any(path.iterdir()):
        raise ValueError(f"directory {path} is not empty; give a new one")
    return path


def _number(field: str, value: Any) -> Decimal:
    try:
        # Fifteen digits leave out a float's rounding error, as in 3800.2 + 0.2.
        number = Decimal(f"{value:.15g}" if isinstance(value, float) else str(value))
    except InvalidOperation:
        number = Decimal("NaN")
    if not number.is_finite() or not 0 <= number < 10**15:
        raise ValueError(f"{field} must be a number from 0 to below 10**15, not {value!r}")
    return number


def _ticks(field: str, value: Number, terms: Instrument) -> int:
    ticks, rest = divmod(_number(field, value), terms.price_tick)
    if rest or not ticks:
        tick = f"{terms.price_tick.normalize():f}"
        raise ValueError(
            f"{field} must be a positive multiple of {tick}, the tick of {terms.instrument_id}, not {value}"
        )
    return int(ticks)


def _check_limits(field: str, price: Decimal, terms: Instrument) -> None:
    lower, upper = terms.lower_limit, terms.upper_limit
    if not (lower or 0) <= price <= (upper or price):
        raise ValueError(
            f"{field} {price} is outside today's limits of {terms.instrument_id}, {lower} to {upper}; "
            "to move further, quote the limit and call settle()"
        )
