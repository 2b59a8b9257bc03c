"""A client's access token, and the time at which to renew it.

A token is renewed once half of its life has passed, so that even a long outage leaves time for another attempt. Only a
call or an open socket asks for that, so the login of an unused client expires. An API key is never replaced, because a
token would end with its user's next logout.

The token's times are those of the exchange, whose clock may differ from this computer's.
"""

from __future__ import annotations

import math
import time
from base64 import urlsafe_b64decode
from collections.abc import Callable
from contextlib import suppress
from email.utils import parsedate_to_datetime
from typing import Final

import msgspec

RETRY_S: Final = 10.0  # between two attempts to renew a token


class Claims(msgspec.Struct, frozen=True):
    """The claims of an access token that the client reads. It does not verify them."""

    sub: str
    iat: int
    exp: int
    sid: str = ""
    key: str = ""

    def extends(self, earlier: Claims) -> bool:
        """Return True if this token belongs to the same login as another, and lasts longer."""
        return (self.sub, self.sid, self.key) == (earlier.sub, earlier.sid, earlier.key) and self.exp > earlier.exp


def claims_of(text: str) -> Claims | None:
    try:
        _header, payload, _signature = text.split(".")
        return msgspec.json.decode(urlsafe_b64decode(payload + "=="), type=Claims)
    except (ValueError, msgspec.DecodeError):
        return None


class AccessToken:
    """Holds a token or an API key. Clients in different threads may share one, and then renew it for each other."""

    def __init__(self) -> None:
        self.text: str | None = None
        self.claims: Claims | None = None  # None for an API key
        self.renew_after = 0.5  # the part of a token's life that passes before its renewal
        self.on_renewal: Callable[[str], None] | None = None  # gets each renewed token, in the renewing thread
        self._due_s = math.inf  # on the exchange's clock
        self._tried_s = -math.inf  # on ours
        self._ahead_s: float | None = None  # how far the exchange's clock is ahead of ours, once known

    def set(self, text: str | None, *, is_new: bool = False) -> None:
        """Replace the token. `is_new` means that the exchange has just issued it."""
        claims = claims_of(text or "")
        self.text = text
        self.claims = claims
        if claims is None:
            self._due_s = math.inf
            return
        self._due_s = claims.iat + self.renew_after * (claims.exp - claims.iat)
        if is_new:
            self._ahead_s = claims.iat - time.time()

    def note_date(self, date: str) -> None:
        """Learn the exchange's time from a response's Date header, unless it is known already."""
        if self._ahead_s is None and self.claims is not None:
            with suppress(ValueError):
                self._ahead_s = parsedate_to_datetime(date).timestamp() - time.time()

    def begin_renewal(self) -> bool:
        """Return True if the caller should renew the token now. For `RETRY_S`, no other caller is told to."""
        now_s = time.time()
        if now_s + (self._ahead_s or 0.0) < self._due_s or 0 <= now_s - self._tried_s < RETRY_S:
            return False
        self._tried_s = now_s
        return True

    def end_renewal(self, old: str | None, new: str | None) -> None:
        """Take the token that the exchange gave for `old`, or None if it rejected `old`."""
        if self.text != old:  # the program has logged in or out meanwhile
            return
        if new is None:
            self._due_s = math.inf
        else:
            self.set(new, is_new=True)
            if self.on_renewal is not None:
                self.on_renewal(new)
