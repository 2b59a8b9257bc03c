"""Pure conversions between the exchange's types and vn.py's.

vn.py uses floats, while the exchange needs exact decimals and rejects prices that are not on a tick.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final
from zoneinfo import ZoneInfo

from msgspec import UNSET
from vnpy.trader.constant import Direction, Exchange, Offset, OrderType, Product, Status
from vnpy.trader.object import (
    AccountData,
    ContractData,
    OrderData,
    OrderRequest,
    PositionData,
    TickData,
    TradeData,
)

from qaexchange import models as m

CHINA: Final = ZoneInfo("Asia/Shanghai")
LEVELS: Final = 5
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_PRICE_DECIMALS: Final = 4  # the exchange's price precision

DIRECTIONS: Final[dict[Direction, m.Direction]] = {Direction.LONG: "BUY", Direction.SHORT: "SELL"}
OFFSETS: Final[dict[Offset, m.Offset]] = {
    Offset.OPEN: "OPEN",
    Offset.CLOSE: "CLOSE",
    Offset.CLOSETODAY: "CLOSETODAY",
    Offset.CLOSEYESTERDAY: "CLOSEYESTERDAY",
}
TERMS: Final[dict[OrderType, tuple[m.PriceType, m.TimeCondition, m.VolumeCondition]]] = {
    OrderType.LIMIT: ("LIMIT", "GFD", "ANY"),
    OrderType.MARKET: ("MARKET", "IOC", "ANY"),
    OrderType.FAK: ("LIMIT", "IOC", "ANY"),
    OrderType.FOK: ("LIMIT", "IOC", "ALL"),
}
STATUSES: Final = {
    "Accepted": Status.NOTTRADED,
    "PartiallyFilled": Status.PARTTRADED,
    "Filled": Status.ALLTRADED,
    "Cancelled": Status.CANCELLED,
    "Expired": Status.CANCELLED,
}
_DIRECTION_OF: Final[dict[str, Direction]] = {name: direction for direction, name in DIRECTIONS.items()}
_OFFSET_OF: Final[dict[str, Offset]] = {name: offset for offset, name in OFFSETS.items()}


def moment(time_ns: int) -> datetime:
    """Convert nanoseconds since the epoch to a datetime in China's time zone."""
    return (_EPOCH + timedelta(microseconds=time_ns // 1000)).astimezone(CHINA)


def nanoseconds(time: datetime) -> int:
    """Convert a datetime to nanoseconds since the epoch. A naive datetime is read as China time."""
    aware = time if time.tzinfo is not None else time.replace(tzinfo=CHINA)
    return (aware - _EPOCH) // timedelta(microseconds=1) * 1000


def number(value: Decimal | None) -> float:
    """Convert a decimal to a float. vn.py uses 0 for a missing value."""
    return float(value) if value is not None else 0.0


def exact_price(price: float) -> Decimal:
    """Round off float error, so that 3500.2000000000003 becomes 3500.2. Raises ValueError for NaN or infinity."""
    exact = Decimal(str(round(price, _PRICE_DECIMALS)))
    if not exact.is_finite():
        raise ValueError(f"{price} is not a valid price")
    return exact


def symbol_of(instrument_id: str) -> tuple[str, Exchange]:
    """Split `SHFE.cu2701` into its symbol and exchange. An exchange unknown to vn.py becomes GLOBAL."""
    exchange, _, symbol = instrument_id.partition(".")
    return symbol, Exchange(exchange) if exchange in Exchange.__members__ else Exchange.GLOBAL


def instrument_id_of(symbol: str, exchange: Exchange) -> str:
    """Build an instrument id from a vn.py symbol and exchange.

    For vn.py's placeholder exchange GLOBAL, return the bare symbol, which qaexchange accepts if it is unique.
    """
    return symbol if exchange is Exchange.GLOBAL else f"{exchange.value}.{symbol}"


# From vn.py to the exchange


def new_order(request: OrderRequest, account_id: str, orderid: str) -> m.NewOrder:
    """Convert a vn.py order request to a `NewOrder`. Raises ValueError if the exchange does not support the request."""
    if request.type not in TERMS:
        raise ValueError(f"order type {request.type.name} is not supported")
    price_type, time_condition, volume_condition = TERMS[request.type]
    return m.NewOrder(
        account_id,
        instrument_id_of(request.symbol, request.exchange),
        direction_of(request),
        offset_of(request),
        volume_of(request),
        exact_price(request.price) if price_type == "LIMIT" else UNSET,
        price_type=price_type,
        time_condition=time_condition,
        volume_condition=volume_condition,
        client_order_id=orderid,
    )


def direction_of(request: OrderRequest) -> m.Direction:
    """Convert a vn.py order's direction to the exchange's. Raises ValueError unless it is LONG or SHORT."""
    if request.direction not in DIRECTIONS:
        raise ValueError("direction must be LONG (buy) or SHORT (sell)")
    return DIRECTIONS[request.direction]


def offset_of(request: OrderRequest) -> m.Offset:
    """Convert a vn.py order's offset (open or close) to the exchange's. Raises ValueError if it has none."""
    if request.offset not in OFFSETS:
        raise ValueError("a futures order needs an offset (open or close)")
    return OFFSETS[request.offset]


def volume_of(request: OrderRequest) -> int:
    """Return a vn.py order's volume as an integer. Raises ValueError unless it is a whole number of lots."""
    if request.volume != request.volume // 1:  # also true for NaN
        raise ValueError(f"volume {request.volume} is not a whole number of lots")
    return int(request.volume)


# From the exchange to vn.py


def contract(instrument: m.Instrument, gateway_name: str) -> ContractData:
    symbol, exchange = symbol_of(instrument.instrument_id)
    return ContractData(
        gateway_name=gateway_name,
        symbol=symbol,
        exchange=exchange,
        name=instrument.name or symbol,
        product=Product.FUTURES,
        size=instrument.volume_multiple,
        pricetick=float(instrument.price_tick),
        min_volume=1,  # vn.py rounds every volume to a multiple of this, so it is not the minimum order volume
        max_volume=instrument.volume_max or None,
        # CTA strategies must keep their stops locally. vn.py counts the lots of an exchange-side stop as frozen until
        # its cancel is confirmed, and silently drops a replacement that is sent in the same callback.
        stop_supported=False,
        history_data=True,
    )


def tick(
    day: m.Tick, bids: Sequence[m.Level], asks: Sequence[m.Level], terms: m.Instrument | None, gateway_name: str
) -> TickData:
    """Build a vn.py tick from an instrument's daily statistics and order book. `terms` has its name and price
    limits.
    """
    symbol, exchange = symbol_of(day.instrument_id)
    levels: dict[str, Any] = {}
    for side, book in (("bid", bids), ("ask", asks)):
        for place, level in enumerate(book[:LEVELS], 1):
            levels[f"{side}_price_{place}"] = float(level.price)
            levels[f"{side}_volume_{place}"] = level.volume
    return TickData(
        gateway_name=gateway_name,
        symbol=symbol,
        exchange=exchange,
        datetime=moment(day.time_ns),
        name=terms.name if terms is not None else symbol,
        volume=day.volume,
        turnover=float(day.turnover),
        open_interest=day.open_interest,
        # A settlement sets the last price to the settlement price, which must not trigger a strategy's stop.
        last_price=number(day.last_price if day.volume else day.pre_close or day.last_price),
        limit_up=number(terms.upper_limit) if terms is not None else 0,
        limit_down=number(terms.lower_limit) if terms is not None else 0,
        open_price=number(day.open),
        high_price=number(day.high),
        low_price=number(day.low),
        pre_close=number(day.pre_close),
        **levels,
    )


def type_of(order: m.Order) -> OrderType:
    """Infer the vn.py order type of an order that vn.py did not send."""
    if order.price_type != "LIMIT":
        return OrderType.MARKET
    if order.time_condition != "IOC":
        return OrderType.LIMIT
    return OrderType.FOK if order.volume_condition == "ALL" else OrderType.FAK


def order(told: m.Order, orderid: str, gateway_name: str) -> OrderData:
    symbol, exchange = symbol_of(told.instrument_id)
    return OrderData(
        gateway_name=gateway_name,
        symbol=symbol,
        exchange=exchange,
        orderid=orderid,
        type=type_of(told),
        direction=_DIRECTION_OF[told.direction],
        offset=_OFFSET_OF[told.offset],
        price=number(told.price),
        volume=told.volume,
        traded=told.filled_volume,
        status=STATUSES[told.status],
        datetime=moment(told.insert_time_ns),
    )


def stop(waiting: m.ConditionalOrder, orderid: str, gateway_name: str) -> OrderData:
    """Convert a pending conditional order to a vn.py stop order.

    At SHFE and INE, CLOSE closes only earlier days' lots, but vn.py would count it against today's first.
    """
    symbol, exchange = symbol_of(waiting.instrument_id)
    closes_earlier = waiting.offset == "CLOSE" and exchange in (Exchange.SHFE, Exchange.INE)
    return OrderData(
        gateway_name=gateway_name,
        symbol=symbol,
        exchange=exchange,
        orderid=orderid,
        type=OrderType.STOP,
        direction=_DIRECTION_OF[waiting.direction],
        offset=Offset.CLOSEYESTERDAY if closes_earlier else _OFFSET_OF.get(waiting.offset, Offset.CLOSE),
        price=number(waiting.trigger_price),
        volume=waiting.volume,
        status=Status.NOTTRADED,
        datetime=moment(waiting.created_at_ns),
    )


def trade_id(told: m.Trade) -> str:
    """Return a unique id for one side of a trade. The trade number alone is not unique across exchanges or sides."""
    return f"{told.instrument_id.partition('.')[0]}-{told.trade_id}-{told.direction}"


def trade(told: m.Trade, orderid: str, gateway_name: str) -> TradeData:
    symbol, exchange = symbol_of(told.instrument_id)
    return TradeData(
        gateway_name=gateway_name,
        symbol=symbol,
        exchange=exchange,
        orderid=orderid,
        tradeid=trade_id(told),
        direction=_DIRECTION_OF[told.direction],
        offset=_OFFSET_OF[told.offset],
        price=float(told.price),
        volume=told.volume,
        datetime=moment(told.trade_time_ns),
    )


def reversal(busted: TradeData) -> TradeData:
    """Return the opposite trade at the same price, which undoes a busted trade in a strategy's position."""
    return replace(
        busted,
        tradeid=f"{busted.tradeid}-BUST",
        direction=Direction.SHORT if busted.direction is Direction.LONG else Direction.LONG,
        offset=Offset.CLOSETODAY if busted.offset is Offset.OPEN else Offset.OPEN,
    )


def positions(held: m.Position, gateway_name: str) -> tuple[PositionData, PositionData]:
    """Convert a position to vn.py's long and short positions.

    As in the CTP futures gateway, price and profit are relative to the last settlement.
    """
    symbol, exchange = symbol_of(held.instrument_id)
    long = PositionData(
        gateway_name=gateway_name,
        symbol=symbol,
        exchange=exchange,
        direction=Direction.LONG,
        volume=held.volume_long,
        frozen=held.volume_long_frozen,
        price=number(held.position_price_long),
        pnl=number(held.position_profit_long),
        yd_volume=held.volume_long_his,
    )
    short = PositionData(
        gateway_name=gateway_name,
        symbol=symbol,
        exchange=exchange,
        direction=Direction.SHORT,
        volume=held.volume_short,
        frozen=held.volume_short_frozen,
        price=number(held.position_price_short),
        pnl=number(held.position_profit_short),
        yd_volume=held.volume_short_his,
    )
    return long, short


def account(funds: m.Account, gateway_name: str) -> AccountData:
    """Convert an account's funds to vn.py's `AccountData`.

    `frozen` is the amount reserved by orders. Position margin counts as neither frozen nor available.
    """
    data = AccountData(
        gateway_name=gateway_name,
        accountid=funds.account_id,
        balance=float(funds.balance),
        frozen=float(funds.frozen_margin + funds.frozen_commission + funds.frozen_premium),
    )
    data.available = float(funds.available)
    return data
