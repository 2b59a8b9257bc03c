"""Routes that list the positions of a user or an account."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

from api.access.identity import actions
from api.access.identity.permissions import P
from api.operations.queries import state as queries_state
from api.operations.responses import fields
from api.operations.responses import objects as render
from api.rest.route import Call, Result, Route, read
from node.exchange.contracts.instruments import Instrument
from node.exchange.funds.ledger import Account

VIEW: Final = actions.VIEW_POSITIONS


async def of_user(call: Call) -> Result:
    """List the positions of all of a user's accounts."""
    user = call.principal.user_of(call.context.machine, call.path["user_id"], P.VIEW_ALL_POSITIONS)
    return await _listed(call, user.accounts.values())


async def of_account(call: Call) -> Result:
    """List an account's positions, with the long and short side of each instrument."""
    account = call.principal.account_of(call.context.machine, call.path["account_id"], P.VIEW_ALL_POSITIONS)
    return await _listed(call, [account])


async def lots(call: Call) -> Result:
    """List an account's positions lot by lot, oldest first. The list is empty before rules level 8."""
    machine = call.context.machine
    account = call.principal.account_of(machine, call.path["account_id"], P.VIEW_ALL_POSITIONS)
    found = [
        (position.instrument, side.direction, machine.trading_day if is_today else 0, lot.values())
        for position in account.positions.values()
        for side in (position.long, position.short)
        for is_today, queue in ((False, side.his_lots), (True, side.today_lots))
        for lot in queue
    ]
    return Result({"lots": await call.written(found, lambda one: _lot_body(*one))})


def _lot_body(instrument: Instrument, direction: int, today: int, lot: tuple[int, int, int, int]) -> dict[str, Any]:
    """Render a lot. `today` is the current trading day if the lot was opened on it, and otherwise 0."""
    day, trade_id, volume, cost = lot
    return {
        "instrument_id": instrument.instrument_id,
        "side": "LONG" if direction > 0 else "SHORT",
        "volume": volume,
        "open_price": fields.average(instrument, cost, volume),
        "is_today": bool(today),
        "open_day": fields.day(today or day),
        "trade_id": fields.trade_id(trade_id) if trade_id else None,
        "float_profit": fields.money(direction * (instrument.last_ticks * volume - cost) * instrument.tick_value),
    }


async def _listed(call: Call, accounts: Collection[Account]) -> Result:
    return Result(
        {"positions": await call.written(queries_state.held(accounts), lambda one: render.position_fields(*one))}
    )


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/position/<user_id>", VIEW, of_user),
    read("/api/position/account/<account_id>", VIEW, of_account),
    read("/api/position/account/<account_id>/lots", VIEW, lots),
)
