"""Historical bars for vn.py."""

from __future__ import annotations

import time
from typing import Final

from vnpy.trader.constant import Interval
from vnpy.trader.object import BarData, HistoryRequest

from qaexchange.calls import Period
from qaexchange.errors import NotFound
from qaexchange.rest import TrioClient
from qaexchange.vnpy.translation import instrument_id_of, moment, nanoseconds

PERIODS: Final[dict[Interval, Period]] = {Interval.MINUTE: "1m", Interval.HOUR: "60m", Interval.DAILY: "1d"}
_ROWS_MAX: Final = 10_000  # per response
_TIMEOUT_S: Final = 60.0  # per response; a first query is slow, and after a failure vn.py starts without bars
_PRESENT_NS: Final = 300 * 10**9  # a request that ends this close to the computer's time ends now
_DAY_NS: Final = 86_400 * 10**9


async def bars(client: TrioClient, request: HistoryRequest, gateway_name: str) -> list[BarData]:
    """Fetch the closed bars in the requested time range, oldest first.

    Raises ClientError, or ValueError for an unsupported interval.
    """
    interval = request.interval or Interval.MINUTE
    if interval not in PERIODS:
        raise ValueError(
            f"interval {interval.value} is not supported; use one of {', '.join(i.value for i in PERIODS)}"
        )
    client = client.with_options(timeout_s=_TIMEOUT_S)
    start_ns, end_ns = await _range(client, request)
    found: list[BarData] = []
    while True:
        answer = await client.klines(
            instrument_id_of(request.symbol, request.exchange),
            period=PERIODS[interval],
            start_ns=start_ns,
            end_ns=end_ns,
            limit=_ROWS_MAX,
        )
        for values in answer.rows:
            row = dict(zip(answer.columns, values, strict=True))
            start_ns = row["timestamp"] + 1
            found.append(
                BarData(
                    gateway_name=gateway_name,
                    symbol=request.symbol,
                    exchange=request.exchange,
                    datetime=moment(row["timestamp"]),
                    interval=interval,
                    volume=row["volume"],
                    turnover=float(row["turnover"]),
                    open_interest=row["open_interest"],
                    open_price=row["open"],
                    high_price=row["high"],
                    low_price=row["low"],
                    close_price=row["close"],
                )
            )
        if not (answer.truncated and answer.rows):
            return found


async def _range(client: TrioClient, request: HistoryRequest) -> tuple[int, int | None]:
    """Return the requested times on the exchange's clock, which may show the dates of a recording or of a test.

    A request that ends at the computer's present ends at the exchange's. Its start moves too if it was counted back in
    whole days, as `load_bar` does, or if it is in the exchange's future.
    """
    start_ns, now_ns = nanoseconds(request.start), time.time_ns()
    end_ns = None if request.end is None else nanoseconds(request.end)
    if end_ns is not None and abs(end_ns - now_ns) > _PRESENT_NS:
        return start_ns, end_ns
    try:
        playback = await client.playback()
        exchange_ns = playback.time_ns if playback.recorded_time else (await client.time()).time_ns
    except NotFound:  # a release without playbacks
        return start_ns, end_ns
    if exchange_ns is None or (not playback.recorded_time and abs(exchange_ns - now_ns) <= _PRESENT_NS):
        return start_ns, end_ns
    length_ns = (end_ns or now_ns) - start_ns
    if start_ns > exchange_ns or length_ns % _DAY_NS < 10**9:
        start_ns = max(0, exchange_ns - length_ns)
    return start_ns, None
