"""Reads from the history what is needed to cancel (bust) a trade.

That is the buyer's and the seller's fill, and what the day's prices and bars would be without the trade.
"""

from __future__ import annotations

import math
from decimal import Decimal
from typing import Any, Final

import msgspec

from api.access.identity.principal import numbered
from api.base.errors import SERVICE_UNAVAILABLE, ApiError
from api.context.parts import ApiContext
from api.operations.queries import busted_bars
from api.operations.queries.history_pages import Row, rows_of, run_select, select, text
from node.exchange import rejects
from node.exchange.admin.trade_bust import busted_today, trade_key
from node.exchange.commands import BustDetailedTrade, BustTrade
from node.exchange.contracts.instruments import Instrument
from node.exchange.messages import Message
from node.exchange.types import MARKET_ACCOUNT, MONEY_SCALE, Offset
from node.views.tape import PUBLIC_TRADES_MAX

RETRY_MS: Final = 500


def without_busts(table: str) -> str:
    """Return an SQL subquery for the table `fills` or `trades` that leaves out cancelled (busted) trades.

    The query must also be allowed to read the table `market_corrections`.
    """
    return f"""(SELECT * FROM {table} AS every_trade
        ANTI JOIN (SELECT instrument_id, trade_id FROM market_corrections WHERE kind = 'TRADE_BUST') AS busted
        USING (instrument_id, trade_id))"""


async def mark_busted(
    context: ApiContext, trades: list[dict[str, Any]], whose: str = "", wait_s: float = math.inf
) -> None:
    """Set the `busted` flag on those trades of a response that an administrator has cancelled. Raises ApiError."""
    if not trades or not context.machine.busted_day:  # 0: no trade was ever busted
        return
    answer = await run_select(
        context,
        "SELECT instrument_id, trade_id FROM market_corrections WHERE kind = 'TRADE_BUST' "
        f"AND log_index > {min(trade['log_index'] for trade in trades)} "
        f"AND trade_id IN ({', '.join(str(numbered('T', trade['trade_id'])) for trade in trades)})",
        {"market_corrections": None},
        whose,
        fixed=True,
        wait_s=wait_s,
    )
    busted = {(row["instrument_id"], row["trade_id"]) for row in await rows_of(answer)}
    for trade in trades:
        if (trade["instrument_id"], numbered("T", trade["trade_id"])) in busted:
            trade["busted"] = True


async def describe(context: ApiContext, instrument: Instrument, asked: BustTrade) -> BustTrade:
    """Complete a command to cancel (bust) a trade with the trade's fills and the day's prices, from the history.

    Raises rejects.Refused or ApiError.
    """
    machine, name, number = context.machine, instrument.instrument_id, asked.trade_id
    day, busts, phase = machine.trading_day, len(busted_today(machine)), instrument.phase
    named = {"trade_id": machine.rules.words.numbered("T", number), "instrument_id": name}
    if trade_key(name, number) in busted_today(machine):
        raise rejects.Refused(rejects.TRADE_ALREADY_BUSTED, Message("bust_repeated", **named))
    today = f"trading_day = {day} AND instrument_id = {text(name)}"
    fills = await select(
        context, f"SELECT * FROM fills WHERE {today} AND trade_id = {number}", {"fills": None}, fixed=True
    )
    kept = f"(SELECT * FROM {without_busts('trades')} AS kept WHERE {today} AND trade_id <> {number} ORDER BY trade_id)"
    rests: list[busted_bars.Rest] = []
    previous, detailed = 0, machine.rules.has_detailed_busts
    if fills and detailed:
        spans = await busted_bars.spans(context, instrument, fills[0]["log_index"])
        rests, previous = await busted_bars.rests(context, instrument, kept, number, spans)
    (others,) = await select(
        context,
        f"""SELECT FIRST(price) AS first_price, MAX(price) AS high, MIN(price) AS low, LAST(price) AS last_price,
            SUM(volume) AS lots, MAX(trade_id) AS newest,
            SUM(CASE WHEN trade_id < {number} THEN volume ELSE 0 END) AS earlier
        FROM {kept} AS others""",
        {"trades": None, "market_corrections": None},
        fixed=True,
    )
    if (day, busts) != (machine.trading_day, len(busted_today(machine))):
        raise rejects.Refused(rejects.CORRECTION_OUTDATED, Message("bust_outdated"))
    if not fills:  # the simulated market's side of a trade has no fill
        if context.history.gaps():
            raise _incomplete(name)
        raise rejects.Refused(rejects.TRADE_NOT_FOUND, Message("bust_trade_not_found", **named))

    unit, fill = instrument.terms.tick_units, fills[0]
    price, volume = _units(fill["price"]) // unit, fill["volume"]
    if _units(fill["turnover"]) != price * volume * instrument.tick_value or _units(fill["price"]) % unit:
        raise rejects.Refused(rejects.BUST_REJECTED, Message("bust_mismatch", trade_id=named["trade_id"]))
    played = instrument.played
    missed = 0 if played is None else played.missed_volume  # of a live feed; the history has no such trades
    seen = missed + volume + (others["lots"] or 0)
    prices = [] if played is None else list(played.missed_prices)
    prices += [_units(others[one]) // unit for one in ("first_price", "high", "low", "last_price") if others[one]]
    later = [
        one
        for one in reversed(context.tape.public(name, PUBLIC_TRADES_MAX))
        if one.trade.trade_id > number and trade_key(name, one.trade.trade_id) not in busted_today(machine)
    ]
    for trade in (one.trade for one in later):
        if trade.trade_id > (others["newest"] or 0):  # made during the queries
            seen += trade.volume
            prices.append(trade.price_ticks)
    if seen != instrument.day_volume:
        raise _incomplete(name)
    prices = prices or [0]
    sides: dict[str, Any] = {"buy_account_id": MARKET_ACCOUNT, "sell_account_id": MARKET_ACCOUNT}
    for fill in fills:
        sides |= _side(fill)
    if detailed:
        orders = {f"{fill['direction'].lower()}_order_id": fill["order_id"] for fill in fills}
        bars = [busted_bars.bar_without(rest, later, previous) for rest in rests]
        asked = BustDetailedTrade(**msgspec.structs.asdict(asked), **orders, phase_seen=phase, bars=bars)
    return msgspec.structs.replace(
        asked, trading_day=day, busts_seen=busts, price_ticks=price, volume=volume,
        volume_before=missed + (others["earlier"] or 0), volume_seen=seen, open_ticks=prices[0],
        high_ticks=max(prices), low_ticks=min(prices), last_ticks=prices[-1], **sides,
    )  # fmt: skip


def _side(fill: Row) -> dict[str, Any]:
    """Return the details of the buyer's or the seller's fill, for a command that cancels (busts) the trade."""
    fields = {
        "account_id": fill["account_id"],
        "offset": int(Offset[fill["offset"]]),
        "fee_units": _units(fill["fee"]),
        "profit_units": _units(fill["close_profit"]),
        "credited_units": _units(fill["close_profit_by_trade"] or 0) - _units(fill["close_profit"]),
        "history_volume": -1 if fill["history_volume"] is None else fill["history_volume"],
    }
    return {f"{fill['direction'].lower()}_{name}": value for name, value in fields.items()}


def _units(amount: int | Decimal) -> int:
    return int(amount * MONEY_SCALE)


def _incomplete(instrument_id: str) -> ApiError:
    return ApiError(
        SERVICE_UNAVAILABLE,
        f"this node's history does not have all of today's trades in {instrument_id}; retry, or suspend the "
        "instrument first",
        zh=f"本节点的历史记录缺少 {instrument_id} 今日的部分成交，请重试或先暂停该合约",
        retry="after_ms",
        retry_after_ms=RETRY_MS,
    )
