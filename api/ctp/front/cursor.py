"""A program's place in its private flow. The library stores it, so any front can continue from there.

Its numbers count only on one exchange, so it has a tag of that exchange's identity. Fronts before 0.16.0 discard a
cursor with a further field. The tag is therefore stored as the high digits of the event number: such a front finds no
event of that number, and continues from the exchange's lists.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from api.ctp.front import frames
from api.ctp.front.frames import Greeting

REPLAY: Final = -1  # in place of an event number: continue from the exchange's lists
_TAG_UNIT: Final = 10**11  # nodes accept event numbers up to 2**53
_FORM: Final = re.compile(r"(\d{1,19} ){2}(-1|\d{1,18})( \d{1,19}){3} *", re.ASCII)


def tag_of(identity: str) -> int:
    """Shorten an identity to a number from 1 to 65,536, or to 0 if it is unknown."""
    if not identity:
        return 0
    return 1 + int(identity[:4], 16)


@dataclass(slots=True)
class Cursor:
    account: int  # when the account was opened, which also tells exchanges apart
    began_ns: int  # of the trading day
    event_seq: int = REPLAY
    log_index: int = 0  # the program has the trades up to this log entry
    time_ns: int = 0  # and the states of its orders before this time
    notice_index: int = 0
    exchange_tag: int = 0  # 0 if the identity is unknown

    def is_foreign(self, identity: str) -> bool:
        """Return True if the cursor is known to come from an exchange with another identity."""
        return bool(identity) and self.exchange_tag not in (0, tag_of(identity))

    def call(self) -> bytes:
        place = self.event_seq if self.event_seq < _TAG_UNIT else REPLAY  # restores make the numbers jump
        if place != REPLAY:
            place += self.exchange_tag * _TAG_UNIT
        text = f"{self.account} {self.began_ns} {place} {self.log_index} {self.time_ns} {self.notice_index}"
        return frames.call(frames.CURSOR, text.encode())

    @classmethod
    def resumed(cls, greeting: Greeting, account: int, began_ns: int) -> Cursor | None:
        """Return the cursor to continue from, if any. Only a program that stayed running continues an earlier day."""
        if greeting.mode not in (frames.RESUME, frames.RECONNECT) or not _FORM.fullmatch(greeting.cursor):
            return None
        saved = cls(*map(int, greeting.cursor.split()))
        if saved.event_seq != REPLAY:
            saved.exchange_tag, saved.event_seq = divmod(saved.event_seq, _TAG_UNIT)
        fits = saved.began_ns <= began_ns if greeting.mode == frames.RECONNECT else saved.began_ns == began_ns
        return saved if fits and saved.account == account else None
