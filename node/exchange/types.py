"""Units, limits and enumerations of the integers in commands, events and the state.

Prices are ticks, volumes are lots, money is in units of 0.0001 of the currency, and time is nanoseconds since the epoch
(RULES.md, numbers). The limits keep every encoded sum within 64 bits.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

MONEY_SCALE: Final = 10_000  # units per currency unit
RATE_SCALE: Final = 10**9  # rates (margin, commission, price limits) are integers of 1e-9

PRICE_TICKS_MAX: Final = 10**9
VOLUME_MAX: Final = 10**6  # lots per order, for any instrument
NOTIONAL_UNITS_MAX: Final = 10**17  # per position side, including opening orders, at the upper price limit
AMOUNT_PER_LOT_MAX: Final = NOTIONAL_UNITS_MAX // VOLUME_MAX  # fee or margin per lot
LIMIT_MULTIPLE: Final = 100  # default upper price limit, as a multiple of the previous settlement price
TRANSFER_UNITS_MAX: Final = 10**17  # per deposit or withdrawal
BALANCE_UNITS_MAX: Final = 10**18  # deposits cannot raise a balance above this
ENCODABLE_MAX: Final = 2**63 - 1  # largest integer in an event

MARKET_ACCOUNT: Final = "MARKET"  # the account id of a recorded or simulated market in trades (`market_account`)
TEXT_MAX: Final = 64  # characters of an id or a name that a client chooses
USERS_MAX: Final = 1_000_000
ACCOUNTS_PER_USER_MAX: Final = 1_000
INSTRUMENTS_MAX: Final = 100_000  # including those that have ended
EARLIER_INSTRUMENTS_MAX: Final = 10_000  # below rules level 9
ACCOUNTS_MAX: Final = 100_000
CLOSED_ACCOUNTS_MAX: Final = 100_000  # retained for queries, from level 4 on
ALLOWED_PRODUCTS_MAX: Final = 200  # in the rules of one account
TOTAL_LOTS_MAX: Final = 10**9
ORDERS_ALIVE_PER_ACCOUNT_MAX: Final = 10_000
MATCHES_MAX: Final = 1_000  # trades of an auction in one command; at level 6 also the matches of one order
# Resting orders that one order trades with or cancels, from level 8 on. Level 7 allowed 10,000 of each.
ORDER_MATCHES_MAX: Final = 20_000
OWN_CANCELS_MAX: Final = 10_000  # orders that one order cancels by self-trade prevention, from level 7 on
# Each account's newest finished orders are retained for queries.
FINISHED_ORDERS_PER_ACCOUNT_MAX: Final = 10_000
FINISHED_ORDERS_MAX: Final = 500_000
# From level 4 on, finished orders are never evicted sooner than this, because responses and updates are built from them
# and clients query them. At the exchange-wide limit, orders are evicted from the user who has the most
# (`quotas.UsageRanking`).
FINISHED_ORDERS_STAY_NS: Final = 5 * 10**9
FINISHED_ORDERS_AGE_MAX_NS: Final = 30 * 86_400 * 10**9  # from level 7 on, settlement evicts older ones
FUNDS_FLOWS_KEPT: Final = 200  # deposits and withdrawals per account; older ones are in the history store
STATEMENTS_KEPT: Final = 180  # daily statements per account up to level 6; older ones are in the history store
POSITION_LOTS_MAX: Final = 200  # fills listed separately per position side, of today and of earlier days each
RECENT_STATEMENTS_KEPT: Final = 20  # the same from level 7 on
SETTLEMENTS_KEPT: Final = 260  # results of settled days: about one year
CONDITIONALS_ALIVE_PER_ACCOUNT_MAX: Final = 100
CONDITIONALS_ENDED_PER_ACCOUNT_MAX: Final = 100
ALERTS_KEPT: Final = 1_000  # risk alerts of the whole exchange
LIQUIDATIONS_KEPT: Final = 1_000  # finished ones
ANNOUNCEMENTS_MAX: Final = 1_000
CALENDARS_MAX: Final = 100
DETAIL_MAX: Final = 200  # characters of a rejection's detail, which may quote client input
# Idempotency keys per account or user: the newest REQUESTS_KEPT are kept, and all that are younger than
# REQUEST_MEMORY_NS of log time. At REQUESTS_MAX, new keys are rejected instead of evicting recent ones.
REQUESTS_KEPT: Final = 16_384
REQUEST_MEMORY_NS: Final = 60 * 10**9
REQUESTS_MAX: Final = 1_048_576
REQUESTS_OF_ALL_KEPT: Final = 500_000  # from level 6 on; see `idempotency_eviction`


class Direction(IntEnum):
    """The direction of an order or a position: +1 for buy or long, -1 for sell or short."""

    BUY = 1
    SELL = -1


class Offset(IntEnum):
    """The open/close flag (开平) of an order, which says whether it opens or closes a position."""

    OPEN = 0
    CLOSE = 1
    CLOSETODAY = 2
    CLOSEYESTERDAY = 3
    CLOSEANY = 4  # conditional orders only: closes whichever lots are held when it triggers


class CloseTakes(IntEnum):
    """The rule that decides whether an order with the offset CLOSE closes lots opened today or older ones. It differs
    by exchange. The offsets CLOSETODAY and CLOSEYESTERDAY choose explicitly.
    """

    HISTORY = 0  # only lots from earlier days; today's lots need CLOSETODAY
    HISTORY_FIRST = 1
    TODAY_FIRST = 2


class PriceType(IntEnum):
    LIMIT = 0
    MARKET = 1
    BEST = 2
    FIVELEVEL = 3


class TimeCondition(IntEnum):
    GFD = 0  # good for the day
    IOC = 1
    GTC = 2
    GTD = 3
    GFS = 4  # good for this session
    GFA = 5  # good for the auction


class VolumeCondition(IntEnum):
    ANY = 0
    MIN = 1
    ALL = 2  # with IOC: fill or kill


class OrderState(IntEnum):
    ACCEPTED = 0
    PARTIALLY_FILLED = 1
    FILLED = 2
    CANCELLED = 3
    EXPIRED = 4


class CancelReason(IntEnum):
    BY_CLIENT = 1
    IOC_REMAINDER = 2
    FOK_UNFILLABLE = 3
    MIN_VOLUME_UNFILLABLE = 4
    POST_ONLY_WOULD_MATCH = 5
    DEADLINE_PASSED = 6
    SELF_TRADE = 7
    MARKET_REMAINDER = 8  # a market order never rests
    NO_OPPOSITE = 9  # BEST, FIVELEVEL: the opposite side is empty
    DAY_END = 10
    SESSION_END = 11
    AUCTION_END = 12
    GTD_END = 13
    NO_LONGER_RESERVED = 14  # the account no longer covers it after a settlement or a change of terms
    OUTSIDE_LIMITS = 15  # the price limits moved past it
    BY_ADMINISTRATOR = 16
    LIQUIDATION = 17
    INSTRUMENT_ENDED = 18  # expired or delisted
    DISCONNECTED = 19  # cancel on disconnect
    DEBT = 20  # an opening order of a user in debt
    TOO_MANY_MATCHES = 21  # it would exceed Rules.order_matches_max or Rules.own_cancels_max
    BRACKET_TRIGGERED = 22  # a triggered bracket's entry order, or a closing order that held a stop's lots
    CONTEST_MARKET_ONLY = 23  # it met another user's order where entrants trade only with a played market


# Reasons for which an order ends as EXPIRED instead of CANCELLED.
EXPIRY_REASONS: Final = (
    int(CancelReason.DAY_END),
    int(CancelReason.SESSION_END),
    int(CancelReason.AUCTION_END),
    int(CancelReason.GTD_END),
)


class OrderSource(IntEnum):
    """The source of an order: a client, a triggered conditional order or a forced liquidation."""

    CLIENT = 0
    CONDITIONAL = 1
    LIQUIDATION = 2


class SelfTrade(IntEnum):
    """The self-trade prevention mode of an order: what happens if it would trade with another order of the same user,
    in any account (RULES.md, self-trade).
    """

    CANCEL_TAKER = 0
    CANCEL_MAKER = 1
    CANCEL_BOTH = 2
    REJECT = 3


class AccountType(IntEnum):
    INDIVIDUAL = 0
    INSTITUTIONAL = 1
    MARKET_MAKER = 2


class InstrumentClass(IntEnum):
    INDEX_FUTURE = 0
    COMMODITY_FUTURE = 1
    BOND_FUTURE = 2


class InstrumentStatus(IntEnum):
    """An instrument's administrative status, such as suspended or delisted. An ACTIVE instrument trades during its
    calendar's hours.
    """

    ACTIVE = 0
    SUSPENDED = 1
    AUCTION = 2  # in a call auction, which is matched when the instrument is made active
    CLOSED = 3
    DELISTED = 4
    EXPIRED = 5  # settled for the last time


class Phase(IntEnum):
    """A phase of the trading day, such as call auction, continuous trading or closed (RULES.md, sessions)."""

    CLOSED = 0
    PRE_OPEN = 1
    AUCTION_ORDER = 2  # orders and cancels are accepted; nothing matches
    AUCTION_NO_CANCEL = 3
    AUCTION_MATCH = 4  # the auction is matched when this phase starts; nothing is accepted until trading resumes
    CONTINUOUS = 5
    BREAK = 6


class AuctionRule(IntEnum):
    """The rule that chooses a call auction's price when several prices give the same volume and imbalance (RULES.md,
    call-auction).
    """

    NEAREST_REFERENCE = 0  # nearest to the previous settlement price
    MIDDLE = 1  # the middle of the remaining prices


class SettlementRule(IntEnum):
    """The rule that computes an instrument's settlement price from its trades, unless an administrator sets the price
    (RULES.md, settlement-prices).
    """

    DAY_AVERAGE = 0  # volume-weighted, whole day
    LAST_HOUR_AVERAGE = 1
    LAST_PRICE = 2


class PriceSource(IntEnum):
    """The rule that produced a settlement price (RULES.md, settlement-prices). 0 means not recorded."""

    MANUAL = 1
    DAY_AVERAGE = 2
    LAST_HOUR_AVERAGE = 3
    LAST_PRICE = 4
    QUOTES = 5  # the median of the best bid, the best ask and the previous settlement price
    PRICE_LIMIT = 6  # quoted on one side only, at the price limit
    BENCHMARK_RATIO = 7  # moved by the same percentage as a month that traded
    BENCHMARK_CHANGE = 8  # moved by the same number of points as a month that traded
    PREVIOUS_SETTLEMENT = 9


class FreezeKind(IntEnum):
    NONE = 0
    TRADING = 1  # no opening, no modification; closing if the freeze allows it
    WITHDRAW = 2
    FULL = 3


class UserStatus(IntEnum):
    ACTIVE = 0
    FROZEN = 1
    DELETED = 2


class RiskLevel(IntEnum):
    """An account's risk level, determined by its ratio of margin to balance. `risk.RiskParameters` has the thresholds
    (RULES.md, risk-levels).
    """

    NORMAL = 0
    ELEVATED = 1
    HIGH = 2
    CRITICAL = 3
    LIQUIDATION = 4


class LiquidationState(IntEnum):
    RUNNING = 0
    DONE = 1  # the ratio is below the release level
    DEFICIT = 2  # nothing is left to close, and the balance is negative
    EXHAUSTED = 3  # the retries ran out without a counterparty
    CALLED_OFF = 4  # ended by an administrator


class ConditionType(IntEnum):
    STOP_LOSS = 0
    TAKE_PROFIT = 1
    PRICE_TOUCH = 2


class Comparison(IntEnum):
    AT_OR_ABOVE = 0
    AT_OR_BELOW = 1


class ConditionalState(IntEnum):
    PENDING = 0
    TRIGGERED = 1
    CANCELLED = 2
    EXPIRED = 3
    FAILED = 4  # triggered, but the order was rejected


class ConditionalChange(IntEnum):
    PLACED = 0
    MODIFIED = 1
    ORDERED = 2  # it sent an order or got fills, and may need more orders
    WAITING = 3  # it has triggered, but cannot close its lots now
    ENDED = 4


class AnnouncementKind(IntEnum):
    SYSTEM = 0
    MAINTENANCE = 1
    TRADING = 2
    RISK = 3
    PROMOTION = 4


class AnnouncementPriority(IntEnum):
    LOW = 0
    NORMAL = 1
    HIGH = 2
    URGENT = 3


class MarginScope(IntEnum):
    """The positions whose margin an instrument's positions can offset under the rule LARGER_SIDE (RULES.md, margin)."""

    PRODUCT = 0
    CONTRACT = 1
    NONE = 2


class MarginRule(IntEnum):
    """The rule that combines an account's long and short margins in one product: their sum, or only the larger one
    (RULES.md, margin).
    """

    LARGER_SIDE = 0
    SUM = 1


class FundsKind(IntEnum):
    DEPOSIT = 0
    WITHDRAW = 1
    BANK_IN = 2  # bank transfer, bank to exchange
    BANK_OUT = 3


class Role(IntEnum):
    """A user's roles, stored as bits of an integer mask."""

    TRADER = 0x01
    ANALYST = 0x02
    READ_ONLY = 0x04
    RISK_MANAGER = 0x08
    SETTLEMENT = 0x10
    ADMIN = 0x80


ROLES_MASK: Final = 0x9F
TRADING_ROLES: Final = int(Role.TRADER | Role.ADMIN)  # the roles that may open positions


def half_even(numerator: int, denominator: int) -> int:
    """Return `numerator / denominator` rounded half to even, the exchange's only rounding (RULES.md, numbers).

    >>> half_even(5, 2), half_even(7, 2), half_even(-5, 2)
    (2, 4, -2)
    """
    quotient = numerator // denominator  # compiled code has no fast `divmod`
    twice = (numerator - quotient * denominator) * 2
    if twice > denominator or (twice == denominator and quotient & 1):
        return quotient + 1
    return quotient


def saturate(units: int) -> int:
    """Clamp an integer to the 64-bit range, so that it can be encoded in an event. The state keeps the exact value."""
    return min(max(units, -ENCODABLE_MAX), ENCODABLE_MAX)
