"""Reports each change of a conditional order with all of its terms, because the history is built from events alone."""

from node.exchange.events import ConditionalRecorded, Event
from node.exchange.stops.conditionals import Conditional
from node.exchange.types import ConditionalChange, ConditionalState, saturate


def add(conditional: Conditional, change: ConditionalChange, events: list[Event]) -> None:
    """Record a conditional order as it is now."""
    if not conditional.instrument.rules.records_conditionals:
        return
    tick_units = conditional.instrument.terms.tick_units
    events.append(
        ConditionalRecorded(
            conditional_id=conditional.conditional_id,
            account_id=conditional.account.account_id,
            instrument_id=conditional.instrument.instrument_id,
            client_order_id=conditional.client_order_id,
            change=int(change),
            state=conditional.state,
            direction=conditional.direction,
            offset=conditional.offset,
            price_type=conditional.price_type,
            price_units=saturate(conditional.price_ticks * tick_units),
            volume=conditional.ordered_volume or conditional.volume,
            volume_left=0 if conditional.state == ConditionalState.TRIGGERED else conditional.volume,
            condition=conditional.condition,
            comparison=conditional.comparison,
            trigger_units=saturate(conditional.trigger_ticks * tick_units),
            valid_until_ns=conditional.valid_until_ns,
            insert_ns=conditional.insert_ns,
            cancel_resting_closes=conditional.cancel_resting_closes,
            close_today_first=conditional.close_today_first,
            bracket_id=conditional.bracket_id,
            entry_order_id=conditional.entry_order_id,
            order_id=conditional.order_id,
            code=conditional.code,
            detail=conditional.detail,
        )
    )
