"""DIFF quotes: an instrument's market data and contract terms in TqSdk's format."""

from __future__ import annotations

import re
import time
from typing import Any, Final

from api.diff.market_data.hours import SUSPENDED, trading_time
from api.diff.merge_patch import ObjectState
from api.diff.push_scheduler import Client, PushScheduler
from api.operations.responses import qifi
from api.operations.responses.objects import Number, average, money, price
from api.socket_backend.interface import Backend
from api.socket_backend.queries import DayBegan, DetailsOf, EndOfDay, MarketSnapshotOf
from api.socket_backend.values import BookUpdate, Contract, Details, MarketSnapshot
from api.transport.sockets.feed import Feed
from node.exchange.types import InstrumentStatus

DEPTH: Final = 5
NONE: Final = "-"  # clients read this as NaN
FRESH_NS: Final = 10**9  # a new subscriber refreshes the timestamp of a quote older than this
CACHE_S: Final = 0.01
_MONTH: Final = re.compile(r"([0-9]?)([0-9])([0-9]{2})$")


class QuoteFeed(Feed):
    """The quote of one instrument, shared by all subscribed clients."""

    def __init__(self, backend: Backend, instrument_id: str, scheduler: PushScheduler) -> None:
        super().__init__(backend, instrument_id)
        self.name = instrument_id  # the name that clients subscribe with
        self._scheduler = scheduler
        self._time_ns = self._now_ns()
        self._node: ObjectState | None = None
        self._stale = False  # True if the market has changed since `_node` was built
        self._cached_until = 0.0
        self._terms: dict[str, Any] = {}
        self._terms_of: tuple[int, ...] = ()  # cache key of `_terms`
        self._hours: tuple[int, int] | None = None  # cached result of `_trading_hours`

    def _now_ns(self) -> int:
        return self.backend.ask(MarketSnapshotOf(self.instrument_id, 0)).time_ns

    def touched(self, news: BookUpdate) -> None:
        self._moved(news.time_ns)

    def redefined(self) -> None:
        self._hours = None
        self._moved(self._now_ns())

    def _moved(self, time_ns: int) -> None:
        self._time_ns = time_ns
        self._stale = True
        self._scheduler.moved(self)

    def refresh(self) -> None:
        """Set the quote's timestamp to the current time if it is stale. This is done for each new subscriber, because
        TqSdk takes the exchange's time from the quote.
        """
        if self._now_ns() - self._time_ns > FRESH_NS:
            self.redefined()
            self._cached_until = 0.0

    def watchers(self) -> list[Client]:
        """Tell every subscribed client that this quote has changed, and return those clients."""
        self._cached_until = 0.0
        clients: list[Client] = []
        for subscriber in self.subscribers:
            subscriber.left_out(self)
            clients.append(subscriber)  # type: ignore[arg-type]
        return clients

    def now(self) -> ObjectState:
        """Return the quote's current state.

        It is cached briefly, so that clients share the same few states and patches however often the quote changes.
        """
        if self._node is None or (self._stale and time.monotonic() >= self._cached_until):
            self._stale, self._cached_until = False, time.monotonic() + CACHE_S
            snapshot = self._snapshot()
            made_of = snapshot.edition, snapshot.status, snapshot.pre_settlement_ticks
            if made_of != self._terms_of:
                self._terms_of, self._terms = made_of, self._describe(snapshot)
            self._node = ObjectState(market(snapshot, self._time_ns) | self._closing_prices(snapshot) | self._terms)
        return self._node

    def _closing_prices(self, snapshot: MarketSnapshot) -> dict[str, Any]:
        """Return the quote's `close` and `settlement` prices. They are present only from the end of one trading day to
        the opening of the next.
        """
        if self._hours is None:
            self._hours = self._trading_hours()
        opening_ns, closing_ns = self._hours
        if snapshot.day_volume:
            return {"close": price(snapshot, snapshot.last_ticks)} if 0 < closing_ns <= snapshot.time_ns else {}
        if snapshot.time_ns < opening_ns:  # the day has been settled, so its prices have moved to `pre_`
            return {
                "close": _price_or_none(snapshot, snapshot.pre_close_ticks),
                "settlement": price(snapshot, snapshot.pre_settlement_ticks),
            }
        return {}

    def _trading_hours(self) -> tuple[int, int]:
        """Return the instrument's opening and closing times for the current trading day, in ns. Either is 0 if
        absent.
        """
        details = self.backend.ask(DetailsOf(self.instrument_id))
        if not details.opening_ns:
            return 0, 0
        opening_ns = details.opening_ns if self.backend.ask(DayBegan()) else 0
        return opening_ns, self.backend.ask(EndOfDay(self.instrument_id, details.trading_day))

    def _snapshot(self) -> MarketSnapshot:
        return self.backend.ask(MarketSnapshotOf(self.instrument_id, DEPTH))

    def _describe(self, snapshot: MarketSnapshot) -> dict[str, Any]:
        described = terms(snapshot, self.backend.ask(DetailsOf(self.instrument_id)))
        if snapshot.status == InstrumentStatus.SUSPENDED:
            described["trading_time"] = SUSPENDED
        return described


def market(instrument: MarketSnapshot, time_ns: int) -> dict[str, Any]:
    """Return the market data fields of an instrument's DIFF quote: prices, volumes and order book levels.
    `open_interest` counts only one side, not long plus short.
    """
    traded = instrument.day_volume > 0
    fields: dict[str, Any] = {
        "datetime": qifi.local_time(time_ns),
        "last_price": price(instrument, instrument.last_ticks),
        "highest": _price_or_none(instrument, instrument.day_high_ticks),
        "lowest": _price_or_none(instrument, instrument.day_low_ticks),
        "open": _price_or_none(instrument, instrument.day_open_ticks),
        "close": NONE,
        "average": average(instrument, instrument.day_turnover_ticks, instrument.day_volume) if traded else NONE,
        "volume": instrument.day_volume,
        "amount": money(instrument.day_turnover_units),
        "open_interest": instrument.open_interest,
        "settlement": price(instrument, instrument.settlement_ticks) if instrument.settlement_ticks else NONE,
        "upper_limit": price(instrument, instrument.upper_limit_ticks),
        "lower_limit": price(instrument, instrument.lower_limit_ticks),
        "pre_open_interest": instrument.pre_open_interest,
        "pre_settlement": price(instrument, instrument.pre_settlement_ticks),
        "pre_close": price(instrument, instrument.pre_close_ticks),
    }
    for name, levels in (("bid", instrument.bids), ("ask", instrument.asks)):
        for index in range(DEPTH):
            ticks, volume = levels[index][:2] if index < len(levels) else (0, 0)
            fields[f"{name}_price{index + 1}"] = price(instrument, ticks) if volume else NONE
            fields[f"{name}_volume{index + 1}"] = volume
    return fields


def terms(instrument: Contract, details: Details) -> dict[str, Any]:
    """Return an instrument's contract terms. Margin and commission are per lot at the previous settlement price."""
    listed = instrument.terms
    expires_ns = details.expires_ns
    year, month = delivery(instrument)
    return {
        "instrument_id": instrument.instrument_id,
        "instrument_name": listed.name,
        "ins_class": "FUTURE",
        "exchange_id": instrument.exchange,
        "product_id": listed.product,
        "price_tick": money(listed.tick_units),
        "price_decs": decimals(money(listed.tick_units)),
        "volume_multiple": listed.volume_multiple,
        "margin": money(details.margin),
        "commission": money(details.open_fee),
        "expired": details.ended,
        **({"simulated": True} if details.simulated else {}),
        # TqSdk derives the days to expiry from this
        **({} if expires_ns is None else {"expire_datetime": expires_ns // 10**9}),
        "delivery_year": year,
        "delivery_month": month,
        "trading_time": trading_time(details),
        **volumes(instrument),
    }


def delivery(instrument: Contract) -> tuple[int, int]:
    """Parse the delivery (year, month) from the instrument code, or return (0, 0) if it has none.

    Zhengzhou codes have only the last digit of the year, so the decade comes from the last trading day.
    """
    found = _MONTH.search(instrument.code)
    if found is None or not 1 <= int(found[3]) <= 12:
        return 0, 0
    if found[1]:
        return 2000 + int(found[1] + found[2]), int(found[3])
    last_year = instrument.terms.expiry_day // 10_000
    return last_year and last_year + (int(found[2]) - last_year) % 10, int(found[3])


def volumes(instrument: Contract) -> dict[str, int]:
    """Return an instrument's minimum and maximum order volumes, for limit and market orders, under TqSdk's field
    names.
    """
    listed = instrument.terms
    market = listed.market_volume_max or listed.volume_max
    return {
        f"{prefix}{bound}_{kind}_order_volume": volume
        for prefix in ("", "open_")
        for bound, kind, volume in (
            ("max", "limit", listed.volume_max),
            ("max", "market", market),
            ("min", "limit", listed.volume_min),
            ("min", "market", listed.volume_min),
        )
    }


def decimals(tick: Number) -> int:
    """Return the number of decimal places in a tick size.

    >>> from decimal import Decimal
    >>> decimals(10), decimals(Decimal("0.2"))
    (0, 1)
    """
    return 0 if isinstance(tick, int) else -int(tick.normalize().as_tuple().exponent)


def _price_or_none(instrument: MarketSnapshot, ticks: int) -> Number | str:
    return price(instrument, ticks) if ticks else NONE
