"""Request bodies of the routes that act on the whole market."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from api.base.schemas.trading import Body, LogIndex


class HaltMarket(Body, frozen=True, kw_only=True):
    """A request to halt all trading."""

    reason: Annotated[str, Meta(max_length=200)] = ""  # The reason, which the owners of cancelled orders see.
    cancel_orders: bool = False  # Also cancel all resting and conditional orders, except those of liquidations.


class ResumeMarket(Body, frozen=True, kw_only=True):
    """A request to end the halt of all trading."""

    halted_index: LogIndex | None = None  # The halt to end; by default any. If another is in force, it stays.
