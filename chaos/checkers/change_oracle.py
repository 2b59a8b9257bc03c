"""Derives the changes that the feed must list from the log's commands and events, without the history's code.

Each expected change has only the columns that its event gives directly.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from node.exchange import commands, events
from node.exchange.types import MONEY_SCALE, ConditionalState, FundsKind, RiskLevel

Change = dict[str, Any]
FIRST_LEVEL: Final = 15  # with rows for accounts and users, and with request ids
NOTICES_LEVEL: Final = 16  # with rows for conditional orders and notices
_PAYMENTS: Final = (commands.Deposit, commands.Withdraw, commands.AdjustCash)
_USER_EVENTS: Final = ("UNFROZEN", "FROZEN", "DELETED")  # by status


def _money(units: int) -> Decimal:
    return Decimal(units) / MONEY_SCALE


class ChangeOracle:
    """Pass it every log entry, from the first."""

    def __init__(self) -> None:
        self._level = 1
        self._owners: dict[str, str] = {}
        self._orders: dict[int, Change] = {}

    def changes(
        self, index: int, time_ns: int, sent: Sequence[commands.Command], results: Sequence[Sequence[events.Event]]
    ) -> list[Change]:
        """Return the changes of one entry, in order."""
        changes: list[Change] = []
        for command, happened in zip(sent, results, strict=True):
            if isinstance(command, commands.PlaceOrder) and isinstance(happened[0], events.CommandRejected):
                account_id = command.account_id[:64]
                changes.append(
                    {"table": "orders", "account_id": account_id, "event": "REJECTED", "code": happened[0].code}
                )
            request_id = command.request_id if isinstance(command, _PAYMENTS) and self._level >= FIRST_LEVEL else ""
            for event in happened:
                changes += self._of_trading(event)
                changes += _of_money(event, request_id)
                changes += self._of_registry(event)
                changes += _of_notices(event) if self._level >= NOTICES_LEVEL else ()
                if isinstance(event, events.FundsMoved):
                    request_id = ""
        return [change | {"log_index": index, "timestamp": time_ns} for change in changes]

    def _of_trading(self, event: events.Event) -> Iterator[Change]:
        match event:
            case events.OrderAccepted():
                names = ("account_id", "order_id", "client_order_id", "instrument_id")
                order = self._orders[event.order_id] = {name: getattr(event, name) for name in names}
                yield order | {"table": "orders", "event": "ACCEPTED", "order_volume": event.volume}
            case events.OrderModified() | events.OrderCancelled():
                name = "MODIFIED" if isinstance(event, events.OrderModified) else "ENDED"
                yield self._orders[event.order_id] | {
                    "table": "orders",
                    "event": name,
                    "volume_left": event.volume_left,
                }
            case events.TradeExecuted():
                trade = {"table": "fills", "trade_id": event.trade_id, "volume": event.volume}
                for side in ("buy", "sell"):
                    if order_id := getattr(event, f"{side}_order_id"):
                        fee = _money(getattr(event, f"{side}_fee_units"))
                        yield self._orders[order_id] | trade | {"direction": side.upper(), "fee": fee}
            case events.ExpiryClosed():
                yield {"table": "fills", "account_id": event.account_id, "source": "EXPIRY", "volume": event.volume}

    def _of_registry(self, event: events.Event) -> list[Change]:
        changes: list[Change] = []
        match event:
            case events.RulesRaised():
                self._level = event.level
                if event.level == FIRST_LEVEL:
                    changes = [self._account(account_id, "EXISTING") for account_id in sorted(self._owners)]
            case events.AccountOpened() | events.AccountBound():
                self._owners[event.account_id] = event.user_id
                name = "OPENED" if isinstance(event, events.AccountOpened) else "TRANSFERRED"
                changes = [self._account(event.account_id, name)]
            case events.AccountFrozen():
                changes = [self._account(event.account_id, "FROZEN" if event.kind else "UNFROZEN")]
            case events.AccountClosed():
                changes = [self._account(event.account_id, "CLOSED")]
                del self._owners[event.account_id]
            case events.UserRegistered():
                changes = [{"table": "users", "user_id": event.user_id, "event": "CREATED", "username": event.username}]
            case events.UserStatusChanged():
                changes = [{"table": "users", "user_id": event.user_id, "event": _USER_EVENTS[event.status]}]
        return changes if self._level >= FIRST_LEVEL else []

    def _account(self, account_id: str, event: str) -> Change:
        return {"table": "accounts", "account_id": account_id, "user_id": self._owners[account_id], "event": event}


def _of_money(event: events.Event, request_id: str) -> Iterator[Change]:
    match event:
        case events.FundsMoved():
            moved = {"kind": FundsKind(event.kind).name, "amount": _money(event.amount_units)}
            yield {"table": "funds", "account_id": event.account_id, "request_id": request_id or None, **moved}
        case events.OrderFeeCharged():
            yield {"table": "order_fees", "account_id": event.account_id, "fee": _money(event.fee_units)}
        case events.PositionSettled() | events.PositionExpired():
            position = {"volume": event.volume, "expired": isinstance(event, events.PositionExpired)}
            yield {
                "table": "positions",
                "account_id": event.account_id,
                "instrument_id": event.instrument_id,
                **position,
            }
        case events.AccountSettled():
            figures = {"balance": _money(event.balance), "fee": _money(event.commission)}
            yield {"table": "statements", "account_id": event.account_id, "trading_day": event.trading_day, **figures}
        case events.InstrumentSettled():
            yield {"table": "settlements", "instrument_id": event.instrument_id, "volume": event.volume}
        case events.FillReversed() | events.StatementCorrected():
            yield {"table": "corrections", "account_id": event.account_id, "profit_change": _money(event.profit_units)}
        case events.TradeBusted() | events.SettlementCorrected():
            yield {"table": "market_corrections", "instrument_id": event.instrument_id}


def _of_notices(event: events.Event) -> Iterator[Change]:
    match event:
        case events.ConditionalRecorded():
            stop = {"conditional_order_id": event.conditional_id, "state": ConditionalState(event.state).name}
            yield {"table": "conditionals", "account_id": event.account_id, **stop}
            return
        case events.RiskAlerted() if event.level >= RiskLevel.HIGH:
            name = "MARGIN_CALL"
        case events.RiskAlerted() if event.previous_level >= RiskLevel.HIGH:
            name = "MARGIN_CALL_ENDED"
        case events.LiquidationStarted():
            name = "LIQUIDATION_STARTED"
        case events.LiquidationEnded():
            name = "LIQUIDATION_ENDED"
        case events.LossLockChanged():
            name = "LOSS_LIMIT_REACHED" if event.is_locked else "LOSS_LOCK_ENDED"
        case events.LimitsChanged():
            name = "LIMITS_CHANGED"
        case events.LimitsSet() if event.instrument_id:
            name = "POSITION_LIMIT_CHANGED"
        case _:
            return
    yield {"table": "notices", "account_id": event.account_id, "event": name}


def difference(copied: Sequence[Mapping[str, Any]], expected: Sequence[Change]) -> str:
    """Describe the first difference between a copy's changes and the expected ones, or return an empty string."""
    for change, expected_change in zip(copied, expected, strict=False):
        actual = {name: change.get(name) for name in expected_change}
        if actual != expected_change:
            return f"the copy has {actual} where the log has {expected_change}"
    if len(copied) < len(expected):
        return f"the copy lacks {expected[len(copied)]}"
    return f"the copy has {dict(copied[len(expected)])} in excess" if len(copied) > len(expected) else ""
