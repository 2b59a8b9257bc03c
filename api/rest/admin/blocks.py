"""Submits a freeze, a stop or an unfreeze that may name the block which its sender saw."""

from typing import Any

from msgspec.structs import replace

from api.rest.admin.exchange_checks import exchange_checks
from api.rest.route import Call, Result
from node.exchange.admin import freeze_checks


async def change_block(call: Call, command: Any) -> Result:
    """Submit the command. Raises Refused if it would lift or replace another block than that of `block_token`."""
    if call.body.block_token is None:
        return await call.submit(command)
    machine = call.context.machine
    conditional = replace(command, previewed=freeze_checks.as_previewed(call.body.block_token))
    if machine.rules.checks_previews:
        return await call.submit(conditional)
    await call.context.replica.read_barrier()  # older nodes cannot decode the field, so the leader checks
    call.check_again()
    with exchange_checks(machine):
        freeze_checks.check_block(machine, conditional)
    return await call.submit(command)
