"""Data structures for pending and ended conditional orders. The handlers are in `triggers`.

An instrument's pending orders are sorted by trigger price, like the sides of a book. A trade that triggers nothing
costs two comparisons, or none if the instrument has no conditional orders.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from typing import Final

from node.exchange.commands import PlaceConditional
from node.exchange.contracts.instruments import Instrument
from node.exchange.funds.ledger import Account
from node.exchange.limits.quotas import UsageRanking
from node.exchange.trading_day.agenda import Agenda
from node.exchange.types import CONDITIONALS_ENDED_PER_ACCOUNT_MAX, Comparison, ConditionalState

# Exchange-wide limit on ended conditional orders. Above it, the oldest one of the user who has the most is evicted.
# Before rules level 4, it is evicted from the account whose order just ended.
CONDITIONALS_ENDED_MAX: Final = 200_000
# An extra offset that is not in `types.Offset`: like CLOSEANY, but closes all lots that are free when the order is
# entered.
CLOSEALL: Final = 5
PRIVATE: Final = 2  # multiplies the direction in the `Triggers.starved` key of stops that wait for a private fill
ABOVE: Final = int(Comparison.AT_OR_ABOVE)
PENDING: Final = int(ConditionalState.PENDING)


class Conditional:
    """A pending or ended conditional order. `order_id` is the resulting order, `code` the reason if it failed.

    While a triggered order waits (see `protection`), `code` and `detail` give the reason. Only the legs of `brackets`
    use `bracket_id` and `entry_order_id`.
    """

    __slots__ = (
        "account",
        "bracket_id",
        "cancel_resting_closes",
        "client_order_id",
        "close_today_first",
        "closed_volume",
        "closing",
        "code",
        "comparison",
        "condition",
        "conditional_id",
        "detail",
        "direction",
        "ended_ns",
        "entry_order_id",
        "fingerprint",
        "insert_index",
        "insert_ns",
        "instrument",
        "misses",
        "offset",
        "order_id",
        "ordered_volume",
        "price_ticks",
        "price_type",
        "queued_filled",
        "queued_order_id",
        "reached",
        "state",
        "trigger_ticks",
        "trigger_trade_id",
        "valid_until_ns",
        "volume",
    )

    def __init__(
        self,
        conditional_id: int,
        command: PlaceConditional,
        account: Account,
        instrument: Instrument,
        fingerprint: int,
        index: int,
        time_ns: int,
    ) -> None:
        self.conditional_id = conditional_id
        self.account = account
        self.instrument = instrument
        self.direction = command.direction
        self.offset = command.offset
        self.volume = command.volume
        self.price_type = command.price_type
        self.price_ticks = command.price_ticks
        self.condition = command.condition
        self.comparison = command.comparison
        self.trigger_ticks = command.trigger_ticks
        self.valid_until_ns = command.valid_until_ns
        self.client_order_id = command.client_order_id
        self.fingerprint = fingerprint  # CRC-32 of the command's bytes
        self.insert_index = index
        self.insert_ns = time_ns
        self.ended_ns = 0
        self.reached = False  # triggered, and queued to become an order
        self.state = PENDING
        self.order_id = 0
        self.code = 0  # rejects.BY_CODE
        self.detail = ""
        self.bracket_id = 0  # the id of the bracket's first leg
        self.entry_order_id = 0  # the opening order whose fills it protects
        self.misses = 0  # consecutive triggers that closed nothing
        self.cancel_resting_closes = False  # this and the next are as in PlaceClosingConditional
        self.close_today_first = False
        self.closing = False  # it has triggered, and had lots left after its first try
        self.queued_order_id = 0  # its order that waits in the book at the day's limit
        self.queued_filled = 0  # the fills of that order that `volume` reflects
        # The next three are 0 for a bracket's leg, and below rules level 9 (`stop_lots`).
        self.ordered_volume = 0  # the volume that its owner gave; `volume` shrinks once it has triggered
        self.closed_volume = 0  # the part of that which its orders have taken
        self.trigger_trade_id = 0  # the venue's last trade when it triggered

    @property
    def ids(self) -> tuple[int, str, str]:
        """The first fields of its events."""
        return self.conditional_id, self.account.account_id, self.instrument.instrument_id

    @property
    def follows_position(self) -> bool:
        """True if its volume shrinks with the position. It is then in `Triggers.legs` while it is pending."""
        return self.bracket_id != 0 or self.closing

    @property
    def stops_loss(self) -> bool:
        """True if it sells when the price falls, or buys when the price rises."""
        return (self.direction > 0) == (self.comparison == ABOVE)

    @property
    def protects(self) -> bool:
        """True for a stop, a bracket's leg or a close-all, and for an order that asks to close as they do."""
        asks = self.offset == CLOSEALL or self.cancel_resting_closes or self.close_today_first
        return self.offset != 0 and (self.stops_loss or self.follows_position or asks)

    def is_reached_by(self, price_ticks: int) -> bool:
        return price_ticks >= self.trigger_ticks if self.comparison == ABOVE else price_ticks <= self.trigger_ticks

    @property
    def dormant(self) -> bool:
        """True for a bracket's stop loss or take profit that protects no lots, because its entry order has not
        filled.
        """
        return self.bracket_id != 0 and self.volume == 0

    @property
    def key(self) -> int:
        """The sort key of this conditional order, derived from its trigger price. The order with the greatest key
        triggers first.
        """
        return -self.trigger_ticks if self.comparison == ABOVE else self.trigger_ticks


class Queue:
    """The pending conditional orders of one instrument that trigger in the same direction (price rising or falling),
    sorted by trigger price and then by age.
    """

    __slots__ = ("keys", "levels", "sign")

    def __init__(self, comparison: int) -> None:
        self.sign = -1 if comparison == ABOVE else 1
        self.keys: list[int] = []  # ascending; the last key triggers first
        self.levels: dict[int, dict[int, Conditional]] = {}

    def enter(self, conditional: Conditional) -> None:
        key = conditional.key
        level = self.levels.get(key)
        if level is None:
            level = self.levels[key] = {}
            self.keys.insert(bisect_left(self.keys, key), key)
        level[conditional.conditional_id] = conditional

    def leave(self, conditional: Conditional) -> None:
        key = conditional.key
        level = self.levels[key]
        del level[conditional.conditional_id]
        if not level:
            del self.levels[key]
            del self.keys[bisect_left(self.keys, key)]

    def reached(self, price_ticks: int) -> list[Conditional]:
        """Remove and return the conditional orders that a trade at the given price triggers."""
        keys = self.keys
        found: list[Conditional] = []
        while keys and keys[-1] >= self.sign * price_ticks:
            found += self.levels.pop(keys.pop()).values()
        return found


class Watch:
    """The pending conditional orders of one instrument."""

    __slots__ = ("above", "below")

    def __init__(self) -> None:
        self.above = Queue(ABOVE)
        self.below = Queue(int(Comparison.AT_OR_BELOW))

    def side(self, comparison: int) -> Queue:
        return self.above if comparison == ABOVE else self.below

    @property
    def empty(self) -> bool:
        return not self.above.keys and not self.below.keys


class Triggers:
    """All conditional orders of the exchange: the pending ones, and the newest ended ones of each account."""

    __slots__ = (
        "conditionals",
        "count",
        "ended_count",
        "ending",
        "expiries",
        "fired",
        "halted",
        "keepers",
        "legs",
        "retries",
        "scanned",
        "starved",
        "watches",
    )

    def __init__(self) -> None:
        self.count = 0  # ids assigned
        self.ended_count = 0  # ended orders retained
        self.keepers = UsageRanking()  # ended orders per user, from rules level 4 on
        self.conditionals: dict[int, Conditional] = {}  # by id, pending and ended
        self.watches: dict[str, Watch] = {}  # pending orders by instrument id
        self.fired: dict[int, Conditional] = {}  # FIFO queue of triggered orders, by id
        # triggered orders waiting for continuous trading, by instrument id
        self.halted: dict[str, dict[int, Conditional]] = {}
        # triggered orders waiting for a counterparty, by instrument id and direction (see PRIVATE)
        self.starved: dict[tuple[str, int], dict[int, Conditional]] = {}
        self.retries: Agenda[int] = Agenda()  # the time at which each rejected id tries again
        self.expiries: Agenda[int] = Agenda()  # the time at which each id expires
        self.ending: deque[Instrument] = deque()  # delisted or expired instruments that still have pending orders
        # pending orders that follow a position, by instrument id and account id, oldest first
        self.legs: dict[str, dict[str, tuple[Conditional, ...]]] = {}
        self.scanned: dict[str, int] = {}  # by instrument, the last trade id that brackets saw in this command

    def private_keys(self, instrument_id: str) -> list[tuple[str, int]]:
        """Return the keys in `starved` of the entrants' stops that wait for an instrument's next quote."""
        return [key for key in ((instrument_id, PRIVATE), (instrument_id, -PRIVATE)) if key in self.starved]

    def legs_of(self, instrument_id: str, account_id: str) -> tuple[Conditional, ...]:
        """Return an account's pending orders that follow its position in an instrument, oldest first."""
        accounts = self.legs.get(instrument_id)
        return () if accounts is None else accounts.get(account_id, ())

    def add_leg(self, leg: Conditional) -> None:
        name, account_id = leg.instrument.instrument_id, leg.account.account_id
        legs = sorted((*self.legs_of(name, account_id), leg), key=placed)
        self.legs.setdefault(name, {})[account_id] = tuple(legs)

    def remove_leg(self, leg: Conditional) -> None:
        name, account_id = leg.instrument.instrument_id, leg.account.account_id
        accounts = self.legs[name]
        accounts[account_id] = tuple(one for one in accounts[account_id] if one is not leg)
        if not accounts[account_id]:
            del accounts[account_id]
        if not accounts:
            del self.legs[name]

    @property
    def waiting_count(self) -> int:
        return len(self.conditionals) - self.ended_count

    def keep(self, conditional: Conditional, fair_shares: bool) -> None:
        """Keep a finished conditional order available to queries, and evict older finished ones if there are too
        many.
        """
        account = conditional.account
        del account.conditionals[conditional.conditional_id]
        account.conditionals[conditional.conditional_id] = conditional
        account.ended_conditionals.append(conditional)
        self.ended_count += 1
        account.user.waiting_conditionals -= 1
        too_many = len(account.ended_conditionals) - CONDITIONALS_ENDED_PER_ACCOUNT_MAX
        if fair_shares:
            self.keepers.add(account.user, 1)
            if too_many > 0:
                self._evict(account, conditional.ended_ns, min(too_many, 2))  # two, to catch up on skipped evictions
            if self.ended_count > CONDITIONALS_ENDED_MAX:
                self._evict(self.keepers.fullest(_ended_conditionals), conditional.ended_ns, 2)
        elif too_many > 0 or self.ended_count > CONDITIONALS_ENDED_MAX:
            self._forget_oldest(account)

    def _evict(self, account: Account, time_ns: int, most: int) -> None:
        """Evict up to `most` of an account's oldest ended conditional orders. Those that ended in the current log entry
        are kept, because clients have not been notified yet.
        """
        for _ in range(most):
            if not account.ended_conditionals or account.ended_conditionals[0].ended_ns >= time_ns:
                break
            self.keepers.add(account.user, -1)
            self._forget_oldest(account)

    def _forget_oldest(self, account: Account) -> None:
        oldest = account.ended_conditionals.popleft()
        del account.conditionals[oldest.conditional_id]
        del self.conditionals[oldest.conditional_id]
        self.ended_count -= 1

    def forget(self, account: Account) -> None:
        """Discard the conditional orders of a closed account that is being removed from memory. None of them is still
        pending.
        """
        self.keepers.add(account.user, -len(account.ended_conditionals))
        while account.ended_conditionals:
            self._forget_oldest(account)


def placed(conditional: Conditional) -> int:
    """Return the key that sorts conditional orders from oldest to newest."""
    return conditional.conditional_id


def _ended_conditionals(account: Account) -> int:
    return len(account.ended_conditionals)
