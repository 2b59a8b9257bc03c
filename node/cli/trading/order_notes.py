"""Notes that `qaexchange order submit` prints when an order may not have done what its user meant."""

from __future__ import annotations

from typing import Final

from qaexchange import ClientError, NewOrder, SyncClient
from qaexchange.models import OrderResult, Position

LOOKUP_TIMEOUT_S: Final = 1.0


def note_on(client: SyncClient, order: NewOrder, result: OrderResult) -> str:
    """Return a note on an accepted order, or an empty string. The order stands, so a failed lookup is ignored."""
    if result.repeated:
        return "This request repeats an earlier order with the same id. No second order was placed."
    has_no_effect = result.status == "Cancelled" and not result.filled_volume
    if order.offset != "OPEN" or has_no_effect:
        return ""
    try:
        positions = client.with_options(timeout_s=LOOKUP_TIMEOUT_S).positions(order.account_id)
    except ClientError:
        return ""
    for position in positions:
        if position.instrument_id == result.instrument_id:
            return _opposite_lots(position, order.direction)
    return ""


def _opposite_lots(position: Position, direction: str) -> str:
    if direction == "SELL":
        opened, held = "short", "long"
        today, earlier = position.volume_long_today, position.volume_long_his
    else:
        opened, held = "long", "short"
        today, earlier = position.volume_short_today, position.volume_short_his
    # These offsets work everywhere, although only SHFE and INE tell them apart.
    offsets = []
    if today:
        offsets.append(f"`--offset closetoday` for {today} opened today")
    if earlier:
        offsets.append(f"`--offset close` for {earlier} opened earlier")
    if not offsets:
        return ""
    return (
        f"This order opens a {opened} position in {position.instrument_id}, and your {held} position stays open. "
        f"To close {held} lots, {direction.lower()} with {', and '.join(offsets)}."
    )
