"""Finds the main contracts in which a backtest on ticks starts, if its history shows them."""

from collections import defaultdict
from collections.abc import Sequence

from node.backtest import bar_mains
from node.backtest.bar_store import StoredContract
from node.recordings import contracts
from node.recordings.model import Day


def after_history(past: Sequence[Day], played: Sequence[Day]) -> list[str]:
    """Return the main contracts after the days of `past`, if they trade on the first of the `played` days."""
    by_product = defaultdict[str, list[Day]](list)
    for day in past:
        if contracts.is_month(day.contract.instrument_id):
            by_product[day.contract.product].append(day)
    played_ids = {day.contract.instrument_id for day in played}
    mains = {_last_main(days, played_ids) for days in by_product.values()}
    first_ids = {day.contract.instrument_id for day in played if day.trading_day == played[0].trading_day}
    return sorted(mains & first_ids)


def _last_main(days: list[Day], played_ids: set[str]) -> str:
    last_days = {day.contract.instrument_id: day for day in sorted(days, key=lambda day: day.trading_day)}
    names = sorted(last_days, key=lambda name: contracts.delivery_month(name, last_days[name].trading_day) or (0, 0))
    months = []
    for name in names:
        last = last_days[name]
        months.append(StoredContract(last.contract, [], 0, 0, expiry_day=0 if name in played_ids else last.trading_day))
    places = {name: place for place, name in enumerate(names)}
    activity = defaultdict[int, bar_mains.Activity](dict)
    for day in days:
        activity[day.trading_day][places[day.contract.instrument_id]] = day.open_interest, day.volume
    _, main = bar_mains.choose(months, activity, activity[min(activity)])[-1]
    return main
