"""A fast parser for simple FIX limit orders, which reads and checks a whole message with one regular expression.

A client's orders nearly always have the same tags in the same order. The expression is built from an order that the
general parser accepted. A message that does not match goes to the general parser, which gives the same command or
reports the error. This module is compiled (`node.host.native`).
"""

from __future__ import annotations

import re
from typing import Any, Final

from api.fix.logon import CLOCK_SKEW_S_MAX
from api.fix.messages import DATA_AFTER, SHAPE_TAGS_MAX, Message, epoch_seconds
from api.fix.order_messages import OFFSETS, SIDES, TIME_CONDITIONS, UNUSUAL_TAGS
from api.socket_backend.requests import OrderRow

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
    "15": "(?:CNY|RMB)",  # from here on: values that fit every instrument
    "120": "(?:CNY|RMB)",
    "461": "F[A-Z]{5}",
}
_OPTIONAL: Final = {"1": "account", "59": "lasts", "77": "offset"}
_LITERAL: Final = ("35", "49", "56")
_GENERAL_ONLY: Final = frozenset((*UNUSUAL_TAGS, *DATA_AFTER, "43", "97"))
_SIDES: Final[dict[str, Any]] = SIDES
_OFFSETS: Final[dict[str, Any]] = {"": OFFSETS["O"], **OFFSETS}
_TIME_CONDITIONS: Final[dict[str, Any]] = {"": TIME_CONDITIONS["0"], **TIME_CONDITIONS}
_SKEW_S_MAX: Final[int] = CLOCK_SKEW_S_MAX
_order_row: Final[Any] = OrderRow


class Layout:
    """A regular expression that matches FIX orders with one sequence of tags, and the index of each field's group."""

    def __init__(self, pattern: Any) -> None:
        self.match: Any = pattern.fullmatch
        groups: dict[str, int] = dict(pattern.groupindex)
        self.number = groups["number"] - 1
        self.sent = groups["sent"] - 1
        self.made = groups["made"] - 1
        self.name = groups["name"] - 1
        self.account = groups["account"] - 1
        self.symbol = groups["symbol"] - 1
        self.side = groups["side"] - 1
        self.lots = groups["lots"] - 1
        self.price = groups["price"] - 1
        self.lasts = groups["lasts"] - 1
        self.offset = groups["offset"] - 1


class PlainOrders:
    """A fast parser for the simple limit orders of one FIX connection."""

    def __init__(self) -> None:
        self._layouts: dict[tuple[str, ...], Layout] = {}  # by tags
        # Consecutive orders mostly have the same time and price, so the last ones are kept with their values.
        self._sent = self._price = ""
        self._sent_s = 0
        self._units: Any = 0

    def learn(self, message: Message) -> None:
        """Remember the tag order of a valid NewOrderSingle, so that later orders like it can take the fast path."""
        tags = tuple(message)
        if tags in self._layouts or len(self._layouts) == LAYOUTS_MAX or len(tags) > SHAPE_TAGS_MAX:
            return
        if "44" in message and not message.groups and _GENERAL_ONLY.isdisjoint(tags):
            values = _VALUES | {tag: re.escape(message[tag]) for tag in _LITERAL}
            fields = [tag + "=" + values.get(tag, "[^\x01]+") for tag in tags]
            absent = [f"(?P<{name}>)" for tag, name in _OPTIONAL.items() if tag not in message]
            self._layouts[tags] = Layout(re.compile("\x01".join(fields) + "".join(absent)))

    def commands(self, bodies: list[str], next_in: int, now_s: int, account_id: str, build: Any) -> list[Any]:
        """Convert FIX messages to exchange commands, stopping at the first that is not a simple limit order.

        `build` turns a parsed order (`OrderRow`) into its command, or returns None if the order needs full validation.
        """
        commands: list[Any] = []
        for body in bodies:
            row = self.read(body, next_in + len(commands), now_s, account_id)
            command = None if row is None else build(row)
            if command is None:
                break
            commands.append(command)
        return commands

    def read(self, body: str, next_in: int, now_s: int, account_id: str = "") -> OrderRow | None:
        """Parse a FIX message. Return None unless it is a valid, simple limit order with the sequence number `next_in`.

        An order that names no account gets `account_id`.
        """
        for layout in self._layouts.values():
            matches = layout.match
            found = matches(body)
            if found is not None:
                return self._row(found.groups(), layout, next_in, now_s, account_id)
        return None

    def _row(
        self, values: tuple[str, ...], layout: Layout, next_in: int, now_s: int, account_id: str
    ) -> OrderRow | None:
        sent, made, price = values[layout.sent], values[layout.made], values[layout.price]
        if sent != self._sent:
            self._sent, self._sent_s = sent, epoch_seconds(sent) or 0
        if values[layout.number] != str(next_in) or abs(self._sent_s - now_s) > _SKEW_S_MAX:
            return None
        if made != sent and epoch_seconds(made) is None:
            return None
        if price != self._price:
            whole, _, decimals = price.partition(".")
            self._price, self._units = price, int(whole + decimals.ljust(4, "0"))
        row: OrderRow = _order_row(
            values[layout.account] or account_id, values[layout.symbol], _SIDES[values[layout.side]],
            _OFFSETS[values[layout.offset]], int(values[layout.lots]), self._units,
            _TIME_CONDITIONS[values[layout.lasts]], values[layout.name],
        )  # fmt: skip
        return row
