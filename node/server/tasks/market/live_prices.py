"""The leader's side of live prices. It proposes a source's snapshots, and withdraws them when the source falls silent.

A new leader learns what is followed from the state, and from the source's next request. The state also
holds the alarm, as an announcement.

Silence is judged for each source, so that one source's ticks do not hide the death of another. The contracts that a
request names together belong to one source, and so do all those that no request has named.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import date
from typing import Final

import trio
from msgspec.structs import replace

from api.base.schemas.live import SILENCE_S, PlayLive
from consensus.errors import ConsensusError
from consensus.loop.ticks import next_tick
from node.exchange import rejects
from node.exchange.codec import encode_command
from node.exchange.codes import AUCTION_NO_CANCEL, AUCTION_ORDER, CONTINUOUS
from node.exchange.commands import Command, PlaySnapshot, PublishAnnouncement, SetLive, WithdrawAnnouncement
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import ENDED
from node.exchange.events import CommandRejected, Event
from node.exchange.machine import Machine
from node.exchange.markets.live_prices import INSTRUMENTS_MAX
from node.exchange.markets.snapshot_orders import is_auction_result, next_number
from node.exchange.markets.sources import Source, source_of
from node.exchange.trading_day.calendar import SECOND_NS
from node.exchange.types import AnnouncementKind, AnnouncementPriority
from node.host.runtime.clock import Clock
from node.host.runtime.logs import fields
from node.prices.generator.market import is_quoted
from node.prices.live import day_terms
from node.prices.live.holidays import Holidays
from node.prices.live.hours import real_hours, trading_day, within
from node.prices.playback.contracts import Configured
from node.recordings.contracts import Hours
from node.server.tasks.market.advance_clock import Proposer
from node.server.tasks.market.contest_work import finish_due_work
from node.views.messages.render import english
from qaexchange.bodies.admin.live import LiveSnapshot

log = logging.getLogger(__name__)

POLL_S: Final = 1.0
CONTEST_WAIT_S: Final = 4.0  # less than the timeout of a source's request
TITLE: Final = "实时行情中断 Live prices have stopped"
TEXT: Final = (
    "行情源没有数据，其报价已撤回。委托和持仓不变，可以撤单。行情恢复后报价自动恢复。\n"
    "The feed is silent, so its quotes have been withdrawn. Your orders and positions stay, and you can cancel orders. "
    "The quotes return with the feed."
)


@dataclass(eq=False)
class _Feed:
    """One source of live prices."""

    silence_s: int = SILENCE_S


class LivePrices:
    """Implements `api.base.ports.LivePort`. Keep `run` running in a task."""

    def __init__(
        self,
        replica: Proposer,
        machine: Machine,
        clock: Clock,
        configured: Configured = (),
        holidays: frozenset[date] = frozenset(),
    ) -> None:
        """`holidays` are those of `cluster.toml`."""
        self._replica = replica
        self._machine = machine
        self._clock = clock
        self._configured = configured
        self._holidays = Holidays(machine, holidays)
        self._heard_ns: dict[str, int] = {}  # the followed contracts, with the time of their last snapshot
        self._withdrawn: dict[str, tuple[int, int]] = {}  # a withdrawal's number, and the index of the snapshot before
        self._quiet_ns: dict[str, int] = {}  # by followed contract: since when it has had no snapshot in trading hours
        self._feeds: dict[str, _Feed] = {}  # by named contract
        self._unnamed = _Feed()
        self._lost: set[str] = set()  # the contracts of the sources that have fallen silent
        self._any_time = False
        self._has_adopted = False  # it has looked for the quotes that an earlier leader played
        self._has_told = False  # of this silence
        self._was_alarmed = False  # at the last check

    @property
    def is_following(self) -> bool:
        return bool(self._heard_ns) and not self._machine.generator.running

    def is_silent(self) -> bool:
        return bool(self._alarms())

    def holidays(self) -> dict[str, list[date]]:
        return self._holidays.around(self._clock.wall_ns())

    def expects_quotes(self, name: str) -> bool:
        """Return False if a feed follows a contract whose real market is closed now."""
        is_live = source_of(self._machine, self._machine.instruments[name]) is Source.LIVE
        return not is_live or self._really_trades(name, self._clock.wall_ns())

    async def play(self, request: PlayLive, by: str) -> dict[str, str]:
        await finish_due_work(self._replica, self._machine, self._clock, CONTEST_WAIT_S)
        machine, now_ns = self._machine, self._clock.wall_ns()
        self._unnamed.silence_s = request.silence_s
        self._any_time = request.any_time
        self._follow(request.instruments)
        feed = _Feed(request.silence_s)
        self._feeds |= {name: feed for name in request.instruments if name in self._heard_ns}
        skipped = dict.fromkeys((one.instrument_id for one in request.snapshots), "")
        day = machine.trading_day
        if request.trading_day.replace("-", "") != str(day) or machine.settlements.running is not None:
            return skipped
        skipped |= {one.instrument_id: self._obstacle(one) for one in request.snapshots}
        snapshots = [one for one in request.snapshots if not skipped[one.instrument_id]]
        await self._submit(day_terms.listings(machine, snapshots, self._configured, self._holidays.of, by))
        if not request.any_time:
            commands = day_terms.corrections(machine, snapshots, by)
            await self._submit(commands[:-1])
            await self._submit(commands[-1:])
        await self._submit(day_terms.reference_prices(machine, snapshots, by))
        await self._submit(day_terms.limits(machine, snapshots, by))
        if machine.trading_day != day:
            return skipped
        plays: list[PlaySnapshot] = []
        earlier: list[Command] = []
        alive: set[_Feed] = set()
        for one in snapshots:
            if (instrument := machine.instruments.get(one.instrument_id)) is None:
                skipped[one.instrument_id] = "the exchange cannot list it; add it with `qaexchange market create`"
                continue
            self._heard_ns[one.instrument_id] = self._quiet_ns[one.instrument_id] = now_ns
            alive.add(self._feed_of(one.instrument_id))
            command = self._command(instrument, one, request.after_index)
            if instrument.phase == CONTINUOUS or is_auction_result(instrument, replace(command, trades=one.trades)):
                plays.append(command)
                earlier += day_terms.missed_trades(instrument, one)
        awaited = (name for name in self._lost if machine.instruments[name].status not in ENDED)
        self._lost = {name for name in awaited if self._feed_of(name) not in alive}
        if alive and not self._lost:
            self._has_told = False
        named = [name for name in request.instruments if self._was_played_and_is_free(name)]
        others = self._live_changes([*(one.instrument_id for one in plays), *named], is_live=True)
        others += day_terms.settlement_prices(machine, request.settlements, by)
        has_resumed = bool(plays) and not self._lost
        if has_resumed and (alarms := self._alarms()):
            log.info("live prices have resumed")
            others += map(WithdrawAnnouncement, alarms)
        try:
            reasons = await self._submit([*earlier, *plays, *others])
        finally:
            if has_resumed:  # no administrator has withdrawn that alarm
                self._was_alarmed = False
        for command, reason in zip(plays, reasons[len(earlier) :], strict=False):
            if reason:
                skipped[command.instrument_id] = reason
            else:
                del skipped[command.instrument_id]
        return skipped

    async def stop(self, instrument_ids: Sequence[str]) -> None:
        names = list(dict.fromkeys(name for name in instrument_ids if name in self._machine.instruments))
        await self._submit([*self._withdrawals(names), *self._live_changes(names, is_live=False)])
        self._forget(names)
        others = (self._machine.instruments.get(name) for name in self._heard_ns)
        if not any(one is not None and is_quoted(one) for one in others):  # a living source names its own again
            await self._leave([*self._heard_ns])

    async def _leave(self, names: list[str]) -> None:
        """Stop waiting for the snapshots of these contracts, and end the alarm."""
        ended = self._live_changes(names, is_live=False)
        await self._submit([*ended, *map(WithdrawAnnouncement, self._alarms())])
        self._forget(names)
        self._has_told = self._was_alarmed = False

    def _forget(self, names: Iterable[str]) -> None:
        for name in names:
            self._heard_ns.pop(name, None)
            self._quiet_ns.pop(name, None)
            self._feeds.pop(name, None)
            self._lost.discard(name)

    def _feed_of(self, name: str) -> _Feed:
        return self._feeds.get(name, self._unnamed)

    async def run(self) -> None:
        """Watch for silence whenever this node is the leader, until cancelled."""
        while True:
            await trio.sleep_until(next_tick(POLL_S))
            try:
                await self.check()
            except ConsensusError as error:
                log.debug("could not withdraw the live quotes", extra=fields(why=error))

    async def check(self) -> None:
        """Withdraw the quotes that have gone stale, and tell the users if the feed is lost. Raises ConsensusError."""
        machine, now_ns = self._machine, self._clock.wall_ns()
        if not self._replica.leads() or machine.generator.running:
            self._forget([*self._heard_ns])
            self._has_adopted = self._has_told = self._was_alarmed = False
            return
        if not self._has_adopted and self._replica.status().can_commit:
            self._has_adopted = True
            self._follow(name for name, one in machine.instruments.items() if self._was_followed(one))
        if not self._heard_ns or machine.settlements.running is not None:
            return
        if self._was_alarmed and not self._alarms():
            log.info("the alarm was withdrawn, so stops and liquidations no longer wait for live prices")
            await self._leave(sorted(self._lost or self._heard_ns))
            return
        self._was_alarmed = self.is_silent()
        await self._submit([*self._holiday_prices(), *self._first_auctions()])
        followed: dict[_Feed, list[str]] = {}
        for name in self._heard_ns:
            followed.setdefault(self._feed_of(name), []).append(name)
        commands: list[Command] = []
        is_any_silent = False
        for feed, names in followed.items():
            stale, is_silent = self._find_stale(names, now_ns, now_ns - feed.silence_s * SECOND_NS)
            commands += self._withdrawals(stale)
            if is_silent:
                is_any_silent = True
                if self._lost.isdisjoint(names):
                    text = "no live prices for %d s; see docs/alerts.md#exchangelivepricessilent"
                    log.warning(text, feed.silence_s, extra=fields(contracts=len(names), first=names[0]))
                self._lost.update(names)
        if is_any_silent and not (self._has_told or self._alarms()):
            commands.append(
                PublishAnnouncement(TITLE, TEXT, int(AnnouncementKind.TRADING), int(AnnouncementPriority.URGENT))
            )
        await self._submit(commands)
        if is_any_silent:
            self._has_told = bool(self._lost)
            self._was_alarmed = self.is_silent()

    def _find_stale(self, names: list[str], now_ns: int, since_ns: int) -> tuple[list[str], bool]:
        """Return those of one source's contracts whose quotes must go, and whether the source has fallen silent."""
        open_names = [name for name in names if self._is_open(name)]
        closed = [name for name in open_names if not self._really_trades(name, now_ns)]
        if len(closed) == len(open_names):
            self._quiet_ns |= dict.fromkeys(names, now_ns)
        if any(self._quiet_ns[name] > since_ns for name in names):
            return [name for name in closed if self._heard_ns[name] <= since_ns], False
        return open_names, True

    def _first_auctions(self) -> list[Command]:
        """Make the auctions of followed contracts that have never had a snapshot wait for the feed too."""
        machine, names = self._machine, []
        for name in self._heard_ns if machine.rules.bounds_prices else ():
            instrument = machine.instruments[name]
            is_collecting = AUCTION_ORDER <= instrument.phase <= AUCTION_NO_CANCEL
            if is_collecting and instrument.played is None and not machine.playback.plays(name):
                self._withdrawn[name] = 1, 0
                names.append(name)
        return [*(PlaySnapshot(name, 1, [], [], []) for name in names), *self._live_changes(names, is_live=True)]

    def _holiday_prices(self) -> list[Command]:
        """Keep the previous settlement prices through a trading day on which the real market is closed."""
        machine, prices = self._machine, []
        if self._any_time:
            return []
        for name in self._heard_ns:
            instrument, hours = machine.instruments[name], self._real_hours(name, machine.trading_day)
            is_holiday = hours is not None and not hours.trading
            if is_holiday and not (instrument.settlement_ticks or instrument.market_volume):
                prices.append((name, instrument.pre_settlement_ticks))
        return day_terms.settlement_prices(machine, prices, "")

    def _obstacle(self, snapshot: LiveSnapshot) -> str:
        instrument = self._machine.instruments.get(snapshot.instrument_id)
        if instrument is not None and snapshot.tick_units not in (0, instrument.tick_units):
            return "its tick size has changed"
        return "a recording plays on it" if self._machine.playback.plays(snapshot.instrument_id) else ""

    def _follow(self, names: Iterable[str]) -> None:
        now_ns = self._clock.wall_ns()
        for name in names:
            if name in self._machine.instruments:
                self._heard_ns.setdefault(name, now_ns)
                self._quiet_ns.setdefault(name, now_ns)

    def _was_followed(self, instrument: Instrument) -> bool:
        """Return True if an earlier leader played a feed in a contract. Below rules level 10, only quotes show it."""
        if source_of(self._machine, instrument) is Source.LIVE:
            return instrument.status not in ENDED
        played = instrument.played
        if played is None or played.generated or instrument.instrument_id in self._machine.playback.instruments:
            return False
        return is_quoted(instrument)

    def _was_played_and_is_free(self, name: str) -> bool:
        instrument = self._machine.instruments.get(name)
        return instrument is not None and instrument.played is not None and not self._machine.playback.plays(name)

    def _is_open(self, name: str) -> bool:
        instrument = self._machine.instruments.get(name)
        return instrument is not None and instrument.phase == CONTINUOUS and not self._machine.playback.plays(name)

    def _really_trades(self, name: str, now_ns: int) -> bool:
        hours = None if self._any_time else self._real_hours(name, trading_day(now_ns))
        return hours is None or within(hours.trading, now_ns)

    def _real_hours(self, name: str, day: int) -> Hours | None:
        return real_hours(name, day, self._holidays.of(name.partition(".")[0]))

    def _command(self, instrument: Instrument, one: LiveSnapshot, after_index: int) -> PlaySnapshot:
        number, played = next_number(self._machine, one.instrument_id), instrument.played
        withdrawal, index = self._withdrawn.get(one.instrument_id, (0, 0))
        if played is not None and (played.number != withdrawal or is_quoted(instrument)):
            index = played.index
        trades = [] if index > after_index else one.trades  # an earlier copy of the request has been played
        return PlaySnapshot(
            one.instrument_id, number, one.bids, one.asks, trades, one.open_interest, one.depth, one.filler_lots
        )

    def _live_changes(self, names: Iterable[str], *, is_live: bool) -> list[Command]:
        """Return the commands that tell the state whether a feed follows these contracts, where it does not know."""
        machine, changed = self._machine, []
        for name in names if machine.rules.reopens_at_market else ():
            played = machine.instruments[name].played
            if is_live != (played is not None and played.is_live):
                changed.append(name)
        starts = range(0, len(changed), INSTRUMENTS_MAX)
        return [SetLive(changed[start : start + INSTRUMENTS_MAX], is_live) for start in starts]

    def _withdrawals(self, names: Iterable[str]) -> list[Command]:
        """Return an empty snapshot for each of these contracts that has quotes."""
        commands: list[Command] = []
        for name in names:
            instrument = self._machine.instruments[name]
            if (played := instrument.played) is not None and is_quoted(instrument):
                self._withdrawn[name] = played.number + 1, played.index
                commands.append(PlaySnapshot(name, played.number + 1, [], [], [], played.open_interest))
        return commands

    def _alarms(self) -> list[int]:
        announcements = self._machine.announcements.items()
        return [number for number, one in announcements if one.title == TITLE and not (one.author or one.withdrawn_ns)]

    async def _submit(self, commands: Sequence[Command]) -> list[str]:
        """Return the reason for each command's rejection, or an empty string. Raises ConsensusError."""
        receipts = await self._replica.submit([encode_command(command) for command in commands]) if commands else []
        return [_reason(one.result[0]) for one in receipts]


def _reason(event: Event) -> str:
    """A snapshot is out of order if an earlier copy of its request has been played, so that counts as success."""
    if isinstance(event, CommandRejected) and event.code != rejects.SNAPSHOT_OUT_OF_ORDER.code:
        return english(event.detail)
    return ""
