"""Requests that create a bracket: a stop loss and a take profit as a one-cancels-other pair."""

from __future__ import annotations

from typing import Literal

from api.base.schemas.trading import Body, Id, Lots, Number, OrderTerms, Text, Units


class BracketOrder(OrderTerms, frozen=True, kw_only=True):
    """An opening order with a stop loss, a take profit or both, which protect the position that it opens.

    Both are trigger prices: when a trade reaches one, the filled lots are closed at market and the other trigger is
    cancelled.
    """

    account_id: Id
    offset: Literal["OPEN"] = "OPEN"  # A bracket's entry always opens a position.
    stop_loss: Units | None = None
    take_profit: Units | None = None


class AttachBracket(Body, frozen=True, kw_only=True):
    """A request to add a stop loss, a take profit or both to an opening order or to a position.

    Name the order by `order_id`, or the position by `instrument_id` and `side`. `volume` is the number of the
    position's lots to protect; the default is all. With `replace`, its existing stop losses and take profits are
    cancelled in the same step.
    """

    account_id: Id
    order_id: Number | None = None  # The opening order to protect, in place of a position.
    instrument_id: Id | None = None  # The contract of the position to protect.
    side: Literal["LONG", "SHORT"] | None = None  # The side of that position.
    volume: Lots | None = None  # The lots of the position to protect; by default all.
    stop_loss: Units | None = None
    take_profit: Units | None = None
    replace: bool = False  # Cancel its existing stop losses and take profits in the same step.
    request_id: Text = ""
