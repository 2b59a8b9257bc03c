"""A program's place in its private flow. The library stores it, so any front can continue from there."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from api.ctp.front import frames
from api.ctp.front.frames import Greeting

REPLAY: Final = -1  # in place of an event number: continue from the exchange's lists
_FORM: Final = re.compile(r"(\d{1,19} ){2}(-1|\d{1,18})( \d{1,19}){3} *", re.ASCII)


@dataclass(slots=True)
class Cursor:
    account: int  # when the account was opened, which also tells exchanges apart
    began_ns: int  # of the trading day
    event_seq: int = REPLAY
    log_index: int = 0  # the program has the trades up to this log entry
    time_ns: int = 0  # and the states of its orders before this time
    notice_index: int = 0

    def call(self) -> bytes:
        text = f"{self.account} {self.began_ns} {self.event_seq} {self.log_index} {self.time_ns} {self.notice_index}"
        return frames.call(frames.CURSOR, text.encode())

    @classmethod
    def resumed(cls, greeting: Greeting, account: int, began_ns: int) -> Cursor | None:
        """Return the cursor to continue from, if any. Only a program that stayed running continues an earlier day."""
        if greeting.mode not in (frames.RESUME, frames.RECONNECT) or not _FORM.fullmatch(greeting.cursor):
            return None
        saved = cls(*map(int, greeting.cursor.split()))
        fits = saved.began_ns <= began_ns if greeting.mode == frames.RECONNECT else saved.began_ns == began_ns
        return saved if fits and saved.account == account else None
