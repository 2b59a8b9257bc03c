"""The session of a `CThostFtdcMdApi`. As at a broker, it accepts any user and password."""

from __future__ import annotations

import math

from api.access.limits.quote_wait import CONTRACTS_MAX
from api.ctp.front.frames import Request
from api.ctp.front.link import Link
from api.ctp.front.market import Market
from api.ctp.front.session import Session
from api.ctp.front.ticks import Ticks
from api.ctp.records.errors import NOT_LOGGED_IN, UNSUPPORTED, Refusal, refusal_of
from qaexchange import ClientError, Instrument


class MarketDataSession(Session):
    def __init__(self, link: Link, market: Market, ticks: Ticks) -> None:
        super().__init__(link, market)
        self._ticks = ticks
        self._subscribed: dict[str, str] = {}  # full ids by code

    async def serve(self) -> None:
        try:
            await super().serve()
        finally:
            for instrument_id in self._subscribed.values():
                self._ticks.unsubscribe(self.link, instrument_id)

    async def log_in(self, request: Request) -> None:
        self.link.scope.deadline = math.inf
        self.welcome(request)

    async def handle(self, request: Request) -> None:
        if "Subscribe" not in request.name:
            return await super().handle(request)
        try:
            if not self.is_logged_in:
                raise Refusal(NOT_LOGGED_IN, "请先登录")
            if "ForQuote" in request.name:
                raise Refusal(UNSUPPORTED, f"不支持 {request.name}")
            await (self._subscribe if request.name == "SubscribeMarketData" else self._unsubscribe)(request)
        except Refusal as refusal:
            self._reply(request, refusal)
        except ClientError as error:
            self._reply(request, refusal_of(error))

    async def _subscribe(self, request: Request) -> None:
        code = request.row["InstrumentID"]
        terms = await self.market.find("", code)
        await self._ticks.prepare(terms, self._upcoming)
        self._reply(request)
        self._subscribed[code] = terms.instrument_id
        self._ticks.subscribe(self.link, terms.instrument_id)

    def _upcoming(self) -> list[Instrument]:
        """Return the contracts of the subscriptions that wait behind the current one."""
        waiting = (one for one in self.link.upcoming(CONTRACTS_MAX - 1) if one.name == "SubscribeMarketData")
        return [terms for one in waiting if (terms := self.market.by_code.get(one.row["InstrumentID"]))]

    async def _unsubscribe(self, request: Request) -> None:
        if instrument_id := self._subscribed.pop(request.row["InstrumentID"], None):
            self._ticks.unsubscribe(self.link, instrument_id)
        self._reply(request)

    def _reply(self, request: Request, refusal: Refusal | None = None) -> None:
        callback = "OnRsp" + request.name.replace("Subscribe", "Sub")
        self.link.push(callback, request.row, self.link.info(refusal), 0, bool(request.number))
