"""A market data connection to a CTP front. It never creates CTP's trading API."""

from __future__ import annotations

import logging
import queue
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NoReturn

from api.ctp.interface.layout import Row
from node.host.errors import OperatorError
from node.prices.live.ctp_library import MarketDataApi
from node.prices.live.follower import LiveMarket
from node.prices.live.ticks import LiveTick
from qaexchange import ClientError

log = logging.getLogger(__name__)

POLL_S: Final = 1.0
PATIENCE_S: Final = 10.0  # before it says that no front answers
LOGIN_RETRY_S: Final = 10.0
NOT_READY: Final = (1, 7, 8)  # CTP's errors while a broker starts its day; a login can be repeated after these
CODES_PER_CALL: Final = 100


@dataclass(frozen=True, slots=True)
class FeedLogin:
    fronts: Sequence[str]
    broker: str = ""
    user: str = ""
    password: str = field(default="", repr=False)


class CtpFeed:
    """CTP calls back on its own thread. Ticks go straight to the market, and everything else to the thread of `run`."""

    def __init__(self, api: MarketDataApi, login: FeedLogin, market: LiveMarket) -> None:
        self._api = api
        self._login = login
        self._market = market
        self._events: queue.SimpleQueue[tuple[str, int, str]] = queue.SimpleQueue()
        self._subscribed: set[str] | None = None  # None until it has logged in
        self._log_in_at: float | None = None
        self._warn_at: float | None = time.monotonic() + PATIENCE_S
        self._unreadable = False

    def run(self) -> NoReturn:
        """Follow the front until interrupted. CTP reconnects by itself. Raises OperatorError or ClientError."""
        with tempfile.TemporaryDirectory(prefix="qaexchange-follow-") as flow:
            try:
                self._api.connect(self._login.fronts, flow, self)
                while True:
                    with suppress(queue.Empty):
                        self._handle(*self._events.get(timeout=POLL_S))
                    self._act()
            finally:
                self._api.release()

    def on_connected(self) -> None:
        self._events.put(("connected", 0, ""))

    def on_disconnected(self, reason: int) -> None:
        self._events.put(("disconnected", reason, ""))

    def on_login(self, error: Row) -> None:
        self._events.put(("login", error.get("ErrorID", 0), error.get("ErrorMsg", "")))

    def on_subscribed(self, contract: Row, error: Row) -> None:
        if error.get("ErrorID"):
            log.warning("the front refused %s: %s", contract.get("InstrumentID", "a contract"), error["ErrorMsg"])

    def on_tick(self, record: Row) -> None:
        try:
            self._market.put(LiveTick.from_ctp(record))
        except ClientError:  # `run` raises it
            pass
        except Exception as error:
            if not self._unreadable:
                log.warning(
                    "ticks that cannot be read are left out, such as one of %s: %s", record.get("InstrumentID"), error
                )
            self._unreadable = True

    def _handle(self, event: str, number: int, text: str) -> None:
        self._subscribed = self._log_in_at = self._warn_at = None
        if event == "connected":
            self._log_in_at, self._warn_at = time.monotonic(), time.monotonic() + PATIENCE_S
        elif event == "disconnected":
            log.warning("lost the connection to the front (CTP's reason %#x); reconnecting", number)
        elif number in NOT_READY:
            log.warning("the front is not ready: %s; trying again", text)
            self._log_in_at = time.monotonic() + LOGIN_RETRY_S
        elif number:  # another attempt could lock the user's account
            raise OperatorError(f"the front refused the login: {text} (CTP error {number})")
        else:
            log.info("logged in to the front; following %d contracts", len(self._market.contracts))
            self._subscribed = set()

    def _act(self) -> None:
        self._market.flush(0)
        now, login = time.monotonic(), self._login
        if self._warn_at is not None and now >= self._warn_at:
            log.warning("no answer from %s; still trying", ", ".join(login.fronts))
            self._warn_at = None
        if self._log_in_at is not None and now >= self._log_in_at:
            is_sent = self._api.log_in(login.broker, login.user, login.password)
            self._log_in_at = None if is_sent else now + POLL_S
        if self._subscribed is not None:
            names = [name for name in self._market.contracts if name not in self._subscribed]
            for start in range(0, len(names), CODES_PER_CALL):
                part = names[start : start + CODES_PER_CALL]
                if self._api.subscribe([name.partition(".")[2] for name in part]):
                    self._subscribed.update(part)
