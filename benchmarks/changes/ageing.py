"""The time of a page of the change feed, on an archive with a given number of days."""

from __future__ import annotations

import time
from datetime import date, timedelta
from pathlib import Path
from statistics import median
from typing import Final

from api.base.change_ports import TABLES, ChangeQuery
from api.base.ports import QueryLimits, Requester
from node.exchange.machine import Machine
from node.history.past_changes import PastChanges
from node.history.query_pool import QueryPool
from node.history.store import History
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage import parquet
from storage.archive import Archive, Day, digest_of
from storage.changes import Entry
from storage.history import FUNDS
from storage.queries.decoding import to_frame

DAY_ROWS: Final = 1_000  # also the size of a page; each row has its own log entry, whose time is its index
PAGES: Final = 15


def _add_day(archive: Archive, number: int) -> None:
    day = int(f"{date(2020, 1, 1) + timedelta(number):%Y%m%d}")
    indexes = range(number * DAY_ROWS + 1, (number + 1) * DAY_ROWS + 1)
    rows = [[day, index, 0, index, "ACC_00000001", 0, 10_000, index, "", "", "", None] for index in indexes]
    path = archive.path(FUNDS.name, day)
    with parquet.open_writer(FUNDS, path) as write:
        write(to_frame(FUNDS, rows, exact=True))
    archive.add(FUNDS.name, day, Day(DAY_ROWS, path.stat().st_size, digest_of(path), indexes[0], indexes[-1]))


async def page_ms(folder: Path, days: int) -> float:
    """Return the median time of the last `PAGES` pages, each from a file that has not been read yet."""
    machine = Machine()
    history = History(folder / "history", machine, Candles(), Quotes())
    history.open()
    queries = QueryPool(machine, history, QueryLimits())
    try:
        for number in range(days):
            _add_day(history.archive, number)
        past = PastChanges(history, queries)
        query = ChangeQuery(Requester(routine=True), DAY_ROWS)
        times = []
        for number in range(days - PAGES, days):
            after = Entry(number * DAY_ROWS, number * DAY_ROWS)
            began = time.perf_counter()
            page = await past.read(after, days * DAY_ROWS, dict.fromkeys(TABLES), query)
            times.append(time.perf_counter() - began)
            assert page.row_count == DAY_ROWS
        return median(times) * 1_000
    finally:
        await queries.close()
        history.close()
