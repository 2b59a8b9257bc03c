"""Reads from the history the fund movements, trades and lots that an account's daily statement lists.

Prices and costs are in money units, not ticks, because an instrument's tick may have changed since.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Final

from api.context.parts import ApiContext
from api.operations.queries.busts import without_busts
from api.operations.queries.history_pages import Row, gaps, select, text
from api.operations.responses.statement_text import ROWS_MAX, ClosedLot, Details, HeldLot
from node.exchange.commands import ModifyInstrument
from node.exchange.contracts.instruments import Instrument
from node.exchange.funds import open_lots
from node.exchange.funds.open_lots import Lot
from node.exchange.types import MONEY_SCALE, half_even

Side = tuple[str, int]  # instrument id, and 1 for long or -1 for short
Prices = Mapping[str, int]  # by instrument id
_LIMIT: Final = f"ORDER BY log_index, seq LIMIT {ROWS_MAX + 1}"


async def of_day(context: ApiContext, account_id: str, day: int) -> Details:
    """Return the details of an account's statement for a settled day. Raises ApiError."""
    instruments = context.machine.instruments
    fees, positions, corrections = [
        await _rows(context, table, account_id, where)
        for table, where in (
            ("order_fees", f"trading_day = {day}"),
            ("positions", f"trading_day = {day} AND NOT expired"),
            ("corrections", f"kind = 'SETTLEMENT_PRICE' AND corrected_day = {day}"),
        )
    ]
    sql = f"SELECT * FROM {without_busts('fills')} AS kept WHERE trading_day = {day} {_LIMIT}"  # noqa: S608
    fills = await select(context, sql, {"fills": [account_id], "market_corrections": None}, fixed=True)
    sql = f"SELECT MAX(trading_day) AS day FROM settlements WHERE trading_day < {day}"  # noqa: S608
    eve = (await select(context, sql, {"settlements": None}, fixed=True))[0]["day"] or 0
    funds = await _funds(context, account_id, eve, day)
    names = {row["instrument_id"] for row in (*positions, *fills)}
    previous, prices = await _prices(context, eve, names), await _prices(context, day, names)
    if not gaps(context):  # so a contract without an earlier price had its first day
        previous = {name: previous.get(name) or _listing_price(instruments[name], day) for name in names}
    earlier = await _rows(context, "positions", account_id, f"trading_day = {eve} AND NOT expired")
    carried, held = await _lots(context, account_id, eve, earlier), await _lots(context, account_id, day, positions)
    repriced = {row["instrument_id"] for row in corrections if _changes_margin(instruments[row["instrument_id"]], row)}
    lots = [
        lot
        for row in positions
        for lot in _held(instruments[row["instrument_id"]], row, held[_side(row)], previous, prices, repriced)
    ]
    closed = list(_closed(instruments, fills, carried, previous))
    return Details(funds, fees, fills, closed, lots, is_complete=not gaps(context))


def _changes_margin(instrument: Instrument, correction: Row) -> bool:
    """Return True if a corrected price changes the margin of its lots. On the smaller side, the total stays."""
    terms = instrument.terms
    return bool(correction["margin_change"]) or not (terms.margin_long_amount or terms.margin_short_amount)


async def _funds(context: ApiContext, account_id: str, eve: int, day: int) -> list[Row]:
    """Return the fund movements since the previous statement. Their own trading day may have become a holiday."""
    statements = await _rows(context, "statements", account_id, f"trading_day >= {eve} AND trading_day <= {day}")
    where = f"trading_day = {day}"  # if the history lacks a statement
    if statements and statements[-1]["trading_day"] == day:
        until = "log_index <= {log_index} AND (log_index < {log_index} OR seq < {seq})".format_map(statements[-1])
        if len(statements) > 1:
            since = "log_index >= {log_index} AND (log_index > {log_index} OR seq > {seq})".format_map(statements[-2])
            where = f"{since} AND {until}"
        elif not statements[-1]["pre_balance"]:  # the account's first day
            where = until
    return await _rows(context, "funds", account_id, where)


async def _rows(context: ApiContext, table: str, account_id: str, where: str) -> list[Row]:
    sql = f"SELECT * FROM {table} WHERE {where} {_LIMIT}"  # noqa: S608
    return await select(context, sql, {table: [account_id]}, fixed=True)


async def _prices(context: ApiContext, day: int, names: Iterable[str]) -> Prices:
    """Return the settlement prices of a day after all corrections."""
    prices: dict[str, int] = {}
    among = ", ".join(map(text, sorted(names)))
    for table, column, where in (
        ("settlements", "settlement_price", f"trading_day = {day}"),
        ("market_corrections", "price", f"kind = 'SETTLEMENT_PRICE' AND corrected_day = {day}"),
    ):
        sql = f"SELECT * FROM {table} WHERE {where} AND instrument_id IN ({among}) ORDER BY log_index"  # noqa: S608
        for row in await select(context, sql, {table: None}, fixed=True) if among else ():
            prices[row["instrument_id"]] = _units(row[column])
    return prices


def _listing_price(instrument: Instrument, day: int) -> int:
    """Return the reference price of an instrument's first day, or 0 if a change of its terms has replaced it."""
    if instrument.settled_day == day and instrument.settled_from_units:
        return instrument.settled_from_units
    terms = instrument.terms
    return 0 if isinstance(terms, ModifyInstrument) else terms.pre_settlement_ticks * terms.tick_units


async def _lots(context: ApiContext, account_id: str, day: int, positions: list[Row]) -> dict[Side, list[Lot]]:
    """Return the lots of the positions that a day settled. If they are not all known, a position is a single lot."""
    listed: dict[Side, list[Row]] = defaultdict(list)
    for row in await _rows(context, "lots", account_id, f"trading_day = {day}") if positions else ():
        listed[_side(row)].append(row)
    found: dict[Side, list[Lot]] = defaultdict(list)
    for position in positions:
        rows = listed[_side(position)]
        value = _multiplier(context.machine.instruments[position["instrument_id"]], position)
        for row in rows if sum(row["volume"] for row in rows) == position["volume"] else [position]:
            found[_side(row)].append(Lot(row.get("open_day") or 0, 0, row["volume"], _units(row["open_cost"]) // value))
    return found


def _held(
    instrument: Instrument, position: Row, lots: list[Lot], previous: Prices, prices: Prices, repriced: set[str]
) -> Iterator[HeldLot]:
    name, direction = _side(position)
    settled, multiplier = _units(position["settlement_price"]), _multiplier(instrument, position)
    price, margin, volume = prices.get(name, settled), _units(position["margin"]), position["volume"]
    if name in repriced:
        margin = half_even(margin * price, settled)
    profit = _units(position["position_profit"]) + direction * (price - settled) * volume * multiplier
    for lot in lots:
        part = direction * _gain(lot, price, previous.get(name, 0), position["trading_day"]) * multiplier
        if lot is lots[-1]:  # it may hold lots of several days
            part = profit
        share, since_opening = half_even(margin * lot.volume, volume), direction * (price * lot.volume - lot.cost)
        yield HeldLot(instrument, direction, lot, previous.get(name, 0), price, part, since_opening * multiplier, share)
        profit, margin, volume = profit - part, margin - share, volume - lot.volume


def _multiplier(instrument: Instrument, position: Row) -> int:
    """Return the multiplier that an instrument had when a position was settled."""
    if position["position_profit_by_trade"] is None:
        return instrument.terms.volume_multiple
    value = position["open_cost"] + _side(position)[1] * position["position_profit_by_trade"]
    return _units(value) // _units(position["settlement_price"] * position["volume"])


def _closed(
    instruments: Mapping[str, Instrument], fills: list[Row], carried: dict[Side, list[Lot]], previous: Prices
) -> Iterator[ClosedLot]:
    """Yield the lots that each of the day's closes took, by following its trades from the lots of the day before.

    After a bust, or before rules level 8, those lots may not explain the profit that a close had. That close then
    yields a single lot at its average opening price.
    """
    opened: dict[Side, list[Lot]] = defaultdict(list)
    for fill in fills:
        name, direction, volume = fill["instrument_id"], 1 if fill["direction"] == "BUY" else -1, fill["volume"]
        instrument, day = instruments[name], fill["trading_day"]
        price = _units(fill["price"])
        multiplier = _units(fill["turnover"]) // (price * volume)
        if fill["offset"] == "OPEN":
            open_lots.add(opened[name, direction], 0, price, volume)
            continue
        history, today = carried[name, -direction], opened[name, -direction]
        lots = _taken(history, volume if fill["history_volume"] is None else fill["history_volume"], 0)
        lots += _taken(today, volume - sum(lot.volume for lot in lots), day)
        profits = [-direction * _gain(lot, price, previous.get(name, 0), day) * multiplier for lot in lots]
        profit, by_trade = _units(fill["close_profit"]), fill["close_profit_by_trade"]
        cost = price * volume + direction * (profit if by_trade is None else _units(by_trade)) // multiplier
        if (sum(lot.volume for lot in lots), sum(lot.cost for lot in lots), sum(profits)) != (volume, cost, profit):
            lots, profits = [Lot(day if fill["history_volume"] == 0 else 0, 0, volume, cost)], [profit]
        for lot, part in zip(lots, profits, strict=True):
            yield ClosedLot(instrument, direction, lot, previous.get(name, 0), price, part)


def _taken(queue: list[Lot], volume: int, day: int) -> list[Lot]:
    """Remove and return up to `volume` of the oldest lots. `day` is that of their opening, if they do not have it."""
    taken = []
    while volume and queue:
        opened, part = queue[0].day or day, min(volume, queue[0].volume)
        taken.append(Lot(opened, 0, part, open_lots.take(queue, part)))
        volume -= part
    return taken


def _gain(lot: Lot, price: int, previous: int, day: int) -> int:
    """Return the rise in a lot's price on `day`, times its volume: from its opening, or else from the settlement."""
    return price * lot.volume - (lot.cost if lot.day == day else previous * lot.volume)


def _side(row: Row) -> Side:
    return row["instrument_id"], 1 if row["side"] == "LONG" else -1


def _units(amount: int | Decimal) -> int:
    return int(amount * MONEY_SCALE)
