"""Routes for settling a trading day."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta, timezone
from typing import Any, Final

import trio

from api.access.identity.permissions import P, any_of
from api.base.errors import RECORD_NOT_FOUND, NotServed
from api.base.schemas import trading as trading_schemas
from api.operations.commands import trading as trading_commands
from api.operations.queries.state import contract, paged
from api.operations.responses import objects as render
from api.rest.admin import confirmations
from api.rest.admin.default_day import day_to_price
from api.rest.admin.exchange_checks import exchange_checks
from api.rest.route import Call, Result, Route, read, write
from node.exchange.commands import RemoveSettlementPrice
from node.exchange.contracts.instruments import Instrument
from node.exchange.identity.logins import check_known
from node.exchange.trading_day.settlement import GONE
from node.exchange.trading_day.settlement_prices import Price, computed_prices
from node.exchange.types import PriceSource

WAIT_S: Final = 2.0  # for a settlement of several commands, as that of every product is
POLL_S: Final = 0.01
PRICE: Final = any_of(P.SET_SETTLEMENT_PRICE)
EXECUTE: Final = any_of(P.EXECUTE_SETTLEMENT)
VIEW: Final = any_of(P.VIEW_SETTLEMENT_HISTORY)
PREPARE: Final = any_of(P.SET_SETTLEMENT_PRICE, P.EXECUTE_SETTLEMENT, P.VIEW_SETTLEMENT_HISTORY)
SHANGHAI: Final = timezone(timedelta(hours=8))


async def prices(call: Call) -> Result:
    """List the settlement price that each instrument would get now, and the pricing rule that determines it."""
    machine = call.context.machine
    computed = computed_prices(machine)
    listed = [
        _choice(instrument, computed.get(instrument_id, Price(0, 0)))
        for instrument_id, instrument in machine.instruments.items()
        if instrument.status not in GONE
    ]
    return Result({"trading_day": render.day(machine.trading_day), "prices": listed, "total": len(listed)})


def _choice(instrument: Instrument, computed: Price) -> dict[str, Any]:
    manual = instrument.settlement_ticks
    positions = (account.positions[instrument.instrument_id] for account in instrument.holders.values())
    return {
        "instrument_id": instrument.instrument_id,
        "default_price": render.price(instrument, computed.ticks) if computed.ticks else None,
        "settlement_price": render.price(instrument, manual) if manual else None,
        "open_interest": instrument.open_interest,
        "held": any(position.long.volume or position.short.volume for position in positions),
        "needed": bool(instrument.open_interest and not manual and not computed.ticks),
        "source": render.price_source(PriceSource.MANUAL if manual else computed.source),
    }


async def set_price(call: Call) -> Result:
    """Set one instrument's settlement price for the current trading day."""
    body: trading_schemas.SetSettlementPrice = call.body
    return await _set(call, body.trading_day, [body])


async def set_prices(call: Call) -> Result:
    """Set several settlement prices atomically."""
    body: trading_schemas.SetSettlementPrices = call.body
    return await _set(call, body.trading_day, body.prices)


async def _set(call: Call, day: str | int | None, given: Sequence[trading_schemas.SettlementPrice]) -> Result:
    machine = call.context.machine
    number = day_to_price(call.context, day)
    return await call.submit(trading_commands.set_settlement_prices(machine, call.principal, number, given))


async def remove_price(call: Call) -> Result:
    """Remove a settlement price that was set for the current trading day, so that the computed price applies.

    `count` is 0 if no price was set. Needs rules level 13.
    """
    body: trading_schemas.RemoveSettlementPrice = call.body
    machine = call.context.machine
    day = day_to_price(call.context, body.trading_day)
    command = RemoveSettlementPrice(day, contract(machine, body.instrument_id).instrument_id, call.principal.user_id)
    with exchange_checks(machine):  # nodes of an earlier release could not decode the command
        check_known(machine, command, machine.rules.removes_prices)
    return await call.submit(command)


async def execute(call: Call) -> Result:
    """Settle the current trading day.

    The response's `status` is `settled`. If that takes more than two seconds it is `running`; in that case, poll for
    the result.
    """
    command = trading_commands.settle_day(call.principal, call.body)
    started = await call.submit(await confirmations.confirmed(call, command))
    if started.data["status"] == "running":
        results = call.context.machine.settlements.results
        day = trading_schemas.day_number(started.data["settlement_date"])
        with trio.move_on_after(WAIT_S):
            while day not in results:  # noqa: ASYNC110 (no event signals it)
                await trio.sleep(POLL_S)
            started.data = render.settlement_body(results[day])
    return started


def _day_at(time_ns: int) -> int:
    """Return the date of a timestamp in Shanghai, as the integer YYYYMMDD."""
    return int(datetime.fromtimestamp(time_ns // 10**9, SHANGHAI).strftime("%Y%m%d"))


async def history(call: Call) -> Result:
    """List the settled days that overlap a time range, newest first."""
    query: trading_schemas.PageQuery = call.query
    first, last = _day_at(query.start_ns), _day_at(query.end_ns)
    results = call.context.machine.settlements.results
    settled = [result for day, result in reversed(results.items()) if first <= day <= last]
    return Result(paged("settlements", settled, query.page, query.page_size, render.settlement_body))


async def result(call: Call) -> Result:
    """Get the result or progress of a day's settlement."""
    machine, requested = call.context.machine, call.path["date"]
    number = trading_schemas.day_number(requested)
    settled = machine.settlements.results.get(number)
    if settled is not None:
        return Result(render.settlement_body(settled))
    running = machine.settlements.running
    if running is not None and running.trading_day == number:
        done = {"settled_accounts": running.settled, "total_accounts": len(running.accounts)}
        return Result({"settlement_date": render.day(number), "status": "running", **done})
    raise NotServed(
        RECORD_NOT_FOUND, f"date {requested!r} is not a settled trading day", zh=f"{requested} 不是已结算的交易日"
    )


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/settlement/prices", PREPARE, prices),
    write("POST", "/admin/settlement/set-price", PRICE, set_price, trading_schemas.SetSettlementPrice),
    write("POST", "/admin/settlement/batch-set-prices", PRICE, set_prices, trading_schemas.SetSettlementPrices),
    write("POST", "/admin/settlement/remove-price", PRICE, remove_price, trading_schemas.RemoveSettlementPrice),
    write("POST", "/admin/settlement/execute", EXECUTE, execute, trading_schemas.ExecuteSettlement),
    read("/admin/settlement/history", VIEW, history, query=trading_schemas.PageQuery),
    read("/admin/settlement/result/<date>", VIEW, result),
)
