"""Formats each event as the phrase that a scenario expects (README.md).

A phrase mentions the user, order or instrument only if it differs from that of the command.
"""

from __future__ import annotations

from collections.abc import Callable
from fractions import Fraction
from typing import Any, NamedTuple, Protocol

import msgspec

from node.exchange import events as e
from node.exchange.admin.contests import Status as ContestStatus
from node.exchange.rejects import BY_CODE
from node.exchange.types import (
    EXPIRY_REASONS,
    MONEY_SCALE,
    RATE_SCALE,
    CancelReason,
    ConditionalState,
    FreezeKind,
    FundsKind,
    InstrumentStatus,
    LiquidationState,
    MarginScope,
    Offset,
    OrderSource,
    OrderState,
    Phase,
    PriceSource,
    PriceType,
    RiskLevel,
    TimeCondition,
    UserStatus,
    VolumeCondition,
)
from node.views.messages.render import english
from tests.golden.numbers import shown, shown_day, shown_time

OFFSET_WORDS = {
    int(Offset.OPEN): "open",
    int(Offset.CLOSE): "close",
    int(Offset.CLOSETODAY): "close-today",
    int(Offset.CLOSEYESTERDAY): "close-yesterday",
}
# Event types that a step may omit entirely. If it lists one event of a type, it must list all.
OPTIONAL = (
    e.AuctionIndicated,
    e.SettlementPriceChosen,
    e.ExpiryClosed,
    e.InstrumentSettled,
    e.AccountSettled,
    e.PositionSettled,
    e.LotsSettled,
    e.HistoryClosed,
    e.CancelledByAdministrator,
    e.HistoryLotsClosed,
)


def _bounds(margin_rate: int, limit_rate: int, lots: int) -> str:
    rates = {"margin": margin_rate, "limit": limit_rate}
    words = [f"{name} {shown(Fraction(rate * 100, RATE_SCALE))}%" for name, rate in rates.items() if rate]
    return " ".join([*words, f"lots {lots}"] if lots else words)


class Names(Protocol):
    """The names that a scenario gives to accounts, orders and instruments."""

    def person(self, account_id: str) -> str: ...
    def user(self, user_id: str) -> str: ...
    def order(self, order_id: int) -> str:
        """Its label; `order 7` without one."""

    def conditional(self, conditional_id: int) -> str: ...
    def labelled(self, order_id: int) -> bool: ...
    def code(self, instrument_id: str) -> str: ...
    def price(self, instrument_id: str, ticks: int) -> str: ...


class Viewpoint(NamedTuple):
    """The account, order and instrument of the command itself."""

    account_id: str = ""
    order_id: int = 0
    instrument_id: str = ""
    time_ns: int = 0  # of the entry; 0: the command's own line says enough


def money(units: int) -> str:
    return shown(Fraction(units, MONEY_SCALE))


def ordered(direction: int, offset: int) -> str:
    return f"{'buy' if direction > 0 else 'sell'} {OFFSET_WORDS[offset]}"


class EventFormatter:
    """Formats the events of one command."""

    def __init__(self, names: Names, view: Viewpoint) -> None:
        self._names = names
        self._view = view
        self._left: int | None = None  # of the command's own order, while it may still rest

    def tell(self, events: list[e.Event]) -> list[tuple[type, str]]:
        """Return (event class, phrase) for each event. `rests` or `filled` gives the outcome of the command's order."""
        told: list[tuple[type, str]] = []
        for event in events:
            phrase = self._phrase(event)
            if phrase:
                told.append((type(event), phrase))
        if self._left is not None:
            told.append((e.OrderAccepted, f"rests {shown(self._left)}" if self._left else "filled"))
        return told

    def _phrase(self, event: e.Event) -> str:
        teller: Callable[[Any], str] | None = getattr(self, f"_{type(event).__name__}", None)
        if teller is not None:
            return teller(event)
        fields = " ".join(f"{name}={value}" for name, value in msgspec.structs.asdict(event).items())
        return f"{type(event).__name__} {fields}".strip()

    # Names

    def _code(self, instrument_id: str) -> str:
        """The instrument, if the command did not name it, with a space after it."""
        return "" if instrument_id == self._view.instrument_id else f"{self._names.code(instrument_id)} "

    def _party(self, account_id: str, order_id: int) -> str:
        person = self._names.person(account_id)
        return f"{person}'s {self._names.order(order_id)}" if self._names.labelled(order_id) else person

    def _subject(self, order_id: int) -> str:
        """The order, if it is not the command's own, with a space after it."""
        return "" if order_id == self._view.order_id else f"{self._names.order(order_id)} "

    def _person(self, account_id: str) -> str:
        return "" if account_id == self._view.account_id else f"{self._names.person(account_id)} "

    # Orders and trades. The names below are those of the events, as `_phrase` looks them up.

    def _CommandRejected(self, event: e.CommandRejected) -> str:
        return f"rejected {BY_CODE[event.code].name}"

    def _RequestRepeated(self, event: e.RequestRepeated) -> str:
        if event.code:
            return f"repeated rejected {BY_CODE[event.code].name}"
        if not event.order_id:
            return f"repeated {self._names.person(event.ref)}" if event.ref else "repeated"
        name = self._names.order(event.order_id)
        phrase = f"repeated {name} {OrderState(event.state).name} {shown(event.filled_volume)} filled"
        return phrase + (f" ({CancelReason(event.cancel_reason).name})" if event.cancel_reason else "")

    def _OrderAccepted(self, event: e.OrderAccepted) -> str:
        if event.order_id == self._view.order_id:
            self._left = event.volume
            return "accepted"
        words = [ordered(event.direction, event.offset), shown(event.volume), self._names.code(event.instrument_id)]
        if event.price_type == PriceType.LIMIT:
            words.append(f"@ {self._names.price(event.instrument_id, event.price_ticks)}")
        else:
            words.append(PriceType(event.price_type).name)
        words.append(TimeCondition(event.time_condition).name)
        if event.volume_condition:
            words.append(VolumeCondition(event.volume_condition).name)
        name = self._names.order(event.order_id)
        source = OrderSource(event.source).name
        return f"{name} of {self._names.person(event.account_id)} accepted ({source}): {' '.join(words)}"

    def _TradeExecuted(self, event: e.TradeExecuted) -> str:
        sides = [(event.buy_account_id, event.buy_order_id), (event.sell_account_id, event.sell_order_id)]
        taker, maker = sides if event.taker_direction > 0 else sides[::-1]
        own = self._view.order_id or None  # the market account's side has the order id 0
        if own == event.buy_order_id:
            self._left = event.buy_left
        elif own == event.sell_order_id:
            self._left = event.sell_left
        price = self._names.price(event.instrument_id, event.price_ticks)
        phrase = f"{self._code(event.instrument_id)}trade {shown(event.volume)} @ {price}"
        if taker[1] == own:
            return f"{phrase} with {self._party(*maker)}"
        subcommand = "buys" if event.taker_direction > 0 else "sells"
        preposition = "from" if event.taker_direction > 0 else "to"
        return f"{phrase} {self._party(*taker)} {subcommand} {preposition} {self._party(*maker)}"

    def _OrderCancelled(self, event: e.OrderCancelled) -> str:
        if event.order_id == self._view.order_id:
            self._left = None
        word = "expired" if event.reason in EXPIRY_REASONS else "cancelled"
        reason = CancelReason(event.reason).name
        return f"{self._subject(event.order_id)}{word} {shown(event.volume_left)} ({reason})"

    def _OrderModified(self, event: e.OrderModified) -> str:
        price = self._names.price(event.instrument_id, event.price_ticks)
        if event.order_id == self._view.order_id and not event.kept_priority:
            self._left = event.volume_left
        priority = "keeps" if event.kept_priority else "loses"
        return (
            f"{self._subject(event.order_id)}modified to {shown(event.volume)} @ {price} "
            f"{shown(event.volume_left)} left {priority} priority"
        )

    def _SnapshotPlayed(self, event: e.SnapshotPlayed) -> str:
        return f"{self._code(event.instrument_id)}snapshot {event.number}"

    def _MarketFunded(self, event: e.MarketFunded) -> str:
        return "market funded"

    def _AllCancelled(self, event: e.AllCancelled) -> str:
        return f"all cancelled {event.count}"

    # Users, accounts, money

    def _FundsMoved(self, event: e.FundsMoved) -> str:
        kind = FundsKind(event.kind).name.lower()
        person = self._person(event.account_id)
        return f"{person}{kind} {money(event.amount_units)} balance {money(event.balance_units)}"

    def _FundChanged(self, event: e.FundChanged) -> str:
        return f"fund {money(event.fund_units)} debts {money(event.debt_units)}"

    def _AccountOpened(self, event: e.AccountOpened) -> str:
        return "opened"

    def _AccountClosed(self, event: e.AccountClosed) -> str:
        return f"{self._person(event.account_id)}closed"

    def _AccountFrozen(self, event: e.AccountFrozen) -> str:
        close = "may close" if event.allow_close else "may not close"
        return f"{self._person(event.account_id)}freeze {FreezeKind(event.kind).name} {close}"

    def _CashAdjusted(self, event: e.CashAdjusted) -> str:
        return f"adjusted {money(event.amount_units)} debt {money(event.debt_units)}"

    def _ContestChanged(self, event: e.ContestChanged) -> str:
        return f"contest {ContestStatus(event.status).name}"

    def _EntrantAdded(self, event: e.EntrantAdded) -> str:
        return "entered"

    def _TradeBusted(self, event: e.TradeBusted) -> str:
        return f"busted {event.volume} @ {money(event.price_units)}"

    def _BarsCorrected(self, event: e.BarsCorrected) -> str:
        return "bars corrected"

    def _FillReversed(self, event: e.FillReversed) -> str:
        refund = f"refunded {money(event.fee_units)} balance {money(event.balance_units)}"
        return f"{self._person(event.account_id)}{refund}"

    def _SettlementCorrected(self, event: e.SettlementCorrected) -> str:
        limits = f"limits {money(event.lower_limit_units)} to {money(event.upper_limit_units)}"
        return f"corrected {money(event.old_units)} to {money(event.price_units)} {limits}"

    def _StatementCorrected(self, event: e.StatementCorrected) -> str:
        change = f"profit {money(event.profit_units)} balance {money(event.balance_units)}"
        return f"{self._person(event.account_id)}{change}"

    def _AccountBound(self, event: e.AccountBound) -> str:
        user, previous = self._names.user(event.user_id), self._names.user(event.previous_user_id)
        return f"{self._person(event.account_id)}bound to {user} from {previous}"

    def _LimitsSet(self, event: e.LimitsSet) -> str:
        return "limits set"

    def _LimitsChanged(self, event: e.LimitsChanged) -> str:
        return ""  # it repeats the command for the history

    def _LossLockChanged(self, event: e.LossLockChanged) -> str:
        change = "locked" if event.is_locked else "unlocked"
        return f"{self._names.person(event.account_id)} {change} at a loss of {money(event.loss_units)}"

    def _ConditionalRecorded(self, event: e.ConditionalRecorded) -> str:
        return ""  # it repeats the order's other events for the history

    def _UserStatusChanged(self, event: e.UserStatusChanged) -> str:
        return f"user {self._names.user(event.user_id)} {UserStatus(event.status).name}"

    # Instruments and sessions

    def _PriceBandSet(self, event: e.PriceBandSet) -> str:
        return f"band {shown(Fraction(event.rate * 100, RATE_SCALE))}%"

    def _ScheduleSet(self, event: e.ScheduleSet) -> str:
        return "schedule set"

    def _TermsScheduled(self, event: e.TermsScheduled) -> str:
        terms = _bounds(event.margin_long_rate, event.limit_up_rate, event.position_limit)
        return f"{self._code(event.instrument_id)}now {terms}"

    def _StepAnnounced(self, event: e.StepAnnounced) -> str:
        terms = _bounds(event.margin_rate, event.limit_rate, event.position_limit)
        if event.margin_scope:
            terms = f"{terms} scope {MarginScope(event.margin_scope).name}".strip()
        return f"{self._person(event.account_id)}told {terms} from {shown_day(event.trading_day)}"

    def _LockedDayNotified(self, event: e.LockedDayNotified) -> str:
        terms = _bounds(event.margin_rate, event.limit_rate, 0)
        return f"{self._person(event.account_id)}told locked day {event.locked_days} {terms}"

    def _InstrumentListed(self, event: e.InstrumentListed) -> str:
        return f"{self._code(event.instrument_id)}listed"

    def _InstrumentModified(self, event: e.InstrumentModified) -> str:
        return f"{self._code(event.instrument_id)}modified version {event.version}"

    def _MarketSwitched(self, event: e.MarketSwitched) -> str:
        return "market switched"

    def _ProductChanged(self, event: e.ProductChanged) -> str:
        return f"{event.product_id} changed"

    def _ProductTermsApplied(self, event: e.ProductTermsApplied) -> str:
        return f"{self._code(event.instrument_id)}follows its product version {event.version}"

    def _InstrumentStatusChanged(self, event: e.InstrumentStatusChanged) -> str:
        return f"{self._code(event.instrument_id)}{InstrumentStatus(event.status).name}"

    def _CalendarSet(self, event: e.CalendarSet) -> str:
        return f"calendar {event.calendar_id} set"

    def _SessionChanged(self, event: e.SessionChanged) -> str:
        time = f"{shown_time(self._view.time_ns)} " if self._view.time_ns else ""
        return f"{time}session {event.calendar_id} {Phase(event.phase).name} {shown_day(event.trading_day)}"

    def _ClockAdvanced(self, event: e.ClockAdvanced) -> str:
        return ""  # the line is `clock to`: what was due follows

    def _AuctionIndicated(self, event: e.AuctionIndicated) -> str:
        code = self._code(event.instrument_id)
        if not event.price_ticks:
            return f"{code}indicated nothing"
        price = self._names.price(event.instrument_id, event.price_ticks)
        return f"{code}indicated {shown(event.volume)} @ {price} surplus {shown(event.surplus)}"

    def _AuctionMatched(self, event: e.AuctionMatched) -> str:
        code = self._code(event.instrument_id)
        if not event.price_ticks:
            return f"{code}auction matched nothing"
        price = self._names.price(event.instrument_id, event.price_ticks)
        return f"{code}auction matched {shown(event.volume)} @ {price}"

    # Conditional orders

    def _ConditionalPlaced(self, event: e.ConditionalPlaced) -> str:
        return "conditional placed"

    def _ConditionalModified(self, event: e.ConditionalModified) -> str:
        return "conditional modified"

    def _ConditionalEnded(self, event: e.ConditionalEnded) -> str:
        phrase = f"{self._names.conditional(event.conditional_id)} {ConditionalState(event.state).name}"
        if event.order_id:
            phrase += f" {self._names.order(event.order_id)}"
        return phrase + (f" {BY_CODE[event.code].name}" if event.code else "")

    def _BracketAttached(self, event: e.BracketAttached) -> str:
        return "bracket attached"

    def _BracketTriggered(self, event: e.BracketTriggered) -> str:
        return f"{self._names.conditional(event.conditional_id)} closes {shown(event.closed_volume)}"

    def _ConditionalWaiting(self, event: e.ConditionalWaiting) -> str:
        reason = f" {BY_CODE[event.code].name}" if event.code else ""
        return f"{self._names.conditional(event.conditional_id)} waits{reason}"

    # The rules

    def _RulesRaised(self, event: e.RulesRaised) -> str:
        return f"rules {event.level}"

    # Cancel on disconnect

    def _SessionArmed(self, event: e.SessionArmed) -> str:
        return f"armed {shown(Fraction(event.grace_ns, 10**9))} s" if event.grace_ns else "disarmed"

    def _SessionLost(self, event: e.SessionLost) -> str:
        return f"lost until {shown_time(event.lapses_ns)}"

    def _SessionLapsed(self, event: e.SessionLapsed) -> str:
        time = f"{shown_time(self._view.time_ns)} " if self._view.time_ns else ""
        who = self._names.user(event.user_id)
        return f"{time}{event.session} of {who} lapsed {event.count} cancelled {event.left} left"

    # Risk and settlement

    def _RiskParametersSet(self, event: e.RiskParametersSet) -> str:
        return "risk parameters set"

    def _RiskAlerted(self, event: e.RiskAlerted) -> str:
        levels = f"{RiskLevel(event.previous_level).name} to {RiskLevel(event.level).name}"
        who = self._names.person(event.account_id)
        return f"alert {who} {levels} margin {money(event.margin_units)} of {money(event.balance_units)}"

    def _LiquidationStarted(self, event: e.LiquidationStarted) -> str:
        because = f" because {english(event.reason)}" if event.reason else ""
        who = self._names.person(event.account_id)
        return (
            f"liquidation of {who} started margin {money(event.margin_units)} of {money(event.balance_units)}{because}"
        )

    def _LiquidationStepped(self, event: e.LiquidationStepped) -> str:
        orders = " ".join(self._names.order(order_id) for order_id in event.order_ids)
        return f"liquidation of {self._names.person(event.account_id)} step {event.step} {orders or 'nothing'}"

    def _LiquidationEnded(self, event: e.LiquidationEnded) -> str:
        who, state = self._names.person(event.account_id), LiquidationState(event.state).name
        sums = f"margin {money(event.margin_units)} of {money(event.balance_units)} loss {money(event.loss_units)}"
        return f"liquidation of {who} {state} {sums}"

    def _SettlementPricesSet(self, event: e.SettlementPricesSet) -> str:
        return f"settlement prices set {event.count}"

    def _SettlementStarted(self, event: e.SettlementStarted) -> str:
        return f"settlement started {shown_day(event.trading_day)} accounts {event.accounts}"

    def _SettlementPriceChosen(self, event: e.SettlementPriceChosen) -> str:
        return f"{self._names.code(event.instrument_id)} priced by {PriceSource(event.source).name}"

    def _InstrumentSettled(self, event: e.InstrumentSettled) -> str:
        prices = " ".join(
            f"{name} {self._names.price(event.instrument_id, ticks)}"
            for name, ticks in (
                ("settlement", event.settlement_ticks),
                ("open", event.open_ticks),
                ("high", event.high_ticks),
                ("low", event.low_ticks),
                ("close", event.close_ticks),
            )
        )
        lower, upper = (
            self._names.price(event.instrument_id, ticks)
            for ticks in (event.lower_limit_ticks, event.upper_limit_ticks)
        )
        return (
            f"{self._names.code(event.instrument_id)} {prices} volume {shown(event.volume)} "
            f"open_interest {shown(event.open_interest)} next limits {lower} to {upper}"
        )

    def _AccountSettled(self, event: e.AccountSettled) -> str:
        sums = " ".join(
            f"{name} {money(getattr(event, name))}"
            for name in (
                "pre_balance", "deposit", "withdraw", "close_profit", "position_profit", "commission", "balance",
                "margin", "available",
            )
        )  # fmt: skip
        return f"statement of {self._names.person(event.account_id)} {sums}"

    def _HistoryClosed(self, event: e.HistoryClosed) -> str:
        return f"{self._names.person(event.account_id)} was credited {money(event.credited_units)}"

    def _HistoryLotsClosed(self, event: e.HistoryLotsClosed) -> str:
        return f"{self._names.person(event.account_id)} closes {event.volume} history lots"

    def _ExpiryClosed(self, event: e.ExpiryClosed) -> str:
        return (
            f"expiry {event.expiry_id}: {self._names.person(event.account_id)} "
            f"{'buys' if event.direction > 0 else 'sells'} {shown(event.volume)} "
            f"{self._names.code(event.instrument_id)} @ {self._names.price(event.instrument_id, event.price_ticks)} "
            f"profit {money(event.profit_units)}"
        )

    def _PositionExpired(self, event: e.PositionExpired) -> str:
        side = "long" if event.direction > 0 else "short"
        price = self._names.price(event.instrument_id, event.settlement_ticks)
        return (
            f"{self._names.person(event.account_id)} {self._names.code(event.instrument_id)} {side} "
            f"{shown(event.volume)} expired @ {price} profit {money(event.profit_units)}"
        )

    def _OrderFeeCharged(self, event: e.OrderFeeCharged) -> str:
        return f"{self._person(event.account_id)}pays {money(event.fee_units)} for {event.messages} messages"

    def _LotsSettled(self, event: e.LotsSettled) -> str:
        return f"{self._person(event.account_id)}holds {'+'.join(str(lot[2]) for lot in event.lots)}"

    def _PositionSettled(self, event: e.PositionSettled) -> str:
        side = "long" if event.direction > 0 else "short"
        price = self._names.price(event.instrument_id, event.settlement_ticks)
        return (
            f"{self._names.person(event.account_id)} {self._names.code(event.instrument_id)} {side} "
            f"{shown(event.volume)} settled @ {price} profit {money(event.profit_units)} "
            f"margin {money(event.margin_units)}"
        )

    def _DaySettled(self, event: e.DaySettled) -> str:
        phrase = (
            f"settled {shown_day(event.trading_day)} next {shown_day(event.next_trading_day)} "
            f"accounts {event.accounts} commission {money(event.commission_units)} profit {money(event.profit_units)} "
            f"liquidations {event.liquidations}"
        )
        return phrase + (" repeated" if event.repeated else "")
