"""Days of the generated market in a product's real trading hours, in the form that the file readers give."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from node.errors import OperatorError
from node.exchange.trading_day.calendar import Calendar, day_number, day_of, is_weekday, moment
from node.exchange.types import MONEY_SCALE
from node.generator import fit, history
from node.generator.profile import DAY_MINUTES, STEP_NS, typical
from node.playback.contracts import Configured
from node.recordings import contracts
from node.recordings.model import LEVELS_MAX, Bar, Day, Snapshot
from node.recordings.options import ReadOptions

FIRST_DAY: Final = 2025_03_03
HISTORY_DAYS: Final = 5


class Generated:
    """One contract of a configured product. Ask for the `snapshots` of its `days` in order."""

    def __init__(self, product: str, configured: Configured, days: int, seed: int) -> None:
        known = {
            symbol.product.product.lower(): (symbol, one.pre_settlement)
            for one in configured
            if one.pre_settlement and (symbol := contracts.identify(f"{one.exchange}.{one.product}")) and symbol.product
        }
        if product.lower() not in known:
            raise OperatorError(f"cannot generate {product!r}; the configuration has the products {', '.join(known)}")
        symbol, price = known[product.lower()]
        self.contract = contract = contracts.terms(symbol, ReadOptions())[0]
        self._calendar = calendar = contracts.calendar(symbol, FIRST_DAY, ReadOptions())
        assert calendar is not None
        self._price, self._seed = round(price * MONEY_SCALE / contract.tick_units), f"{seed}/{contract.instrument_id}"
        minutes = sum(end - start for start, end in contracts.hours(calendar, FIRST_DAY).trading) // (60 * 10**9)
        self._profile = typical(self._price, contract.tick_units * contract.volume_multiple / MONEY_SCALE, minutes)
        self._rows = fit.simulate(self._profile, self._price, days * DAY_MINUTES, self._seed)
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
        newest_first = history.generate(days, self._profile, self._price, seed=self._seed, month="")
        return reversed(list(islice(newest_first, len(days))))
