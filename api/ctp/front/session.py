"""The base class of trading and market data sessions, with the request loop and the reply to a login."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from api.ctp.front import frames
from api.ctp.front.frames import Request
from api.ctp.front.link import Link
from api.ctp.front.market import Market
from api.ctp.records.common import moment
from api.ctp.records.errors import ALREADY_LOGGED_IN, NOT_LOGGED_IN, UNSUPPORTED, Refusal, refusal_of
from api.ctp.records.order_key import FRONT_ID
from qaexchange import ClientError

Handler = Callable[[Request], Awaitable[None]]

CLOSE_S: Final = 2.0  # how long a program has to read its last callbacks
_CLOCKS: Final = ("LoginTime", "SHFETime", "DCETime", "CZCETime", "FFEXTime", "INETime", "GFEXTime")


class Session:
    """One connection's requests. `handlers` has those that it accepts now, by their CTP names."""

    def __init__(self, link: Link, market: Market) -> None:
        self.link = link
        self.market = market
        self.handlers: dict[str, Handler] = {"ReqUserLogin": self.log_in}
        self.is_logged_in = False

    async def log_in(self, request: Request) -> None:
        raise NotImplementedError

    async def serve(self) -> None:
        """Answer requests until the program disconnects. Raises Malformed, or ClientError if the session must end."""
        while (request := await self.link.next_request()) is not None:
            await self.handle(request)
            if "ReqOrderAction" not in self.handlers:  # a program that trades can cancel, however far behind it is
                await self.link.wait_for_room()

    async def handle(self, request: Request) -> None:
        await self.answer(self.handlers.get(request.name, self._unsupported), request)

    async def answer(self, handler: Handler, request: Request) -> None:
        try:
            await handler(request)
        except Refusal as refusal:
            self.link.refuse(request, refusal)
        except ClientError as error:
            self.link.refuse(request, refusal_of(error))

    def welcome(self, request: Request) -> None:
        """Complete a login."""
        user, day, link = request.row["UserID"], self.market.day, self.link
        link.identity = dict.fromkeys(("UserID", "InvestorID", "AccountID"), user)
        link.identity |= {"BrokerID": request.row["BrokerID"], "TradingDay": day}
        link.send(frames.call(frames.LOGGED_IN, day.encode()))
        row = {"FrontID": FRONT_ID, "SessionID": link.session_id, "MaxOrderRef": "1", "SystemName": "qaexchange"}
        link.reply(request, row | dict.fromkeys(_CLOCKS, moment(self.market.now_ns())[1]))
        self.handlers |= {"ReqUserLogin": self._log_in_again, "ReqUserLogout": self._log_out}
        self.is_logged_in = True

    async def catch_up(self) -> None:
        """Queue the callbacks for everything that has happened so far."""

    async def close(self) -> None:
        """Send what is due, and close the connection. The library then connects again."""
        with trio.move_on_after(CLOSE_S):
            await self.catch_up()
            await self.link.flush()
        self.link.scope.cancel()

    async def _log_in_again(self, request: Request) -> None:
        raise Refusal(ALREADY_LOGGED_IN, "此连接已登录")

    async def _log_out(self, request: Request) -> None:
        self.link.reply(request, request.row)
        await self.close()

    async def _unsupported(self, request: Request) -> None:
        if "SystemInfo" in request.name:  # a terminal's description, for the regulator; it has no reply
            return
        if not self.is_logged_in:
            raise Refusal(NOT_LOGGED_IN, "请先登录")
        raise Refusal(UNSUPPORTED, f"不支持 {request.name}")
