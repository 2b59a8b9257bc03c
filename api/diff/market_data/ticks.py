"""Tick series: snapshots of an instrument's order book and daily statistics, twice per second while it is active.

The ticks are the snapshots recorded in history, so they are the same on every node.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from api.access.limits import request_cost
from api.access.limits.chunking import render_in_chunks
from api.base.schemas.encoding import encode
from api.diff.market_data.bars import HELD_MAX
from api.diff.market_data.continuous import rolls_of, rows_of
from api.diff.market_data.history import Part, read_part
from api.diff.market_data.quotes import DEPTH, NONE
from api.diff.market_data.series import Series, SeriesFeed
from api.diff.push_scheduler import PushScheduler
from api.operations.responses.objects import average, money, price
from api.socket_backend.interface import Backend
from api.socket_backend.values import BookUpdate, Contract
from api.transport.sockets.feed import Feed, FeedKey
from node.exchange.types import MONEY_SCALE
from node.views.quote_types import Day

KEY: Final[FeedKey] = ("diff.tick", 0)
_COLUMNS: Final = (
    "timestamp, log_index, seq, bid_prices, bid_volumes, ask_prices, ask_volumes, last_price, high, low, volume, "
    "turnover, open_interest"
)
Side = list[tuple[int, int]]  # (price in ticks, lots) per level


def tick(instrument: Contract, time_ns: int, bids: Side, asks: Side, day: Day | None) -> msgspec.Raw:
    """Encode a market data tick (an order book snapshot with the day's statistics) in TqSdk's format. `day` holds the
    statistics; it is None for ticks recorded by releases before 0.4.0.
    """
    fields: dict[str, Any] = {"datetime": time_ns}
    if day is None:
        fields |= dict.fromkeys(
            ("last_price", "average", "highest", "lowest", "volume", "amount", "open_interest"), NONE
        )
    else:
        fields |= {
            "last_price": price(instrument, day.last),
            "average": average(instrument, day.turnover, day.volume) if day.volume else NONE,
            "highest": price(instrument, day.high) if day.high else NONE,
            "lowest": price(instrument, day.low) if day.low else NONE,
            "volume": day.volume,
            "amount": money(day.turnover * instrument.tick_value),
            "open_interest": day.open_interest,
        }
    for name, side in (("bid", bids), ("ask", asks)):
        for index in range(DEPTH):
            ticks, volume = side[index] if index < len(side) else (0, 0)
            fields[f"{name}_price{index + 1}"] = price(instrument, ticks) if volume else NONE
            fields[f"{name}_volume{index + 1}"] = volume
    return msgspec.Raw(encode(fields))


def index_tick(units: Contract, time_ns: int, last: int, volume: int, turnover: int, interest: int) -> msgspec.Raw:
    """Encode one market data update of a futures product's price index. It has no order book and no high or low price.

    `units` is the contract whose tick size is the unit of `last` (the price) and `turnover`.
    """
    return tick(units, time_ns, [], [], Day(last, 0, 0, volume, turnover, interest))


_SIDES: Final = [
    f"{side}_{what}{place + 1}" for side in ("bid", "ask") for what in ("price", "volume") for place in range(DEPTH)
]
NOTHING: Final = msgspec.Raw(
    encode(
        {"datetime": 0, "last_price": NONE, "average": NONE, "highest": NONE, "lowest": NONE, "volume": 0, "amount": 0}
        | {"open_interest": 0}
        | {name: 0 if "volume" in name else NONE for name in _SIDES}
    )
)  # placeholder for an empty series


class TickFeed(SeriesFeed, Feed):
    """The live series of market data ticks (order book snapshots) of one instrument, shared by all subscribed
    clients.
    """

    recorded_levels = DEPTH

    def __init__(self, backend: Backend, contract: Contract, scheduler: PushScheduler, count: int) -> None:
        Feed.__init__(self, backend, contract.instrument_id)
        self.begin(contract, scheduler, count)
        self.key = KEY
        self.series = Series(0)
        self._early: list[tuple[int, msgspec.Raw]] = []  # ticks that arrived while history was loading

    async def read(self) -> None:
        rows, total, self.id_offset, _ = await self._read(count=self.count)
        series = self.series = Series(total - len(rows))
        await render_in_chunks(rows, lambda row: series.append(row["timestamp"], self._line(row)))
        early, self._early = self._early, []
        for start_ns, line in early:
            self._take(start_ns, line)

    async def page(self, first_id: int, count: int) -> dict[int, msgspec.Raw]:
        rows = (await self._read(first=first_id, count=count)).rows
        return dict(enumerate(await render_in_chunks(rows, self._line), first_id))

    async def count_until(self, moment_ns: int) -> int:
        return (await self._read(count=0, before_ns=moment_ns + 1)).total

    def touched(self, news: BookUpdate) -> None:
        if not news.recorded:
            return
        now, time_ns = news.picture, news.time_ns
        assert now is not None
        bids, asks = ([level[:2] for level in side[:DEPTH]] for side in (now.bids, now.asks))
        day = Day(
            now.last_ticks,
            now.day_high_ticks,
            now.day_low_ticks,
            now.day_volume,
            now.day_turnover_ticks,
            now.open_interest,
        )
        line = tick(now, time_ns, bids, asks, day)
        if self.ready.is_set():
            self._take(time_ns, line)
            self.scheduler.moved(self)
        else:
            self._early.append((time_ns, line))

    def _take(self, start_ns: int, line: msgspec.Raw) -> None:
        if start_ns > self.series.newest_ns:
            self.series.append(start_ns, line)
            self.series.trim(HELD_MAX)

    async def _read(self, **request: int) -> Part:
        books = rows_of(self.source, "books")
        sql = f"SELECT {_COLUMNS} FROM {books}"
        times_sql = f"SELECT timestamp FROM {books}"
        order = ["timestamp", "log_index", "seq"]
        stored = {"rolls": rolls_of(self.source)}
        part = await read_part(
            self.backend, self.source, sql, order=order, times_sql=times_sql, stored=stored, **request
        )
        request_cost.count(request_cost.TICK * len(part.rows))
        return part

    def _line(self, row: dict[str, Any]) -> msgspec.Raw:
        instrument = self.contract
        unit = instrument.terms.tick_units

        def ticks(value: Any) -> int:
            return int(value * MONEY_SCALE) // unit if value is not None else 0

        bids, asks = (
            [
                (ticks(at), lots)
                for at, lots in zip(row[f"{side}_prices"][:DEPTH], row[f"{side}_volumes"][:DEPTH], strict=True)
            ]
            for side in ("bid", "ask")
        )
        day = None
        if row["last_price"] is not None:
            day = Day(
                ticks(row["last_price"]),
                ticks(row["high"]),
                ticks(row["low"]),
                row["volume"],
                int(row["turnover"] * MONEY_SCALE) // instrument.tick_value,
                row["open_interest"],
            )
        return tick(instrument, row["timestamp"], bids, asks, day)
