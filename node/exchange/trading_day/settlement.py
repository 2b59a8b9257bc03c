"""Daily settlement: fixes the settlement prices, halts trading, and marks all accounts to market (RULES.md,
settlement).

`SettleDay` runs all checks and halts trading; nothing can fail after that. The work proceeds in steps: instruments
(settlement price, daily statistics, next day's limits), then accounts in opening order (`mark_to_market`), then opening
the next day. A command takes at most `STEPS_PER_COMMAND` steps so that nodes stay responsive, and AdvanceClock commands
do the rest immediately. A small exchange settles in one command.

Money is conserved at every step. Each instrument's last price becomes its settlement price before any account is
settled, so settling an account does not change its balance. Only commissions move, to `State.fees_units`.
"""

from __future__ import annotations

from typing import Final

import msgspec

from node.exchange import rejects
from node.exchange.codec import encode_events
from node.exchange.codes import CLOSED
from node.exchange.commands import (
    AdvanceClock,
    AdvanceFixSession,
    AllowReset,
    ArmSession,
    ChangeEmail,
    ChangePassword,
    ChangePasswordEndKeys,
    Command,
    ConfirmFixReports,
    CreateKey,
    CreateUser,
    EndFactor,
    EndIdleLogins,
    EndIssuedKeys,
    EndKey,
    EndKeyAndIssued,
    EndLogin,
    HaltMarket,
    IssueKey,
    LiftDelays,
    LoseSession,
    OpenFixSession,
    PublishAnnouncement,
    RecordAccess,
    RecordAttempt,
    RecordLogin,
    RegisterUser,
    RemoveSettlementPrice,
    RenewIdentity,
    ResetPassword,
    ResumeMarket,
    RevokeTokens,
    SetFactor,
    SetPace,
    SetPassword,
    SetProfile,
    SetRoles,
    SetSettlementPrices,
    SettleDay,
    SetUserStatus,
    StopUser,
    TakeOverKeys,
    UseCode,
    WithdrawAnnouncement,
)
from node.exchange.contracts import listing, main_contracts
from node.exchange.contracts.instruments import Instrument, day_limits
from node.exchange.events import (
    DaySettled,
    Event,
    ExpiryClosed,
    InstrumentSettled,
    SettlementPriceChosen,
    SettlementPricesSet,
    SettlementStarted,
)
from node.exchange.execution import limit_priority
from node.exchange.funds import debts, risk_monitor
from node.exchange.funds.ledger import Account
from node.exchange.funds.liquidation_plan import holds_lots
from node.exchange.funds.positions import SUM
from node.exchange.identity.logins import check_known
from node.exchange.limits.budget_checks import is_duplicate
from node.exchange.markets import history_import, market_account, price_bound
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops import triggers
from node.exchange.trading_day import scheduled_terms, sessions
from node.exchange.trading_day.mark_to_market import (
    ORDERS_PER_STEP,
    Budget,
    Marked,
    end_orders,
    evict_old_records,
    keep_covered_orders,
    mark,
    publish_statement,
)
from node.exchange.trading_day.settlement_prices import Price, chosen_prices, from_trades
from node.exchange.types import (
    SETTLEMENTS_KEPT,
    InstrumentStatus,
    Phase,
    saturate,
)

STEPS_PER_COMMAND: Final = 800  # about 10 ms: see benchmarks/settlement.py
NAMED_MAX: Final = 5  # a rejection names this many instruments and counts the rest
EXPIRED: Final = int(InstrumentStatus.EXPIRED)
GONE: Final = (int(InstrumentStatus.DELISTED), EXPIRED)

# Commands accepted during settlement: users, announcements, the halt and the clock. SettleDay does its own check.
ALLOWED_WHILE_RUNNING: Final = (
    AdvanceClock,
    SettleDay,
    HaltMarket,
    ResumeMarket,
    SetPace,
    RegisterUser,
    SetPassword,
    RevokeTokens,
    SetRoles,
    SetUserStatus,
    SetProfile,
    RecordLogin,
    RecordAccess,
    RenewIdentity,
    PublishAnnouncement,
    WithdrawAnnouncement,
    ArmSession,
    LoseSession,
    OpenFixSession,
    AdvanceFixSession,
    ConfirmFixReports,
    CreateUser,
    ChangePassword,
    RecordAttempt,
    LiftDelays,
    EndLogin,
    EndIdleLogins,
    CreateKey,
    EndKey,
    IssueKey,
    EndKeyAndIssued,
    TakeOverKeys,
    EndIssuedKeys,
    StopUser,
    SetFactor,
    EndFactor,
    UseCode,
    AllowReset,
    ChangeEmail,
    ResetPassword,
    ChangePasswordEndKeys,
)


class Running:
    """The progress and running totals of a settlement that spans several commands."""

    __slots__ = (
        "account_cursor",
        "accounts",
        "closes",
        "commission_units",
        "instrument_cursor",
        "instruments",
        "marked",
        "profit_units",
        "settled",
        "trading_day",
    )

    def __init__(self, state: State, trading_day: int) -> None:
        self.trading_day = trading_day
        self.instruments = list(state.instruments.values())  # fixed: listing is blocked during settlement
        self.instrument_cursor = 0
        self.accounts = list(state.accounts.values())  # fixed: opening accounts is blocked too
        self.account_cursor = 0
        self.marked: Marked | None = None  # set once the current account's positions are marked
        self.closes = b""  # its encoded ExpiryClosed events, for its statement
        self.settled = 0
        self.commission_units = 0
        self.profit_units = 0


class Settlements:
    """The exchange's settlement state: the settlement in progress, the accounts that the last settlement found
    underfunded, and the results of past days.

    Manually set settlement prices are kept in `Instrument.settlement_ticks`.
    """

    __slots__ = ("listed", "results", "running")

    def __init__(self) -> None:
        self.running: Running | None = None
        self.listed: list[str] = []  # account ids of the last settled day, to be liquidated at the next opening
        self.results: dict[int, DaySettled] = {}  # by trading day, oldest first, up to SETTLEMENTS_KEPT


def check_halted(state: State, command: Command) -> None:
    """Raise Refused if a command is not allowed during settlement.

    A retry of an already executed request still gets its original result, because a rejection would make the client
    assume that it was never executed.
    """
    if isinstance(command, ALLOWED_WHILE_RUNNING) or is_duplicate(state, command):
        return
    raise Refused(rejects.SETTLEMENT_IN_PROGRESS, Message("settlement_running", trading_day=state.trading_day))


# Prices


def set_prices(state: State, command: SetSettlementPrices, raw: bytes, events: list[Event]) -> None:
    """Set all of the given settlement prices, or none if any is invalid."""
    _check_day(state, command.trading_day)
    if not command.prices:
        raise Refused(rejects.BAD_SETTLEMENT_PRICE, Message("prices_empty"))
    chosen = _given_prices(state, command)
    for instrument_id, ticks in chosen.items():
        state.instruments[instrument_id].settlement_ticks = ticks
    events.append(SettlementPricesSet(command.trading_day, len(chosen)))


def remove_price(state: State, command: RemoveSettlementPrice, raw: bytes, events: list[Event]) -> None:
    """Remove a price that was set. The event counts the removed prices, so a repeat reports 0."""
    check_known(state, command, state.rules.removes_prices)
    _check_day(state, command.trading_day)
    instrument = state.instrument(command.instrument_id)
    events.append(SettlementPricesSet(command.trading_day, int(instrument.settlement_ticks > 0)))
    instrument.settlement_ticks = 0


def preview_prices(state: State, command: SetSettlementPrices) -> dict[str, Price]:
    """Return the settlement prices that would apply after a SetSettlementPrices command, without changing the state.
    Raises Refused if the trading day is wrong, or a price is invalid or missing.
    """
    _check_day(state, command.trading_day)
    return checked_prices(state, _given_prices(state, command))


def _given_prices(state: State, command: SetSettlementPrices) -> dict[str, int]:
    chosen: dict[str, int] = {}
    for name, ticks in command.prices:
        instrument = state.resolve(name)
        if instrument is None or instrument.status in GONE:
            raise Refused(rejects.BAD_SETTLEMENT_PRICE, Message("instrument_not_found", instrument_id=name))
        if instrument.instrument_id in chosen:
            raise Refused(rejects.BAD_SETTLEMENT_PRICE, Message("price_given_twice", instrument_id=name))
        _check_price(instrument, ticks)
        chosen[instrument.instrument_id] = ticks
    return chosen


def _check_day(state: State, trading_day: int) -> None:
    if not state.trading_day:
        raise Refused(rejects.WRONG_TRADING_DAY, Message("no_trading_day", day=trading_day))
    if trading_day != state.trading_day:
        raise Refused(
            rejects.WRONG_TRADING_DAY, Message("wrong_trading_day", day=trading_day, trading_day=state.trading_day)
        )


def _check_price(instrument: Instrument, ticks: int) -> None:
    """Check that a settlement price is within the day's price limits, which bound the expected losses."""
    name, lower, upper = instrument.instrument_id, instrument.lower_limit_ticks, instrument.upper_limit_ticks
    if not lower <= ticks <= upper:
        words = instrument.rules.words
        shown, low, high = (words.price(price, instrument.terms.tick_units) for price in (ticks, lower, upper))
        raise Refused(
            rejects.BAD_SETTLEMENT_PRICE,
            Message("settlement_price_range", instrument_id=name, price=shown, lower=low, upper=high),
        )


def default_price(instrument: Instrument) -> int:
    """Compute an instrument's settlement price in ticks from the day's trades, using its settlement rule. Return 0 if
    it has not traded.
    """
    return from_trades(instrument).ticks if instrument.day_volume else 0


def checked_prices(state: State, assumed: dict[str, int] | None = None) -> dict[str, Price]:
    """Return the settlement prices for today, by instrument. Raises Refused if an instrument that needs a price has
    none.
    """
    chosen = chosen_prices(state, assumed)
    missing: list[str] = []
    for instrument_id, instrument in state.instruments.items():
        if instrument_id in chosen:
            _check_price(instrument, chosen[instrument_id].ticks)  # the limits may have been changed during the day
        elif instrument.open_interest and instrument.status not in GONE:
            missing.append(instrument_id)
    if missing:
        named: object = missing
        if len(missing) > NAMED_MAX:
            named = Message("names_and_others", names=missing[:NAMED_MAX], count=len(missing) - NAMED_MAX)
        raise Refused(rejects.SETTLEMENT_PRICE_MISSING, Message("settlement_prices_missing", instruments=named))
    return chosen


# Settling the day


def settle_day(state: State, command: SettleDay, raw: bytes, events: list[Event]) -> None:
    settlements = state.settlements
    first = settlements.results.get(command.trading_day)
    if first is not None:
        events.append(msgspec.structs.replace(first, repeated=True))
        return
    if settlements.running is not None:
        raise Refused(rejects.SETTLEMENT_IN_PROGRESS, Message("settlement_running", trading_day=state.trading_day))
    _check_day(state, command.trading_day)
    check_sessions_over(state)
    for instrument_id, price in checked_prices(state).items():
        instrument = state.instruments[instrument_id]
        instrument.settlement_ticks = price.ticks
        if state.rules.derives_prices:
            instrument.settlement_source = price.source
        if state.rules.corrects_derived:
            instrument.settled_from_units = instrument.pre_settlement_ticks * instrument.terms.tick_units
            instrument.settled_benchmark = price.benchmark
    if state.rules.rolls_at_settlement:
        main_contracts.choose(state)
    if state.rules.imports_history:
        history_import.note_trading(state)
    settlements.listed.clear()
    settlements.running = Running(state, command.trading_day)
    events.append(SettlementStarted(command.trading_day, len(state.accounts)))
    sessions.close_at_once(state, events)  # orders that expire with the session are cancelled account by account
    _resume(state, settlements.running, events)


def check_sessions_over(state: State) -> None:
    """Raise Refused if it is too early to settle, because a calendar has not finished its last session of the day.
    Instruments that trade around the clock never prevent settlement.

    An administrator can end a day early, such as for a typhoon or an outage, by forcing the calendar to CLOSED.
    """
    for calendar in state.calendars.values():
        if calendar.phase != CLOSED or (calendar.next_ns and not calendar.forced):
            raise Refused(
                rejects.SETTLEMENT_FAILED,
                Message(
                    "calendar_day_not_over" if calendar.next_ns else "calendar_not_closed",
                    calendar_id=calendar.calendar_id,
                    exchange=calendar.exchange,
                    phase=Phase(calendar.phase).name,
                ),
            )


def due_ns(state: State) -> int:
    """Return the time at which the next step of settlement is due: now if a settlement is in progress, and otherwise
    0.
    """
    return state.time_ns if state.settlements.running is not None else 0


def advance(state: State, events: list[Event]) -> None:
    """Run the next steps of the daily settlement, if one is in progress."""
    if state.settlements.running is not None:
        _resume(state, state.settlements.running, events)


def _resume(state: State, running: Running, events: list[Event]) -> None:
    budget, cutoff = Budget(STEPS_PER_COMMAND), sessions.expiry_cutoff(state)
    while running.instrument_cursor < len(running.instruments):
        if budget.left <= 0:
            return
        instrument = running.instruments[running.instrument_cursor]
        budget.left -= 1
        if instrument.status not in GONE:
            locked = scheduled_terms.locked_direction(instrument)  # the market's orders count too
            market_account.clear_orders(instrument, events)
            _end_day(state, instrument, running.trading_day, locked, events)
            price_bound.lift_ended(state, [instrument], events)
            price_bound.follow_limits(state, instrument, events)
            budget.left -= limit_priority.follow_limits(instrument) // ORDERS_PER_STEP
            if expires(instrument, cutoff):
                count = len(events)
                _end_instrument(state, instrument, events)
                budget.left -= len(events) - count  # conditional orders that ended with it
                budget.left -= len(running.instruments) // 50  # `free_code` may scan all instruments
        running.instrument_cursor += 1
    next_day = sessions.next_trading_day(state)
    while running.account_cursor < len(running.accounts):
        if budget.left <= 0:
            return
        account = running.accounts[running.account_cursor]
        if not (account.closed and account.idle) and not _settle(state, running, account, next_day, budget, events):
            return
        running.account_cursor += 1
    _open_next_day(state, running, events)


def _end_day(state: State, instrument: Instrument, trading_day: int, locked: int, events: list[Event]) -> None:
    """Apply an instrument's settlement price, set the next day's terms and limits, and reset its daily statistics."""
    ticks = instrument.settlement_ticks
    close = 0
    if instrument.day_volume:
        close = instrument.pre_close_ticks = instrument.last_ticks
    elif ticks and trading_day < instrument.terms.listing_day and state.rules.fair_contests:
        instrument.pre_close_ticks = ticks  # a playback replaces the round price with which it listed the contract
    if ticks:
        instrument.last_ticks = instrument.pre_settlement_ticks = ticks
    if ticks and state.rules.has_corrections:
        instrument.settled_day, instrument.settled_ns = trading_day, state.time_ns
        lower, upper = instrument.lower_limit_ticks, instrument.upper_limit_ticks
        if instrument.day_low_ticks and state.rules.corrects_to_traded_prices:  # the limits may have been narrowed
            lower = min(lower, instrument.day_low_ticks)
            upper = max(upper, instrument.day_high_ticks)
        instrument.settled_lower_units = lower * instrument.terms.tick_units
        instrument.settled_upper_units = upper * instrument.terms.tick_units
    if instrument.schedule is not None and not expires(instrument, sessions.expiry_cutoff(state)):
        scheduled_terms.advance(state, instrument, locked, sessions.next_trading_day(state), events)
    if state.rules.keeps_settled_margins:
        terms = instrument.terms
        instrument.settled_margins = [
            terms.margin_long_rate, terms.margin_long_amount, terms.margin_short_rate, terms.margin_short_amount
        ]  # fmt: skip
    instrument.lower_limit_ticks, instrument.upper_limit_ticks = day_limits(instrument)
    instrument.pre_open_interest = instrument.open_interest
    if ticks:
        if instrument.settlement_source:
            events.append(SettlementPriceChosen(instrument.instrument_id, instrument.settlement_source))
        events.append(
            InstrumentSettled(
                instrument.instrument_id,
                trading_day,
                ticks,
                instrument.day_open_ticks,
                instrument.day_high_ticks,
                instrument.day_low_ticks,
                close,
                instrument.day_volume,
                saturate(instrument.day_turnover_ticks),
                instrument.open_interest,
                instrument.upper_limit_ticks,
                instrument.lower_limit_ticks,
            )
        )
    listing.keep_if_traded(instrument)
    instrument.settlement_ticks = 0
    instrument.day_volume = instrument.day_turnover_ticks = instrument.market_volume = 0
    instrument.day_open_ticks = instrument.day_high_ticks = instrument.day_low_ticks = 0
    instrument.hour_volume = instrument.hour_turnover_ticks = 0
    if instrument.played is not None:
        instrument.played.reset_day()


def expires(instrument: Instrument, cutoff: int) -> bool:
    """Return True if an instrument expires in today's settlement, because its last trading day is on or before `cutoff`
    (`sessions.expiry_cutoff`).
    """
    return 0 < instrument.terms.expiry_day <= cutoff


def _end_instrument(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Expire an instrument. Its orders and positions end when their accounts are settled."""
    instrument.status = EXPIRED
    instrument.status_reason = state.rules.words.record(Message("expired_on", day=instrument.terms.expiry_day))
    listing.free_code(state, instrument)
    triggers.cancel_of_instrument(state, instrument, events)


def _settle(
    state: State, running: Running, account: Account, next_day: int, budget: Budget, events: list[Event]
) -> bool:
    """Settle one account for the day. Return False if the current command's work budget ran out and another call is
    needed.
    """
    marked = running.marked
    if marked is None:
        if not end_orders(state, account, next_day, budget, events):
            return False
        count = len(events)
        marked = running.marked = mark(state, account, budget, events)
        closes = [event for event in events[count:] if isinstance(event, ExpiryClosed)]
        running.closes = encode_events(closes) if closes else b""
    if not keep_covered_orders(state, account, budget, events):
        return False
    running.marked = None
    if account.risk_level or account.liquidating:
        risk_monitor.touch(state, account)  # without positions, no price change would make the monitor reassess it
    if account.liquidating and state.rules.reassesses_liquidations:
        state.liquidations.running[account.account_id].is_carried_over = True
    debts.settle(state, account, marked, events)
    publish_statement(account, running.trading_day, marked, events, running.closes)
    if state.rules.keeps_settled_margins:
        for product in account.products.values():
            if product.rule != SUM:
                product.settled = product.sides()
    scheduled_terms.notify(state, account, next_day, events)
    if state.rules.evicts_by_age:
        evict_old_records(state, account, budget)
    running.closes = b""
    running.settled += 1
    running.commission_units += marked.commission
    running.profit_units += marked.close_profit + marked.position_profit
    if is_underfunded(state, account.margin, account.pre_balance, account.available(), holds_lots(account)):
        state.settlements.listed.append(account.account_id)
    budget.left -= 1
    return True


def is_underfunded(state: State, margin: int, balance: int, available: int, has_lots: bool) -> bool:
    """Return True if a settlement lists an account with these funds for liquidation."""
    if state.rules.lists_only_holders and not has_lots:
        return False
    if risk_monitor.level_of(state.risk, margin, balance) == risk_monitor.LIQUIDATION:
        return True
    if state.rules.accepts_paid_calls:
        return balance < 0
    return available < 0


def _open_next_day(state: State, running: Running, events: list[Event]) -> None:
    settlements = state.settlements
    for instrument in running.instruments:
        if instrument.status == EXPIRED:
            instrument.open_interest = 0
            if instrument.played is not None:
                instrument.played.expire()
    next_day = sessions.next_trading_day(state)
    result = DaySettled(
        running.trading_day,
        next_day,
        running.settled,
        saturate(running.commission_units),
        saturate(running.profit_units),
        len(settlements.listed),
        False,
    )
    settlements.results[running.trading_day] = result
    if len(settlements.results) > SETTLEMENTS_KEPT:
        del settlements.results[next(iter(settlements.results))]
    settlements.running = None
    debts.end_day(state)
    events.append(result)
    sessions.open_next_day(state, next_day, events)


HANDLERS: Final[Handlers] = {
    SetSettlementPrices: set_prices,
    RemoveSettlementPrice: remove_price,
    SettleDay: settle_day,
}
