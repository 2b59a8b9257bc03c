"""Keeps new price limits from rewriting a day that has closed and is not yet settled.

A change that would move the day's settlement price, or hide that it closed locked, is rejected once the day is over.
During a halt or a break, trading can still resume under the new limits, so the change only gets a warning.
"""

from collections.abc import Sequence

from api.base.errors import Refused
from api.operations.commands.term_warnings import first_few
from node.exchange import rejects
from node.exchange.codes import CLOSED
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.revisions import Revision
from node.exchange.machine import Machine
from node.exchange.trading_day import market_opening
from node.exchange.trading_day.scheduled_terms import locked_direction
from node.exchange.trading_day.settlement_prices import Price, chosen_prices
from node.exchange.types import PriceSource

_FOLLOW_LIMITS = (PriceSource.PRICE_LIMIT, PriceSource.BENCHMARK_CHANGE, PriceSource.BENCHMARK_RATIO)


def check_limits(machine: Machine, revisions: Sequence[Revision]) -> str:
    """Return a warning about the limits of months that may still reopen, or "". Raises Refused if a day is over."""
    closed = [revision for revision in revisions if revision.old.phase == CLOSED and _has_new_limits(revision)]
    prices = chosen_prices(machine) if closed else {}
    effects: dict[Instrument, str] = {}
    for revision in closed:
        name = revision.old.instrument_id
        if name in prices and _moves_price(revision, prices[name]):
            effects[revision.old] = f"change the settlement price of {name}"
        elif _hides_lock(revision):
            effects[revision.old] = f"hide that {name} closed locked at a price limit"
    ended = [month for month in effects if _is_day_over(machine, month)]
    if ended:
        raise Refused(
            rejects.BAD_INSTRUMENT,
            f"the day has closed, and the new price limits would {first_few([effects[month] for month in ended])}; "
            "change the limits after the settlement",
            zh=f"本交易日已收盘，新的涨跌停板会改变 {ended[0].instrument_id} 的结算价或单边市认定，请在结算后修改",
        )
    if not effects:
        return ""
    return f"unless trading resumes before the settlement, the new limits {first_few(list(effects.values()))}"


def _is_day_over(machine: Machine, month: Instrument) -> bool:
    """Return True after a month's last session, or if an administrator has closed the market after it traded today."""
    calendar = machine.calendars.get(month.terms.calendar)
    if calendar is None:
        return month.day_volume > 0 and market_opening.status_change(month, opens=True) is not None
    return calendar.phase == CLOSED and (not calendar.next_ns or (calendar.forced and month.day_volume > 0))


def _limits(month: Instrument) -> tuple[int, int]:
    return month.lower_limit_ticks, month.upper_limit_ticks


def _has_new_limits(revision: Revision) -> bool:
    old, new = revision
    return old.tick_units == new.tick_units and _limits(old) != _limits(new)


def _moves_price(revision: Revision, price: Price) -> bool:
    old, new = revision
    lower, upper = _limits(new)
    if price.source in _FOLLOW_LIMITS and price.ticks in _limits(old):
        return price.ticks not in (lower, upper)
    needed = [price.ticks]
    if price.source == PriceSource.QUOTES:  # the new limits cancel the orders outside them
        needed += [best.price_ticks for best in (old.book.best(1), old.book.best(-1)) if best is not None]
    return not all(lower <= ticks <= upper for ticks in needed)


def _hides_lock(revision: Revision) -> bool:
    old, new = revision
    if old.schedule is None or not old.schedule.plan.widenings:
        return False
    direction = locked_direction(old)
    if direction > 0:
        return new.upper_limit_ticks != old.upper_limit_ticks
    return direction < 0 and new.lower_limit_ticks != old.lower_limit_ticks
