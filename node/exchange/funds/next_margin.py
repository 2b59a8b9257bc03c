"""The margin that an account will need once the coming settlement has raised it (RULES.md, withdrawable).

A settlement raises a margin when an announced step takes effect, and after a day that closes at a price limit.
"""

from collections.abc import Iterable

from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.schedule import NO_BOUNDS, Bounds, after_close, bounded, lot_value, strictest, values_of
from node.exchange.funds.margin import Charge
from node.exchange.funds.positions import SUM, Position, PositionSide, ProductMargin
from node.exchange.types import MarginScope


def margin_after_settlement(positions: Iterable[Position]) -> int:
    """Return the margin of the positions and of their opening orders, filled and settled at the last prices."""
    groups: dict[str, ProductMargin] = {}
    for position in positions:
        instrument = position.instrument
        bounds = _coming_bounds(instrument)
        name, rule = position.product.name, position.product.rule
        if bounds.margin_scope > instrument.margin_scope:
            name = instrument.instrument_id
            rule = SUM if bounds.margin_scope == MarginScope.NONE else rule
        group = groups.setdefault(name, ProductMargin(rule))
        ordinary = values_of(instrument.terms) if instrument.schedule is None else instrument.schedule.ordinary
        values = bounded(ordinary, bounds, lot_value(instrument.terms, instrument.last_ticks))
        group.move(1, _margin(instrument, position.long, values.margin_long_rate, values.margin_long_amount))
        group.move(-1, _margin(instrument, position.short, values.margin_short_rate, values.margin_short_amount))
    return sum(group.counted for group in groups.values())


def _coming_bounds(instrument: Instrument) -> Bounds:
    schedule = instrument.schedule
    if schedule is None:
        return NO_BOUNDS
    _, locked = after_close(schedule, instrument.terms, instrument.limit_direction)
    return strictest((schedule.announced, locked))


def _margin(instrument: Instrument, side: PositionSide, rate: int, amount: int) -> int:
    lots = side.today + side.his + side.opening
    return Charge(rate, amount, instrument.tick_value).of(instrument.last_ticks * lots, lots)
