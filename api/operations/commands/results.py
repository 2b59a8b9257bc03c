"""Build API responses from the events of applied commands. REST and WebSocket share this code."""

from __future__ import annotations

from typing import Any

import msgspec

from api.access.identity.permissions import role_names
from api.base.errors import ApiError, Refused
from api.context.parts import ApiContext
from api.operations.commands import admin_results as admin_results_commands
from api.operations.commands import order_results
from api.operations.responses import admin as admin_views
from api.operations.responses import corrections as correction_views
from api.operations.responses import history_import as import_views
from api.operations.responses import objects as render
from api.operations.responses import trade_corrections
from api.operations.responses.objects import ReceiptBody
from consensus.ports import Receipt
from node.exchange import commands
from node.exchange.admin.contests import public_id
from node.exchange.commands import Command
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import (
    AccountOpened,
    AllCancelled,
    BracketAttached,
    CommandRejected,
    ConditionalEnded,
    ConditionalModified,
    ConditionalPlaced,
    DaySettled,
    Event,
    FundsMoved,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    PlaybackChanged,
    RequestRepeated,
    SettlementCorrected,
    SettlementPricesSet,
    SettlementStarted,
    TokensRevoked,
    TradeBusted,
    UserRegistered,
)
from node.exchange.machine import Machine
from node.exchange.stops import triggers
from node.exchange.types import (
    ConditionalState,
    FundsKind,
)
from node.views.messages.render import chinese, english
from qaexchange.bodies.orders import OrderResult as RepeatedResult


class CommandResult(msgspec.Struct, gc=False):
    """The result of a command: the response `data` or an `error`, and a `receipt` that identifies its Raft log
    entry.
    """

    data: Any = None
    receipt: ReceiptBody | None = None
    error: ApiError | None = None


class ResultBuilder:
    """Builds API responses from the events of applied commands. Each API server has one."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context
        self._receipt = ReceiptBody(0)
        self._digest = b""
        self._by_event: dict[type[Event], Any] = {
            **admin_results_commands.BY_EVENT,
            **import_views.BY_EVENT,
            **dict.fromkeys(correction_views.BY_EVENT, _corrected),
            PlaybackChanged: lambda _: None,  # the route responds with the playback's status
            OrderAccepted: lambda events: order_results.accepted(context.machine, events),
            OrderCancelled: lambda events: order_results.cancelled(context.machine, events),
            OrderModified: lambda events: order_results.modified(context.machine, events),
            UserRegistered: _registered,
            AccountOpened: _opened,
            FundsMoved: _moved,
            TokensRevoked: _revoked,
            BracketAttached: lambda events: self._bracket(events[0].bracket_id, events[0].account_id),
            ConditionalPlaced: self._conditional,
            ConditionalEnded: self._conditional,
            ConditionalModified: self._conditional,
            SettlementPricesSet: _prices_set,
            SettlementStarted: _settling,
            DaySettled: _settled,
            TradeBusted: trade_corrections.bust,
            SettlementCorrected: trade_corrections.settlement,
        }

    def of(self, command: Command, receipt: Receipt) -> CommandResult:
        """Return the result of an applied command. A rejection is returned in `error`, not raised."""
        events: list[Event] = receipt.result
        first = events[0]
        kind = type(first)
        if kind is CommandRejected:
            assert isinstance(first, CommandRejected)
            return CommandResult(receipt=self.receipt_of(receipt), error=Refused(first.code, first.detail))
        if kind is RequestRepeated:
            assert isinstance(first, RequestRepeated)
            return self._repeated(command, first)
        if kind is AllCancelled:
            return CommandResult(_all_cancelled(command, events), self.receipt_of(receipt))
        return CommandResult(self._by_event[kind](events), self.receipt_of(receipt))

    @property
    def machine(self) -> Machine:
        return self._context.machine

    def receipt_of(self, receipt: Receipt) -> ReceiptBody:
        """Build the receipt of a response: the index, time and state hash of the command's Raft log entry.

        The last receipt is cached, because all commands of a log entry share it.
        """
        if receipt.digest is not self._digest:
            self._digest = receipt.digest
            self._receipt = render.receipt_body(receipt)
        return self._receipt

    def _conditional(self, events: list[Event]) -> dict[str, Any]:
        """Return a conditional order's current state for a response, or only its id if it was evicted from memory."""
        event = events[0]
        assert isinstance(event, ConditionalPlaced | ConditionalEnded | ConditionalModified)
        data = self._conditional_of(event.conditional_id, event.account_id)
        if not isinstance(event, ConditionalEnded):
            detail = self._predicted_rejection(event.conditional_id)
            data["warning"] = f"the order would be rejected if it triggered now: {english(detail)}" if detail else None
            data["warning_zh"] = f"如果现在触发，委托会被拒绝：{chinese(detail) or english(detail)}" if detail else None
        return data

    def _predicted_rejection(self, number: int) -> str:
        machine = self._context.machine
        conditional = machine.triggers.conditionals.get(number)
        if conditional is None or conditional.state != ConditionalState.PENDING:
            return ""
        return triggers.predicted_rejection(machine, conditional)

    def _bracket(self, number: int, account_id: str) -> dict[str, Any]:
        """Return the current state of a bracket's stop loss and take profit orders, for a response.

        Their ids are consecutive, starting with the bracket's id.
        """
        found = map(self._context.machine.triggers.conditionals.get, (number, number + 1))
        legs = [render.conditional_body(leg) for leg in found if leg is not None and leg.bracket_id == number]
        return {"bracket_id": render.numbered("B", number), "account_id": account_id, "legs": legs}

    def _conditional_of(self, number: int, account_id: str) -> dict[str, Any]:
        conditional = self._context.machine.triggers.conditionals.get(number)
        if conditional is None:
            return {"conditional_order_id": render.conditional_id(number), "account_id": account_id}
        return render.conditional_body(conditional)

    def _repeated(self, command: Command, first: RequestRepeated) -> CommandResult:
        """Return the result of the first attempt of a retried request, with that attempt's log index and time."""
        digest = self._context.hub.digest_at(first.first_index)
        receipt = ReceiptBody(first.first_index, first.first_time_ns, digest.hex() if digest is not None else None)
        if first.code:
            return CommandResult(receipt=receipt, error=Refused(first.code, first.detail, {"repeated": True}))
        if isinstance(command, commands.PlaceOrder):
            return CommandResult(self._repeated_order(command, first), receipt)
        if isinstance(command, commands.CancelOrder | commands.ModifyOrder):
            return CommandResult(self._repeated_change(command, first), receipt)
        if isinstance(command, commands.CancelAll):
            data = _cancel_all_data(command, int(first.ref or 0), [])
            return CommandResult({**data, "repeated": True}, receipt)
        if isinstance(command, commands.CancelConditional | commands.ModifyConditional):
            data = self._conditional_of(command.conditional_id, command.account_id)
            return CommandResult({**data, "repeated": True}, receipt)
        if isinstance(command, commands.RegisterUser | commands.CreateUser):
            user = self._context.machine.users[first.ref]
            return CommandResult({**render.user_body(user), "repeated": True}, receipt)
        if isinstance(command, commands.OpenAccount):
            data = _account_data(first.ref, command.user_id, command.account_name, command.account_type)
            return CommandResult({**data, "repeated": True}, receipt)
        if isinstance(command, commands.AttachBracket):
            return CommandResult({**self._bracket(int(first.ref), command.account_id), "repeated": True}, receipt)
        if isinstance(command, commands.PlaceConditional):
            conditional = self._context.machine.triggers.conditionals.get(int(first.ref))
            data = render.conditional_body(conditional) if conditional is not None else {}
            return CommandResult(
                {**data, "conditional_order_id": render.conditional_id(int(first.ref)), "repeated": True}, receipt
            )
        if isinstance(command, commands.CreateContest):
            return CommandResult(public_id(int(first.ref)), receipt)
        if isinstance(command, commands.PublishAnnouncement):
            return CommandResult(
                {"announcement_id": admin_views.announcement_id(int(first.ref)), "repeated": True}, receipt
            )
        if isinstance(command, commands.BustTrade | commands.CorrectSettlement):
            return CommandResult(trade_corrections.repeated(command), receipt)
        if isinstance(command, correction_views.COMMANDS):
            return CommandResult(correction_views.repeated(command), receipt)
        if isinstance(command, commands.ForceLiquidate):
            return CommandResult({"account_id": command.account_id, "repeated": True}, receipt)
        assert isinstance(command, commands.Deposit | commands.Withdraw)
        data = {"account_id": command.account_id, "amount": render.money(command.amount_units), "repeated": True}
        return CommandResult(data, receipt)

    def _repeated_order(self, command: commands.PlaceOrder, first: RequestRepeated) -> RepeatedResult:
        instrument = self._context.machine.instruments[command.instrument_id]
        return self._first_result(first, instrument, command.client_order_id, command.volume)

    def _repeated_change(
        self, command: commands.CancelOrder | commands.ModifyOrder, first: RequestRepeated
    ) -> RepeatedResult:
        order = self._context.machine.orders.get(first.order_id)
        if order is None:  # the order was evicted; only the idempotency record is left
            return RepeatedResult(
                render.order_id(first.order_id),
                command.account_id,
                status=render.STATES[first.state],
                filled_volume=first.filled_volume,
                cancel_reason=render.CANCEL_REASONS.get(first.cancel_reason),
                repeated=True,
            )
        volume = command.volume if isinstance(command, commands.ModifyOrder) else 0
        return self._first_result(first, order.instrument, order.client_order_id, volume or order.volume)

    def _first_result(
        self, first: RequestRepeated, instrument: Instrument, client_order_id: str, volume: int
    ) -> RepeatedResult:
        context = self._context
        last = first.first_trade_id + first.trade_count
        fills = [context.tape.trade(instrument.exchange, number) for number in range(first.first_trade_id, last)]
        return RepeatedResult(
            render.order_id(first.order_id),
            first.account_id,
            instrument.instrument_id,
            client_order_id,
            render.STATES[first.state],
            first.filled_volume,
            volume - first.filled_volume,
            render.average(instrument, first.filled_cost_ticks, first.filled_volume),
            render.CANCEL_REASONS.get(first.cancel_reason),
            [render.trade_body(fill.trade, instrument) for fill in fills if fill is not None],
            True,
            first.trade_count,
        )


def _all_cancelled(command: Command, events: list[Event]) -> dict[str, Any]:
    answer = events[0]
    assert isinstance(command, commands.CancelAll)
    assert isinstance(answer, AllCancelled)
    order_ids = [render.order_id(event.order_id) for event in events if type(event) is OrderCancelled]
    return _cancel_all_data(command, answer.count, order_ids)


def _cancel_all_data(command: commands.CancelAll, count: int, order_ids: list[str]) -> dict[str, Any]:
    named = {"instrument_id": command.instrument_id} if command.instrument_id else {}
    return {"account_id": command.account_id, **named, "count": count, "order_ids": order_ids}


def _corrected(events: list[Event]) -> dict[str, Any]:
    return correction_views.result(events[0])


def _registered(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, UserRegistered)
    return {
        "user_id": event.user_id,
        "username": event.username,
        "roles": role_names(event.roles),
        "message": "registered; no account was opened: POST /api/account/open opens one",
    }


def _account_data(account_id: str, user_id: str, name: str, kind: int) -> dict[str, Any]:
    return {
        "account_id": account_id,
        "user_id": user_id,
        "account_name": name,
        "account_type": render.ACCOUNT_TYPES[kind],
    }


def _opened(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, AccountOpened)
    return _account_data(event.account_id, event.user_id, event.account_name, event.account_type)


def _moved(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, FundsMoved)
    return {
        "account_id": event.account_id,
        "kind": FundsKind(event.kind).name.lower(),
        "amount": render.money(event.amount_units),
        "balance": render.money(event.balance_units),
    }


def _revoked(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, TokensRevoked)
    suspended = admin_results_commands.suspended_keys(events)
    return {"user_id": event.user_id, "message": "all tokens of this user were revoked", **suspended}


def _prices_set(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, SettlementPricesSet)
    return {"trading_day": render.day(event.trading_day), "count": event.count}


def _settling(events: list[Event]) -> dict[str, Any]:
    """Build the response to a settlement command.

    With few accounts, the settlement finishes within the command. Otherwise the response has the status `running`.
    """
    event = events[0]
    assert isinstance(event, SettlementStarted)
    for last in reversed(events):
        if isinstance(last, DaySettled):
            return render.settlement_body(last)
    return {"settlement_date": render.day(event.trading_day), "status": "running", "total_accounts": event.accounts}


def _settled(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, DaySettled)
    return render.settlement_body(event)
