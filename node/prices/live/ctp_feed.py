"""A market data connection to a CTP front, through openctp-ctp. It never creates CTP's trading API."""

from __future__ import annotations

import logging
import os
import queue
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, NoReturn

from api.ctp.library import launch
from node.host.errors import OperatorError
from node.prices.live.follower import LiveMarket
from node.prices.live.ticks import CTP_FIELDS, LiveTick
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


def load_api() -> Any:
    """Return openctp-ctp's market data module. Raises OperatorError."""
    if sys.platform == "linux":
        os.environ.update(launch.locales(os.environ))  # without a Chinese locale, it aborts the process
    try:
        from openctp_ctp import mdapi
    except ImportError as error:
        raise OperatorError(
            f"following a CTP front needs openctp-ctp ({error}); in the project's folder, run pip install -e '.[live]'"
        ) from None
    return mdapi


class CtpFeed:
    """CTP calls back on its own thread. Ticks go straight to the market, and everything else to the thread of `run`."""

    def __init__(self, mdapi: Any, login: FeedLogin, market: LiveMarket) -> None:
        self._mdapi, self._login, self._market = mdapi, login, market
        self._events: queue.SimpleQueue[tuple[str, int, str]] = queue.SimpleQueue()
        self._subscribed: set[str] | None = None  # None until it has logged in
        self._log_in_at: float | None = None
        self._warn_at: float | None = time.monotonic() + PATIENCE_S
        self._unreadable = False

    def run(self) -> NoReturn:
        """Follow the front until interrupted. CTP reconnects by itself. Raises OperatorError or ClientError."""
        with tempfile.TemporaryDirectory(prefix="qaexchange-follow-") as flow:
            api, spi = self._mdapi.CThostFtdcMdApi.CreateFtdcMdApi(flow + os.sep), self._spi()
            api.RegisterSpi(spi)
            for front in self._login.fronts:
                api.RegisterFront(front)
            api.Init()
            try:
                while True:
                    with suppress(queue.Empty):
                        self._handle(*self._events.get(timeout=POLL_S))
                    self._act(api)
            finally:
                api.Release()

    def _spi(self) -> Any:
        tell = self._events.put

        def outcome(info: Any) -> tuple[int, str]:
            return (info.ErrorID, info.ErrorMsg) if info is not None else (0, "")

        def subscribed(_: Any, contract: Any, info: Any, *__: Any) -> None:
            if outcome(info)[0]:
                log.warning(
                    "the front refused %s: %s", contract.InstrumentID if contract else "a contract", info.ErrorMsg
                )

        callbacks = {
            "OnFrontConnected": lambda _: tell(("connected", 0, "")),
            "OnFrontDisconnected": lambda _, reason: tell(("disconnected", reason, "")),
            "OnRspUserLogin": lambda _, login, info, *__: tell(("login", *outcome(info))),
            "OnRspSubMarketData": subscribed,
            "OnRtnDepthMarketData": lambda _, record: self._receive(record),
        }
        return type("Spi", (self._mdapi.CThostFtdcMdSpi,), callbacks)()

    def _receive(self, record: Any) -> None:
        try:
            self._market.put(LiveTick.from_ctp({name: getattr(record, name) for name in CTP_FIELDS}))
        except ClientError:  # `run` raises it
            pass
        except Exception as error:  # CTP would abort the process
            if not self._unreadable:
                log.warning("ticks that cannot be read are left out, such as one of %s: %s", record.InstrumentID, error)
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

    def _act(self, api: Any) -> None:
        self._market.flush(0)
        now, login = time.monotonic(), self._login
        if self._warn_at is not None and now >= self._warn_at:
            log.warning("no answer from %s; still trying", ", ".join(login.fronts))
            self._warn_at = None
        if self._log_in_at is not None and now >= self._log_in_at:
            request = self._mdapi.CThostFtdcReqUserLoginField()
            request.BrokerID, request.UserID, request.Password = login.broker, login.user, login.password
            self._log_in_at = now + POLL_S if api.ReqUserLogin(request, 0) else None
        if self._subscribed is not None:
            names = [name for name in self._market.contracts if name not in self._subscribed]
            for start in range(0, len(names), CODES_PER_CALL):
                part = names[start : start + CODES_PER_CALL]
                if not api.SubscribeMarketData([name.partition(".")[2].encode() for name in part], len(part)):
                    self._subscribed.update(part)
