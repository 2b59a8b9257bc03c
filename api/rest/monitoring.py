"""Monitoring routes for administrators. Values are computed on request; scalars are declared in
`api.services.metrics`.

Each node measures itself, so use `level=stale` to query a node other than the leader.
"""

from __future__ import annotations

import sys
from typing import Any, Final

from api.access.identity.permissions import P, any_of
from api.base.schemas import trading as trading_schemas
from api.operations.queries import state as queries_state
from api.operations.responses import objects as render
from api.rest.route import Call, Result, Route, read
from api.services.metrics import NodeSample, json_metrics
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.book import Side
from node.exchange.markets.market_account import profit_units
from node.exchange.queries import totals

VIEW: Final = any_of(P.VIEW_MONITORING)


async def storage(call: Call) -> Result:
    """Get storage statistics for a node's log, latest snapshot, history and disk."""
    seen = NodeSample(call.services)
    status = seen.status
    snapshot = {"index": status.snapshot_index, "time_ns": status.snapshot_time_ns} if status.snapshot_index else None
    return Result({"node": status.node, "snapshot": snapshot, **json_metrics("storage", seen)})


async def accounts(call: Call) -> Result:
    """Count accounts by status and activity."""
    census = await call.services.scanner.census()
    opened = sum(census.levels)
    return Result(
        {
            "total_users": len(call.context.machine.users),
            "total_count": opened + census.closed,
            "active_count": opened - census.frozen,
            "frozen_count": census.frozen,
            "closed_count": census.closed,
            "with_positions_count": census.with_positions,
            "with_orders_count": census.with_orders,
            "liquidating_count": census.liquidating,
        }
    )


async def capital(call: Call) -> Result:
    """Get the total funds of all accounts at the last prices. Deposits and withdrawals are for the current trading
    day.
    """
    machine = call.context.machine
    sums = totals(machine)
    return Result(
        {
            "account_count": machine.sums.open,
            "currency": render.CURRENCY,
            "total_balance": render.money(sums.balance),
            "total_available": render.money(sums.available),
            "total_frozen": render.money(sums.frozen),
            "total_deposit": render.money(sums.deposit),
            "total_withdraw": render.money(sums.withdraw),
            "total_commission": render.money(sums.commission),
            "total_close_profit": render.money(sums.close_profit),
            "total_position_profit": render.money(sums.position_profit),
            "total_margin_used": render.money(sums.margin),
            "net_deposits_ever": render.money(machine.external_units),
            "market_deposit": render.money(machine.market.deposit_units),
            "market_balance": render.money(machine.market.deposit_units + profit_units(machine.instruments)),
        }
    )


async def performance(call: Call) -> Result:
    """Get a node's throughput and latency over its last few thousand commands. Values not yet measured are null."""
    seen = NodeSample(call.services)
    rejects = seen.stats.rejects
    answered = call.services.responses_by_status
    return Result(
        {
            "node": seen.status.node,
            **json_metrics("performance", seen),
            "commands_rejected": sum(rejects.values()),
            "rejects": [{"code": code, "count": count} for code, count in sorted(rejects.items())],
            "answers": {str(code): count for code, count in sorted(answered.items())},
        }
    )


async def orderbooks(call: Call) -> Result:
    """List all order books with their depth and spread."""
    query: trading_schemas.ListQuery = call.query
    books = list(call.context.machine.instruments.values())
    return Result(queries_state.paged("orderbooks", books, query.page, query.page_size, _book))


def _book(instrument: Instrument) -> dict[str, Any]:
    book = instrument.book
    bid, ask = book.best(1), book.best(-1)
    row: dict[str, Any] = {
        "instrument_id": instrument.instrument_id,
        "status": render.INSTRUMENT_STATUSES[instrument.status],
        "phase": render.PHASES[instrument.phase],
        "last_price": render.price(instrument, instrument.last_ticks),
        "spread": render.price(instrument, ask.price_ticks - bid.price_ticks) if bid and ask else None,
    }
    return row | _side(instrument, "bid", book.bids) | _side(instrument, "ask", book.asks)


def _side(instrument: Instrument, name: str, side: Side) -> dict[str, Any]:
    return {
        f"{name}_price": render.price(instrument, instrument.book.best_ticks(side.direction)) if side.keys else None,
        f"{name}_levels": len(side.levels),
        f"{name}_orders": side.count,
        f"{name}_volume": side.volume,
    }


async def system(call: Call) -> Result:
    """Get a node's uptime, connections and object counts."""
    seen = NodeSample(call.services)
    status, machine, started_ns = seen.status, seen.machine, seen.stats.started_ns
    return Result(
        {
            "node": status.node,
            "role": status.role,
            "can_commit": status.can_commit,
            "start_time_ns": started_ns,
            "uptime_seconds": max(0, call.context.clock.wall_ns() - started_ns) // 10**9,
            "python": sys.version.partition(" ")[0],
            "trading_day": render.day(machine.trading_day),
            "log_index": machine.index,
            **json_metrics("system", seen),
        }
    )


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/monitoring/storage", VIEW, storage),
    read("/admin/monitoring/accounts", VIEW, accounts),
    read("/admin/monitoring/capital", VIEW, capital),
    read("/admin/monitoring/performance", VIEW, performance),
    read("/admin/monitoring/orderbooks", VIEW, orderbooks, query=trading_schemas.ListQuery),
    read("/admin/monitoring/system", VIEW, system),
)
