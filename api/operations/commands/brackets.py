"""Build bracket commands from traders' requests. A bracket is a stop loss and a take profit for the same lots."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import msgspec

from api.access.identity.principal import Principal, order_number
from api.base.errors import Malformed, Refused
from api.base.schemas import brackets as bracket_schemas
from api.operations.commands import contract_choice
from api.operations.commands.trading import DIRECTION, check_rules, order_command, price_ticks
from api.operations.responses import objects as render
from node.exchange import commands, rejects
from node.exchange.contracts.instruments import Instrument
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine
from node.exchange.stops import bracket_commands

SIDE: Final = {"LONG": DIRECTION["BUY"], "SHORT": DIRECTION["SELL"]}


def bracket_order(
    machine: Machine, principal: Principal, body: bracket_schemas.BracketOrder
) -> commands.PlaceBracketOrder:
    """Validate an order with an attached stop loss or take profit, and build its command. Raises ApiError."""
    account = principal.own_account(body.account_id)

    def make(instrument: Instrument) -> commands.PlaceBracketOrder:
        fields: dict[str, Any] = msgspec.structs.asdict(order_command(account, body, instrument))
        fields.update(_triggers(instrument, body))
        return commands.PlaceBracketOrder(**fields)

    first = account.client_orders.get(body.client_order_id)
    command = contract_choice.command_for(machine, account, body.instrument_id, make, first=first)
    check_rules(partial(bracket_commands.check_supported, command), machine)
    return command


def attach(machine: Machine, principal: Principal, body: bracket_schemas.AttachBracket) -> commands.AttachBracket:
    """Build the command that attaches a stop loss or take profit to an order or a position. Raises ApiError."""
    account = principal.own_account(body.account_id)
    if body.order_id is not None and (body.instrument_id, body.side, body.volume) == (None, None, None):
        order = account.orders.get(order_number(body.order_id))
        if order is None:
            raise Refused(rejects.ORDER_NOT_FOUND, f"order_id {body.order_id!r}", zh=str(body.order_id))
        command = _attach(account, body, order.order_id, 0, order.instrument)
    elif body.order_id is None and body.instrument_id is not None and body.side is not None:
        if body.volume is not None and body.volume < 1:
            raise Malformed(
                f"volume: must be at least 1, not {body.volume}; omit it to protect the whole position",
                zh=f"数量须大于 0，实际为 {body.volume}；不填则保护全部持仓",
            )
        side = SIDE[body.side]
        make, first = partial(_attach, account, body, 0, side), account.requests.get(body.request_id)
        command = contract_choice.command_for(machine, account, body.instrument_id, make, first=first, closes=side)
    else:
        raise Malformed(
            "a bracket needs either an order (order_id alone) or a position (instrument_id, side, optional volume)",
            zh="请指定一笔委托（仅 order_id）或一个持仓（instrument_id 和 side，可加 volume）",
        )
    check_rules(partial(bracket_commands.check_supported, command), machine)
    return command


def _attach(
    account: Account, body: bracket_schemas.AttachBracket, order_id: int, side: int, instrument: Instrument
) -> commands.AttachBracket:
    return commands.AttachBracket(
        account.account_id,
        order_id,
        instrument.instrument_id,
        side,
        body.volume or 0,
        replace=body.replace,
        request_id=body.request_id,
        **_triggers(instrument, body),
    )


def _triggers(
    instrument: Instrument, body: bracket_schemas.BracketOrder | bracket_schemas.AttachBracket
) -> dict[str, int]:
    """Return the stop loss and take profit prices as command fields. A price of 0 means that it was not requested."""
    ticks = {}
    for field, units in (("stop_loss", body.stop_loss), ("take_profit", body.take_profit)):
        if units is not None and units <= 0:
            shown = render.money(units)
            raise Malformed(f"{field}: must be positive, not {shown}", zh=f"{field} 须大于 0，实际为 {shown}")
        ticks[f"{field}_ticks"] = 0 if units is None else price_ticks(instrument, units)
    return ticks
