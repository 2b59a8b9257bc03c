"""Decides which trading day a request means if it names none. The exchange never guesses between two days."""

from __future__ import annotations

from typing import Final

from api.base.errors import Malformed
from api.base.schemas.trading import day_number
from api.context.parts import ApiContext
from api.operations.responses import objects as render
from node.exchange.trading_day import calendar

CLOSE_S: Final = 15 * 3_600  # in Shanghai; before it, a price or a settlement may still be meant for the previous day


def default_day(context: ApiContext) -> int:
    """Return the open trading day if no other can be meant, and otherwise 0.

    That holds before the exchange's first settlement, and from 15:00 until midnight on the open day's own date.
    """
    machine = context.machine
    candles = context.hub.market.candles
    if not machine.settlements.results:
        return machine.trading_day
    date = calendar.day_number(machine.trading_day)
    close_ns = calendar.moment(date, CLOSE_S)
    midnight_ns = calendar.moment(date, calendar.DAY_SECONDS)
    if candles.day_began_ns < close_ns <= context.replica.log_time_ns() < midnight_ns:
        return machine.trading_day
    return 0


def day_to_price(context: ApiContext, requested_day: str | int | None) -> int:
    """Return the day for which a settlement price is set or removed. Raises Malformed if that is unclear."""
    machine = context.machine
    if requested_day:
        return day_number(requested_day)
    if machine.settlements.results and not default_day(context):
        raise _missing_day(context)
    return machine.trading_day


def day_to_correct(context: ApiContext, requested_day: str | int | None, *, dry_run: bool) -> int:
    """Return the day whose settlement is corrected. Raises Malformed if several days could be meant."""
    results = context.machine.settlements.results
    if requested_day:
        return day_number(requested_day)
    if len(results) > 1 and not dry_run:
        raise _missing_day(context)
    return next(reversed(results), context.machine.trading_day)


def _missing_day(context: ApiContext) -> Malformed:
    open_day = render.day(context.machine.trading_day)
    settled = render.day(next(reversed(context.machine.settlements.results)))
    return Malformed(
        f"trading_day is required: the last settled day is {settled}, and the open trading day is {open_day}",
        zh=f"须指定交易日 trading_day：最近已结算的是 {settled}，当前交易日是 {open_day}",
    )
