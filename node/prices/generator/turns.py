"""Decides which contracts the generator quotes in each half second.

Contracts in use form four groups: those that are always quoted or belong to users with few contracts; other held or
ordered contracts; followed main contracts; and other followed contracts. Each group has its own limit, so a program
that orders or subscribes to everything does not slow the contracts that others trade.

Unused contracts are quoted now and then, which keeps their prices, open interest and rolls current.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cache
from itertools import islice
from math import ceil
from typing import Final

from node.exchange.contracts.instruments import Instrument
from node.exchange.identity.users import User
from node.prices.generator.months import Months
from node.prices.generator.profile import STEPS_PER_MINUTE

SNAPSHOTS_MAX: Final = 40  # per group and half second; the products of a larger group take turns
WITH_TRADED_MAX: Final = 160  # the same with the months that go with them (`traded`), except in the first group
FEW_CONTRACTS: Final = 20  # a user who holds or orders more cannot slow the first group
FIRST_SNAPSHOTS_MAX: Final = 120  # per half second, for contracts that have just got their first follower
IDLE_MINUTES: Final = 30  # between the snapshots of an unused month; a main contract gets one each minute

Group = dict[str, list[Instrument]]  # by product


def _users(instrument: Instrument) -> Iterator[User]:
    """Yield the user of each account that has lots or orders in a contract."""
    name = instrument.instrument_id
    return (account.user for account in instrument.holders.values() if not account.positions[name].empty)


def traded(months: Months) -> list[Instrument]:
    """Return the months whose quotes orders can meet at any time. They are quoted whenever another month is, or else
    that one would show where they are going.
    """
    if not months.on_demand:
        return months.trading
    return [
        one for one in months.trading if one.watched or one in months.standing or (one.holders and any(_users(one)))
    ]


class Turns:
    def __init__(self) -> None:
        self._greeted: set[str] = set()  # followed contracts that have had a snapshot since

    def note_quoted(self, instrument_ids: Iterable[str]) -> None:
        """Note contracts that got a snapshot between two steps, so that a new follower causes no second one."""
        self._greeted.update(instrument_ids)

    def due(self, products: Mapping[str, Months], followed: Collection[str], step: int) -> Group:
        """Return the contracts to quote in a step, by product. A product's list may repeat a contract."""
        in_use: Group = {name: own for name, months in products.items() if (own := traded(months))}
        first, rest = _by_user(products, in_use)
        mains: Group = {}
        others: Group = {}
        for name, months in products.items() if followed else ():
            for one in months.trading if months.on_demand else ():
                if one.instrument_id in followed and not (name in first and one in in_use[name]):
                    (mains if one is months.busiest else others).setdefault(name, []).append(one)
        due: Group = {}
        for group in (first, rest, mains, others):
            counted = {} if group is first else in_use  # or one user's orders in the other months would slow it
            with_traded = sum(len({*own, *counted.get(name, ())}) for name, own in group.items())
            turns = max(ceil(sum(map(len, group.values())) / SNAPSHOTS_MAX), ceil(with_traded / WITH_TRADED_MAX))
            for index, (name, own) in enumerate(group.items()):
                if (index + step) % turns == 0:
                    due.setdefault(name, []).extend(own)
        for name, one in (*self._newly_followed(mains, others), *_idle(products, step)):
            due.setdefault(name, []).append(one)
        return due

    def _newly_followed(self, *groups: Group) -> list[tuple[str, Instrument]]:
        followed = {one.instrument_id: (name, one) for group in groups for name, own in group.items() for one in own}
        self._greeted &= followed.keys()
        new = list(islice((name for name in followed if name not in self._greeted), FIRST_SNAPSHOTS_MAX))
        self._greeted.update(new)
        return [followed[name] for name in new]


def _by_user(products: Mapping[str, Months], in_use: Group) -> tuple[Group, Group]:
    """Split the traded contracts into the first group, and the products that only users with many contracts trade.

    Conditional orders have no list of their users, so together they count as one user.
    """
    if sum(map(len, in_use.values())) <= SNAPSHOTS_MAX:
        return in_use, {}
    few_watched = sum(one.watched for own in in_use.values() for one in own) <= FEW_CONTRACTS
    has_few = cache(_has_few_contracts)
    first: Group = {}
    for name, own in in_use.items():
        for one in own:
            is_standing = not products[name].on_demand or one in products[name].standing
            if is_standing or (one.watched and few_watched) or any(map(has_few, _users(one))):
                first.setdefault(name, []).append(one)
    return first, {name: own for name, own in in_use.items() if name not in first}


def _has_few_contracts(user: User) -> bool:
    positions = (one for account in user.accounts.values() for one in account.positions.values())
    return len({one.instrument for one in positions if not one.empty}) <= FEW_CONTRACTS


def _idle(products: Mapping[str, Months], step: int) -> Iterator[tuple[str, Instrument]]:
    """Yield the contracts whose slow turn has come, with their product. The turns are spread over the minute."""
    minute, offset = divmod(step, STEPS_PER_MINUTE)
    for index, (name, months) in enumerate(products.items()):
        if months.on_demand and index * STEPS_PER_MINUTE // len(products) == offset:
            for place, one in enumerate(months.trading):
                if one is months.busiest or (minute + index + place) % IDLE_MINUTES == 0:
                    yield name, one
