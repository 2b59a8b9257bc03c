"""The record of which market history has been imported, so that no bar or tick is stored twice.

The bars and ticks themselves are not part of the state. They go from the log to the history tables. Stored rows never
change, so a removal is kept here, and every query leaves out the rows that it covers (`storage.queries.corrections`).
"""

from __future__ import annotations

from typing import Final

PART_ROWS: Final = 50_000  # imported bars and ticks per history partition; a full partition is archived as one file


class ImportedContract:
    """The days of market history imported for one instrument, and the first day on which it traded on this exchange."""

    __slots__ = ("first_day", "periods", "removal_count", "removals", "rows", "ticks_until", "version")

    def __init__(self) -> None:
        self.first_day = 0  # the first settled day on which the instrument traded here; 0: none yet
        self.version = 0  # the number of commands that added or removed rows
        self.rows = 0  # bars and ticks imported so far
        self.periods: dict[int, int] = {}  # trading day -> mask of the bar periods that are stored
        self.ticks_until: dict[int, int] = {}  # trading day -> the time (ns) before which its ticks are stored
        self.removal_count = 0
        # First day, last day and partition: the rows of these days in all earlier partitions are removed.
        self.removals: list[tuple[int, int, int]] = []

    def removals_beside(self, first_day: int, last_day: int) -> list[tuple[int, int, int]]:
        """Return the removals that reach outside a range of days."""
        return [one for one in self.removals if one[0] < first_day or one[1] > last_day]


class ImportedDays:
    """The record of which days of market history have been imported, for all instruments."""

    __slots__ = ("contracts", "removal_count", "rows")

    def __init__(self) -> None:
        self.contracts: dict[str, ImportedContract] = {}
        self.rows = 0  # the sum over all instruments
        self.removal_count = 0  # likewise

    def of(self, instrument_id: str) -> ImportedContract:
        """Return the record of an instrument's imported days, creating it if necessary."""
        contract = self.contracts.get(instrument_id)
        if contract is None:
            contract = self.contracts[instrument_id] = ImportedContract()
        return contract

    def version(self, instrument_id: str) -> int:
        """Return a number that grows with each import or removal for an instrument. It is 0 before the first."""
        contract = self.contracts.get(instrument_id)
        return 0 if contract is None else contract.version

    def has(self, instrument_id: str) -> bool:
        """Return True if history has ever been imported for an instrument."""
        return self.version(instrument_id) > 0

    def add_rows(self, instrument_id: str, count: int) -> int:
        """Add `count` imported bars or ticks to the totals, and return the number of the history partition that stores
        them. A new partition starts every `PART_ROWS` rows, and at every removal.
        """
        part = self._part()
        self.rows += count
        if count:
            contract = self.of(instrument_id)
            contract.version += 1
            contract.rows += count
        return part

    def add_removal(self, contract: ImportedContract, first_day: int, last_day: int) -> None:
        """Record that a contract's rows of these days are removed. This replaces the removals that it covers."""
        self.removal_count += 1
        contract.removal_count += 1
        contract.version += 1
        contract.removals = [*contract.removals_beside(first_day, last_day), (first_day, last_day, self._part())]

    def _part(self) -> int:
        return 1 + self.rows // PART_ROWS + self.removal_count
