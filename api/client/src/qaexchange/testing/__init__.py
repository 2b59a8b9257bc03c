"""A real exchange for your tests, in which only the test moves prices, skips time and ends days (docs/testing.md).

With pytest, use the fixture `exchange`. Otherwise, use `Exchange` as a context manager.
"""

from qaexchange.testing._exchange import Exchange
from qaexchange.testing._trader import Trader

__all__ = ["Exchange", "Trader"]
