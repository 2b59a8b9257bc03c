"""The bars of a converted market: one file, from which a backtest reads one contract's day at a time."""

from __future__ import annotations

import struct
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from operator import itemgetter
from pathlib import Path
from typing import Any, BinaryIO, Final, NamedTuple

import msgspec

from node.host.errors import OperatorError
from node.recordings.model import Bar, Contract

FILE: Final = "bars"
# The fields of a row, with prices in ticks. A bar trades from OPENS to ENDS, and a strategy sees START as its time.
OPENS, ENDS, START, OPEN, HIGH, LOW, CLOSE, VOLUME, TURNOVER, INTEREST = range(10)
ROW: Final = struct.Struct("8qdq")  # native layouts unpack faster
DAY: Final = struct.Struct("12q")

Row = tuple[int, ...]
Run = tuple[int, int, int]  # a range of the store's days that a contract has, and the length of its bars in them


class StoredDay(NamedTuple):
    """One contract's trading day. A price is 0 if the files lack it."""

    trading_day: int
    offset: int  # of its rows
    rows: int
    period: int
    over_ns: int  # its daily bar is finished from this time on
    pre_settlement: int
    lower_limit: int
    upper_limit: int
    settlement: int
    close: int
    volume: int
    open_interest: int


class StoredContract(msgspec.Struct, array_like=True):
    """One contract's days. Pickled results of 0.12.0 give the first four fields by position, so keep their order."""

    contract: Contract
    runs: list[Run]
    offset: int  # of its days
    days: int
    listing_day: int = 0  # its first stored day
    expiry_day: int = 0  # 0: it does not expire
    first_price_ticks: int = 1
    pauses: list[int] = []  # the days after which a series leaves this month, and has no bars of it until it returns
    months: list[tuple[int, Contract]] = []  # of a series: the first day of each visit to a month
    whole_days: dict[int, Bar] = {}  # the daily bars of the trading days that the rows cover only in part

    def contract_on(self, day: int) -> Contract:
        """Return the terms of a day's prices. For a series, they are those of that day's month."""
        if not self.months:
            return self.contract
        place = bisect_right(self.months, day, key=itemgetter(0))
        return self.months[max(place - 1, 0)][1]

    @property
    def product_key(self) -> str:
        return f"{self.contract.instrument_id.partition('.')[0]}.{self.contract.product}"


class BarIndex(msgspec.Struct):
    days: list[int] = []  # all of the store; after `between`, those that are played
    contracts: dict[str, StoredContract] = {}  # also those of the history
    mains: dict[str, list[tuple[int, str]]] = {}  # by EXCHANGE.product: a day, and the main contract after it
    size: int = 0
    # The products whose only data is a series that names its months. Their days point to the rows of those months.
    series: dict[str, StoredContract] = {}


class PackedRows(Sequence[Row]):
    """A day's rows, which are unpacked only on request. That pays if most of them are read only by column."""

    def __init__(self, file: BinaryIO, day: StoredDay) -> None:
        file.seek(day.offset)
        self._data = file.read(day.rows * ROW.size)
        self._integers = array("q", self._data)
        self._offsets = range(0, len(self._data), ROW.size)

    def __len__(self) -> int:
        return len(self._offsets)

    def __iter__(self) -> Iterator[Row]:
        return ROW.iter_unpack(self._data)

    def __getitem__(self, place: Any) -> Any:
        if type(place) is slice:
            return [ROW.unpack_from(self._data, offset) for offset in self._offsets[place]]
        return ROW.unpack_from(self._data, self._offsets[place])

    def column(self, field: int) -> Sequence[int]:
        values: Sequence[Any] = array("d", self._data) if field == TURNOVER else self._integers
        return values[field :: INTEREST + 1]


def read_days(file: BinaryIO, contract: StoredContract) -> list[StoredDay]:
    file.seek(contract.offset)
    return list(map(StoredDay._make, DAY.iter_unpack(file.read(contract.days * DAY.size))))


def read_rows(file: BinaryIO, day: StoredDay) -> list[Row]:
    file.seek(day.offset)
    return list(ROW.iter_unpack(file.read(day.rows * ROW.size)))


def opened(folder: Path, index: BarIndex) -> BinaryIO:
    path = folder / FILE
    if not path.is_file() or path.stat().st_size != index.size:
        raise OperatorError(f"the cached market is damaged; delete {folder} and try again")
    return path.open("rb")


def _before(stored: StoredContract, stop: int) -> StoredContract:
    """Return a contract without the store's days from the place `stop` on."""
    runs = [(begin, min(after, stop), period) for begin, after, period in stored.runs if begin < stop]
    return msgspec.structs.replace(stored, runs=runs, days=sum(after - begin for begin, after, _ in runs))


def between(index: BarIndex, start: int, end: int) -> tuple[BarIndex, dict[str, int]]:
    """Cut a store's index at `end`, and make the days before `start` history. Also return the contracts that have a
    day in between, in the order in which they appear, each with the length of its longest bars there.
    """
    first, stop = bisect_left(index.days, start), bisect_right(index.days, end)
    cut, played = BarIndex(index.days[first:stop], size=index.size), []
    for name, stored in index.contracts.items():
        shorter = _before(stored, stop)
        if shorter.days:
            cut.contracts[name] = shorter
        if inside := [run for run in shorter.runs if run[1] > first]:
            played.append((max(inside[0][0], first), name, max(period for _, _, period in inside)))
    cut.series = {name: _before(stored, stop) for name, stored in index.series.items()}
    for product, mains in index.mains.items():
        cut.mains[product] = [main for main in mains if main[1] in cut.contracts]
    for name, stored in cut.contracts.items():  # a series may end before the product's months begin
        cut.mains[stored.product_key] = cut.mains[stored.product_key] or [(0, name)]
    return cut, {name: period for _, name, period in sorted(played)}
