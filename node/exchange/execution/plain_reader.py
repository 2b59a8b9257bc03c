"""Reads plain limit orders and cancels straight from their MessagePack bytes, for the fast path (`direct_orders`).

`codec.decode_command` builds an object with new strings for every command, and compiled code then needs a generic
lookup for each field. This reader fills its own attributes instead. It accepts only bytes for which `decode_command`
gives the same values, and returns False for all others, including invalid ones.
"""

from __future__ import annotations

from typing import Final

from node.exchange.codec import encode_command
from node.exchange.codes import BUY, SELL
from node.exchange.commands import CancelOrder, PlaceOrder

# MessagePack type bytes. An integer from 0 to 127 is its own byte.
SMALL_MAX: Final = 0x7F
SHORT_TEXT: Final = 0xA0  # plus the length, up to 31 bytes
FALSE: Final = 0xC2
UINT8: Final = 0xCC  # the types for 16, 32 and 64 bits follow
TEXT: Final = 0xD9  # followed by the length in one byte
MINUS_ONE: Final = 0xFF

# The array header and the tag with which each of the two commands starts.
PLACE: Final = encode_command(PlaceOrder("", "", 0, 0, 0, 0, 0))[:4]
CANCEL: Final = encode_command(CancelOrder("", 0))[:2]


class PlainReader:
    """Reads one command at a time into attributes that are named like the command's fields.

    Consecutive commands usually come from one client. If they start with the same bytes, the ids are not read again,
    and keep their cached hashes.
    """

    def __init__(self) -> None:
        self.account_id = ""
        self.instrument_id = ""
        self.direction = 0
        self.offset = 0
        self.volume = 0
        self.price_ticks = 0
        self.time_condition = 0
        self.self_trade = 0
        self.client_order_id = ""
        self.cancel_account_id = ""
        self.order_id = 0
        self._order_head = b""  # the last order's bytes up to its direction
        self._cancel_head = b""  # the last cancel's bytes up to its order id
        self._at = 0  # the next byte to read

    def read_order(self, raw: bytes) -> bool:
        """Read a command that starts with `PLACE`. Return False unless it is a limit order without a volume condition,
        post-only flag, deadline or expiry day.
        """
        try:
            if not (self._order_head and raw.startswith(self._order_head)):
                self._at = len(PLACE)
                self.account_id, self.instrument_id = self._text(raw), self._text(raw)
                self._order_head = raw[: self._at]
            at = len(self._order_head)
            direction, self.offset = raw[at], raw[at + 1]
            self.direction = BUY if direction == 1 else SELL
            self._at = at + 2
            self.volume, price_type, self.price_ticks = self._number(raw), self._number(raw), self._number(raw)
            at = self._at
            self.time_condition, self.self_trade = raw[at], raw[at + 4]
            if price_type or raw[at + 1] or raw[at + 2] or raw[at + 3] != FALSE:
                return False
            self._at = at + 5
            self.client_order_id = self._text(raw)
        except IndexError, ValueError:
            return False
        return (
            (direction == 1 or direction == MINUS_ONE)
            and self.offset | self.time_condition | self.self_trade <= SMALL_MAX
            and self._ends_with_two(raw, 0)
        )

    def read_cancel(self, raw: bytes) -> bool:
        """Read a command that starts with `CANCEL`. Return False unless it has only an account and an order id."""
        try:
            if not (self._cancel_head and raw.startswith(self._cancel_head)):
                self._at = len(CANCEL)
                self.cancel_account_id = self._text(raw)
                self._cancel_head = raw[: self._at]
            self._at = len(self._cancel_head)
            self.order_id = self._number(raw)
        except IndexError, ValueError:
            return False
        return self._ends_with_two(raw, SHORT_TEXT)

    def _ends_with_two(self, raw: bytes, byte: int) -> bool:
        """Return True if exactly two bytes are left, and both are `byte`."""
        at = self._at
        return len(raw) == at + 2 and raw[at] == byte and raw[at + 1] == byte

    def _number(self, raw: bytes) -> int:
        """Read an integer that is not negative. Raises IndexError or ValueError."""
        at = self._at
        kind = raw[at]
        if kind <= SMALL_MAX:
            self._at = at + 1
            return kind
        if not UINT8 <= kind <= UINT8 + 3:
            raise ValueError("not an unsigned integer")
        end = self._at = at + 1 + (1 << kind - UINT8)
        number = 0
        for index in range(at + 1, end):
            number = number * 256 + raw[index]
        return number

    def _text(self, raw: bytes) -> str:
        """Read a string of up to 255 bytes. Raises IndexError or ValueError."""
        start = self._at + 1
        kind = raw[start - 1]
        if kind == TEXT:
            length = raw[start]
            start += 1
        elif SHORT_TEXT <= kind < SHORT_TEXT + 32:
            length = kind - SHORT_TEXT
        else:
            raise ValueError("not a short string")
        end = self._at = start + length
        if end > len(raw):
            raise IndexError("the string is truncated")
        return raw[start:end].decode()
