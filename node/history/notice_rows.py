"""Builds the history rows of conditional orders and of notices, which are written from rules level 16 on."""

from collections.abc import Callable
from typing import Any, Final

from node.exchange import events
from node.exchange.levels.rules import Rules
from node.exchange.types import ConditionalChange, RiskLevel
from node.views.messages.render import chinese, english
from storage.history import CONDITIONAL_EVENT, CONDITIONAL_STATE, CONDITIONALS, NOTICE_EVENT, NOTICES

_CONDITIONAL_EVENTS: Final = {name: code for code, name in CONDITIONAL_EVENT.items()}
_NOTICE_EVENTS: Final = {name: code for code, name in NOTICE_EVENT.items()}
_NOTICE_COLUMNS: Final = NOTICES.names[NOTICES.names.index("actor") + 1 :]


class NoticeRows:
    """`put` takes a table, the key's account and the columns. `command` returns the current command, or None."""

    def __init__(self, put: Callable[..., None], command: Callable[[], Any]) -> None:
        self._put = put
        self._command = command
        self._is_recording = False

    def handlers(self) -> dict[type[events.Event], Callable[[Any], None]]:
        return {
            events.ConditionalRecorded: self._conditional,
            events.LimitsChanged: self._limits_changed,
            events.LimitsSet: self._position_limit_set,
            events.LossLockChanged: self._lock_changed,
        }

    def follow(self, rules: Rules) -> None:
        self._is_recording = rules.has_account_rules

    def risk_alerted(self, event: events.RiskAlerted) -> None:
        if max(event.level, event.previous_level) >= RiskLevel.HIGH:
            name = "MARGIN_CALL" if event.level >= RiskLevel.HIGH else "MARGIN_CALL_ENDED"
            self._notice(event, name, risk_level=event.level, balance=event.balance_units, margin=event.margin_units)

    def liquidation(self, event: events.LiquidationStarted | events.LiquidationEnded) -> None:
        columns = {"liquidation_id": event.liquidation_id, "balance": event.balance_units, "margin": event.margin_units}
        if isinstance(event, events.LiquidationStarted):
            self._notice(event, "LIQUIDATION_STARTED", detail=english(event.reason) or "risk ratio", **columns)
        else:
            self._notice(event, "LIQUIDATION_ENDED", state=event.state, loss=event.loss_units, **columns)

    def _lock_changed(self, event: events.LossLockChanged) -> None:
        name = "LOSS_LIMIT_REACHED" if event.is_locked else "LOSS_LOCK_ENDED"
        self._notice(event, name, loss=event.loss_units, daily_loss=event.limit_units or None)

    def _limits_changed(self, event: events.LimitsChanged) -> None:
        self._notice(
            event,
            "LIMITS_CHANGED",
            orders_alive=event.orders_alive or None,
            order_turnover=event.order_turnover_units or None,
            order_volume=event.order_volume or None,
            daily_loss=event.daily_loss_units or None,
            total_lots=event.total_lots or None,
            allowed_products=None if event.products is None else ",".join(event.products),
        )

    def _position_limit_set(self, event: events.LimitsSet) -> None:
        if event.instrument_id:
            lots = self._command().lots
            self._notice(event, "POSITION_LIMIT_CHANGED", instrument_id=event.instrument_id, volume=lots or None)

    def _notice(self, event: Any, name: str, **columns: object) -> None:
        if self._is_recording:
            actor = getattr(self._command(), "by", "")
            values = map(columns.get, _NOTICE_COLUMNS)
            self._put(NOTICES, event.account_id, event.account_id, _NOTICE_EVENTS[name], actor, *values)

    def _conditional(self, event: events.ConditionalRecorded) -> None:
        change = ConditionalChange(event.change)
        name = CONDITIONAL_STATE[event.state] if change is ConditionalChange.ENDED else change.name
        self._put(
            CONDITIONALS, event.account_id, event.account_id, event.conditional_id, event.instrument_id,
            event.client_order_id, _CONDITIONAL_EVENTS[name], event.state, event.direction, event.offset,
            event.price_type, event.price_units or None, event.volume, event.volume_left, event.condition,
            event.comparison, event.trigger_units, event.valid_until_ns or None, event.insert_ns,
            event.cancel_resting_closes, event.close_today_first, event.bracket_id or None,
            event.entry_order_id or None, event.order_id or None, event.code or None, english(event.detail) or None,
            chinese(event.detail) or None,
        )  # fmt: skip
