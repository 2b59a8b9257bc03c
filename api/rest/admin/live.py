"""Routes through which a source plays live prices (docs/live.md)."""

from __future__ import annotations

from collections import Counter
from typing import Final

from api.access.identity.permissions import P, any_of
from api.base.errors import BAD_REQUEST, SERVICE_UNAVAILABLE, ApiError, Malformed, Refused, disk_full
from api.base.ports import LivePort
from api.base.schemas.live import PlayLive, StopLive
from api.operations.responses import objects as render
from api.rest.route import Call, Result, Route, write
from node.exchange import rejects
from node.exchange.commands import PlaySnapshot
from node.exchange.identity.logins import check_known
from qaexchange.bodies.admin.live import LiveStatus

MANAGE: Final = any_of(P.MODIFY_INSTRUMENT)


def _live(call: Call) -> LivePort:
    machine = call.context.machine
    if call.context.market.live is None:
        raise ApiError(SERVICE_UNAVAILABLE, "this node cannot play live prices", zh="本节点无法接入实时行情")
    try:
        check_known(machine, PlaySnapshot("", 0, [], [], []), machine.rules.has_market)
    except rejects.Refused as refused:
        raise Refused(refused.reject, refused.detail) from None
    return call.context.market.live


def _status(call: Call, skipped: dict[str, str]) -> Result:
    machine = call.context.machine
    day, now_ns = render.day(machine.trading_day), call.context.replica.log_time_ns()
    holidays = _live(call).holidays()
    status = LiveStatus(trading_day=day, time_ns=now_ns, log_index=machine.index, skipped=skipped, holidays=holidays)
    return Result(status)


async def play(call: Call) -> Result:
    """Play snapshots of a live market, with their price limits and settlement prices. Unlisted contracts are added."""
    body: PlayLive = call.body
    live, machine = _live(call), call.context.machine
    for name, count in Counter(one.instrument_id for one in body.snapshots).items():
        if count > 1:
            raise Malformed(f"snapshots: {name!r} appears {count} times; at most once is allowed", zh="合约重复")
    if machine.generator.running:
        raise ApiError(
            BAD_REQUEST,
            "the generated market is running; start the exchange with `qaexchange up --no-demo`, "
            "or run `qaexchange market generate --stop`",
            zh="模拟行情正在运行，请先停止",
        )
    if machine.playback.recorded_time:
        raise ApiError(
            BAD_REQUEST,
            "this exchange is on the dates of a recording; start one with `qaexchange up --no-demo`",
            zh="本交易所使用录制行情的日期",
        )
    if refusal := call.context.monitoring.disk().refusal:
        raise disk_full(refusal)
    await call.context.replica.read_barrier()  # a new leader must know which snapshots have been played
    return _status(call, await live.play(body, call.principal.user_id))


async def stop(call: Call) -> Result:
    """Withdraw the live quotes of these contracts, without an alert."""
    await _live(call).stop(call.body.instruments)
    return _status(call, {})


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/live", MANAGE, play, PlayLive),
    write("POST", "/admin/live/stop", MANAGE, stop, StopLive),
)
