"""Notices to an account's owner: things that the exchange did to the account without being asked.

Notices are derived from events, so they have the same ids on every node. The latest ones are kept in memory for clients
that were disconnected at the time. To add a kind of notice, add its event to `DESCRIBERS`.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any, Final, Literal, NamedTuple

from api.operations.responses import objects as render
from api.operations.responses.objects import money
from node.exchange.events import (
    BracketTriggered,
    CancelledByAdministrator,
    CashAdjusted,
    ConditionalEnded,
    ConditionalWaiting,
    Event,
    FillReversed,
    LiquidationCalledOff,
    LiquidationEnded,
    LiquidationStarted,
    LockedDayNotified,
    LossLockChanged,
    PositionExpired,
    RelistingNotified,
    RiskAlerted,
    StatementCorrected,
    StepAnnounced,
)
from node.exchange.machine import Machine
from node.exchange.types import (
    MONEY_SCALE,
    RATE_SCALE,
    ConditionalState,
    ConditionType,
    LiquidationState,
    MarginScope,
    RiskLevel,
)
from node.views.messages.render import chinese, english
from qaexchange.bodies.events import NoticeEvent

KEPT_PER_USER: Final = 20
USERS_MAX: Final = 10_000  # the user who has gone longest without a notice is evicted


class Description(NamedTuple):
    """The content of a notice to an account's owner: its kind, severity, and text in English and Chinese."""

    kind: str
    level: Literal["info", "warning", "critical"]
    message: str
    message_zh: str
    instrument_id: str | None = None


class Occurrence(NamedTuple):
    """An exchange event that may produce a notice to an account's owner. The text is built only when a client reads it,
    which keeps applying the log fast.
    """

    log_index: int
    position: int  # among the events of the entry
    time_ns: int
    trading_day: int
    event: Any


class AccountNotices:
    """Keeps each user's recent account notices, such as margin calls."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._recent: OrderedDict[str, deque[Occurrence]] = OrderedDict()
        self._day = self._previous_day = 0

    def observe(
        self, index: int, events: Sequence[Event], notable: Sequence[Event] | None = None
    ) -> dict[str, list[Occurrence]]:
        """Record the account notices, such as margin calls, that a just-applied log entry caused, and return them by
        user.

        `notable` is a shorter list for a quick first check: the events without routine order events (`EntrySummary`).
        """
        machine = self._machine
        if machine.trading_day != self._day:
            self._previous_day, self._day = self._day, machine.trading_day
        found: dict[str, list[Occurrence]] = {}
        if DESCRIBERS.keys().isdisjoint(map(type, events if notable is None else notable)):
            return found
        for position, event in enumerate(events):
            if type(event) not in DESCRIBERS or _is_routine(event):
                continue
            account = machine.accounts.get(event.account_id)  # type: ignore[attr-defined]
            # Closing an account of a past contest round needs no notice.
            if account is not None and not account.retired:
                occurrence = Occurrence(index, position, machine.time_ns, self._day, event)
                found.setdefault(account.user.user_id, []).append(occurrence)
        for user_id, occurrences in found.items():
            self._recent.setdefault(user_id, deque(maxlen=KEPT_PER_USER)).extend(occurrences)
            self._recent.move_to_end(user_id)
            if len(self._recent) > USERS_MAX:
                self._recent.popitem(last=False)
        return found

    def recent(self, user_id: str) -> list[NoticeEvent]:
        """Return a user's latest notices from the current and the previous trading day, oldest first."""
        kept = self._recent.get(user_id, ())
        return [self.render(one, replayed=True) for one in kept if one.trading_day >= self._previous_day]

    def render(self, occurrence: Occurrence, *, replayed: bool = False) -> NoticeEvent:
        event = occurrence.event
        return NoticeEvent(
            notice_id=f"N{occurrence.log_index}-{occurrence.position}",
            account_id=event.account_id,
            time_ns=occurrence.time_ns,
            log_index=occurrence.log_index,
            replayed=replayed,
            **DESCRIBERS[type(event)](self._machine, event)._asdict(),
        )


def _is_routine(event: Event) -> bool:
    """Return True if this event is too routine to notify the account's owner, although other events of its type do
    cause a notice.
    """
    if type(event) is RiskAlerted:
        return max(event.level, event.previous_level) < RiskLevel.HIGH
    if type(event) is LiquidationEnded:
        return event.state == LiquidationState.CALLED_OFF
    if type(event) is BracketTriggered:
        return not event.closed_volume or event.condition == ConditionType.PRICE_TOUCH
    if type(event) is CancelledByAdministrator:
        return not event.order_ids and not event.conditional_ids
    return type(event) is ConditionalEnded and event.state != ConditionalState.FAILED


def _amount(units: int, sign: str = "") -> str:
    """Format money as the web pages do.

    >>> _amount(9_965_325_000), _amount(5_000_000, "+")
    ('996,532.50', '+500.00')
    """
    return f"{Decimal(units) / MONEY_SCALE:{sign},.2f}"


def _funds(event: RiskAlerted | LiquidationStarted | LiquidationEnded) -> tuple[str, str]:
    """Describe the margin, equity and margin ratio in English and Chinese, in the words of the web pages."""
    margin, balance = _amount(event.margin_units), _amount(event.balance_units)
    text, text_zh = f"margin {margin}, equity {balance}", f"保证金 {margin}，权益 {balance}"
    ratio = render.risk_ratio(event.margin_units, event.balance_units)
    if ratio is None:
        return text, text_zh
    return f"{text}, margin ratio {ratio:.2%}", f"{text_zh}，风险度 {ratio:.2%}"


def _in_contest(machine: Machine, account_id: str) -> bool:
    """Return True for a contest entrant's account, which takes no deposits."""
    account = machine.accounts.get(account_id)
    return account is not None and account.entrant is not None


def _risk(machine: Machine, event: RiskAlerted) -> Description:
    funds, funds_zh = _funds(event)
    if event.level < RiskLevel.HIGH:
        return Description("margin_call_ended", "info", f"Margin call ended: {funds}.", f"追保已解除：{funds_zh}。")
    advice, advice_zh = (
        ("Reduce", "减仓") if _in_contest(machine, event.account_id) else ("Deposit funds or reduce", "入金或减仓")
    )
    return Description(
        "margin_call",
        "warning" if event.level == RiskLevel.HIGH else "critical",
        f"Margin call: {funds}. {advice} your positions to avoid liquidation.",
        f"追加保证金通知：{funds_zh}。请及时{advice_zh}，以免被强行平仓。",
    )


def _liquidation_started(_machine: Machine, event: LiquidationStarted) -> Description:
    funds, funds_zh = _funds(event)
    return Description(
        "liquidation_started",
        "critical",
        f"Forced liquidation started: {funds}. The exchange is cancelling your orders and closing your positions.",
        f"强行平仓开始：{funds_zh}。交易所正在撤销您的委托并平仓。",
    )


def _loss_lock(_machine: Machine, event: LossLockChanged) -> Description:
    if not event.is_locked:
        text = "The lock of your daily loss limit has ended."
        return Description("loss_lock_ended", "info", text, "单日亏损锁定已解除。")
    limit, loss = _amount(event.limit_units), _amount(event.loss_units)
    return Description(
        "loss_limit_reached",
        "critical",
        f"Daily loss limit reached: loss {loss}, limit {limit}. You can open no position until the next settlement.",
        f"已达到单日亏损限额：亏损 {loss}，限额 {limit}。下次结算前不能开仓。",
    )


_OUTCOMES: Final = {
    int(LiquidationState.DEFICIT): (" Your equity is negative; deposit funds.", "账户已穿仓，请入金补足。"),
    int(LiquidationState.EXHAUSTED): (" Some positions found no counterparty.", "部分持仓因无对手方未能平仓。"),
}


def _liquidation_ended(machine: Machine, event: LiquidationEnded) -> Description:
    funds, funds_zh = _funds(event)
    outcome, outcome_zh = _OUTCOMES.get(event.state, ("", ""))
    if event.state == LiquidationState.DEFICIT and _in_contest(machine, event.account_id):
        outcome, outcome_zh = " Your equity is negative.", "账户已穿仓。"
    return Description(
        "liquidation_ended",
        "critical" if outcome else "warning",
        f"Forced liquidation ended: {funds}.{outcome}",
        f"强行平仓结束：{funds_zh}。{outcome_zh}",
    )


def _expiry(machine: Machine, event: PositionExpired) -> Description:
    name, lots, profit = event.instrument_id, event.volume, _amount(event.profit_units, "+")
    price = render.price(machine.instruments[name], event.settlement_ticks)
    side, side_zh = ("long", "多头") if event.direction > 0 else ("short", "空头")
    return Description(
        "position_expired",
        "warning",
        f"{name} expired: your {side} position of {lots} was settled in cash at {price}, for a P&L of {profit}.",
        f"{name} 已到期：{side_zh} {lots} 手按 {price} 现金交割，盈亏 {profit}。",
        name,
    )


def _bracket_triggered(_machine: Machine, event: BracketTriggered) -> Description:
    stop = event.condition == ConditionType.STOP_LOSS
    leg, leg_zh = ("Stop loss", "止损") if stop else ("Take profit", "止盈")
    name, closed, left = event.instrument_id, event.closed_volume, event.volume_left
    rest, rest_zh = (" It stays in place for the rest.", "剩余持仓将继续尝试平仓。") if left else ("", "")
    return Description(
        "stop_loss_triggered" if stop else "take_profit_triggered",
        "warning" if left else "info",
        f"{leg} triggered in {name}: closed {closed} of {closed + left} lots.{rest}",
        f"{name} {leg_zh}已触发：已平 {closed} 手（共 {closed + left} 手）。{rest_zh}",
        name,
    )


def _conditional_waiting(_machine: Machine, event: ConditionalWaiting) -> Description:
    name, number = event.instrument_id, render.conditional_id(event.conditional_id)
    reason = english(event.detail)
    return Description(
        "conditional_order_waiting",
        "critical",
        f"Conditional order {number} in {name} triggered, but cannot close its lots yet: {reason}. It keeps trying "
        "until you cancel it.",
        f"{name} 的条件单 {number} 已触发，但暂时无法平仓：{chinese(event.detail) or reason}。撤销之前，它会继续尝试。",
        name,
    )


def _conditional_failed(_machine: Machine, event: ConditionalEnded) -> Description:
    name, number = event.instrument_id, render.conditional_id(event.conditional_id)
    reason = english(event.detail)
    return Description(
        "conditional_order_failed",
        "critical",
        f"Conditional order {number} in {name} triggered, but its order was rejected: {reason}",
        f"{name} 的条件单 {number} 已触发，但报单被拒绝：{chinese(event.detail) or reason}",
        name,
    )


def _trade_busted(_machine: Machine, event: FillReversed) -> Description:
    name, number, price = event.instrument_id, render.trade_id(event.trade_id), money(event.price_units)
    side, side_zh = ("buy", "买入") if event.direction > 0 else ("sell", "卖出")
    back, back_zh = (
        (" You hold its lots again; check your stops.", "持仓已恢复，请检查止损单。") if event.offset else ("", "")
    )
    return Description(
        "trade_busted",
        "critical",
        f"The exchange cancelled trade {number}, your {side} of {event.volume} {name} at {price}. Its position change, "
        f"fee and profit were reversed.{back} Reason: {event.reason}",
        f"交易所已取消成交 {number}（{side_zh} {name} {event.volume} 手，价格 {price}），"
        f"持仓、手续费和盈亏均已冲回。{back_zh}原因：{event.reason}",
        name,
    )


def _because(reason: str) -> tuple[str, str]:
    return (f" Reason: {reason}", f"原因：{reason}") if reason else ("", "")


def _cancelled(_machine: Machine, event: CancelledByAdministrator) -> Description:
    count, (reason, reason_zh) = len(event.order_ids) + len(event.conditional_ids), _because(event.reason)
    return Description(
        "orders_cancelled",
        "warning",
        f"An administrator cancelled {count} of your orders.{reason}",
        f"管理员撤销了您的 {count} 笔委托。{reason_zh}",
    )


def _adjusted(_machine: Machine, event: CashAdjusted) -> Description:
    amount, balance = _amount(event.amount_units, "+"), _amount(event.balance_units)
    reason, reason_zh = _because(event.reason)
    text, text_zh = (
        f"An administrator adjusted your cash by {amount}; your equity is {balance}.",
        f"管理员调整了您的资金 {amount}，当前权益 {balance}。",
    )
    if count := len(event.order_ids):
        text, text_zh = (
            f"{text} Orders cancelled for lack of funds: {count}.",
            f"{text_zh}{count} 笔委托因资金不足被撤销。",
        )
    return Description(
        "cash_adjusted", "critical" if event.debt_units else "warning", text + reason, text_zh + reason_zh
    )


def _relisted(_machine: Machine, event: RelistingNotified) -> Description:
    name, (reason, reason_zh) = event.instrument_id, _because(event.reason)
    return Description(
        "instrument_relisted",
        "info",
        f"{name} is listed again. Conditional orders that its delisting cancelled stay cancelled.{reason}",
        f"{name} 已恢复上市，摘牌时撤销的条件单不会恢复。{reason_zh}",
        name,
    )


def _called_off(_machine: Machine, event: LiquidationCalledOff) -> Description:
    reason, reason_zh = _because(event.reason)
    return Description(
        "liquidation_called_off",
        "warning",
        f"An administrator called off your forced liquidation. Lots already closed: {event.lots}.{reason}",
        f"管理员已终止强行平仓，已平仓 {event.lots} 手。{reason_zh}",
    )


def _settlement_corrected(_machine: Machine, event: StatementCorrected) -> Description:
    name, day, change = event.instrument_id, render.day(event.trading_day), _amount(event.profit_units, "+")
    old, new = money(event.old_units), money(event.price_units)
    return Description(
        "settlement_corrected",
        "warning",
        f"The settlement price of {name} for {day} was corrected from {old} to {new}, which changes your equity by "
        f"{change}. Your statement was updated. Reason: {event.reason}",
        f"{name} 在 {day} 的结算价已由 {old} 更正为 {new}，您的权益变动 {change}，结算单已更新。原因：{event.reason}",
        name,
    )


def _percent(rate: int) -> str:
    return f"{Decimal(rate * 100) / RATE_SCALE:f}%"


def _step_announced(_machine: Machine, event: StepAnnounced) -> Description:
    name, day, lots = event.instrument_id, render.day(event.trading_day), event.position_limit
    margin, limit, scope = _percent(event.margin_rate), _percent(event.limit_rate), event.margin_scope
    changes = [
        texts
        for value, *texts in (
            (event.margin_rate, f"the margin rises to {margin}", f"保证金比例提高至 {margin}"),
            (event.limit_rate, f"the price limit widens to {limit}", f"涨跌停板幅度扩大至 {limit}"),
            (lots, f"the position limit falls to {lots} lots", f"持仓限额降至 {lots} 手"),
            (scope == MarginScope.CONTRACT, "other months stop offsetting its margin", "单向大边仅限本合约"),
            (scope == MarginScope.NONE, "both its sides need margin", "不再享受单向大边，多空均收取保证金"),
        )
        if value
    ]
    text, text_zh = zip(*changes, strict=True)
    return Description(
        "terms_will_change",
        "warning",
        f"{name} is nearing delivery. At the settlement of {day}, {' and '.join(text)}.",
        f"{name} 临近交割。自 {day} 结算时起，{'，'.join(text_zh)}。",
        name,
    )


def _locked_day(_machine: Machine, event: LockedDayNotified) -> Description:
    name, days = event.instrument_id, abs(event.locked_days)
    margin, limit = _percent(event.margin_rate), _percent(event.limit_rate)
    side, side_zh = ("upper", "涨停") if event.locked_days > 0 else ("lower", "跌停")
    return Description(
        "limit_locked",
        "warning",
        f"{name} closed locked at its {side} limit (day {days} in a row). The next day's price limit is at least "
        f"{limit}, and the margin is now at least {margin}.",
        f"{name} 出现{side_zh}单边市（连续第 {days} 天）。下一交易日涨跌停板幅度不低于 {limit}，"
        f"保证金比例现不低于 {margin}。",
        name,
    )


# Each event needs an `account_id`. A describer may run long after its event, so it reads only state that never changes
# while the account is open.
DESCRIBERS: Final[dict[type, Callable[[Machine, Any], Description]]] = {
    RiskAlerted: _risk,
    LiquidationStarted: _liquidation_started,
    LiquidationEnded: _liquidation_ended,
    LossLockChanged: _loss_lock,
    PositionExpired: _expiry,
    FillReversed: _trade_busted,
    StatementCorrected: _settlement_corrected,
    StepAnnounced: _step_announced,
    LockedDayNotified: _locked_day,
    ConditionalEnded: _conditional_failed,
    ConditionalWaiting: _conditional_waiting,
    BracketTriggered: _bracket_triggered,
    CancelledByAdministrator: _cancelled,
    CashAdjusted: _adjusted,
    RelistingNotified: _relisted,
    LiquidationCalledOff: _called_off,
}
