"""Live prices from any source. This needs the distribution `qaexchange`, not just the client."""

# ruff: noqa: E402
from qaexchange import _reserved

_reserved.require_server("live prices")

from node.prices.live.follower import LiveMarket
from node.prices.live.ticks import LiveTick

__all__ = ["LiveMarket", "LiveTick"]
