"""Routes for market surveillance: all trades, orders and order queues, with their owners."""

from __future__ import annotations

from itertools import islice
from typing import Annotated, Any, Final, Literal

from msgspec import Meta

from api.access.identity import actions
from api.access.identity.permissions import P, any_of
from api.base.schemas import trading as trading_schemas
from api.operations.queries import history_lists
from api.operations.queries import state as queries_state
from api.operations.queries.busts import without_busts
from api.operations.queries.history_pages import gaps, omission_notes, rows_of, run_select
from api.operations.responses import objects as render
from api.rest.route import Call, Result, Route, read
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.orders import Order
from node.exchange.types import InstrumentStatus, Phase

TRADES: Final = actions.VIEW_ALL_TRADES
ORDERS: Final = actions.VIEW_ALL_ORDERS
MARKET: Final = any_of(P.VIEW_MONITORING, P.VIEW_RISK)
FUNDS: Final = any_of(P.VIEW_ALL_ACCOUNTS)
TRADING: Final = (int(Phase.AUCTION_ORDER), int(Phase.AUCTION_NO_CANCEL), int(Phase.CONTINUOUS))
NO_TRADES: Final = {"open": None, "high": None, "low": None, "volume": 0, "average_price": None, "turnover": 0}


class TradesQuery(trading_schemas.PastQuery, frozen=True, kw_only=True):
    instrument_id: trading_schemas.Text = ""  # Only this contract.


class OrdersQuery(TradesQuery, frozen=True, kw_only=True):
    # Only orders with this status.
    status: Literal["Accepted", "PartiallyFilled", "Filled", "Cancelled", "Expired", ""] = ""
    account_id: trading_schemas.Text = ""  # Only this account's orders.


class TransactionsQuery(trading_schemas.PastQuery, frozen=True, kw_only=True):
    account_id: trading_schemas.Text = ""  # Only this account's transactions.
    transaction_type: Literal["deposit", "withdraw", "bank_in", "bank_out", ""] = ""  # Only transactions of this kind.


class TurnoverQuery(trading_schemas.ReadQuery, frozen=True, kw_only=True):
    days: Annotated[int, Meta(ge=1, le=250)] = 30  # The number of settled days.


def _instrument_id(call: Call, asked: str) -> str:
    """Return the full id of the instrument that a query filters by, if any. Raises Refused (404) if it is unknown."""
    return queries_state.instrument(call.context.machine, asked).instrument_id if asked else ""


async def trades(call: Call) -> Result:
    """List all trades with both sides, newest first."""
    query: TradesQuery = call.query
    found = await history_lists.trades(call.context, query, _instrument_id(call, query.instrument_id))
    return Result(found, headers=gaps(call.context))


async def orders(call: Call) -> Result:
    """List all users' orders with their current status, newest first."""
    query: OrdersQuery = call.query
    accounts = [account] if (account := queries_state.account_id(call.context.machine, query.account_id)) else None
    states = [query.status] if query.status else []
    instrument_id = _instrument_id(call, query.instrument_id)
    found = await history_lists.orders(call.context, accounts, query, instrument_id=instrument_id, states=states)
    return Result(found, headers=gaps(call.context))


async def transactions(call: Call) -> Result:
    """List the deposits and withdrawals of all accounts, newest first, with the user who requested each."""
    query: TransactionsQuery = call.query
    account = queries_state.account_id(call.context.machine, query.account_id)
    found = await history_lists.transactions(call.context, query, account, query.transaction_type)
    return Result(found, headers=gaps(call.context))


def _named(call: Call) -> Instrument:
    return queries_state.instrument(call.context.machine, call.path["instrument_id"])


async def orderbook(call: Call) -> Result:
    """Get the best individual orders on both sides of a book, in priority order, with their owners."""
    query: trading_schemas.DepthQuery = call.query
    found = _named(call)
    sides = {
        name: [_queued(order) for order in islice(_queue(found, direction), query.depth)]
        for name, direction in (("bids", 1), ("asks", -1))
    }
    return Result({"instrument_id": found.instrument_id, "log_index": call.context.machine.index, **sides})


def _queue(instrument: Instrument, direction: int) -> Any:
    side = instrument.book.side(direction)
    for key in reversed(side.keys):
        order = side.levels[key].head
        while order is not None:
            yield order
            order = order.after


def _queued(order: Order) -> dict[str, Any]:
    return {
        "order_id": render.order_id(order.order_id) if order.order_id > 0 else "",  # simulated orders have no ids
        "account_id": order.account.account_id,
        "user_id": order.account.user.user_id,
        "price": render.price(order.instrument, order.price_ticks),
        "volume": order.left,
        "insert_time_ns": order.insert_ns,
    }


async def depth(call: Call) -> Result:
    """Get the best price levels on both sides of a book, with cumulative volumes."""
    query: trading_schemas.DepthQuery = call.query
    found = _named(call)
    return Result(
        {
            "instrument_id": found.instrument_id,
            "log_index": call.context.machine.index,
            "last_price": render.price(found, found.last_ticks),
            "bids": _levels(found, 1, query.depth),
            "asks": _levels(found, -1, query.depth),
        }
    )


def _levels(instrument: Instrument, direction: int, count: int) -> list[dict[str, Any]]:
    rows, total = [], 0
    for price_ticks, volume, orders_ in instrument.book.depth(direction, count):
        total += volume
        price = render.price(instrument, price_ticks)
        rows.append({"price": price, "volume": volume, "orders": orders_, "cumulative_volume": total})
    return rows


async def active(call: Call) -> Result:
    """List the instruments that accept orders now."""
    trading = [
        instrument
        for instrument in call.context.machine.instruments.values()
        if instrument.status in (InstrumentStatus.ACTIVE, InstrumentStatus.AUCTION) and instrument.phase in TRADING
    ]
    listed, total = await call.of_instruments(trading, render.instrument_body)
    return Result({"instruments": listed, "total": total})


async def statistics(call: Call) -> Result:
    """Get today's order counts, volume, turnover and open interest, in total and by instrument."""
    rows = []
    totals = dict.fromkeys(("total_orders", "total_bids", "total_asks", "total_volume", "total_open_interest"), 0)
    turnover = 0
    machine = call.context.machine
    for instrument in machine.instruments.values():
        figures = render.day_body(instrument)
        if instrument.has_traded_on(machine.trading_day):
            turnover += instrument.day_turnover_units
            totals["total_volume"] += instrument.day_volume
        else:  # a delisted month still has the figures of its last day
            figures |= NO_TRADES
        sides = instrument.book_sides()
        counts = [sum(side.count for side in sides if side.direction == direction) for direction in (1, -1)]
        totals["total_bids"] += counts[0]
        totals["total_asks"] += counts[1]
        totals["total_orders"] += sum(counts)
        totals["total_open_interest"] += instrument.open_interest
        rows.append(
            {
                "instrument_id": instrument.instrument_id,
                "bid_orders": counts[0],
                "ask_orders": counts[1],
                **figures,
            }
        )
    day = render.day(call.context.machine.trading_day)
    return Result({"trading_day": day, **totals, "total_turnover": render.money(turnover), "instruments": rows})


async def turnover(call: Call) -> Result:
    """Get the users' turnover on each of the last settled days, oldest first.

    A trade between two users counts for both. Busted trades, expiries and the simulated market's own trades do not
    count. Days whose fills the history no longer keeps are left out.
    """
    query: TurnoverQuery = call.query
    days = list(call.context.machine.settlements.results)[-query.days :]
    if not days:
        return Result({"days": [], "notes": []})
    sql = (
        f"SELECT trading_day, SUM(volume) AS volume, SUM(turnover) AS turnover FROM {without_busts('fills')} AS kept "  # noqa: S608
        f"WHERE trading_day >= {days[0]} AND trading_day <= {days[-1]} AND source <> 'EXPIRY' GROUP BY trading_day"
    )
    answer = await run_select(call.context, sql, {"fills": None, "market_corrections": None})
    sums = {row["trading_day"]: row for row in await rows_of(answer)}
    _, last_pruned = answer.pruned.get("fills", (0, 0))
    rows = [
        {"volume": 0, "turnover": 0, **sums.get(day, {}), "trading_day": render.day(day)}
        for day in days
        if day > last_pruned
    ]
    return Result({"days": rows, "notes": omission_notes()}, headers=gaps(call.context))


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/market/trades", TRADES, trades, query=TradesQuery),
    read("/admin/market/orders", ORDERS, orders, query=OrdersQuery),
    read("/admin/market/orderbook/<instrument_id>", ORDERS, orderbook, query=trading_schemas.DepthQuery),
    read("/admin/market/depth/<instrument_id>", MARKET, depth, query=trading_schemas.DepthQuery),
    read("/admin/market/instruments/active", MARKET, active),
    read("/admin/market/statistics", MARKET, statistics),
    read("/admin/market/turnover", TRADES, turnover, query=TurnoverQuery),
    read("/admin/transactions", FUNDS, transactions, query=TransactionsQuery),
)
