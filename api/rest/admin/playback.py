"""Routes that play back recorded market data and control its speed (docs/market.md)."""

from __future__ import annotations

from collections.abc import Iterator
from decimal import Decimal
from string import digits
from typing import Annotated, Final

import trio
from msgspec import Meta

from api.access.identity.permissions import Allow, P, any_of
from api.base.errors import BAD_REQUEST, SERVICE_UNAVAILABLE, ApiError, Refused, disk_full
from api.base.ports import PlayerPort, RecordingRefused
from api.base.schemas.trading import Body, BodyReader, ReadQuery, Text
from api.context.parts import ApiContext
from api.operations.commands.term_warnings import first_few
from api.operations.responses import objects as render
from api.rest.route import Access, Call, Result, Route, read, write
from node.exchange import rejects
from node.exchange.admin.contests import Contest, Status, public_id
from node.exchange.commands import Command, SetPace, StopPlayback
from node.exchange.identity.logins import check_known
from node.exchange.machine import Machine
from node.exchange.markets.playback_state import SPEED_MAX, SPEED_SCALE, STEP_NS_MAX
from qaexchange.bodies.admin.playback import Playback, RecordingContent, RecordingFile

MANAGE: Final = any_of(P.MODIFY_INSTRUMENT)
NODES: Final = Allow(nodes=True)
STEP_WAIT_S: Final = 2.0  # shorter than the time after which the Python client retries

Digest = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}$", max_length=64)]
Speed = Annotated[float, Meta(ge=0, le=SPEED_MAX // SPEED_SCALE)]  # a multiple of the recorded pace; 0: unlimited


class UploadRecording(Body, frozen=True, kw_only=True):
    """One file of a market data recording, as prepared by `qaexchange market play`."""

    content: bytes  # The file, in base64.


class ReadRecording(Body, frozen=True, kw_only=True):
    digest: Digest  # The file's SHA-256, in hexadecimal.


class StartRecording(Body, frozen=True, kw_only=True):
    """A request to play back recorded market data.

    `recording` is the digest of the recording's uploaded manifest. A `speed` of 0 plays as fast as possible.
    """

    recording: Digest  # The SHA-256 of the uploaded manifest, in hexadecimal.
    speed: Speed = 1.0  # A multiple of real time. 0: as fast as possible.
    paused: bool = False  # Wait for `resume` or `step`.
    request_id: Text = ""


class SetSpeed(Body, frozen=True, kw_only=True):
    """A playback speed, as a multiple of real time in steps of 0.001. 0 plays as fast as possible."""

    speed: Speed  # A multiple of real time. 0: as fast as possible.


class StepPlayback(Body, frozen=True, kw_only=True):
    """A request to advance the playback by `seconds`, counting only the time in which the market is open."""

    # Seconds of open market to play before it pauses again.
    seconds: Annotated[float, Meta(ge=0.001, le=STEP_NS_MAX // 10**9)]
    request_id: Text = ""


def speed_units(speed: float) -> int:
    """Convert a playback speed to thousandths. A positive speed is never rounded to 0, because 0 means unlimited."""
    return max(1, round(speed * SPEED_SCALE)) if speed else 0


def _status(context: ApiContext) -> Playback:
    playback = context.machine.playback
    player = context.market.player
    state = "playing" if playback.running else "paused" if playback.active else "ended" if playback.ended else "none"
    reached = player.reached_speed() if player is not None and playback.running else None
    return Playback(
        state=state,
        name=playback.name,
        instruments=playback.instruments,
        recorded_time=playback.recorded_time,
        time_ns=playback.position_ns or None,
        start_ns=playback.start_ns or None,
        end_ns=playback.end_ns or None,
        trading_day=render.day(context.machine.trading_day),
        speed=Decimal(playback.speed) / SPEED_SCALE,
        reached_speed=None if reached is None else Decimal(f"{reached:.1f}"),
        problem=player.problem if player is not None and playback.active else "",
    )


def _player(call: Call) -> PlayerPort:
    if call.context.market.player is None:
        raise ApiError(SERVICE_UNAVAILABLE, "this node cannot play back recorded market data", zh="本节点无法回放行情")
    return call.context.market.player


def _check(call: Call, command: Command) -> None:
    """Raise Refused if the cluster still uses a version of the rules without market data playback.

    Nodes of an older release could not decode the playback commands.
    """
    try:
        check_known(call.context.machine, command, call.context.machine.rules.has_market)
    except rejects.Refused as refused:
        raise Refused(refused.reject, refused.detail) from None


async def _submit(call: Call, command: Command) -> Result:
    _check(call, command)
    done = await call.submit(command)
    return Result(_status(call.context), done.receipt)


async def status(call: Call) -> Result:
    """Get the progress and speed of the current market data playback."""
    return Result(_status(call.context))


async def upload(call: Call) -> Result:
    """Store one file of a market data recording on every reachable node. The others fetch it when they need it."""
    _check(call, StopPlayback(""))
    return await _store(call, copy=True)


async def write_copy(call: Call) -> Result:
    """Store a copy of a file of recorded market data on this node, at the request of another node."""
    return await _store(call, copy=False)


async def _store(call: Call, *, copy: bool) -> Result:
    if refusal := call.context.monitoring.disk().refusal:
        raise disk_full(refusal)
    try:
        return Result(RecordingFile(await _player(call).upload(call.body.content, copy=copy)))
    except RecordingRefused as refused:
        raise ApiError(BAD_REQUEST, str(refused)) from None


async def read_copy(call: Call) -> Result:
    """Get one file of a market data recording from this node."""
    content = await _player(call).download(call.body.digest)
    if content is None:
        raise ApiError(BAD_REQUEST, f"this node does not have the recording file {call.body.digest}")
    return Result(RecordingContent(content))


async def start(call: Call) -> Result:
    """Start playing an uploaded market data recording, replacing any current playback."""
    body: StartRecording = call.body
    try:
        command = await _player(call).start_command(
            body.recording, speed_units(body.speed), body.paused, body.request_id, call.principal.user_id
        )
    except RecordingRefused as refused:
        raise ApiError(BAD_REQUEST, str(refused)) from None
    call.check_again()
    result = await _submit(call, command)
    result.data.warning = "; ".join(_about_contests(call.context.machine)) or None
    return result


def _about_contests(machine: Machine) -> Iterator[str]:
    """Name the contests that are open or about to start, and may not trade some of the recording's contracts."""
    for contest in machine.contests.by_id.values():
        if contest.status not in (Status.PENDING, Status.OPEN):
            continue
        missing = [name for name in machine.playback.instruments if not _may_trade(machine, contest, name)]
        if missing:
            contest_id = public_id(contest.contest_id)
            yield f"contest {contest_id} cannot trade {first_few(missing)}, unless you change its instruments"


def _may_trade(machine: Machine, contest: Contest, instrument_id: str) -> bool:
    if instrument_id in machine.instruments:
        return contest.includes(machine.instruments[instrument_id])
    return not contest.instruments or instrument_id.rstrip(digits) in contest.instruments  # the player lists it later


async def stop(call: Call) -> Result:
    """Stop playing back recorded market data, and remove the recorded orders from the order books."""
    return await _submit(call, StopPlayback(call.context.machine.playback.recording, call.principal.user_id))


async def pause(call: Call) -> Result:
    """Pause the playback of recorded market data. Users' orders still match against the paused order book."""
    return await _submit(call, SetPace(paused=1, by=call.principal.user_id))


async def resume(call: Call) -> Result:
    """Resume a paused market data playback at its previous speed."""
    return await _submit(call, SetPace(paused=0, by=call.principal.user_id))


async def set_speed(call: Call) -> Result:
    """Set the speed at which recorded market data is played back. A paused playback stays paused."""
    return await _submit(call, SetPace(speed=speed_units(call.body.speed), by=call.principal.user_id))


async def step(call: Call) -> Result:
    """Play the next few seconds of recorded market data as fast as possible, then pause.

    The response waits up to two seconds for the step to end. If its state is still `playing`, poll the status.
    """
    body: StepPlayback = call.body
    step_ns = round(body.seconds * 1_000) * 10**6
    done = await _submit(call, SetPace(step_ns=step_ns, request_id=body.request_id, by=call.principal.user_id))
    with trio.move_on_after(STEP_WAIT_S):
        while call.context.machine.playback.until_ns:
            await _player(call).changed()
    return Result(_status(call.context), done.receipt)


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/market/playback", Allow(public=True), status),
    write("POST", "/admin/recordings", MANAGE, upload, UploadRecording),
    Route("POST", "/admin/recordings/write", NODES, Access.NODE, write_copy, ReadQuery, BodyReader(UploadRecording)),
    Route("POST", "/admin/recordings/read", NODES, Access.NODE, read_copy, ReadQuery, BodyReader(ReadRecording)),
    write("POST", "/admin/playback", MANAGE, start, StartRecording),
    write("POST", "/admin/playback/stop", MANAGE, stop),
    write("POST", "/admin/playback/pause", MANAGE, pause),
    write("POST", "/admin/playback/resume", MANAGE, resume),
    write("POST", "/admin/playback/speed", MANAGE, set_speed, SetSpeed),
    write("POST", "/admin/playback/step", MANAGE, step, StepPlayback),
)
