"""Instruments and their contract terms, from which matching, margins, fees and limits take all their parameters
(RULES.md, terms).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from node.exchange.codes import CONTINUOUS
from node.exchange.commands import Terms, is_median
from node.exchange.contracts.product_changes import ProductChanges
from node.exchange.contracts.schedule import Schedule
from node.exchange.execution.book import Book, Side
from node.exchange.funds.margin import Charge
from node.exchange.levels.rules import FIRST, Rules
from node.exchange.levels.wording import Wording
from node.exchange.messages import Message
from node.exchange.texts import is_exchange, is_label
from node.exchange.trading_day.calendar import is_day
from node.exchange.types import (
    AMOUNT_PER_LOT_MAX,
    BALANCE_UNITS_MAX,
    LIMIT_MULTIPLE,
    NOTIONAL_UNITS_MAX,
    PRICE_TICKS_MAX,
    RATE_SCALE,
    TEXT_MAX,
    VOLUME_MAX,
    AuctionRule,
    CloseTakes,
    InstrumentClass,
    InstrumentStatus,
    MarginRule,
    MarginScope,
    Phase,
    SettlementRule,
)

if TYPE_CHECKING:
    from node.exchange.funds.ledger import Account
    from node.exchange.markets.market_account import Played

TICK_VALUE_MAX: Final = 10**12  # value of one tick of one lot, in money units
HISTORY: Final = int(CloseTakes.HISTORY)


Roll = tuple[int, str]  # (trading day, instrument id): the main contract after that day; 0 for the first one


class Venue:
    """The state shared by all instruments of one exchange, such as SHFE: the trade counter, and each product's margin
    rule, changed terms and history of main (most active) contracts.
    """

    __slots__ = ("margin_rules", "name", "product_changes", "rolls", "trade_count")

    def __init__(self, name: str) -> None:
        self.name = name
        self.margin_rules: dict[str, int] = {}  # product -> types.MarginRule
        self.product_changes: dict[str, ProductChanges] = {}  # by product; only of those that have any
        self.rolls: dict[str, list[Roll]] = {}  # product -> its main contracts, oldest first (`main_contracts`)
        self.trade_count = 0


class Instrument:
    """A listed contract: its terms, its book and its daily statistics.

    `phase` decides what the book accepts. It follows the calendar while the status is ACTIVE, and the status otherwise
    (see `sessions`).
    """

    __slots__ = (
        "assessed_ticks",
        "assessed_volume",
        "auction_price_ticks",
        "auction_surplus",
        "auction_volume",
        "band_rate",
        "book",
        "close_fee",
        "close_takes",
        "close_today_fee",
        "code",
        "contested",
        "counts_messages",
        "day_high_ticks",
        "day_low_ticks",
        "day_open_ticks",
        "day_turnover_ticks",
        "day_volume",
        "delisted_day",
        "ending",
        "exchange",
        "has_source",
        "holders",
        "hour_turnover_ticks",
        "hour_volume",
        "instrument_id",
        "is_halted",
        "last_ticks",
        "lower_limit_ticks",
        "margin_long",
        "margin_short",
        "market_volume",
        "matching_ticks",
        "median",
        "open_fee",
        "open_interest",
        "phase",
        "played",
        "pre_close_ticks",
        "pre_open_interest",
        "pre_settlement_ticks",
        "private_fills",
        "rules",
        "sampled_ticks",
        "schedule",
        "settled_benchmark",
        "settled_day",
        "settled_from_units",
        "settled_lower_units",
        "settled_margins",
        "settled_ns",
        "settled_upper_units",
        "settlement_source",
        "settlement_ticks",
        "status",
        "status_reason",
        "terms",
        "tick_units",
        "tick_value",
        "tracks_lots",
        "upper_limit_ticks",
        "venue",
        "version",
        "watched",
    )

    def __init__(self, terms: Terms, venue: Venue, rules: Rules) -> None:
        self.venue = venue
        self.instrument_id = terms.instrument_id
        self.exchange = venue.name
        self.code = terms.instrument_id.partition(".")[2]
        self.follow(rules)
        self.status = int(InstrumentStatus.ACTIVE)
        self.status_reason = ""
        self.is_halted = False  # the whole market is halted (`market_halt`)
        self.phase = int(Phase.CLOSED if terms.calendar else Phase.CONTINUOUS)
        self.version = 0
        self.pre_settlement_ticks = terms.pre_settlement_ticks
        self.pre_close_ticks = terms.pre_settlement_ticks
        self.pre_open_interest = 0
        self.settlement_ticks = 0  # for the current day, if set manually
        self.settlement_source = 0  # types.PriceSource of the running settlement, or else of the last one
        self.settled_day = 0  # the day, time and price limits of its last settlement (`settlement_correction`)
        self.settled_ns = 0
        self.settled_lower_units = 0
        self.settled_upper_units = 0
        self.settled_from_units = 0  # the settlement price before that one, from level 8
        self.settled_benchmark = ""  # the instrument from which that settlement's price was derived, from level 8
        self.settled_margins: list[int] = []  # that settlement's long rate and amount, then short; from level 15
        self.delisted_day = 0  # the trading day of its last delisting, from level 8
        self.set_terms(terms)
        self.book = Book()
        self.played: Played | None = None  # set by the first snapshot of a recorded or simulated market
        self.contested = False  # a running contest includes it, and a market is played in it (`contest_market`)
        self.private_fills = False  # it is contested, and entrants stay out of its book (`private_orders`)
        self.has_source = False  # a recording or the generator plays it, or is about to; current while a contest exists
        self.holders: dict[str, Account] = {}  # accounts with a position record, by account id
        self.last_ticks = terms.pre_settlement_ticks
        self.open_interest = 0
        self.day_volume = 0
        self.market_volume = 0  # the part of day_volume that the market account traded with itself, from level 8
        self.day_turnover_ticks = 0
        self.day_open_ticks = 0
        self.day_high_ticks = 0
        self.day_low_ticks = 0
        self.hour_volume = 0  # day_volume and day_turnover_ticks when the last hour of the day began
        self.hour_turnover_ticks = 0
        self.auction_price_ticks = 0  # indicative auction price; 0: nothing crosses
        self.auction_volume = 0
        self.auction_surplus = 0
        self.matching_ticks = 0  # price of an auction whose trades are not all executed yet (`phase_changes`)
        self.ending = 0  # time condition whose orders are still being expired
        self.assessed_ticks = terms.pre_settlement_ticks  # last price and volume that the risk monitor has seen
        self.assessed_volume = 0
        self.sampled_ticks = 0  # from level 15: its price when the contests last checked its holders; 0: none
        self.band_rate = 0  # price band as a rate of the last price; 0: none
        self.schedule: Schedule | None = None  # if set, `terms` are those that it requires now
        self.counts_messages = False  # its schedule has order fees
        self.watched = False  # conditional orders or liquidations depend on its trades

    def follow(self, rules: Rules) -> None:
        """Switch the instrument to a new version of the trading rules. The caller must update the affected orders and
        margins.
        """
        self.rules = rules
        self.close_takes = rules.close_takes(self.exchange)  # types.CloseTakes
        self.tracks_lots = rules.tracks_lots  # a copy, which compiled code reads faster

    @property
    def shown_status(self) -> int:
        """The status that traders see: SUSPENDED while the whole market is halted, unless the instrument has ended."""
        if self.is_halted and self.status < InstrumentStatus.DELISTED:
            return int(InstrumentStatus.SUSPENDED)
        return self.status

    @property
    def splits_today(self) -> bool:
        """True if lots opened today can be closed only by an order with the offset CLOSETODAY."""
        return self.close_takes == HISTORY

    @property
    def ignores_close_day(self) -> bool:
        """True if the offsets CLOSETODAY and CLOSEYESTERDAY act as CLOSE."""
        return self.close_takes != HISTORY and self.rules.closes_are_plain

    @property
    def product_key(self) -> str:
        """The product's full name, in the form EXCHANGE.product."""
        return f"{self.exchange}.{self.terms.product}"

    @property
    def margin_scope(self) -> int:
        """The types.MarginScope in force."""
        return 0 if self.schedule is None else self.schedule.reached.margin_scope

    @property
    def margin_rule(self) -> int:
        """The types.MarginRule in force."""
        return int(MarginRule.SUM) if self.margin_scope == MarginScope.NONE else self.terms.margin_rule

    @property
    def margin_group(self) -> str:
        """The name of the group of instruments whose long and short margins can offset each other: one product
        (EXCHANGE.product), several related products, or only this instrument.
        """
        if self.margin_scope:
            return f"{self.instrument_id}/{self.margin_scope}"
        return self.rules.margin_group(self.exchange, self.terms.product, self.terms.margin_rule)

    def book_sides(self) -> list[Side]:
        """Return the bids and the asks of the shared book, and then those of each entrant's private book."""
        sides = [self.book.bids, self.book.asks]
        if self.played is not None:
            for own in self.played.private.values():
                sides += [own.orders.bids, own.orders.asks]
        return sides

    def set_schedule(self, schedule: Schedule) -> None:
        self.schedule = schedule
        self.counts_messages = bool(schedule.plan.order_fees)

    def set_terms(self, terms: Terms) -> None:
        """Give the instrument new, validated contract terms and increment its version. The caller must update the
        affected orders and margins.
        """
        self.terms = terms
        self.version += 1
        self.median = is_median(terms)  # limit orders trade at the median of bid, ask and last price
        value = terms.tick_units * terms.volume_multiple
        self.tick_units = terms.tick_units  # a copy, which compiled code reads faster
        self.tick_value = value
        self.margin_long = Charge(terms.margin_long_rate, terms.margin_long_amount, value)
        self.margin_short = Charge(terms.margin_short_rate, terms.margin_short_amount, value)
        self.open_fee = Charge(terms.open_rate, terms.open_amount, value)
        self.close_fee = Charge(terms.close_rate, terms.close_amount, value)
        self.close_today_fee = Charge(terms.close_today_rate, terms.close_today_amount, value)
        self.lower_limit_ticks, self.upper_limit_ticks = price_limits(terms, self.pre_settlement_ticks, self.rules)

    @property
    def day_turnover_units(self) -> int:
        """The turnover of the day in money units."""
        return self.day_turnover_ticks * self.tick_value

    @property
    def traded_ticks(self) -> int:
        """The price of the latest trade. Unlike the last price, a settlement does not change it."""
        return self.last_ticks if self.day_volume else self.pre_close_ticks

    @property
    def mark_ticks(self) -> int:
        """The price at which a contest values the instrument: the played market's own, or else the last price."""
        return self.played.mark_ticks if self.contested and self.played is not None else self.last_ticks

    @property
    def closing_ticks(self) -> int:
        """The price at which the day would close now: a played market's own if that has traded today."""
        played = self.played
        return played.mark_ticks if played is not None and played.day_volume else self.mark_ticks

    @property
    def limit_direction(self) -> int:
        """1 if the day would close now at the upper price limit, -1 if at the lower one, and otherwise 0."""
        ticks = self.closing_ticks
        if ticks == self.upper_limit_ticks and self.terms.limit_up_rate:
            return 1
        return -1 if ticks == self.lower_limit_ticks and self.terms.limit_down_rate else 0

    @property
    def may_raise_margin(self) -> bool:
        """True if a settlement at the current price can raise its margin, by an announced step or as a locked day."""
        schedule = self.schedule
        if schedule is None:
            return False
        return schedule.announced != schedule.reached or self.limit_direction != 0

    def reach(self, direction: int) -> int:
        """Return the worst price, in ticks, at which an order may trade now: the daily price limit, or the edge of the
        price band if that is closer.

        The band always extends at least one tick from its centre, which is `mark_ticks`.
        """
        limit = self.upper_limit_ticks if direction > 0 else self.lower_limit_ticks
        if not self.band_rate or self.phase != CONTINUOUS:
            return limit
        centre = self.mark_ticks
        if self.rules.clamps_band:  # the limits may have been narrowed since the last trade
            centre = min(max(centre, self.lower_limit_ticks), self.upper_limit_ticks)
        edge = centre + direction * max(1, centre * self.band_rate // RATE_SCALE)
        return min(edge, limit) if direction > 0 else max(edge, limit)

    def has_traded_on(self, open_day: int) -> bool:
        """Return True if it has traded on the open day. A delisted instrument keeps the volume of its last day."""
        if self.status == InstrumentStatus.DELISTED and self.delisted_day != open_day:
            return False
        return self.day_volume > 0

    def reset_day(self) -> None:
        """Forget the day's trades, and return to the previous settlement price."""
        self.last_ticks = self.pre_settlement_ticks
        self.settlement_ticks = self.pre_open_interest = self.market_volume = 0
        self.day_volume = self.day_turnover_ticks = self.hour_volume = self.hour_turnover_ticks = 0
        self.day_open_ticks = self.day_high_ticks = self.day_low_ticks = 0
        if self.played is not None:
            self.played.reset_day()

    def record_trade(self, price_ticks: int, volume: int) -> None:
        """Update the last price and the daily statistics with a trade."""
        self.last_ticks = price_ticks
        self.day_volume += volume
        self.day_turnover_ticks += price_ticks * volume
        if self.day_open_ticks == 0:
            self.day_open_ticks = self.day_high_ticks = self.day_low_ticks = price_ticks
        elif price_ticks > self.day_high_ticks:
            self.day_high_ticks = price_ticks
        elif price_ticks < self.day_low_ticks:
            self.day_low_ticks = price_ticks


def price_limits(terms: Terms, pre_settlement_ticks: int, rules: Rules = FIRST) -> tuple[int, int]:
    """Return the day's (lower, upper) price limits in ticks, rounded as `rules` says (by default inwards).

    There is always an upper limit, because it bounds a position's profit and loss.
    """
    lower_out, upper_out = rules.limits_round_out(terms.instrument_id.partition(".")[0])
    if terms.limit_up_rate:
        upper = pre_settlement_ticks + _move(pre_settlement_ticks, terms.limit_up_rate, upper_out)
    else:
        upper = pre_settlement_ticks * LIMIT_MULTIPLE
    lower = 1
    if terms.limit_down_rate:
        lower = max(1, pre_settlement_ticks - _move(pre_settlement_ticks, terms.limit_down_rate, lower_out))
    return lower, min(upper, PRICE_TICKS_MAX)


def _move(ticks: int, rate: int, round_up: bool) -> int:
    return (ticks * rate + (RATE_SCALE - 1 if round_up else 0)) // RATE_SCALE


def day_limits(instrument: Instrument) -> tuple[int, int]:
    """Return an instrument's (lower, upper) price limits in ticks, capped to prevent overflow.

    The upper limit is capped so that the largest position side stays within NOTIONAL_UNITS_MAX at that price. Orders
    are checked against the limit of their own day, so after prices or limits rise, a fill's profit could otherwise
    overflow the 64 bits of an event. The cap never excludes a price that was possible before. Realistic instruments
    rarely come near it, and only those that do need a scan of their holders.
    """
    lower, upper = price_limits(instrument.terms, instrument.pre_settlement_ticks, instrument.rules)
    lots_max = NOTIONAL_UNITS_MAX // (upper * instrument.tick_value)
    resting = sum(side.volume for side in instrument.book_sides())
    if max(1, instrument.open_interest + resting) > lots_max:
        lots = 1
        for account in instrument.holders.values():
            position = account.positions[instrument.instrument_id]
            for held in (position.long, position.short):
                lots = max(lots, held.today + held.his + held.opening)
        capped = NOTIONAL_UNITS_MAX // (lots * instrument.tick_value)
        upper = max(instrument.pre_settlement_ticks, min(upper, capped))
    return min(lower, upper), upper


def terms_fault(terms: Terms, words: Wording) -> str:
    """Return an error message for the first problem in an instrument's contract terms, or an empty string if they are
    valid. `words` determines the message's format.
    """
    fault = find_fault(terms, words)
    return "" if fault is None else words.record(fault)


def find_fault(terms: Terms, words: Wording) -> Message | None:
    """Return the first problem in an instrument's terms, or None if they are valid."""
    exchange, dot, code = terms.instrument_id.partition(".")
    if not (dot and is_exchange(exchange)):
        return Message("instrument_id_format", instrument_id=terms.instrument_id)
    if not (code.isascii() and code.isalnum() and len(code) <= 32):
        return Message("instrument_code_invalid", instrument_id=terms.instrument_id)
    for field, text in (("name", terms.name), ("product", terms.product)):
        if not is_label(text):
            return Message("label_invalid", field=field, text=text, most=TEXT_MAX)
    bounds = (
        ("volume_multiple", terms.volume_multiple, 1, TICK_VALUE_MAX),
        ("tick_units", terms.tick_units, 1, TICK_VALUE_MAX),
        ("tick_units * volume_multiple", terms.tick_units * terms.volume_multiple, 1, TICK_VALUE_MAX),
        ("pre_settlement_ticks", terms.pre_settlement_ticks, 1, PRICE_TICKS_MAX),
        ("limit_up_rate", terms.limit_up_rate, 0, RATE_SCALE * LIMIT_MULTIPLE),
        ("limit_down_rate", terms.limit_down_rate, 0, RATE_SCALE),
        ("volume_min", terms.volume_min, 1, VOLUME_MAX),
        ("volume_max", terms.volume_max, terms.volume_min, VOLUME_MAX),
        ("margin_long_rate", terms.margin_long_rate, 0, RATE_SCALE),
        ("margin_long_amount", terms.margin_long_amount, 0, AMOUNT_PER_LOT_MAX),
        ("margin_short_rate", terms.margin_short_rate, 0, RATE_SCALE),
        ("margin_short_amount", terms.margin_short_amount, 0, AMOUNT_PER_LOT_MAX),
        ("open_rate", terms.open_rate, 0, RATE_SCALE),
        ("open_amount", terms.open_amount, 0, AMOUNT_PER_LOT_MAX),
        ("close_rate", terms.close_rate, 0, RATE_SCALE),
        ("close_amount", terms.close_amount, 0, AMOUNT_PER_LOT_MAX),
        ("close_today_rate", terms.close_today_rate, 0, RATE_SCALE),
        ("close_today_amount", terms.close_today_amount, 0, AMOUNT_PER_LOT_MAX),
        ("position_limit", terms.position_limit, 0, BALANCE_UNITS_MAX),
        ("margin_rule", terms.margin_rule, int(MarginRule.LARGER_SIDE), int(MarginRule.SUM)),
        ("market_volume_max", terms.market_volume_max, 0, terms.volume_max),
        ("instrument_class", terms.instrument_class, 0, int(InstrumentClass.BOND_FUTURE)),
        ("auction_rule", terms.auction_rule, 0, int(AuctionRule.MIDDLE)),
        ("settlement_rule", terms.settlement_rule, 0, int(SettlementRule.LAST_PRICE)),
    )
    for field, value, least, most in bounds:
        if not least <= value <= most:
            return words.outside(field, value, least, most, terms.tick_units)
    if 0 < terms.market_volume_max < terms.volume_min:
        return Message("market_volume_below_min", volume=terms.market_volume_max, least=terms.volume_min)
    if len(terms.calendar) > TEXT_MAX:
        return Message("calendar_name_too_long", most=TEXT_MAX)
    for field, day in (("listing_day", terms.listing_day), ("expiry_day", terms.expiry_day)):
        if day and not is_day(day):
            return Message("date_invalid", field=field, day=day)
    if terms.expiry_day and terms.expiry_day < terms.listing_day:
        return Message("expiry_before_listing", expiry_day=terms.expiry_day, listing_day=terms.listing_day)
    upper = price_limits(terms, terms.pre_settlement_ticks)[1]
    if upper * terms.tick_units * terms.volume_multiple > NOTIONAL_UNITS_MAX:
        rate, highest = words.value("limit_up_rate", terms.limit_up_rate, 0), words.price(upper, terms.tick_units)
        return Message("lot_value_too_large", rate=rate, price=highest, most=words.money(NOTIONAL_UNITS_MAX))
    return None
