"""Instrument commands: list, modify, suspend and delist (RULES.md, terms)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from node.exchange import rejects
from node.exchange.admin import contest_suspensions
from node.exchange.codes import (
    AUCTION_MATCH,
    AUCTION_NO_CANCEL,
    AUCTION_ORDER,
    BRACKET_TRIGGERED,
    LIQUIDATION,
    NO_LONGER_RESERVED,
    OPEN,
    OUTSIDE_LIMITS,
)
from node.exchange.commands import (
    ADDED,
    SOURCE_LIMITS,
    DelistInstrument,
    ListInstrument,
    ModifyInstrument,
    SetInstrumentStatus,
    SetPriceBand,
    Terms,
    is_added,
    is_median,
)
from node.exchange.contracts import source_limits
from node.exchange.contracts.instruments import Instrument, Venue, day_limits, find_fault
from node.exchange.contracts.product_changes import NO_CHANGES
from node.exchange.contracts.schedule import Values, after_change, in_force, scheduled_event, values_of
from node.exchange.contracts.term_change_state import RunningChange
from node.exchange.events import Event, InstrumentListed, InstrumentModified, InstrumentStatusChanged, PriceBandSet
from node.exchange.execution import auction, limit_priority, private_orders
from node.exchange.execution.orders import Order
from node.exchange.funds import clearing, risk_monitor
from node.exchange.funds.ledger import Account
from node.exchange.identity.logins import check_known
from node.exchange.markets import price_bound
from node.exchange.markets.market_account import clear_orders
from node.exchange.messages import Message, first_names
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops import triggers
from node.exchange.texts import check_note
from node.exchange.trading_day import sessions
from node.exchange.types import (
    PRICE_TICKS_MAX,
    RATE_SCALE,
    InstrumentStatus,
)

ACTIVE: Final = int(InstrumentStatus.ACTIVE)
AUCTION: Final = int(InstrumentStatus.AUCTION)
DELISTED: Final = int(InstrumentStatus.DELISTED)
ENDED: Final = (DELISTED, int(InstrumentStatus.EXPIRED))
SETTABLE: Final = (ACTIVE, int(InstrumentStatus.SUSPENDED), AUCTION, int(InstrumentStatus.CLOSED))
HOLDERS_NAMED_MAX: Final = 5  # a rejection names this many accounts and counts the rest


def list_instrument(state: State, command: ListInstrument, raw: bytes, events: list[Event]) -> None:
    known = state.instruments.get(command.instrument_id)
    if known is not None and not (command.by and can_replace(state, known, by_feed=command.origin == ADDED)):
        status = InstrumentStatus(known.status).name
        raise Refused(
            rejects.INSTRUMENT_EXISTS, Message("instrument_exists", instrument_id=command.instrument_id, status=status)
        )
    _check_terms(state, command)
    if known is None and len(state.instruments) >= state.rules.instruments_max:
        raise Refused(rejects.BAD_INSTRUMENT, Message("exchange_instruments_full", most=state.rules.instruments_max))
    exchange = command.instrument_id.partition(".")[0]
    venue = state.venues.get(exchange)
    months: list[Instrument] = []
    if venue is not None and venue.margin_rules.get(command.product, command.margin_rule) != command.margin_rule:
        months = _replaceable_months(state, venue, command)
    if venue is None:
        venue = state.venues[exchange] = Venue(exchange)
    venue.margin_rules[command.product] = command.margin_rule
    events.append(InstrumentListed(command.instrument_id))
    for month in months:
        if month is not known:
            month.set_terms(replace(month.terms, margin_rule=command.margin_rule))
            events.append(InstrumentModified(month.instrument_id, month.version))
    if known is None:
        instrument = state.instruments[command.instrument_id] = Instrument(command, venue, state.rules)
        instrument.is_halted = bool(state.switch.halted_index)
        claim_code(state, instrument)
    else:
        instrument = known
        _start_again(instrument, command, events)
    sessions.refresh(state, instrument, events)


def is_replaceable(instrument: Instrument, by_feed: bool = False) -> bool:
    """Return True if no user has traded, holds or orders an instrument, and `[products]` has added it. A live feed may
    also replace one that was listed otherwise.
    """
    is_provisional = is_added(instrument.terms) or (by_feed and instrument.rules.feed_replaces_listings)
    used = instrument.holders or instrument.watched or instrument.day_volume > instrument.market_volume
    return instrument.rules.replaces_listings and is_provisional and _has_product_status(instrument) and not used


def _has_product_status(instrument: Instrument) -> bool:
    """Return True if an instrument is active, or suspended together with its whole product."""
    changes = instrument.venue.product_changes.get(instrument.terms.product, NO_CHANGES)
    return instrument.status == ACTIVE or (changes.suspended and instrument.status == InstrumentStatus.SUSPENDED)


def can_replace(state: State, instrument: Instrument, by_feed: bool = False) -> bool:
    """Return True if an instrument is replaceable, and no triggered conditional order is about to be placed in it."""
    return is_replaceable(instrument, by_feed) and not _has_conditionals(state, instrument)


def _has_conditionals(state: State, instrument: Instrument) -> bool:
    return instrument.watched or any(waiting.instrument is instrument for waiting in state.triggers.fired.values())


def keep_if_traded(instrument: Instrument) -> None:
    """Make an added instrument's terms final if a user has traded it today. Settlement calls this."""
    terms = instrument.terms
    if instrument.rules.replaces_listings and instrument.day_volume > instrument.market_volume and is_added(terms):
        instrument.terms = replace(terms, origin="")


def _replaceable_months(state: State, venue: Venue, command: ListInstrument) -> list[Instrument]:
    """Return the listed months that must take a new one's margin rule. Raises Refused unless all are replaceable."""
    months = [one for one in state.instruments.values() if one.venue is venue and one.terms.product == command.product]
    months = [one for one in months if one.holders or one.status not in ENDED]
    if not (command.by and months and all(can_replace(state, one) for one in months)):
        raise _other_margin_rule(command)
    return months


def _start_again(instrument: Instrument, terms: ListInstrument, events: list[Event]) -> None:
    """Give an instrument new terms and a new reference price, and forget what a generated market did in it today."""
    clear_orders(instrument, events)
    price = terms.pre_settlement_ticks
    instrument.pre_settlement_ticks = instrument.pre_close_ticks = instrument.assessed_ticks = price
    instrument.schedule, instrument.counts_messages, instrument.band_rate, instrument.settled_day = None, False, 0, 0
    instrument.set_terms(terms)
    instrument.reset_day()
    if (played := instrument.played) is not None:
        played.price_ticks, played.mark_ticks = price, played.mark_ticks and price
        played.set_range(0, 0)
    if AUCTION_ORDER <= instrument.phase <= AUCTION_NO_CANCEL:
        auction.review(instrument, events)
    events.append(InstrumentModified(instrument.instrument_id, instrument.version))


def checked_terms(state: State, command: ModifyInstrument) -> ModifyInstrument:
    """Validate a change to an instrument's contract terms, and return the resulting terms without applying them. Raises
    Refused if the change is not allowed.
    """
    instrument = listed(state, command.instrument_id)
    if command.expected_version not in (0, instrument.version):
        raise Refused(
            rejects.INSTRUMENT_CHANGED,
            Message("instrument_version_changed", expected=command.expected_version, version=instrument.version),
        )
    terms = replace(command, pre_settlement_ticks=_rescaled_prices(instrument, command.tick_units)[0])
    _check_terms(state, terms)
    changed = identity_changes(instrument.terms, terms)
    if changed:
        _check_unused(state, instrument, changed)
        if terms.margin_rule != instrument.venue.margin_rules.get(terms.product, terms.margin_rule) and _siblings(
            state, instrument, terms.product
        ):
            raise _other_margin_rule(terms)
    _check_listing_day(state, instrument, terms)
    if instrument.schedule is None:
        return terms
    return in_force(after_change(instrument.schedule, instrument.terms, terms), terms, terms.pre_settlement_ticks)


def modify_instrument(state: State, command: ModifyInstrument, raw: bytes, events: list[Event]) -> None:
    """Change an instrument's contract terms, and update the affected orders, reserved funds and margins. O(accounts
    with positions + resting orders).
    """
    terms = checked_terms(state, command)
    instrument = state.instrument(command.instrument_id)
    old = instrument.terms
    cleared: list[Event] = []
    if identity_changes(old, terms):
        clear_orders(instrument, cleared)
        _change_identity(state, instrument, terms, _rescaled_prices(instrument, command.tick_units))
    limits = (instrument.lower_limit_ticks, instrument.upper_limit_ticks)
    instrument.set_terms(terms)
    instrument.lower_limit_ticks, instrument.upper_limit_ticks = day_limits(instrument)
    limit_priority.follow_limits(instrument)
    events.append(InstrumentModified(instrument.instrument_id, instrument.version))
    if instrument.schedule is not None:
        set_ordinary_values(instrument, after_change(instrument.schedule, old, command).ordinary)
        if values_of(terms) != values_of(command):
            events.append(scheduled_event(terms))
    events += cleared
    has_new_limits = limits != (instrument.lower_limit_ticks, instrument.upper_limit_ticks)
    has_new_charges = charges(old) != charges(terms)
    is_from_source = command.origin == SOURCE_LIMITS
    if is_from_source and has_new_limits and not has_new_charges and state.rules.changes_in_steps:
        _follow_source_limits(state, instrument, limits, events)
        follow_phase(state, instrument, events)
        return
    if is_from_source:
        move_to_limits(state, instrument, limits, events)
    if has_new_charges or has_new_limits:
        if works_in_steps(state, command.by, command.origin):
            follow_in_steps(state, instrument, command.by, events)
            return
        follow_terms(state, instrument, events)
    follow_phase(state, instrument, events)


def set_ordinary_values(instrument: Instrument, ordinary: Values) -> None:
    """Store the values to which a schedule returns. The withdrawal quotas can count them before they are in force."""
    schedule = instrument.schedule
    if schedule is None or schedule.ordinary == ordinary:
        return
    instrument.schedule = replace(schedule, ordinary=ordinary)
    if instrument.rules.reserves_margin_steps:
        for account in instrument.holders.values():
            if account.awaits_higher_margin():
                account.mark_quota_changed()


def follow_phase(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Update an instrument's indicative auction price and its phase, once its orders follow its new terms."""
    if AUCTION_ORDER <= instrument.phase <= AUCTION_NO_CANCEL:
        auction.review(instrument, events)
    sessions.refresh(state, instrument, events)


def works_in_steps(state: State, by: str, origin: str) -> bool:
    """Return True if a change may span several commands, as an administrator's request does. The nodes' own changes
    come in batches with commands that rely on them, so they take one.
    """
    return state.rules.changes_in_steps and is_requested(by, origin)


def is_requested(by: str, origin: str) -> bool:
    """Return True if a command with this user and origin comes from a client, and not from a node or a price feed."""
    return bool(by) and origin not in ("", ADDED, SOURCE_LIMITS)


def follow_in_steps(state: State, instrument: Instrument, by: str, events: list[Event]) -> None:
    """Leave the work of `follow_terms` and `follow_phase` to `term_changes`."""
    clear_orders(instrument, events, instrument.lower_limit_ticks, instrument.upper_limit_ticks)
    if state.change is None:
        state.change = RunningChange(by)
    state.change.instruments[instrument.instrument_id] = 0


def move_to_limits(state: State, instrument: Instrument, old_limits: tuple[int, int], events: list[Event]) -> None:
    """Move orders to the price limits that a source has narrowed. Call `follow_terms` afterwards."""
    if not state.rules.follows_source_limits:
        return
    for order in _outside_limits(instrument):
        if order.source != LIQUIDATION and not is_queued_stop(state, order):  # those are sent again
            source_limits.move_order(state, order, events)
    source_limits.move_conditionals(state, instrument, old_limits, events)


def _follow_source_limits(
    state: State, instrument: Instrument, old_limits: tuple[int, int], events: list[Event]
) -> None:
    """Do the work of `move_to_limits` and `follow_terms` when only the price limits have changed.

    No margin or reservation depends on the limits, so this visits only the orders outside them and the queued stops.
    """
    affected = {order.order_id: order for order in _outside_limits(instrument)}
    for legs in state.triggers.legs.get(instrument.instrument_id, {}).values():
        for leg in legs:
            if leg.queued_order_id in leg.account.live:
                affected[leg.queued_order_id] = leg.account.live[leg.queued_order_id]
    move_to_limits(state, instrument, old_limits, events)
    clear_orders(instrument, events, instrument.lower_limit_ticks, instrument.upper_limit_ticks)
    follow_holders(state, instrument, (), sorted(affected.values(), key=_age), events)
    finish_following(state, instrument, events)


def check_trade_price(terms: Terms, state: State) -> None:
    """Raise Refused if an instrument is to trade at the median of bid, ask and last price, but the cluster's rules
    level is below 7. The API also checks this before it logs the command, because older releases cannot decode it.
    """
    check_known(state, terms, state.rules.has_median or not is_median(terms))


def check_bands(state: State) -> None:
    """Raise Refused if the cluster's rules level (the version of its trading rules) is below 4, which price bands need.
    The API also checks this before it logs the command, because older releases cannot decode it.
    """
    if not state.rules.has_bands:
        raise Refused(rejects.RULES_NOT_RAISED, Message("bands_need_upgrade", level=state.rules.level))


def set_price_band(state: State, command: SetPriceBand, raw: bytes, events: list[Event]) -> None:
    """Set how far from an instrument's last price new orders may trade. Resting orders are unaffected."""
    check_bands(state)
    instrument = listed(state, command.instrument_id)
    if not 0 <= command.rate <= RATE_SCALE:
        raise Refused(rejects.BAD_INSTRUMENT, state.rules.words.outside("price_band_rate", command.rate, 0, RATE_SCALE))
    instrument.band_rate = command.rate
    events.append(PriceBandSet(instrument.instrument_id, command.rate))


def set_instrument_status(state: State, command: SetInstrumentStatus, raw: bytes, events: list[Event]) -> None:
    """Suspend, resume or close trading in an instrument, or put it into a call auction. Resuming an instrument that is
    in an auction matches the auction first.
    """
    instrument = listed(state, command.instrument_id)
    if command.status not in SETTABLE:
        raise Refused(
            rejects.BAD_INSTRUMENT, Message("instrument_status_invalid", status=command.status, allowed=list(SETTABLE))
        )
    check_note("reason", command.reason, rejects.BAD_INSTRUMENT)
    if command.status == ACTIVE and (reason := contest_suspensions.waiting_halt_reason(state, instrument)):
        command = replace(command, status=int(InstrumentStatus.SUSPENDED), reason=reason)
    held_in_auction = instrument.status == AUCTION and instrument.phase == AUCTION_ORDER
    instrument.status = command.status
    instrument.status_reason = command.reason
    events.append(InstrumentStatusChanged(instrument.instrument_id, command.status, command.reason))
    if held_in_auction and command.status == ACTIVE:
        sessions.change_phase(state, instrument, AUCTION_MATCH, events)
    sessions.refresh(state, instrument, events)


def delist_instrument(state: State, command: DelistInstrument, raw: bytes, events: list[Event]) -> None:
    """Delist an instrument in which no account has positions or orders. The instrument stays in the state, because past
    trades need its contract terms.
    """
    instrument = listed(state, command.instrument_id)
    if holders(instrument):
        raise Refused(rejects.INSTRUMENT_HELD, name_holders(instrument))
    instrument.status = DELISTED
    if state.rules.relists_same_day:
        instrument.delisted_day = state.trading_day
    instrument.status_reason = ""
    free_code(state, instrument)
    events.append(InstrumentStatusChanged(instrument.instrument_id, DELISTED, ""))
    sessions.refresh(state, instrument, events)
    clear_orders(instrument, events)
    if instrument.played is not None:
        instrument.played.set_range(0, 0)
    triggers.cancel_of_instrument(state, instrument, events)


def holders(instrument: Instrument) -> list[str]:
    """Return the ids of accounts with lots or live orders in an instrument, earliest first. O(holders)."""
    held = []
    for account_id, account in instrument.holders.items():
        # this also finds closing orders, because they need lots to close
        if not account.positions[instrument.instrument_id].empty:
            held.append(account_id)
    return held


def name_holders(instrument: Instrument) -> Message:
    """Return text for an error message that names the first few accounts with positions or orders in an instrument, and
    counts the rest.
    """
    accounts = first_names(holders(instrument), HOLDERS_NAMED_MAX)
    return Message("instrument_held", instrument_id=instrument.instrument_id, accounts=accounts)


def free_code(state: State, instrument: Instrument) -> None:
    """Let another instrument use the short code (the id without its exchange) of a delisted or expired one. Call this
    after setting its status.
    """
    code = instrument.code
    if state.codes.get(code) is instrument:  # no other has it
        del state.codes[code]
        return
    others = [
        other
        for other in state.instruments.values()
        if other.code == code and other is not instrument and other.status not in ENDED
    ]
    if not others:
        state.codes.pop(code, None)
    else:
        state.codes[code] = others[0] if len(others) == 1 else None


def claim_code(state: State, instrument: Instrument) -> None:
    """Register the short code (the id without its exchange) of a newly listed or relisted instrument. If another
    instrument has the same code, it becomes ambiguous.
    """
    state.codes[instrument.code] = None if instrument.code in state.codes else instrument


def identity_changes(old: Terms, new: Terms) -> str:
    """Describe any changes to an instrument's multiplier, tick size, product or margin rule, which would make it a
    different contract. Return "" if there are none.
    """
    fields = (
        ("volume_multiple", old.volume_multiple, new.volume_multiple),
        ("tick_units", old.tick_units, new.tick_units),
        ("product", old.product, new.product),
        ("margin_rule", old.margin_rule, new.margin_rule),
    )
    return ", ".join(f"{field} {was!a} -> {will!a}" for field, was, will in fields if was != will)


def charges(terms: Terms) -> tuple[int, ...]:
    """Return an instrument's margin and fee parameters as a tuple, so that old and new contract terms can be
    compared.
    """
    return (
        terms.margin_long_rate,
        terms.margin_long_amount,
        terms.margin_short_rate,
        terms.margin_short_amount,
        terms.open_rate,
        terms.open_amount,
        terms.close_rate,
        terms.close_amount,
        terms.close_today_rate,
        terms.close_today_amount,
    )


def listed(state: State, instrument_id: str) -> Instrument:
    """Look up a listed instrument. Raises Refused if it is unknown, delisted or expired."""
    instrument = state.instrument(instrument_id)
    if instrument.status in ENDED:
        status = InstrumentStatus(instrument.status).name
        raise Refused(
            rejects.INSTRUMENT_NOT_LISTED,
            Message("instrument_ended", instrument_id=instrument.instrument_id, status=status),
        )
    return instrument


def _check_terms(state: State, terms: Terms) -> None:
    """Raise Refused if an instrument's contract terms are invalid, or conflict with the trading calendars or the
    current trading day.
    """
    check_trade_price(terms, state)
    fault = find_fault(terms, state.rules.words)
    if fault is not None:
        raise Refused(rejects.BAD_INSTRUMENT, fault)
    if terms.calendar:
        calendar = state.calendars.get(terms.calendar)
        exchange = terms.instrument_id.partition(".")[0]
        if calendar is None or calendar.exchange != exchange:
            raise Refused(
                rejects.CALENDAR_NOT_FOUND,
                Message("calendar_not_of_exchange", calendar_id=terms.calendar, exchange=exchange),
            )
    if 0 < terms.expiry_day < state.trading_day:
        raise Refused(
            rejects.BAD_INSTRUMENT,
            Message("expiry_in_the_past", expiry_day=terms.expiry_day, trading_day=state.trading_day),
        )


def _other_margin_rule(terms: Terms) -> Refused:
    return Refused(
        rejects.BAD_INSTRUMENT, Message("margin_rule_differs", rule=terms.margin_rule, product=terms.product)
    )


def _siblings(state: State, instrument: Instrument, product: str) -> bool:
    """Return True if another instrument of the same product is still listed, or still appears in an account's
    positions.
    """
    for other in state.instruments.values():
        same_product = other.venue is instrument.venue and other.terms.product == product and other is not instrument
        if same_product and (other.holders or other.status not in ENDED):
            return True
    return False


def _rescaled_prices(instrument: Instrument, tick_units: int) -> tuple[int, int, int, int]:
    """Convert an instrument's (previous settlement, previous close, last, settlement) prices to a new tick size. Raises
    Refused if a price cannot be expressed in the new ticks.
    """
    old = instrument.terms.tick_units
    prices = (
        instrument.pre_settlement_ticks,
        instrument.pre_close_ticks,
        instrument.last_ticks,
        instrument.settlement_ticks,
    )
    if tick_units == old:
        return prices
    for ticks in prices:
        if tick_units < 1 or ticks * old % tick_units or ticks * old // tick_units > PRICE_TICKS_MAX:
            words = instrument.rules.words
            raise Refused(
                rejects.BAD_INSTRUMENT,
                Message(
                    "price_off_new_tick",
                    field=words.field("tick_units"),
                    tick=words.value("tick_units", tick_units, 0),
                    price=words.money(ticks * old),
                    instrument_id=instrument.instrument_id,
                ),
            )
    first, second, third, fourth = (ticks * old // tick_units for ticks in prices)
    return first, second, third, fourth


def _check_unused(state: State, instrument: Instrument, changed: str) -> None:
    """Raise Refused if an instrument's defining terms, such as its tick or multiplier, cannot change because it has
    positions, orders or trades today.
    """
    if holders(instrument):
        raise Refused(
            rejects.INSTRUMENT_HELD, Message("change_while_held", changed=changed, holders=name_holders(instrument))
        )
    if instrument.day_volume:
        raise Refused(
            rejects.INSTRUMENT_HELD, Message("change_after_trades", changed=changed, lots=instrument.day_volume)
        )
    if _has_conditionals(state, instrument):
        raise Refused(rejects.INSTRUMENT_HELD, Message("change_with_conditionals", changed=changed))


def _check_listing_day(state: State, instrument: Instrument, terms: Terms) -> None:
    """Raise Refused if an instrument's first trading day would move into the future while accounts have positions or
    orders in it.
    """
    if terms.listing_day > state.trading_day and holders(instrument):
        raise Refused(
            rejects.INSTRUMENT_HELD,
            Message(
                "listing_day_while_held",
                listing_day=terms.listing_day,
                trading_day=state.trading_day,
                holders=name_holders(instrument),
            ),
        )


def _change_identity(state: State, instrument: Instrument, terms: Terms, prices: tuple[int, int, int, int]) -> None:
    """Apply a change to an unused instrument's defining terms, such as its tick or multiplier: drop its empty positions
    and rescale its prices.
    """
    for account in instrument.holders.values():
        del account.positions[instrument.instrument_id]
        account.forget_unused_products()
    instrument.holders.clear()
    rules = instrument.venue.margin_rules
    if not _siblings(state, instrument, instrument.terms.product):
        del rules[instrument.terms.product]
    rules[terms.product] = terms.margin_rule
    (
        instrument.pre_settlement_ticks,
        instrument.pre_close_ticks,
        instrument.last_ticks,
        instrument.settlement_ticks,
    ) = prices
    instrument.assessed_ticks = instrument.last_ticks
    if instrument.played is not None:
        instrument.played.reset_day()
        instrument.played.set_range(0, 0)
        instrument.played.price_ticks = instrument.last_ticks
        instrument.played.mark_ticks = instrument.played.mark_ticks and instrument.last_ticks


def is_queued_stop(state: State, order: Order) -> bool:
    legs = state.triggers.legs_of(order.instrument.instrument_id, order.account.account_id)
    return any(leg.queued_order_id == order.order_id for leg in legs)


def follow_terms(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Update orders, margins and reserved funds after an instrument's contract terms have changed."""
    clear_orders(instrument, events, instrument.lower_limit_ticks, instrument.upper_limit_ticks)
    follow_holders(state, instrument, instrument.holders.values(), _resting(instrument), events)
    finish_following(state, instrument, events)


def follow_holders(
    state: State, instrument: Instrument, accounts: Iterable[Account], orders: list[Order], events: list[Event]
) -> None:
    """Apply an instrument's new terms to some of its holders. `orders` are their orders in it, oldest first.

    Orders outside the price limits are cancelled first, then margins are recomputed. Smaller reservations release
    money. Larger ones are made again, oldest first, and opening orders that available funds do not cover are cancelled.
    """
    lower, upper = instrument.lower_limit_ticks, instrument.upper_limit_ticks
    staying = []
    for order in orders:
        if lower < order.price_ticks < upper and is_queued_stop(state, order):  # the stop will send another order
            state.matcher.cancel(order, BRACKET_TRIGGERED, state.time_ns, events)
        elif lower <= order.price_ticks <= upper:
            staying.append(order)
        else:
            state.matcher.cancel(order, OUTSIDE_LIMITS, state.time_ns, events)
    for account in accounts:
        position = account.positions[instrument.instrument_id]
        account.reprice(position, position.long)
        account.reprice(position, position.short)
    growing = []
    for order in staying:
        margin, fee = clearing.reservation(order)
        if order.offset == OPEN and margin + fee > order.frozen_margin + order.frozen_fee:
            growing.append(order)
            margin = fee = 0
        clearing.set_reservation(order, margin, fee)
    free: dict[str, int] = {}  # available funds per account; cached, as it is O(positions)
    for order in growing:
        margin, fee = clearing.reservation(order)
        account_id = order.account.account_id
        if account_id not in free:
            free[account_id] = order.account.available_of(private_orders.balance(order.account, state.rules))
        needed = order.position.product.needs(order.direction, margin) + fee
        if needed <= free[account_id]:
            free[account_id] -= needed
            clearing.set_reservation(order, margin, fee)
        else:
            state.matcher.cancel(order, NO_LONGER_RESERVED, state.time_ns, events)


def finish_following(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Move an instrument's price bound and have its holders' risk checked, once all of them follow its new terms."""
    price_bound.follow_limits(state, instrument, events)
    risk_monitor.touch_holders(state, instrument)


def _resting(instrument: Instrument) -> list[Order]:
    """Return the users' resting orders in an instrument, oldest first."""
    orders = [one for side in instrument.book_sides() for one in side.orders() if one.order_id > 0]
    orders.sort(key=_age)
    return orders


def _outside_limits(instrument: Instrument) -> list[Order]:
    """Return the users' resting orders that are priced outside an instrument's limits, oldest first."""
    lower, upper = instrument.lower_limit_ticks, instrument.upper_limit_ticks
    orders = [order for side in instrument.book_sides() for order in side.outside(lower, upper) if order.order_id > 0]
    orders.sort(key=_age)
    return orders


def _age(order: Order) -> int:
    return order.order_id


HANDLERS: Final[Handlers] = {  # `products.list_month` handles a listing, and `term_changes` a modification
    SetInstrumentStatus: set_instrument_status,
    DelistInstrument: delist_instrument,
    SetPriceBand: set_price_band,
}
