"""A run keeps its state when its instruments are edited.

The instruments are part of a run's mark, so that runs on different ones stay separate. A start therefore looks for the
idle run with its class and name whose instruments overlap its own, and takes over that run's file.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from string import digits

from msgspec.structs import replace

from qaexchange.strategy import takeover
from qaexchange.strategy.holdings import Holdings
from qaexchange.strategy.marks import Marks
from qaexchange.strategy.records import StrategyError
from qaexchange.strategy.stop_file import IS_RUNNING, Saved, StopFile
from qaexchange.strategy.stop_owner import describe, side_of
from qaexchange.strategy.trader import Trader


def overlaps(names: Collection[str], others: Collection[str]) -> bool:
    """Return True if two sets of full ids and products share a contract. A product includes each of its months."""
    has_month = any(name in others or name.rstrip(digits) in others for name in names)
    return has_month or any(other.rstrip(digits) in names for other in others)


class InstrumentEdits:
    """`holdings_of` reads the account's lots and orders in the products of some contracts."""

    def __init__(self, file: StopFile, marks: Marks, holdings_of: Callable[[Iterable[str]], Holdings]) -> None:
        self._file = file
        self._marks = marks
        self._holdings_of = holdings_of

    def take_over(self) -> bool:
        """Let a claimed file take over the overlapping run with its name. Return False if there is none.

        Raises StrategyError if there are several, or if that run is still running.
        """
        mark = self._choose(lambda saved: saved.name == self._marks.name)
        if mark is None:
            return False
        if not self._file.lock_after_exit(mark):
            raise StrategyError(IS_RUNNING)
        self._take(mark)
        return True

    def take_over_unnamed(self) -> None:
        """At a name's first start, take over the unnamed run with the same parameters and fewer instruments."""
        marks = self._marks
        if not marks.name or not marks.predecessors or self._file.is_taking_over:
            return
        mark = self._choose(lambda saved: not saved.name and saved.parameters == marks.parameters)
        if mark is None:
            return
        instruments = self._instruments_of(mark, self._file.peek(mark) or Saved())
        if not all(overlaps([name], marks.instruments) for name in instruments):  # this may be a second run beside it
            return
        if self._file.lock_after_exit(mark):
            self._take(mark)
        else:
            self._file.unnamed_is_running = True

    def _choose(self, is_candidate: Callable[[Saved], bool]) -> str | None:
        marks = self._marks
        own = {}  # the files with this run's instruments
        overlapping = {}
        for mark, saved in self._file.others().items():
            if not is_candidate(saved) or saved.copy != marks.copy:
                continue
            if mark in (marks.unnamed, marks.by_parameters(), marks.by_parameters(saved.parameters)):
                own[mark] = saved
            elif overlaps(self._instruments_of(mark, saved), marks.instruments):
                overlapping[mark] = saved
        if not overlapping:
            return None
        if own_saved := self._file.peek(marks.strategy):
            own[marks.strategy] = own_saved
        if self._unfinished(own):
            return None
        unfinished = self._unfinished(overlapping)
        if len(unfinished) > 1:
            raise StrategyError(self._describe_choice(unfinished))
        return next(iter(unfinished or ({} if own else overlapping)), None)

    def _instruments_of(self, mark: str, saved: Saved) -> list[str]:
        """Return a run's instruments. Files up to 0.20.0 lack them, so there only its stops, lots and orders tell."""
        if saved.instruments:
            return saved.instruments
        names = {stop.product or stop.instrument_id for stop in saved.stops} | {*saved.lots, *saved.rolling}
        if saved.has_orders:
            names |= self._holdings_of(()).ordered_contracts({mark})
        return sorted(names)

    def _unfinished(self, runs: Mapping[str, Saved]) -> dict[str, Saved]:
        return {
            mark: saved
            for mark, saved in runs.items()
            if takeover.is_unfinished(mark, saved, self._holdings_of(self._instruments_of(mark, saved)))
        }

    def _describe_choice(self, runs: Mapping[str, Saved]) -> str:
        choices = [
            f"in {', '.join(self._instruments_of(mark, saved))} ({self._file.path_of(mark)})"
            for mark, saved in runs.items()
        ]
        return (
            f"several idle runs of this strategy have left lots or orders in its instruments: {'; '.join(choices)}. "
            "Start each one with its own instruments, or delete the files whose stops you do not need"
        )

    def _take(self, mark: str) -> None:
        self._file.take_over(mark)
        saved = self._file.peek(mark) or Saved()
        self._marks.former_instruments = self._instruments_of(mark, saved)
        self._marks.former_name = saved.name

    def fit(self, trader: Trader) -> None:
        """Stop following the products that the edit has removed from the file that was read.

        Raises StrategyError if the run would not follow a stop whose lots are still held.
        """
        if not self._marks.former_instruments:
            return
        saved = self._file.content
        stops = [stop if self._keeps(stop.product) else replace(stop, product="") for stop in saved.stops]
        dropped = [
            describe(stop)
            for stop in stops
            if not (stop.product or _follows(trader, stop.instrument_id))
            and self._holdings_of([stop.instrument_id]).still_has([side_of(stop)], saved.bookmark)
        ]
        if dropped:
            raise StrategyError(
                f"this start would drop the stop {', '.join(dropped)}, whose lots are still held. "
                "Keep that contract or its product among the instruments, or close those lots first"
            )
        self._file.content = replace(
            saved,
            stops=stops,
            rolling={product: lots for product, lots in saved.rolling.items() if self._keeps(product)},
            mains={product: month for product, month in saved.mains.items() if self._keeps(product)},
        )

    def _keeps(self, product: str) -> bool:
        """Return True if a product still rolls. It does not if the edit has replaced it with one of its months."""
        marks = self._marks
        if product in marks.former_instruments:
            return product in marks.instruments
        return overlaps([product], marks.instruments)


def _follows(trader: Trader, month: str) -> bool:
    rolls = (roll for product in trader.products.values() for roll in product.rolls)
    return month in trader.watches or any(main == month for _, main in rolls)
