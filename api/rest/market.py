"""Routes for current market data, served from memory."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, Final, Literal

from msgspec import Meta

from api.access.identity import actions
from api.access.limits import request_cost
from api.access.limits.quote_wait import CONTRACTS_MAX
from api.base.errors import Malformed
from api.base.schemas import trading as trading_schemas
from api.operations.queries import history_pages, products, public_trades
from api.operations.queries import state as queries_state
from api.operations.responses import book
from api.operations.responses import objects as render
from api.rest.admin.calendar import session
from api.rest.route import Call, Result, Route, read
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import ENDED
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus
from qaexchange.bodies.market import Quote

VIEW: Final = actions.VIEW_MARKET
PAGE_SIZE: Final = 50  # if only `page` is given


class InstrumentsQuery(trading_schemas.ReadQuery, frozen=True, kw_only=True):
    """Filters for listing instruments. Without `page` and `page_size`, all that match are returned."""

    live: bool = False  # Leave out expired and delisted instruments.
    page: Annotated[int, Meta(ge=1, le=trading_schemas.PAGE_MAX)] | None = None  # The page's number, from 1.
    # Instruments per page; 50 if only `page` is given. Without both, the response has all instruments.
    page_size: Annotated[int, Meta(ge=1, le=200)] | None = None
    main: bool = False  # Only each product's main contract, in the order in which the products were first listed.
    product: trading_schemas.Text = ""  # Only the months of this product, such as `cu` or `SHFE.cu`.
    # Only instruments with this status.
    status: Literal["active", "suspended", "auction", "closed", "delisted", "expired", ""] = ""


class QuotesQuery(trading_schemas.ReadQuery, frozen=True, kw_only=True):
    """The instruments whose quotes to return."""

    # Up to 100 names, separated by commas. If this parameter is repeated, only the first counts.
    instruments: Annotated[str, Meta(min_length=1)]
    depth: Annotated[int, Meta(ge=0, le=10)] = 5  # Price levels on each side.


def _of_product(machine: Machine, code: str) -> list[Instrument]:
    """Return a product's contracts, even if all have ended. Raises Refused (404) for an unknown product."""
    return queries_state.contracts_of(machine, code) or queries_state.product(machine, code)


async def list_instruments(call: Call, body: Callable[[Instrument], Any]) -> Result:
    """Return the instruments that match a query, in the order in which they were listed.

    `total` counts the instruments on all pages.
    """
    query: InstrumentsQuery = call.query
    machine = call.context.machine
    found = list(_of_product(machine, query.product) if query.product else machine.instruments.values())
    if query.main:
        among = {one.instrument_id for one in found} if query.product else machine.instruments
        found = [machine.instruments[name] for name in products.main_contracts(machine).values() if name in among]
    if query.live:
        found = [one for one in found if one.status not in ENDED]
    if query.status:
        status = InstrumentStatus[query.status.upper()]
        found = [one for one in found if one.status == status]
    total = len(found)
    if query.page or query.page_size:
        page, size = query.page or 1, query.page_size or PAGE_SIZE
        found = found[(page - 1) * size : page * size]
    listed, _ = await call.of_instruments(found, body)
    return Result({"instruments": listed, "total": total})


async def instruments(call: Call) -> Result:
    """List instruments with their terms and daily statistics. `live=true` leaves out expired and delisted ones, and
    `main=true` all but each product's main contract.
    """
    return await list_instruments(call, render.instrument_body)


async def _quoted(call: Call) -> Instrument:
    """Return the instrument that the path names, with current quotes."""
    found = queries_state.instrument(call.context.machine, call.path["instrument_id"])
    await call.context.market.prepare_quotes(found.instrument_id)
    return found


async def instrument(call: Call) -> Result:
    """Get an instrument's terms and daily statistics."""
    return Result(render.instrument_body(await _quoted(call)))


async def orderbook(call: Call) -> Result:
    """Get the best price levels of an order book."""
    query: trading_schemas.DepthQuery = call.query
    found = await _quoted(call)
    return Result(queries_state.orderbook(call.context, found, query.depth))


async def tick(call: Call) -> Result:
    """Get an instrument's best bid and ask, last price and daily statistics."""
    return Result(_tick_body(call.context.machine, await _quoted(call)))


def _tick_body(machine: Machine, found: Instrument) -> render.TickBody:
    bids, asks = found.book.depth(1, 1), found.book.depth(-1, 1)
    return render.TickBody(*render.tick_fields(found, bids, asks, machine.time_ns, machine.index))


async def quotes(call: Call) -> Result:
    """Get the ticks and the best price levels of up to 100 instruments, in the order in which they are named."""
    query: QuotesQuery = call.query
    machine, names = call.context.machine, query.instruments.split(",")
    if len(names) > CONTRACTS_MAX:
        raise Malformed(f"instruments: {len(names)} are named; at most {CONTRACTS_MAX} are allowed", zh="合约过多")
    found = [queries_state.instrument(machine, name.strip()) for name in names]
    request_cost.count(request_cost.QUOTE * len(found))
    await call.context.market.prepare_quotes(*(instrument.instrument_id for instrument in found))

    def body(one: Instrument) -> Quote:
        bids, asks = (book.level_bodies(book.levels(one, side, query.depth)) for side in (1, -1))
        return Quote(_tick_body(machine, one), bids, asks)

    return Result({"quotes": await call.written(found, body)})


async def auction(call: Call) -> Result:
    """Get the indicative price and volume of an instrument's call auction."""
    return Result(render.auction_body(queries_state.instrument(call.context.machine, call.path["instrument_id"])))


async def trades(call: Call) -> Result:
    """List an instrument's recent trades, newest first."""
    query: trading_schemas.LimitQuery = call.query
    found = await _quoted(call)
    latest = await public_trades.latest(call.context, found, query.limit)
    bodies = await call.written(latest, lambda trade: public_trades.body(found, trade))
    result = Result({"instrument_id": found.instrument_id, "trades": bodies, "total": len(latest)})
    if len(latest) < query.limit and call.context.tape.has_shortened_instrument(found.instrument_id):
        result.headers.update(history_pages.gaps(call.context))
    return result


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/market/instruments", VIEW, instruments, query=InstrumentsQuery),
    read("/api/market/instrument/<instrument_id>", VIEW, instrument),
    read("/api/market/orderbook/<instrument_id>", VIEW, orderbook, query=trading_schemas.DepthQuery),
    read("/api/market/tick/<instrument_id>", VIEW, tick),
    read("/api/market/quotes", VIEW, quotes, query=QuotesQuery),
    read("/api/market/auction/<instrument_id>", VIEW, auction),
    read("/api/market/trades/<instrument_id>", VIEW, trades, query=trading_schemas.LimitQuery),
    read("/api/market/session", VIEW, session),
)
