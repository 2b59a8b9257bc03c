"""Days of the generated market in a product's real trading hours, in the form that the file readers give."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from decimal import Decimal
from itertools import islice
from typing import Final

from node.exchange.trading_day.calendar import Calendar, day_number, day_of, is_weekday, moment
from node.exchange.types import MONEY_SCALE
from node.host.errors import OperatorError
from node.prices.generator import fit, history
from node.prices.generator.families import Family
from node.prices.generator.profile import DAY_MINUTES, STEP_NS, typical
from node.prices.playback.contracts import Configured
from node.recordings import contracts
from node.recordings.contracts import Symbol
from node.recordings.model import LEVELS_MAX, Bar, Day, Snapshot
from node.recordings.options import ReadOptions
from node.terms.products import shipped

FIRST_DAY: Final = 2025_03_03
HISTORY_DAYS: Final = 5


def _find(product: str, configured: Configured) -> tuple[Symbol, Decimal]:
    """Return a product and its first price, from the configuration or else from the product table."""
    prices = {key: one.listing.price for key, one in shipped().products.items() if one.listing}
    prices |= {f"{one.exchange}.{one.product}": one.pre_settlement for one in configured if one.pre_settlement}
    known = {
        symbol.product.product.lower(): (symbol, price)
        for key, price in prices.items()
        if (symbol := contracts.identify(key)) and symbol.product
    }
    if product.lower() not in known:
        raise OperatorError(f"cannot generate {product!r}; the products are {', '.join(known)}")
    return known[product.lower()]


def _family_and_hours(symbol: Symbol) -> str:
    """Return what products must have in common to move together. With other hours, one would run ahead."""
    member = shipped().families.get(symbol.instrument_id)
    calendar = contracts.calendar(symbol, FIRST_DAY, ReadOptions())
    return f"{member.family}/{contracts.hours(calendar, FIRST_DAY).trading}" if member and calendar else ""


class Generated:
    """One contract of a product. Ask for the `snapshots` of its `days` in order. It moves together with the related
    products among `together`.
    """

    def __init__(
        self, product: str, configured: Configured, days: int, seed: int, together: Sequence[str] = ()
    ) -> None:
        symbol, price = _find(product, configured)
        self._family: Family | None = None
        others = [other for name in together if (other := _find(name, configured)[0]) != symbol]
        if (group := _family_and_hours(symbol)) and group in map(_family_and_hours, others):
            self._family = Family(f"{seed}/{group}", shipped().families[symbol.instrument_id].correlation)
        self.contract = contract = contracts.terms(symbol, ReadOptions())[0]
        self._calendar = calendar = contracts.calendar(symbol, FIRST_DAY, ReadOptions())
        assert calendar is not None
        self._price, self._seed = round(price * MONEY_SCALE / contract.tick_units), f"{seed}/{contract.instrument_id}"
        minutes = sum(end - start for start, end in contracts.hours(calendar, FIRST_DAY).trading) // (60 * 10**9)
        self._profile = typical(self._price, contract.tick_units * contract.volume_multiple / MONEY_SCALE, minutes)
        self._rows = fit.simulate(self._profile, self._price, days * DAY_MINUTES, self._seed, self._family)
        numbers = filter(is_weekday, range(day_number(FIRST_DAY), day_number(FIRST_DAY) + 2 * days + 7))
        self.days = [
            Day(contract=contract, trading_day=day_of(number), calendar=calendar, depth=LEVELS_MAX)
            for number in islice(numbers, days)
        ]

    def snapshots(self, day: Day) -> list[Snapshot]:
        assert day.calendar is not None
        sessions = contracts.hours(day.calendar, day.trading_day).trading
        times = [time_ns for start, end in sessions for time_ns in range(start + STEP_NS, end, STEP_NS)]
        rows = list(islice(self._rows, len(times)))
        for row, time_ns in zip(rows, times, strict=True):
            row.time_ns = time_ns
        return rows

    def history(self) -> Iterator[tuple[int, int, list[Bar]]]:
        """Yield the period, trading day and bars of each earlier day, oldest first."""
        own = self._calendar
        assert own is not None
        calendar = Calendar(own.calendar_id, own.exchange, own.day, own.night, [])
        days = history.past_days(calendar, FIRST_DAY, moment(day_number(FIRST_DAY), 0), HISTORY_DAYS)
        newest_first = history.generate(
            days, self._profile, self._price, seed=self._seed, month="", family=self._family
        )
        return reversed(list(islice(newest_first, len(days))))
