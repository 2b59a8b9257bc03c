"""Chooses a product's main contract after each day of its bars: as the files say, or else as the exchange does
(RULES.md, main-contracts).
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping, Sequence

from node.backtest.bar_store import StoredContract

Activity = dict[int, tuple[int, int]]  # a month's index -> its open interest and volume on one day


def choose(months: Sequence[StoredContract], days: Mapping[int, Activity], opening: Activity) -> list[tuple[int, str]]:
    """Return each main contract with the day after which it took over. `months` are in the order of delivery.

    `opening` has the figures of the first day's first rows, which choose the first one. Without open interest, the
    volume decides.
    """
    current = max(sorted(opening), key=opening.__getitem__)
    least = -1  # until the first choice, any month can win
    mains = [(0, months[current].contract.instrument_id)]
    for day, listed in sorted(days.items()):
        ends = months[current].expiry_day == day
        if least >= 0 and not ends and listed.get(current) == max(listed.values()):
            continue
        alive = {place: figures for place, figures in sorted(listed.items()) if months[place].expiry_day != day}
        choices = [place for place in alive if place >= least]
        if ends and not choices:  # the files have only each day's main contract
            later = [place for place, month in enumerate(months) if not 0 < month.expiry_day <= day]
            choices = sorted(later, key=lambda place: (place < current, months[place].listing_day))[:1]
        if not choices or not (ends or current in alive or least < 0):
            continue
        leader = max(choices, key=lambda place: (alive.get(place), place == current))
        if ends or _takes_over(leader, current, alive, max(alive[place][1] for place in choices)):
            if leader != current:
                mains.append((day, months[leader].contract.instrument_id))
            current = least = leader
    return mains


def follow(
    months: Sequence[StoredContract], days: Mapping[int, Activity], opening: Activity, named: Mapping[int, str]
) -> dict[int, int]:
    """Return the index of each day's main contract, if the files state it, or else nothing.

    They do if a series has `named` the months, or if no day has two months. Such a sequence may return to a month.
    """
    if not named and any(len(listed) > 1 for listed in days.values()):
        return {}
    places = {month.contract.instrument_id: place for place, month in enumerate(months)}
    chosen = choose(months, days, opening)
    first_named, last_named = min(named, default=0), max(named, default=0)
    sequence: dict[int, int] = {}
    current = None
    for day, listed in sorted(days.items()):
        if day in named:
            main = places.get(named[day])
        elif len(listed) == 1:
            (main,) = listed
        elif first_named < day < last_named:
            main = current
        else:
            main = places[chosen[bisect_left(chosen, (day,)) - 1][1]]
        if main is None or main not in listed:
            continue
        _, volume = listed[main]
        if volume or main == current:  # a roll needs an open
            sequence[day] = current = main
    return sequence


def _takes_over(leader: int, current: int, alive: Activity, most_volume: int) -> bool:
    """Return True if the leader in open interest leads in volume too, or if the main contract leads in neither."""
    if 0 < alive[leader][1] == most_volume:
        return True
    held, volume = alive.get(current, (0, 0))
    return leader > current and held < alive[leader][0] and volume < most_volume
