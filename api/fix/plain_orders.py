"""A fast path for plain limit orders, which reads and checks a whole message with one regular expression.

A client's orders nearly always have the same tags in the same order. The expression is built from an order that
passed the general path. Whatever it does not match takes the general path, which gives the same command or the error.
"""

from __future__ import annotations

import re
from functools import lru_cache
from operator import itemgetter
from typing import Any, Final

from api.backend.requests import OrderRow
from api.fix.logon import CLOCK_SKEW_S_MAX
from api.fix.messages import DATA_AFTER, SHAPE_TAGS_MAX, Message, epoch_seconds
from api.fix.order_messages import OFFSETS, SIDES, TIME_CONDITIONS, UNUSUAL_TAGS

LAYOUTS_MAX: Final = 8  # per connection, because building an expression costs as much as a hundred orders
_TIME: Final = r"[0-9]{8}-[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.(?:[0-9]{3}){1,4})?"
_VALUES: Final = {
    "34": "(?P<number>[0-9]{1,18})",
    "52": f"(?P<sent>{_TIME}",
    "60": f"(?P<made>{_TIME}",
    "11": "(?P<name>[ -~]{1,64})",
    "1": "(?P<account>[ -~]{1,64})",
    "55": "(?P<symbol>[ -~]{1,64})",
    "54": "(?P<side>[12])",
    "38": "(?P<lots>[0-9]{1,9})",
    "40": "2",
    "44": r"(?P<price>[0-9]{1,11}(?:\.[0-9]{1,4})?)",
    "59": "(?P<lasts>[013])",
    "77": "(?P<offset>[OC])",
}
_OPTIONAL: Final = {"1": "account", "59": "lasts", "77": "offset"}
_LITERAL: Final = ("35", "49", "56")
_GENERAL_ONLY: Final = frozenset((*UNUSUAL_TAGS, *DATA_AFTER, "43"))
_GROUPS: Final = ("number", "sent", "made", "name", "account", "symbol", "side", "lots", "price", "lasts", "offset")


class PlainOrders:
    """A fast parser for the simple limit orders of one FIX connection."""

    def __init__(self) -> None:
        self._layouts: dict[tuple[str, ...], tuple[Any, Any]] = {}  # by tags: the matcher, and the order of its groups

    def learn(self, message: Message) -> None:
        """Remember the tag order of a valid NewOrderSingle, so that later orders like it can take the fast path."""
        tags = tuple(message)
        if tags in self._layouts or len(self._layouts) == LAYOUTS_MAX or len(tags) > SHAPE_TAGS_MAX:
            return
        if "44" in message and not message.groups and _GENERAL_ONLY.isdisjoint(tags):
            values = _VALUES | {tag: re.escape(message[tag]) for tag in _LITERAL}
            fields = (tag + "=" + values.get(tag, "[^\x01]+") for tag in tags)
            absent = "".join(f"(?P<{name}>)" for tag, name in _OPTIONAL.items() if tag not in message)
            pattern = re.compile("\x01".join(fields) + absent)
            self._layouts[tags] = pattern.fullmatch, itemgetter(*(pattern.groupindex[name] - 1 for name in _GROUPS))

    def read(self, body: str, next_in: int, now_s: int) -> OrderRow | None:
        """Parse a FIX message on the fast path. Return None unless it is a valid, simple limit order with the expected
        sequence number.

        The order's account may be empty.
        """
        for match, in_order in self._layouts.values():
            if (found := match(body)) is not None:
                values = in_order(found.groups())
                break
        else:
            return None
        number, sent, made, name, account, symbol, side, lots, price, lasts, offset = values
        sent_s = epoch_seconds(sent)
        if int(number) != next_in or sent_s is None or abs(sent_s - now_s) > CLOCK_SKEW_S_MAX:
            return None
        if made != sent and epoch_seconds(made) is None:
            return None
        condition = TIME_CONDITIONS[lasts or "0"]
        return OrderRow(account, symbol, SIDES[side], OFFSETS[offset or "O"], int(lots), _units(price), condition, name)


@lru_cache(maxsize=4_096)
def _units(price: str) -> Any:
    whole, _, decimals = price.partition(".")
    return int(whole + decimals.ljust(4, "0"))
