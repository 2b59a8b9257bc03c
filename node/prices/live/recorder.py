"""Saves live ticks as CSV files that `node.recordings` reads, one for each trading day."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import BinaryIO, Final

from node.prices.live.hours import trading_day
from node.prices.live.ticks import LiveTick
from node.recordings.model import LEVELS_MAX
from node.recordings.rows import HUGE

log = logging.getLogger(__name__)

_NUMBERS: Final = (
    "last", "volume", "turnover", "open_interest", "open", "high", "low", "pre_settlement", "lower_limit",
    "upper_limit", "settlement",
)  # fmt: skip
_BOOK: Final = [
    f"{side}_{what}{n + 1}" for side in ("bid", "ask") for n in range(LEVELS_MAX) for what in ("price", "volume")
]
# Times are nanoseconds since 1970, which leave no doubt about a night's date.
HEADER: Final = ",".join(("symbol", "datetime_nano", *_NUMBERS, *_BOOK)).replace(",volume,", ",total_volume,") + "\n"


class Recorder:
    """Appends whole lines, so a file can be read at any time. If the disk is full, it drops ticks and warns."""

    def __init__(self, folder: Path) -> None:
        """Raises OSError."""
        folder.mkdir(parents=True, exist_ok=True)
        self._folder = folder
        self._day = 0
        self._file: BinaryIO | None = None
        self._problem = ""

    def write(self, instrument_id: str, tick: LiveTick) -> None:
        book = [
            n
            for side in (tick.bids, tick.asks)
            for level in [*side, *[(0, 0)] * LEVELS_MAX][:LEVELS_MAX]
            for n in level
        ]
        numbers = (
            f"{float(n):.15g}" if 0 < float(n) < HUGE else ""
            for n in (*(getattr(tick, name) for name in _NUMBERS), *book)
        )
        try:
            self._append(trading_day(tick.time_ns), f"{instrument_id},{tick.time_ns},{','.join(numbers)}\n")
            self._problem = ""
        except OSError as error:
            if str(error) != self._problem:
                log.warning("ticks are not being saved in %s: %s", self._folder, error)
            self._problem = str(error)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
        self._file = None

    def _append(self, day: int, line: str) -> None:
        if self._file is None or day != self._day:
            self.close()
            self._day, self._file = day, (self._folder / f"ticks-{day}.csv").open("ab", buffering=0)
        size = self._file.seek(0, 2)
        data = (line if size else HEADER + line).encode()
        if self._file.write(data) != len(data):
            self._file.truncate(size)
            raise OSError("the disk is full")
