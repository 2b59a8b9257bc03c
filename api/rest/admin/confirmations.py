"""Joins a preview to its confirmation (`node.exchange.admin.confirmations`).

A preview returns its consequences with a token, which is their encoded summary. A request with that `preview_token` is
checked twice. The leader examines every holder in chunks, at any rules level. From level 16, the exchange checks again
when it applies the command, so that nothing can come in between.
"""

import base64
from collections import Counter
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from api.access.limits.chunking import chunks, pause_after
from api.base.errors import Malformed
from api.rest.admin.exchange_checks import check_not_busy, exchange_checks
from api.rest.route import Call
from node.exchange import rejects
from node.exchange.admin import confirmations, consequences
from node.exchange.admin.consequences import Forecast
from node.exchange.commands import Command, Consequence
from qaexchange.bodies.admin.previews import Consequences

ACCOUNTS_NAMED: Final = 10
_summaries: Final = msgspec.msgpack.Decoder(list[Consequence])


async def describe(call: Call, expected: Forecast) -> Consequences:
    """Return the `consequences` of a preview. Raises Refused if they exceed those of the request's `preview_token`."""
    found = await _examine(expected)
    _check_token(call, found)
    counts = Counter(consequence.kind for consequence in found)
    harmed = [subject for kind, subject, _ in found if kind in (consequences.LIQUIDATION, consequences.DEBT)]
    summary = msgspec.msgpack.encode(confirmations.summarize(found))
    return Consequences(
        preview_token=base64.urlsafe_b64encode(summary).decode(),
        liquidations=counts[consequences.LIQUIDATION],
        debts=counts[consequences.DEBT],
        cancelled_orders=counts[consequences.ORDER] + counts[consequences.CONDITIONAL],
        account_ids=list(dict.fromkeys(harmed))[:ACCOUNTS_NAMED],
    )


async def describe_command(call: Call, command: Command) -> Consequences:
    """Return the `consequences` of a command's preview. Raises Refused if the command would be rejected."""
    with exchange_checks(call.context.machine):
        expected = consequences.forecast(call.context.machine, command)
    return await describe(call, expected)


async def check_forecast(call: Call, expected: Forecast) -> None:
    """Raise Refused if a forecast exceeds the request's preview. For a step that must precede the confirmed command."""
    if call.body.preview_token is not None:
        _check_token(call, await _examine(expected))


async def confirmed[C: Command](call: Call, command: C) -> C:
    """Return the command to submit. Raises Refused if it would do more than the request's preview showed."""
    if call.body.preview_token is None:
        return command
    previewed = _decode(call.body.preview_token)
    machine = call.context.machine
    await call.context.replica.read_barrier()  # a new leader may not have applied the first attempt of a retry
    found = await _consequences(call, command)
    if not confirmations.is_retry(machine, command):
        with exchange_checks(machine):
            check_not_busy(machine, command)
            confirmations.check_within(found, previewed)
    call.check_again()
    if not machine.rules.checks_previews:  # older nodes cannot decode the field
        return command
    return replace(command, previewed=previewed)


async def _consequences(call: Call, command: Any) -> list[Consequence]:
    machine = call.context.machine
    if confirmations.is_retry(machine, command):
        return []
    with exchange_checks(machine):
        check_not_busy(machine, command)
    try:
        expected = consequences.forecast(machine, command)
    except rejects.Refused:  # the command is still logged, so that the audit log records its rejection
        return []
    return await _examine(expected)


async def _examine(expected: Forecast) -> list[Consequence]:
    found = list(expected.known)
    for chunk in chunks(expected.holders()):
        for account in chunk:
            found += expected.for_holder(account)
        await pause_after(chunk)
    return found


def _check_token(call: Call, found: list[Consequence]) -> None:
    if call.body.preview_token is not None:
        with exchange_checks(call.context.machine):
            confirmations.check_within(found, _decode(call.body.preview_token))


def _decode(token: str) -> list[Consequence]:
    try:
        return _summaries.decode(base64.b64decode(token, altchars=b"-_", validate=True))
    except ValueError, msgspec.DecodeError:
        raise Malformed(
            f"preview_token {token[:20]!r} is invalid; send the `consequences.preview_token` of a preview unchanged",
            zh="preview_token 无效，请原样发送预览返回的 `consequences.preview_token`",
        ) from None
