"""Exports an account's funds, positions, orders, trades and transfers in QIFI, the format of the QUANTAXIS tools.

The document reflects one log index. Fields that are numbers in QIFI are never null, so the average price of zero lots
is 0. Numbers are exact: money has at most four decimals and prices are on the tick. QIFI's `user_id` is our account id.
The password fields exist but are always empty.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime, timedelta
from typing import Any, Final

import msgspec

from api.access.limits import request_cost
from api.access.limits.chunking import render_in_chunks
from api.operations.responses import objects as render
from api.operations.responses import quantaxis
from api.operations.responses.objects import average, money, price
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.orders import Order
from node.exchange.funds.cash_flows import Flow, flows
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import SUM, Position
from node.exchange.machine import Machine
from node.exchange.queries import AccountFigures, PositionFigures, SideFigures, account_figures, position_figures
from node.exchange.types import FundsKind, OrderState, PriceType
from node.views.tape import Fill, Tape

BROKER_NAME: Final = "QAEXCHANGE"
STATUS_OK: Final = 200
PING_GAP_SECONDS: Final = 5
FINISHED_ORDERS_MAX: Final = 1_000  # the newest ones; open orders are always included
TRADES_MAX: Final = 50_000  # the newest of today
ROWS_OF_ONE: Final = 2  # the request cost of one order or trade (`api.access.limits.request_cost`)
RATIO_WITHOUT_BALANCE: Final = 999  # QIFI's value for margin without a positive balance, since the field cannot be null
SHANGHAI: Final = timedelta(hours=8)
EPOCH: Final = datetime(1970, 1, 1)

PRICE_TYPES: Final = tuple("ANY" if kind is PriceType.MARKET else kind.name for kind in PriceType)
MESSAGES: Final = {
    int(OrderState.ACCEPTED): "已报",
    int(OrderState.PARTIALLY_FILLED): "部分成交",
    int(OrderState.FILLED): "全部成交",
    int(OrderState.CANCELLED): "已撤单",
    int(OrderState.EXPIRED): "已过期",
}
OUT: Final = (int(FundsKind.WITHDRAW), int(FundsKind.BANK_OUT))


async def document(
    machine: Machine,
    tape: Tape,
    account: Account,
    *,
    orders_max: int = FINISHED_ORDERS_MAX,
    encode: Callable[[Any], bytes] | None = None,
    evicted: Sequence[render.OrderView] = (),
    began_ns: int = 0,
    read_evicted_trades: Callable[[int], Awaitable[tuple[list[Fill], bool]]] | None = None,
    for_quantaxis: bool = False,
) -> dict[str, Any]:
    """Return an account's current state in QIFI, the account format of the QUANTAXIS tools.

    `orders` has every open order and the newest `orders_max` finished ones, and `transfers` the newest bank transfers.
    `trades` has the trades that were made after `began_ns`, except busted ones, which QIFI cannot mark. With `encode`,
    each order and trade is already encoded as JSON. `for_quantaxis` selects the dialect of
    `api.operations.responses.quantaxis`.

    `evicted` has finished orders that are no longer in memory. `read_evicted_trades` returns up to a given number of
    such trades, and whether there are more. Raises ApiError, for example if the caller's rate limit is exceeded.
    """
    rows = (
        len(evicted) + len(account.live) + min(len(account.finished), orders_max) + len(tape.fills(account.account_id))
    )
    request_cost.count(ROWS_OF_ONE * rows + request_cost.POSITION * len(account.positions))
    moves = [flow for flow in flows(account) if flow.moved.bank]
    funds = account_body(account)
    orders = [render.view(order) for order in _newest(account, orders_max)]
    fills = [fill for fill in tape.fills(account.account_id) if fill.time_ns > began_ns]
    if evicted:
        orders = sorted([*evicted, *orders], key=lambda order: order.order_id)
    whole: dict[str, Any] = {
        "databaseip": "",
        "account_cookie": account.account_id,
        "password": "",
        "portfolio": account.user.user_id,
        "broker_name": BROKER_NAME,
        "capital_password": "",
        "bank_password": "",
        "bankid": "",
        "investor_name": render.account_name(account),
        "money": funds["available"],
        "pub_host": "",
        "settlement": {},
        "taskid": "",
        "trade_host": "",
        "updatetime": local_time(machine.time_ns),
        "wsuri": "",
        "bankname": "",
        "trading_day": str(machine.trading_day) if machine.trading_day else "",
        "status": STATUS_OK,
        "accounts": funds,
        "banks": banks(moves),
        "event": {},
        "orders": {},
        "positions": {
            instrument_id: position_body(account, position)
            for instrument_id, position in account.positions.items()
            if not position.empty
        },
        "trades": {},
        "transfers": transfers(moves),
        "ping_gap": PING_GAP_SECONDS,
        "eventmq_ip": "",
    }
    if for_quantaxis:
        quantaxis.rewrite(machine, whole)
        orders = [order for order in orders if not order.left]
    if read_evicted_trades is not None:  # the first await, so it starts from the same state
        older, has_more = await read_evicted_trades(TRADES_MAX - len(fills))
        fills = older + fills
        if has_more:
            whole["trades_truncated"] = True

    def enter(part: str, key: str, body: dict[str, Any]) -> None:
        whole[part][key] = body if encode is None else msgspec.Raw(encode(body))

    def enter_order(order: render.OrderView) -> None:
        body = order_body(order)
        enter("orders", body["order_id"], body)

    def enter_trade(fill: Fill) -> None:
        body = trade_body(fill, account, machine.instruments[fill.trade.instrument_id])
        # trade ids are unique only within an exchange
        enter("trades", f"{body['exchange_id']}.{body['trade_id']}", body)

    # The values were captured above. Render them in batches, because an account may have 10,000 open orders.
    await render_in_chunks(orders, enter_order)
    await render_in_chunks((fill for fill in fills if not fill.busted), enter_trade)
    return whole


def account_body(account: Account) -> dict[str, Any]:
    """Render an account's funds at the last prices, in the QIFI account format (`Account`, QIFI 2.3.1)."""
    return funds_body(account.account_id, account_figures(account))


def funds_body(user_id: str, figures: AccountFigures) -> dict[str, Any]:
    ratio = render.risk_ratio(figures.margin, figures.balance)
    return {
        "user_id": user_id,
        "currency": render.CURRENCY,
        "pre_balance": money(figures.pre_balance),
        "deposit": money(figures.deposit),
        "withdraw": money(figures.withdraw),
        "WithdrawQuota": money(figures.withdraw_quota),
        "close_profit": money(figures.close_profit),
        "commission": money(figures.commission),
        "premium": money(figures.premium),
        "static_balance": money(figures.static_balance),
        "position_profit": money(figures.position_profit),
        "float_profit": money(figures.float_profit),
        "balance": money(figures.balance),
        "margin": money(figures.margin),
        "frozen_margin": money(figures.frozen_margin),
        "frozen_commission": money(figures.frozen_commission),
        "frozen_premium": money(figures.frozen_premium),
        "available": money(figures.available),
        "risk_ratio": RATIO_WITHOUT_BALANCE if ratio is None else ratio,
    }


def position_body(account: Account, position: Position) -> dict[str, Any]:
    """Render the long and short position in one instrument, in the QIFI account format (`Position`, QIFI 2.4).

    The volume includes lots that are reserved by closing orders.
    """
    body = sides_body(account.account_id, position.instrument, position_figures(position))
    return body | margins_body(*charged_margins(position))


def charged_margins(position: Position) -> tuple[int, int]:
    """Return the long and short margin that the account pays for a position. Some products charge only their larger
    side.
    """
    product = position.product
    if product.rule == SUM:
        return position.long.margin, position.short.margin
    if product.long >= product.short:
        return position.long.margin, 0
    return 0, position.short.margin


def margins_body(long: int, short: int) -> dict[str, Any]:
    return {"margin_long": money(long), "margin_short": money(short), "margin": money(long + short)}


def sides_body(user_id: str, instrument: render.Listed, figures: PositionFigures) -> dict[str, Any]:
    body: dict[str, Any] = {
        "user_id": user_id,
        "exchange_id": instrument.exchange,
        "instrument_id": instrument.instrument_id.partition(".")[2],
        "last_price": price(instrument, figures.last_ticks),
    }
    for name, side in (("long", figures.long), ("short", figures.short)):
        _add_side(body, name, side, instrument)
    for key, sum_units in (
        ("float_profit", figures.long.float_profit + figures.short.float_profit),
        ("position_profit", figures.long.position_profit + figures.short.position_profit),
        ("margin", figures.long.margin + figures.short.margin),
    ):
        body[key] = money(sum_units)
    return body


def _add_side(body: dict[str, Any], name: str, side: SideFigures, instrument: render.Listed) -> None:
    volume = side.volume
    body[f"volume_{name}"] = volume
    body[f"volume_{name}_today"] = body[f"pos_{name}_today"] = side.volume_today
    body[f"volume_{name}_his"] = body[f"pos_{name}_his"] = body[f"volume_{name}_yd"] = side.volume_his
    body[f"volume_{name}_frozen"] = side.frozen_today + side.frozen_his
    body[f"volume_{name}_frozen_today"] = side.frozen_today
    body[f"volume_{name}_frozen_his"] = side.frozen_his
    body[f"open_price_{name}"] = average(instrument, side.open_cost_ticks, volume) or 0
    body[f"open_cost_{name}"] = money(side.open_cost_ticks * instrument.tick_value)
    body[f"position_price_{name}"] = average(instrument, side.position_cost_ticks, volume) or 0
    body[f"position_cost_{name}"] = money(side.position_cost_ticks * instrument.tick_value)
    body[f"float_profit_{name}"] = money(side.float_profit)
    body[f"position_profit_{name}"] = money(side.position_profit)
    body[f"margin_{name}"] = money(side.margin)


def order_body(seen: render.OrderView) -> dict[str, Any]:
    """Render an order in the QIFI account format (`Order`, QIFI 2.5).

    `limit_price` is 0 unless it is a limit order, and the price type `MARKET` becomes `ANY`.
    """
    limit = money(seen.price_ticks * seen.tick_units) if seen.price_type == PriceType.LIMIT else money(0)
    exchange, _, code = seen.instrument_id.partition(".")
    number = render.order_id(seen.order_id)
    return {
        "seqno": seen.order_id,
        "user_id": seen.account_id,
        "order_id": number,
        "exchange_id": exchange,
        "instrument_id": code,
        "direction": render.DIRECTIONS[seen.direction],
        "offset": render.OFFSETS[seen.offset],
        "volume_orign": seen.volume,
        "price_type": PRICE_TYPES[seen.price_type],
        "limit_price": limit,
        "time_condition": render.TIME_CONDITIONS[seen.time_condition],
        "volume_condition": render.VOLUME_CONDITIONS[seen.volume_condition],
        "insert_date_time": seen.insert_ns,
        "exchange_order_id": number,
        "status": "ALIVE" if seen.state <= render.ALIVE_MAX else "FINISHED",
        "volume_left": seen.left,
        "last_msg": message(seen),
    }


def message(order: render.OrderView) -> str:
    """Return the Chinese name of an order's state, followed by the code of the cancel reason if there is one."""
    text = MESSAGES[order.state]
    reason = render.CANCEL_REASONS.get(order.cancel_reason)
    return f"{text}: {reason}" if reason else text


def _newest(account: Account, finished_max: int) -> list[Order]:
    """Return all of an account's open orders and its newest finished orders, sorted by id."""
    finished = list(account.finished)[-finished_max:] if finished_max else []
    return sorted([*account.live.values(), *finished], key=lambda order: order.order_id)


def trade_body(fill: Fill, account: Account, instrument: Instrument) -> dict[str, Any]:
    """Render an account's side of a trade in the QIFI account format (`Trade`, QIFI 2.6).

    The buyer and the seller get the same trade id.
    """
    trade = fill.trade
    bought = trade.buy_account_id == account.account_id
    number = render.trade_id(trade.trade_id)
    return {
        "seqno": trade.trade_id,
        "user_id": account.account_id,
        "trade_id": number,
        "exchange_id": instrument.exchange,
        "instrument_id": instrument.code,
        "order_id": render.order_id(trade.buy_order_id if bought else trade.sell_order_id),
        "exchange_trade_id": number,
        "direction": render.DIRECTIONS[1 if bought else -1],
        "offset": render.OFFSETS[trade.buy_offset if bought else trade.sell_offset],
        "volume": trade.volume,
        "price": price(instrument, trade.price_ticks),
        "trade_date_time": fill.time_ns,
        "commission": money(trade.buy_fee_units if bought else trade.sell_fee_units),
    }


def banks(moves: list[Flow]) -> dict[str, Any]:
    """Render the banks named in the account's recent transfers. The exchange does not know bank balances."""
    names = dict.fromkeys(flow.moved.bank for flow in moves)
    return {name: {"id": name, "name": name, "bank_account": "", "fetch_amount": 0, "qry_count": 0} for name in names}


def transfers(moves: list[Flow]) -> dict[str, Any]:
    """Convert an account's bank transfers to JSON objects, keyed by "<Raft log index>.<number within that entry>"."""
    bodies: dict[str, Any] = {}
    place, index = 0, -1
    for flow in moves:
        place = place + 1 if flow.index == index else 0
        index = flow.index
        bodies[f"{index}.{place}"] = transfer_body(flow)
    return bodies


def transfer_body(flow: Flow) -> dict[str, Any]:
    """Render a completed bank transfer. Transfers into the exchange are positive."""
    amount = flow.moved.amount_units
    return {
        "datetime": flow.time_ns,
        "currency": render.CURRENCY,
        "amount": money(-amount if flow.moved.kind in OUT else amount),
        "error_id": 0,
        "error_msg": "",
    }


def local_time(time_ns: int) -> str:
    """Format a timestamp as Shanghai local time, for the QIFI account format.

    >>> local_time(1_795_399_200_123_456_789)
    '2026-11-23 10:00:00.123456'
    """
    moment = EPOCH + timedelta(microseconds=time_ns // 1_000) + SHANGHAI
    return moment.isoformat(" ", "microseconds")
