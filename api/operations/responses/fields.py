"""Computes the API field values of orders, trades, accounts and positions. It runs for every order and event.

This module is compiled (`node.host.native`). `api.operations.responses.objects` exports its names, and renders
everything else.
"""

from __future__ import annotations

from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final, cast

from msgspec.structs import astuple

from node.exchange.codes import MARKET
from node.exchange.events import TradeExecuted
from node.exchange.queries import AccountValues, PositionFigures
from node.exchange.types import (
    MONEY_SCALE,
    AccountType,
    CancelReason,
    Offset,
    OrderSource,
    OrderState,
    PriceType,
    TimeCondition,
    VolumeCondition,
    half_even,
)
from qaexchange.bodies.positions import Position

if TYPE_CHECKING:
    from api.operations.responses.types import Listed, Number, OrderView

# The fields of an `OrderView`. Compiled code passes such a tuple without allocating it.
OrderFields = tuple[
    int, str, str, str, str, int, int, int, int, int, int, int, int, int, int, int, bool, int, int, int, int, int, int
]

CURRENCY: Final = "CNY"
RISK_RATIO_SCALE: Final = 10_000  # shown with four decimals
OFFSETS: Final = tuple(offset.name for offset in Offset)
PRICE_TYPES: Final = tuple(kind.name for kind in PriceType)
TIME_CONDITIONS: Final = tuple(condition.name for condition in TimeCondition)
VOLUME_CONDITIONS: Final = tuple(condition.name for condition in VolumeCondition)
STATES: Final[tuple[str, ...]] = ("Accepted", "PartiallyFilled", "Filled", "Cancelled", "Expired")
CANCEL_REASONS: Final = {int(reason): reason.name.lower() for reason in CancelReason}
ACCOUNT_TYPES: Final = {int(kind): kind.name.lower() for kind in AccountType}
SOURCES: Final = tuple(source.name.lower() for source in OrderSource)
ALIVE_MAX: Final = int(OrderState.PARTIALLY_FILLED)
_SCALE: Final = Decimal(MONEY_SCALE)
ID_DIGITS: Final = 10
_POSITION_KEYS: Final[Any] = Position.__struct_fields__
_FLOAT_UNITS_MAX: Final = 999_999_999_999_999  # a float keeps any 15 significant digits

FRACTIONS_CACHED: Final = 4_096  # most orders share a few prices
_fractions: Final[dict[object, Decimal]] = {}
_ORDER_PREFIXES: Final = ["O" + "0" * (ID_DIGITS - digits) for digits in range(21)]  # by the number of digits
_TRADE_PREFIXES: Final = ["T" + "0" * (ID_DIGITS - digits) for digits in range(21)]
_astuple: Final[Any] = astuple


def _fraction(units: object) -> Decimal:
    number = _fractions.get(units)
    if number is None:
        if len(_fractions) >= FRACTIONS_CACHED:
            _fractions.clear()
        number = _fractions[units] = Decimal(cast(Any, units)) / _SCALE
    return number


def money(units: int) -> Number:
    """Convert an amount or a price from integer units of 0.0001 to a JSON number.

    >>> money(35_000_000), money(125_000)
    (3500, Decimal('12.5'))
    """
    number: Any = _fraction(units) if units % MONEY_SCALE else units // MONEY_SCALE
    return number


def _amount(units: int, floats: bool) -> Any:
    """Convert an amount like `money`. With `floats`, prefer a float if it is encoded as the same text.

    A float is much cheaper to create and to encode than a Decimal, but it is no good for further arithmetic.

    >>> _amount(35_000_000, True), _amount(125_001, True), _amount(10**15 + 1, True)
    (3500, 12.5001, Decimal('100000000000.0001'))
    """
    if floats and units % MONEY_SCALE and -_FLOAT_UNITS_MAX <= units <= _FLOAT_UNITS_MAX:
        return float(units) / float(MONEY_SCALE)
    return money(units)


def price(instrument: Listed, ticks: int) -> Number:
    return money(ticks * instrument.terms.tick_units)


def average(instrument: Listed, cost_ticks: int, lots: int) -> Number | None:
    """Return the average price per lot, rounded half to even to 0.0001, or None if `lots` is zero."""
    return money(half_even(cost_ticks * instrument.terms.tick_units, lots)) if lots else None


def day(number: int) -> str | None:
    """Format an integer date (YYYYMMDD) as an ISO date. Return None for 0.

    >>> day(20261123)
    '2026-11-23'
    """
    return f"{number // 10_000:04d}-{number // 100 % 100:02d}-{number % 100:02d}" if number else None


def order_id(number: int) -> str:
    """Format an order id. A position closed at expiry has no order, so its trade id is used instead."""
    digits = str(number)
    return _ORDER_PREFIXES[len(digits)] + digits if number >= 0 else trade_id(number)


def trade_id(number: int) -> str:
    """Format a trade id. Negative numbers identify positions that were closed at expiry."""
    digits = str(number)
    return _TRADE_PREFIXES[len(digits)] + digits if number >= 0 else "E" + str(-number).zfill(ID_DIGITS)


def order_fields(seen: OrderView) -> tuple[Any, ...]:
    """Return an order's values for an API response, in the field order of `OrderBody`."""
    values: tuple[Any, ...] = order_values(_astuple(seen))
    return values


def order_values(order: OrderFields) -> Any:
    """Return an order's values for an API response (`OrderBody`), given the fields of its `OrderView`."""
    (
        number, client_order_id, account_id, user_id, instrument_id, tick_units, direction, offset, price_type,
        price_ticks, volume, left, filled_cost, time_condition, volume_condition, min_volume, post_only, gtd_day,
        source, state, cancel_reason, insert_ns, update_ns,
    ) = order  # fmt: skip
    filled = volume - left
    return (
        order_id(number),
        client_order_id,
        account_id,
        user_id,
        instrument_id,
        "BUY" if direction > 0 else "SELL",
        OFFSETS[offset],
        PRICE_TYPES[price_type],
        None if price_type == MARKET else money(price_ticks * tick_units),
        volume,
        left,
        filled,
        money(half_even(filled_cost * tick_units, filled)) if filled else None,
        TIME_CONDITIONS[time_condition],
        VOLUME_CONDITIONS[volume_condition],
        min_volume,
        post_only,
        STATES[state],
        CANCEL_REASONS.get(cancel_reason),
        insert_ns,
        update_ns,
        "ALIVE" if state <= ALIVE_MAX else "FINISHED",
        day(gtd_day),
        SOURCES[source],
    )


def account_fields(
    account_id: str, user_id: str, name: str, kind: int, created_ns: int, figures: AccountValues, floats: bool = False
) -> tuple[Any, ...]:
    """Return an account's funds for an API response, in the field order of `AccountBody`. Set `floats` if the values
    will only be encoded.
    """
    (
        pre_balance, deposit, withdraw, static_balance, close_profit, position_profit, float_profit, commission,
        premium, balance, margin, frozen_margin, frozen_commission, frozen_premium, available, withdraw_quota,
    ) = figures  # fmt: skip
    return (
        account_id, user_id, name, ACCOUNT_TYPES[kind], CURRENCY,
        _amount(pre_balance, floats), _amount(deposit, floats), _amount(withdraw, floats),
        _amount(static_balance, floats), _amount(close_profit, floats), _amount(position_profit, floats),
        _amount(float_profit, floats), _amount(commission, floats), _amount(premium, floats), _amount(balance, floats),
        _amount(margin, floats), _amount(frozen_margin, floats), _amount(frozen_commission, floats),
        _amount(frozen_premium, floats), _amount(available, floats), _amount(withdraw_quota, floats),
        risk_ratio(margin, balance), created_ns,
    )  # fmt: skip


def risk_ratio(margin: int, balance: int) -> Number | None:
    """Return the risk ratio, margin / balance, rounded half to even to four decimals.

    Return None, which counts as critical, if the account uses margin while its balance is zero or negative.
    """
    if margin == 0:
        return money(0)
    return money(half_even(margin * RISK_RATIO_SCALE, balance)) if balance > 0 else None


def position_fields(account_id: str, user_id: str, instrument: Listed, figures: PositionFigures) -> dict[str, Any]:
    """Return the API fields (`PositionBody`) of an account's long and short position in one instrument.

    The names follow QIFI, the account format of the QUANTAXIS tools.
    """
    return dict(zip(_POSITION_KEYS, position_values(account_id, user_id, instrument, figures), strict=True))


def position_values(
    account_id: str, user_id: str, instrument: Listed, figures: PositionFigures, floats: bool = False
) -> list[Any]:
    """Return the values of `position_fields`, in the field order of `Position`. Set `floats` if they will only be
    encoded.
    """
    long, short = figures.long, figures.short
    tick: int = instrument.terms.tick_units
    value: int = instrument.tick_value
    longs, shorts = long.volume_today + long.volume_his, short.volume_today + short.volume_his
    return [
        account_id, instrument.instrument_id, user_id, instrument.exchange,
        long.volume_today, long.volume_his, longs,
        long.frozen_today, long.frozen_his, long.frozen_today + long.frozen_his,
        short.volume_today, short.volume_his, shorts,
        short.frozen_today, short.frozen_his, short.frozen_today + short.frozen_his,
        _per_lot(long.open_cost_ticks * tick, longs, floats), _per_lot(short.open_cost_ticks * tick, shorts, floats),
        _amount(long.open_cost_ticks * value, floats), _amount(short.open_cost_ticks * value, floats),
        _per_lot(long.position_cost_ticks * tick, longs, floats),
        _per_lot(short.position_cost_ticks * tick, shorts, floats),
        _amount(long.position_cost_ticks * value, floats), _amount(short.position_cost_ticks * value, floats),
        _amount(figures.last_ticks * tick, floats),
        _amount(long.float_profit, floats), _amount(short.float_profit, floats),
        _amount(long.float_profit + short.float_profit, floats),
        _amount(long.position_profit, floats), _amount(short.position_profit, floats),
        _amount(long.position_profit + short.position_profit, floats),
        _amount(long.margin, floats), _amount(short.margin, floats), _amount(long.margin + short.margin, floats),
        long.volume_today, long.volume_his, long.volume_his, short.volume_today, short.volume_his, short.volume_his,
    ]  # fmt: skip


def _per_lot(units: int, lots: int, floats: bool) -> Any:
    return _amount(half_even(units, lots), floats) if lots else None


def own_side(trade: TradeExecuted, direction: int) -> tuple[int, str, int, int, int]:
    """Return the order id, account id, offset, fee and close profit of a trade's buyer (+1) or seller (-1)."""
    if direction > 0:
        return (
            trade.buy_order_id, trade.buy_account_id, trade.buy_offset, trade.buy_fee_units,
            trade.buy_close_profit_units,
        )  # fmt: skip
    return (
        trade.sell_order_id, trade.sell_account_id, trade.sell_offset, trade.sell_fee_units,
        trade.sell_close_profit_units,
    )  # fmt: skip


def own_trade_fields(
    trade: TradeExecuted, direction: int, instrument: Listed, time_ns: int, log_index: int
) -> tuple[Any, ...]:
    """Return a trade's values as shown to its buyer (+1) or its seller (-1), in the field order of `OwnTrade`."""
    number, account_id, offset, fee, profit = own_side(trade, direction)
    return (
        trade_id(trade.trade_id),
        instrument.exchange,
        order_id(number),
        account_id,
        trade.instrument_id,
        "BUY" if direction > 0 else "SELL",
        OFFSETS[offset],
        price(instrument, trade.price_ticks),
        trade.volume,
        money(fee),
        money(profit),
        trade.taker_direction == direction,
        time_ns,
        log_index,
    )
