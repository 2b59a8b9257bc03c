"""What a trader and its host, which is a cluster or a backtest, know of each other."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from typing import Any, Final, Protocol, runtime_checkable

import msgspec

from qaexchange.requests import NewOrder
from qaexchange.strategy.records import Bar, Book, Contract, DayPrices, Funds, Order, Tick

NEVER: Final = 2**63

Roll = tuple[int, str]  # the time from which a contract is its product's main contract, and its id
BarValues = tuple[float, float, float, float, int, float, int]  # a bar's fields from `open` on
# A faster `on_all_bars` for a whole day. It gets the start of each period, and for each of the strategy's `instruments`
# the values of those bars, or None for a missing one. It delivers one period at each step of its result.
# Meanwhile, the strategy must ask the host for no price or money, and have no target or stop.
DayPlayer = Callable[[Sequence[int], Sequence[Iterator[BarValues | None]]], Iterator[None]]


class Trigger(msgspec.Struct, eq=False):
    """A waiting stop order. `fire(stop)` is called when the market has risen (`sign` 1) or fallen (-1) to `price`."""

    stop: Any
    sign: int
    price: float
    fire: Callable[[Any], None]
    closes: bool  # it can close lots
    overdue_index: int = 0  # the log index of the first tick that has reached it while a live run had to skip ticks


class Request(msgspec.Struct):
    """A request for the exchange: a new order, a modification if it has a price or volume, or else a cancel."""

    order: Order
    new: NewOrder | None = None  # without the account
    price: Decimal | None = None
    volume: int | None = None
    plain: bool = False  # the strategy gave the new order no further terms
    may_shrink: bool = False  # it is one of the orders of a stop, target or roll, which sends the other lots later


class Change(msgspec.Struct):
    """The state of an order on the exchange."""

    order: Order
    status: str
    volume: int
    filled_volume: int
    price: float | None
    reason: str


class Host(Protocol):
    """An exchange and one account on it. It executes requests in order, after the callback has returned."""

    def send(self, request: Request) -> None: ...
    def now_ns(self) -> int: ...
    def day_prices(self, instrument_id: str) -> DayPrices: ...
    def funds(self) -> Funds: ...
    def book(self, instrument_id: str, depth: int) -> Book: ...

    def lots(self, instrument_id: str, long: bool) -> tuple[int, int]:
        """Return the lots of one side of a position: those of earlier days, and today's."""

    def bars(self, instrument_id: str, period: str, count: int, start_ns: int | None = None) -> list[Bar]:
        """Return up to `count` finished bars, oldest first: those from `start_ns` on, or else the newest."""

    def bars_before(self, instrument_id: str, period: str, count: int, end_ns: int) -> list[Bar]:
        """Return the last `count` finished bars that start before `end_ns`."""

    def quote(self, watch: Watch, buying: bool) -> float | None:
        """Return the price at which an order would trade now, if there is one."""

    def rolls(self, product: str) -> list[Roll]:
        """Return the main contracts of EXCHANGE.product so far, oldest first."""

    def contract(self, instrument_id: str) -> Contract: ...


@runtime_checkable
class BarHost(Protocol):
    """A host that plays recorded bars. Without latency, no price comes between a callback and its requests."""

    latency_ns: int

    def bar_start_ns(self, instrument_id: str) -> int:
        """Return the start of the contract's bar that has opened last."""


class Watch:
    """The trader's state for one contract."""

    def __init__(self, contract: Contract) -> None:
        self.contract = contract
        self.month = contract.instrument_id  # differs only for a backtest's series, beneath which the months roll
        self.tick = Tick(contract.instrument_id, 0, 0.0, None, 0, None, 0, None, None, 0, 0.0, 0)
        self.position = 0
        self.bar_due_ns = NEVER  # a tick from this time on may follow a finished bar
        self.bar_start_ns = 0  # bars that start earlier were delivered, or belong to the history
        self.target: int | None = None
        self.ignores_targets = False  # after a conflict with another run
        self.order: Order | None = None  # the live order for the target
        self.own_order: Order | None = None  # the last such order that was for a named month's own lots, beside a roll
        self.tried: int | None = None  # the target of the last such order
        self.retry_ns = 0  # after its rejection, only another target is tried before this time
        self.triggers: dict[object, Trigger] = {}
        self.named = False  # the strategy trades this contract by name, and not only as a main contract
        self.key = ""  # in `on_all_bars`; empty if the strategy gets no ticks and bars of it
        self.all_start_ns = 0  # like `bar_start_ns`, for `on_all_bars`
        self.carry = 0  # the lots that a roll has yet to buy, or to sell if negative
        self.expired = 0  # the position that the exchange closed at expiry

    @property
    def rolling_order(self) -> Order | None:
        """The live order for the target, if its fills count towards `carry`."""
        return None if self.order is self.own_order else self.order
