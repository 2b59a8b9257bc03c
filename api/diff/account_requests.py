"""Handlers for DIFF transfers, statements, password changes, margin estimates and conditional orders."""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from typing import Any

import msgspec

from api.access.identity import actions
from api.base.errors import ApiError, Malformed
from api.base.schemas import admin as admin_schemas
from api.base.schemas import trading as trading_schemas
from api.base.schemas.trading import day_number
from api.diff import requests as rq
from api.diff.codec import frame
from api.diff.conditional_orders import place, render_conditional
from api.diff.errors import malformed
from api.diff.orders import check_account, check_user, units_of
from api.diff.statement import text
from api.operations.responses.objects import money
from api.socket_backend import queries as backend_queries
from api.socket_backend.access import authorize
from api.socket_backend.interface import Backend
from api.socket_backend.queries import ConditionalsOf, Listed, MarginOf, StatementOf, TradingDay
from api.socket_backend.values import LoginResult, Statement
from node.exchange.types import MONEY_SCALE


class AccountRequests:
    """Handles one logged-in DIFF client's requests for transfers, statements, password changes, margin estimates and
    conditional orders. `client` is the session that runs the tasks and sends the replies.
    """

    def __init__(self, backend: Backend, trader: LoginResult, key: str, client: Any, address: str) -> None:
        self._backend = backend
        self._caller = trader.caller
        self._account_id = trader.account_id
        self._aliases = trader.aliases
        self._key = key
        self._client = client
        self._address = address

    def _do(self, work: backend_queries.Operation[None], what: str, then: Callable[[], None] | None = None) -> None:
        """Run the operation `work` in the background. If it is rejected, send the client a notice with the title
        `what`.
        """

        async def run_and_report() -> None:
            try:
                await self._backend.do(work)
            except ApiError as error:
                self._client.notify_error(error.body, what)
            else:
                if then is not None:
                    then()

        self._client.run(run_and_report)

    # Funds

    def transfer(self, pack: rq.Transfer) -> None:
        """Deposit a positive amount or withdraw a negative one. Raises ApiError.

        The result appears in the account's transfers, and a notice reports a rejected transfer.
        """
        if str(pack.future_account).startswith("ACC_"):  # clients also fill this field with placeholders
            check_account(self._key, self._account_id, pack.future_account, "future_account")
        units = Decimal(str(pack.amount)) * MONEY_SCALE
        if not units.is_finite() or abs(units) > trading_schemas.UNITS_MAX or units != int(units):
            raise malformed(
                f"amount {pack.amount} 无效，最大为 {trading_schemas.UNITS_MAX // MONEY_SCALE}，最多四位小数"
            )
        moved = trading_schemas.Units(int(units))
        work = backend_queries.MoveMoney(self._caller, self._address, self._account_id, pack.bank_id, moved)
        self._do(work, "银期转账失败")

    def settlement(self, pack: rq.SettlementInfo) -> None:
        """Send the account's settlement statement for the requested trading day, or the latest one if no day is given.

        Raises Malformed if the day is not a valid date.
        """
        authorize(self._backend, self._caller, actions.VIEW_ACCOUNT, "DIFF qry_settlement_info")
        day = day_number(pack.trading_day)
        if not day and pack.trading_day not in (0, "0", ""):
            raise malformed(f"trading_day {pack.trading_day!r} 不是有效日期，格式应如 20261221")
        found = self._backend.ask(StatementOf(self._account_id, day))
        if found is not None or not day:
            self._send_statement(day, found)
            return

        async def from_history() -> None:
            try:
                past = await self._backend.do(
                    backend_queries.PastStatement(self._account_id, day, self._caller.user_id)
                )
            except ApiError as error:
                self._client.notify_error(error.body, "查询结算单失败")
            else:
                self._send_statement(day, past)

        self._client.run(from_history)

    def _send_statement(self, day: int, found: Statement | None) -> None:
        answer = {
            "aid": "qry_settlement_info",
            "trading_day": day,
            "user_name": self._key,
            "settlement_info": text(found) if found is not None else "",
        }
        self._client.send(frame(answer))

    def margin(self, pack: rq.InsertOrder) -> dict[str, Any] | None:
        """Estimate the margin that would be reserved for an order, without placing it. Raises ApiError.

        Return None if the request names no instrument. In a merge patch, None deletes the client's earlier estimate.
        """
        if not pack.instrument_id:
            return None
        name = f"{pack.exchange_id}.{pack.instrument_id}"
        instrument = self._backend.ask(Listed([name])).get(name)
        if instrument is None:
            raise malformed(f"instrument_id {name} 未上市")
        ticks = units_of(instrument, pack.limit_price) // instrument.terms.tick_units if pack.limit_price else 0
        lots = max(1, min(int(pack.volume), instrument.terms.volume_max)) if pack.volume > 0 else 1
        direction = 1 if pack.direction.upper() == "BUY" else -1
        return {
            "order_id": pack.order_id,
            "exchange_id": pack.exchange_id,
            "instrument_id": pack.instrument_id,
            "direction": pack.direction,
            "pre_margin": money(self._backend.ask(MarginOf(name, direction, lots, ticks))),
        }

    # Password

    def password(self, pack: rq.ChangePassword) -> None:
        """Change the user's password in the background. Raises Malformed if the request is invalid."""
        try:
            body = msgspec.convert(
                {"old_password": pack.old_password, "new_password": pack.new_password}, admin_schemas.ChangePassword
            )
        except msgspec.ValidationError as error:
            raise Malformed(str(error)) from None
        work = backend_queries.ChangePassword(self._caller, self._address, body.old_password, body.new_password)
        self._do(work, "修改密码失败")

    # Conditional orders

    def place(self, pack: rq.InsertConditionOrder) -> None:
        """Place a conditional order. Raises ApiError."""
        authorize(self._backend, self._caller, actions.USE_CONDITIONALS, "DIFF insert_condition_order")
        check_user(self._key, pack.user_id)
        check_account(self._key, self._account_id, pack.account_id, aliases=self._aliases)
        order = place(self._backend, self._account_id, pack)
        self._do(
            backend_queries.PlaceConditional(self._caller, self._address, order), "条件单被拒绝", self.conditionals
        )

    def cancel(self, pack: rq.CancelOrder) -> None:
        """Cancel a conditional order in the background. Raises Malformed if no such order is pending."""
        authorize(self._backend, self._caller, actions.USE_CONDITIONALS, "DIFF cancel_condition_order")
        check_user(self._key, pack.user_id)
        check_account(self._key, self._account_id, pack.account_id, aliases=self._aliases)
        kept = self._backend.ask(ConditionalsOf(self._account_id, pack.order_id))
        if not kept:
            raise malformed(f"order_id {pack.order_id!r} 不是未触发的条件单")
        work = backend_queries.CancelConditional(self._caller, self._address, kept[0].conditional_order_id)
        self._do(work, "撤销条件单失败", self.conditionals)

    def conditionals(self) -> None:
        """Send the client a list of all of its account's conditional orders."""
        authorize(self._backend, self._caller, actions.VIEW_ORDERS, "DIFF qry_condition_order")
        day = self._backend.ask(TradingDay())
        self._client.send(
            frame(
                {
                    "aid": "rtn_condition_orders",
                    "user_id": self._key,
                    "trading_day": str(day or ""),
                    "condition_orders": [
                        render_conditional(one) for one in self._backend.ask(ConditionalsOf(self._account_id))
                    ],
                }
            )
        )
