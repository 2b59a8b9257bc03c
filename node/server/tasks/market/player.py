"""The task that plays recorded market data on the exchange. Every node keeps a copy of the files, and the leader
proposes their market snapshots in time order.

The task does not track its own progress: before each proposal it reads the playback position from the replicated state.
If a PlayMoment command is proposed twice, for example after an unknown outcome, the second one is rejected.
"""

from __future__ import annotations

import logging
from bisect import bisect_right
from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import trio
from msgspec.structs import replace

from api.base.ports import RecordingRefused
from consensus.errors import ConsensusError
from node.exchange import rejects
from node.exchange.admin import contest_market
from node.exchange.admin.contests import Status
from node.exchange.codec import CodecError, decode_command, encode_command
from node.exchange.commands import Command, PlayMoment, StartPlayback
from node.exchange.events import CommandRejected
from node.exchange.machine import Machine
from node.exchange.markets.playback_state import SPEED_SCALE
from node.exchange.trading_day import sessions
from node.exchange.trading_day.calendar import SECOND_NS
from node.host.runtime.clock import Clock, SystemClock
from node.host.runtime.logs import fields
from node.prices.playback import opening, schedule
from node.prices.playback.files import BadFile, Manifest, Moment
from node.prices.playback.peers import SharedFiles
from node.server.tasks.market.advance_clock import Proposer
from node.server.tasks.market.contest_work import finish_due_work
from node.views.messages.render import english

log = logging.getLogger(__name__)

POLL_S: Final = 0.25  # polling interval; needed because an election does not wake the task
RETRY_S: Final = 0.05
PROBLEM_RETRY_S: Final = 5.0
REJECTED_RETRY_S: Final = 60.0  # each rejected attempt adds a row to the audit trail
LAG_S_MAX: Final = 1.0  # a playback that falls further behind continues at its pace instead of catching up
SPEED_WINDOW_S: Final = 3.0
# A settlement disconnects CTP programs. They get this long to log in again, but at most a recorded hour.
OVERNIGHT_S: Final = 5.0
OVERNIGHT_RECORDED_S: Final = 3_600
IMPORTS: Final = ("ImportBars", "ImportTicks")
TRANSIENT: Final = (rejects.SNAPSHOT_OUT_OF_ORDER.code, rejects.SETTLEMENT_IN_PROGRESS.code, rejects.NO_PLAYBACK.code)


class Stuck(Exception):
    """The playback of recorded market data cannot continue, because the exchange rejected one of its commands."""


class Pacer:
    """Times the playback of recorded market data: maps recorded time to this node's monotonic clock, and measures the
    actual playback speed.
    """

    def __init__(self) -> None:
        self._speed = 0
        # (real time in seconds, playback position) from which the pace is measured
        self._anchor: tuple[float, int] | None = None
        self._played_ns = 0
        self._samples: deque[tuple[float, int]] = deque()  # (seconds, `_played_ns`)

    def reset(self) -> None:
        """Make the next recorded market snapshot the new starting point for timing the playback, for example after
        skipping hours in which the market is closed.
        """
        self._anchor = None

    def wait_s(self, moment: PlayMoment, speed: int) -> float:
        """Return the seconds to wait before the next recorded market snapshots (`moment`) are due, at the given
        playback speed.
        """
        if speed != self._speed:
            self._speed = speed
            self.forget()
        if not speed:
            return 0.0
        now = trio.current_time()
        if self._anchor is None:
            self._anchor = now, moment.after_ns
        began, position_ns = self._anchor
        wait_s = began + (moment.time_ns - position_ns) / SECOND_NS * SPEED_SCALE / speed - now
        if wait_s < -LAG_S_MAX:
            self._anchor = began - wait_s - LAG_S_MAX, position_ns
        return wait_s

    def played(self, span_ns: int) -> None:
        now, samples = trio.current_time(), self._samples
        self._played_ns += span_ns
        samples.append((now, self._played_ns))
        while len(samples) > 2 and samples[0][0] < now - SPEED_WINDOW_S:
            samples.popleft()

    def forget(self) -> None:
        """Restart the playback's timing, and discard the measurements of its actual speed."""
        self._anchor = None
        self._samples.clear()

    def reached(self, speed: int) -> float | None:
        """Return the playback speed measured over the last few seconds, as a multiple of real time. Return None if too
        little has been played since the requested speed was set to `speed`.
        """
        if speed != self._speed or len(self._samples) < 2 or self._samples[-1][0] <= self._samples[0][0]:
            return None
        (began, first_ns), (ended, last_ns) = self._samples[0], self._samples[-1]
        return (last_ns - first_ns) / SECOND_NS / (ended - began)


class Player:
    """The task that plays recorded market data on the leader. The API also uses it to upload and start recordings
    (`api.base.ports.PlayerPort`).
    """

    def __init__(
        self, replica: Proposer, machine: Machine, shared: SharedFiles, data_dir: Path, clock: Clock | None = None
    ) -> None:
        self._replica = replica
        self._clock = clock or SystemClock()
        self._machine = machine
        self._files = shared
        self._data_dir = data_dir
        self._pacer = Pacer()
        self._applied = trio.Event()
        self._active = False
        self._manifest: tuple[str, Manifest] | None = None
        self._part: tuple[str, list[Moment]] = ("", [])
        self._prepared = ""  # the recording whose history this node has imported
        self._day = 0  # the trading day that it saw last as the leader
        self._resumes_at = 0.0  # when it may go on after a settlement
        self.problem = ""  # why the playback cannot continue

    # --- the API's side ----------------------------------------------------------------------------------------------

    def reached_speed(self) -> float | None:
        return self._pacer.reached(self._speed())

    def _speed(self) -> int:
        """Return the playback speed. It is 0 (as fast as possible) while a user advances the playback by a fixed amount
        of time.
        """
        playback = self._machine.playback
        return 0 if playback.until_ns else playback.speed

    async def upload(self, content: bytes, *, copy: bool) -> str:
        try:
            if copy:
                return await self._files.write(content)
            return await trio.to_thread.run_sync(self._files.store.write, content)
        except BadFile as error:
            raise RecordingRefused(str(error)) from None

    async def download(self, digest: str) -> bytes | None:
        return await trio.to_thread.run_sync(self._files.store.read, digest)

    async def start_command(self, digest: str, speed: int, paused: bool, request_id: str, by: str) -> StartPlayback:
        try:
            manifest = await self._complete(digest)
        except BadFile as error:
            raise RecordingRefused(str(error)) from None
        return manifest.start(digest, speed, paused, request_id, by)

    async def changed(self) -> None:
        await self._applied.wait()

    def entry_applied(self, _: bool = True) -> None:
        """Wake the tasks that wait for a change in the playback of market data. Call this after each log entry is
        applied.
        """
        was_active, self._active = self._active, self._machine.playback.active
        if was_active or self._active:
            self._applied.set()
            self._applied = trio.Event()

    # --- every node --------------------------------------------------------------------------------------------------

    async def keep_files(self) -> None:
        """Fetch the files of the current recording that this node lacks, and delete unused ones. Runs forever."""
        kept = ""
        while True:
            playback = self._machine.playback
            if not playback.active or playback.recording == kept:
                await self.changed()
                await trio.sleep(POLL_S)
                continue
            digest = playback.recording
            try:
                manifest = await self._complete(digest)
            except BadFile as error:
                log.info("cannot fetch the recorded market data from other nodes yet: %s", error)
                await trio.sleep(PROBLEM_RETRY_S)
            else:
                kept = digest
                await trio.to_thread.run_sync(self._files.store.prune, {digest, *manifest.digests()})

    async def _complete(self, digest: str) -> Manifest:
        """Make sure that this node has every file of a recording, and return its manifest. Raises BadFile."""
        manifest = await self._files.load(digest, Manifest)
        for name in manifest.digests():
            await self._files.read(name)
        return manifest

    # --- the leader --------------------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Play the current recording whenever this node is the leader. Runs until cancelled."""
        while True:
            if not self._machine.playback.active:
                self.problem = ""
                await self.changed()
            elif not self._replica.leads():
                self._pacer.forget()
                self.problem, self._day = "", 0
                await trio.sleep(POLL_S)
            else:
                await self._play_or_wait()

    async def _play_or_wait(self) -> None:
        playback = self._machine.playback
        try:
            await finish_due_work(self._replica, self._machine, self._clock)
            if playback.active:
                await self._play()
        except ConsensusError as error:  # includes an unknown outcome; the state tells what was played
            log.debug("could not play the recording", extra=fields(why=error))
            await trio.sleep(RETRY_S)
        except (BadFile, Stuck) as error:
            if str(error) != self.problem:
                log.warning("the playback of recorded market data cannot continue: %s", error)
            self.problem = str(error)
            self._pacer.forget()
            request_id = playback.request_id
            with trio.move_on_after(REJECTED_RETRY_S if isinstance(error, Stuck) else PROBLEM_RETRY_S):
                while playback.active and playback.request_id == request_id:
                    await self.changed()

    async def _play(self) -> None:
        """Propose the recording's next commands to the Raft log, or wait until the playback may have changed."""
        machine, playback = self._machine, self._machine.playback
        digest = playback.recording
        if self._manifest is None or self._manifest[0] != digest:
            self._manifest = digest, await self._files.load(digest, Manifest)
            self._pacer.forget()
            return  # the state may have changed meanwhile
        manifest = self._manifest[1]
        index = bisect_right(manifest.parts, playback.position_ns, key=lambda part: part.last_ns)
        part = manifest.parts[index].digest if index < len(manifest.parts) else ""
        if self._part[0] != part:
            self._part = part, await self._files.load(part, list[Moment]) if part else []
        elif machine.settlements.running is not None or 0 < sessions.due_ns(machine) <= machine.time_ns:
            await self._sleep(POLL_S)
        elif listings := schedule.listings(machine, manifest):
            await self._propose(listings)
        elif self._prepared != digest:
            await self._prepare(manifest)
            self._prepared = digest
        elif not playback.running:
            self._pacer.forget()
            self.problem = ""
            await self._sleep(POLL_S)
        elif not (playback.recorded_time or schedule.is_open(machine)):
            self._pacer.forget()
            self.problem = "waiting for the instruments to open"
            await self._sleep(POLL_S)
        elif playback.recorded_time and schedule.is_halted(machine):
            self._pacer.forget()
            self.problem = "the instruments are suspended, closed or in an auction; resume them or the paused class"
            await self._sleep(POLL_S)
        elif (wait_s := self._overnight_s()) > 0:
            self._pacer.forget()
            await self._sleep(wait_s)
        else:
            commands = schedule.next_commands(machine, manifest, self._part[1], settles_early=True)
            await self._advance(commands)

    def _overnight_s(self) -> float:
        """Return the seconds left of the pause after a settlement. A step and the highest speed have none."""
        machine, speed = self._machine, self._speed()
        if self._day not in (0, machine.trading_day) and speed and machine.playback.recorded_time:
            self._resumes_at = trio.current_time() + min(OVERNIGHT_S, OVERNIGHT_RECORDED_S * SPEED_SCALE / speed)
        self._day = machine.trading_day
        return self._resumes_at - trio.current_time() if speed else 0.0

    async def _prepare(self, manifest: Manifest) -> None:
        """Set the playback speed that `qaexchange up` asked for, and import the bars and ticks that precede the
        recording. Repeating the import is harmless, unless an administrator has removed it.
        """
        playback = self._machine.playback
        if (pace := opening.requested_pace(self._data_dir)) is not None:
            if playback.paused and self._is_between_lessons():
                pace = replace(pace, paused=1)  # resuming the class resumes the recording
            await self._propose([pace])
            opening.forget_pace(self._data_dir)
        for digest in manifest.history if playback.position_ns <= playback.start_ns else ():
            try:
                commands = [decode_command(raw) for raw in await self._files.load(digest, list[bytes])]
            except CodecError as error:
                raise BadFile(f"file {digest}: {error}") from None
            removed = {name for name, known in self._machine.imports.contracts.items() if known.removals}
            imports: list[Any] = [command for command in commands if type(command).__name__ in IMPORTS]
            await self._propose([command for command in imports if command.instrument_id not in removed])

    def _is_between_lessons(self) -> bool:
        """Return True if a paused contest halts the market, and no other contest is open."""
        contests = self._machine.contests.by_id.values()
        if any(contest.status == Status.OPEN for contest in contests):
            return False
        return any(contest.halts_market for contest in contests)

    async def _advance(self, commands: Iterator[Command]) -> None:
        playback, first = self._machine.playback, next(commands, None)
        if first is None:
            raise BadFile("the files of the recording do not match its manifest")
        if not isinstance(first, PlayMoment) or first.skips:
            self._pacer.reset()
            await self._propose([first, *commands])
            return
        speed = self._speed()
        if (wait_s := self._pacer.wait_s(first, speed)) > 0:
            await self._sleep(wait_s)
            return
        due = [first]
        # Each snapshot gets its own log entry in a step, for its own tick, and in a contest, for `finish_due_work`.
        if not (playback.until_ns or contest_market.has_private_round(self._machine)):
            for command in commands:
                if not isinstance(command, PlayMoment) or self._pacer.wait_s(command, speed) > 0:
                    break
                due.append(command)
        await self._propose(due)
        self._pacer.played(due[-1].time_ns - first.after_ns)

    async def _sleep(self, seconds: float) -> None:
        """Sleep for `seconds`, but wake early if the playback's speed or position changes, or the trading session
        does.
        """
        playback = self._machine.playback
        with trio.move_on_after(seconds):
            seen = self._inputs()
            while playback.active and self._inputs() == seen:
                await self.changed()

    def _inputs(self) -> tuple[object, ...]:
        machine, playback = self._machine, self._machine.playback
        pace = playback.recording, playback.position_ns, playback.speed, playback.paused, playback.until_ns
        return *pace, machine.trading_day, sessions.due_ns(machine)

    async def _propose(self, commands: Sequence[Command]) -> None:
        """Submit commands to the Raft log and wait for their results. Raises ConsensusError, or Stuck if the exchange
        rejects one with an error that is not temporary.
        """
        if not commands:
            return
        receipts = await self._replica.submit([encode_command(command) for command in commands])
        for command, receipt in zip(commands, receipts, strict=True):
            event = receipt.result[0]
            if isinstance(event, CommandRejected):
                if event.code not in TRANSIENT:
                    raise Stuck(f"{type(command).__name__} was rejected: {english(event.detail)}")
                await self._sleep(RETRY_S)
                return
        self.problem = ""
