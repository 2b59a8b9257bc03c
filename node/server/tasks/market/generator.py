"""Leader task that simulates market activity. It proposes snapshots of simulated quotes and trades, and imports
a synthetic price history for new contracts: the open day before the first snapshot, and earlier days after it.

Most contracts of `[products]` are unused, and have old quotes or none. The task quotes such a contract just before an
order for it enters the log, and when a client reads it. It generates its history when a client asks for a chart.

All settings are in the replicated state, so a new leader continues where the old one stopped. Each snapshot carries its
instrument's next sequence number, so a snapshot with an unknown outcome cannot be applied twice.
"""

from __future__ import annotations

import logging
import re
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from typing import Final, Protocol

import trio
from msgspec import msgpack
from msgspec.structs import astuple, replace

from api.base.errors import ApiError
from consensus.errors import ConsensusError
from consensus.flow_control.group_commit import Done
from consensus.loop.ticks import next_tick
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import (
    AttachBracket,
    Command,
    ForceLiquidate,
    ModifyConditional,
    ModifyConditionalOnce,
    ModifyOrder,
    PlaceConditional,
    PlaceOrder,
    PlayGeneratedSnapshot,
    PlaySnapshot,
    ReplaceFixOrder,
    RollMainContracts,
    SetGenerator,
)
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import ENDED
from node.exchange.events import CommandRejected
from node.exchange.machine import Machine
from node.exchange.markets import generator, pauses, snapshot_orders
from node.exchange.markets.live_prices import has_real_prices
from node.exchange.rejects import GENERATOR_REFUSED, SETTLEMENT_IN_PROGRESS
from node.host.config.schema import DemoConfig
from node.host.runtime.clock import Clock
from node.host.runtime.logs import fields
from node.prices.generator import backfill
from node.prices.generator.market import GeneratedMarket, has_quotes, is_quoted
from node.prices.generator.months import Listing, Months, StandingCounts, overdue_rolls
from node.prices.generator.profile import STEP_NS, draw_seed
from node.server.tasks.market.advance_clock import Proposer
from node.server.tasks.market.contest_work import finish_due_work
from node.views.messages.render import english
from node.views.quotes import TRAILING_CADENCE_NS

log = logging.getLogger(__name__)

STEP_S: Final = STEP_NS / 1e9
TICK_WAIT_NS: Final = STEP_NS // 5  # a postponed tick may wait this long for a step
HISTORIES_PER_STEP: Final = 3  # contracts whose earlier days are imported between two snapshots
ENTRY_SNAPSHOTS: Final = 100  # a step with more continues in another entry
SLICE_S: Final = 0.005  # of work on a history, and of the pause after it
READ_S: Final = 60.0  # a contract counts as followed for this long after a request for its quotes
WAIT_S: Final = 2.0  # the longest that such a request waits for them
CHART_WAIT_S: Final = 10.0  # the longest that a request for a chart waits behind the histories of others
WITHDRAWALS_MAX: Final = 200  # per step
ORDER_BYTES_MAX: Final = 1_024  # a longer command is no order
# Finds the contract codes in encoded commands, which is many times faster than decoding them.
_CODE: Final = re.compile(rb"\.([A-Za-z]{1,2}\d{3,4})")
# The commands that can cause a trade in a contract that they need not name. A command's tag follows its first byte.
INDIRECT: Final = (
    ModifyOrder,
    ReplaceFixOrder,
    ModifyConditional,
    ModifyConditionalOnce,
    AttachBracket,
    ForceLiquidate,
)
_INDIRECT_TAGS: Final = tuple(msgpack.encode(kind.__struct_config__.tag) for kind in INDIRECT)


class Replica(Proposer, Protocol):
    def propose(self, commands: Sequence[bytes], done: Done, *, timeout_s: float | None = None) -> None: ...


def demo_settings(demo: DemoConfig, *, classroom: bool, has_seed: bool = True) -> DemoConfig:
    """Return the settings with which `qaexchange up` starts simulating market prices.

    The seed is drawn unless `cluster.toml` has one. A classroom also replaces the 7 that earlier releases wrote there,
    because a student could run the same simulation at home and know future prices.
    """
    if not has_seed or (classroom and demo.seed == DemoConfig().seed):
        return replace(demo, seed=draw_seed())
    return demo


class MarketGenerator:
    """The task that submits the simulated market's quotes and trades to Raft. It runs on every node but acts only on
    the leader.
    """

    def __init__(
        self,
        replica: Replica,
        machine: Machine,
        clock: Clock,
        can_play: Callable[[], bool],
        demo: DemoConfig,
        demo_run: Callable[[], str],
        subscribed: Callable[[], Collection[str]] = tuple,
        standing_counts: StandingCounts | None = None,
        first_bar_ns: Callable[[str], Awaitable[int | None]] | None = None,
        is_kept: Callable[[], bool] = bool,
    ) -> None:
        """Create the task that runs the simulated market.

        * `clock` gives the timestamp of the next log entry.
        * `can_play` returns False before the bootstrap is complete, and while the disk is full.
        * `demo_run` returns the id of the `qaexchange up` process that requested the simulation, or "" if none did.
        * `subscribed` returns the ids of the instruments whose market data has subscribers.
        * `standing_counts` is described at `node.prices.generator.months.Listing`.
        * `first_bar_ns` returns the start of a contract's first real bar, or raises ApiError.
        * `is_kept` returns True while `qaexchange up` wants a running simulation to go on, as during its start.
        """
        self._replica = replica
        self._machine = machine
        self._clock = clock
        self._can_play = can_play
        self._demo = demo
        self._demo_run = demo_run
        self._subscribed = subscribed
        self._standing_counts = standing_counts
        self._first_bar_ns = first_bar_ns
        self._is_kept = is_kept
        self._market: GeneratedMarket | None = None
        self._stopped_listing = Listing(standing_counts)  # for the charts of a stopped market
        self._read: dict[str, float] = {}  # until when each instrument counts as followed, on trio's clock
        self._applied = trio.Event()  # set and replaced whenever snapshots have an outcome
        self._charts = trio.Lock()
        self._backfilled: set[str] = set()  # instruments whose history this node has proposed
        self._histories: list[backfill.Backfill] = []  # those whose earlier days it has yet to propose
        self._overruled = ""  # id of a `qaexchange up` run that found the generator already started by an administrator
        self._rolled: object = None  # the listing whose main contracts have been checked
        self._logged = ""  # the last rejection
        self._step_at = inf  # when the running or next step is due, on trio's clock
        self._tickless_index = 0  # the last entry after which no tick was postponed
        self._changed_ns = 0  # no postponed tick has an earlier change

    async def run(self) -> None:
        """Submit simulated quotes and trades whenever this node is the leader, until cancelled."""
        due = next_tick(STEP_S) - STEP_S
        while True:
            due = max(due + STEP_S, trio.current_time() + STEP_S / 10)  # never catch up in a burst
            self._step_at = due
            await trio.sleep_until(due)
            try:
                await self.step()
            except ConsensusError as error:
                log.debug("could not submit the generated market's commands", extra=fields(why=error))

    def tick_due_ns(self, due_ns: int) -> int:
        """Return when a postponed tick needs a log entry of its own.

        A step that follows soon records it too. The tick still comes within half a second of the change.
        """
        machine = self._machine
        if not due_ns:
            self._tickless_index = machine.index
        elif machine.index == self._tickless_index + 1:
            self._changed_ns = machine.time_ns
        if not due_ns or not machine.generator.running:
            return due_ns
        latest_ns = min(due_ns + TICK_WAIT_NS, self._changed_ns + TRAILING_CADENCE_NS)
        step_ns = self._clock.wall_ns() + (self._step_at - trio.current_time()) * 1e9
        return max(due_ns, latest_ns) if step_ns < latest_ns else due_ns

    async def step(self) -> None:
        """Submit the simulated market's commands that are due now, if this node is the leader. Raises
        ConsensusError.
        """
        machine, settings = self._machine, self._machine.generator
        if settings.running:
            await finish_due_work(self._replica, machine, self._clock)
        if not (self._replica.leads() and machine.rules.has_market):
            self._market = None
            return
        if machine.settlements.running is not None or not machine.trading_day:
            return
        if not (settings.running or self._demo_run() or self._withdrawals()):
            self._market = None
            return
        if not self._replica.status().can_commit:
            return
        can_play = self._can_play()
        if can_play:
            await self._follow_demo()
        if not settings.running:
            self._market = None
            if can_play or machine.rules.reopens_at_market:  # earlier levels do not mark a live feed's contracts
                await self._submit(self._withdrawals()[:WITHDRAWALS_MAX])
            return
        if not can_play:
            return
        market = self._current_market()
        market.refresh(machine)
        if (listing := market.listing.products) is not self._rolled:
            rolls = overdue_rolls(machine, market.listing)
            if await self._submit([RollMainContracts(rolls)] if rolls else []):
                self._rolled = listing
        if not self._histories:
            histories = backfill.due(machine, self._clock.wall_ns(), self._backfilled, market.listing)
            self._histories = histories
            try:
                for history in histories:
                    await self._submit(history.today_commands())
            except ConsensusError:
                self._histories = []
                raise
        now = trio.current_time()
        self._read = {name: until for name, until in self._read.items() if until > now}
        for instruments in _entries(market.advance(machine, self._clock.wall_ns(), {*self._subscribed(), *self._read})):
            if self._playing() is not market:
                return
            snapshots = self._snapshots(market, instruments)
            market.unapplied.update(one.instrument_id for one in snapshots)
            try:
                await self._submit(snapshots)
            finally:
                self._resolved(market, snapshots)
        for _ in range(HISTORIES_PER_STEP):
            if not self._histories:
                return
            history = self._histories[0]  # a request for a chart may have changed the order
            if not await self._submit(await _in_slices(history)):
                return
            self._backfilled.add(history.contract.instrument_id)
            self._histories = [other for other in self._histories if other is not history]

    def before_proposal(self, commands: Sequence[bytes]) -> None:
        """Quote the contracts in which these commands can cause a trade, unless their quotes are current.
        The replica calls this before it queues any commands.
        """
        market = self._market or self._playing()
        if market is None:
            return
        named = {code: market.listing.trading.get(code) for code in dict.fromkeys(_CODE.findall(b"".join(commands)))}
        ordered = _ordered({code: one for code, one in named.items() if one and self._is_stale(market, one)}, commands)
        for raw in commands:
            if raw.startswith(_INDIRECT_TAGS, 1):
                affected = _affected(self._machine, decode_command(raw))
                ordered += [instrument for instrument in affected if self._is_stale(market, instrument)]
        if ordered:
            self._wake(*ordered)

    def _is_stale(self, market: GeneratedMarket, instrument: Instrument) -> bool:
        return market.lags_family(instrument) or not market.is_current(self._machine, instrument)

    async def prepare_quotes(self, *instrument_ids: str) -> None:
        """Note that a client reads some contracts' quotes, and wait briefly if they must be made first."""
        market, machine = self._market or self._playing(), self._machine
        if market is None:
            return
        self._read |= dict.fromkeys(instrument_ids, trio.current_time() + READ_S)
        named = (machine.instruments[name] for name in instrument_ids)
        instruments = [one for one in named if market.listing.on_demand.get(one.code.encode()) is one]
        self._wake(*(one for one in instruments if not market.is_current(machine, one)))
        market.turns.note_quoted(one.instrument_id for one in instruments if one.instrument_id in market.unapplied)
        with trio.move_on_after(WAIT_S):
            if any(one.instrument_id in market.unapplied for one in instruments):
                await self._applied.wait()
            while any(one.instrument_id in market.unapplied and not has_quotes(one) for one in instruments):
                await self._applied.wait()

    async def prepare_chart(self, instrument_id: str) -> bool:
        """Generate the history of a contract of `[products]`, unless it has one, or wait for a history that is queued.
        Return False if the node is too busy, is settling, or has lost its leadership.
        """
        machine = self._machine
        if self._is_queued(instrument_id):
            await self._wait_for_history(instrument_id)
        if machine.imports.has(instrument_id) or not machine.generator.history_days:
            return True
        if machine.settlements.running is not None:
            return self._charted_months(instrument_id, self._market) is None
        if self._requested(instrument_id) is None:
            return True
        await self.prepare_quotes(instrument_id)
        with trio.move_on_after(CHART_WAIT_S), suppress(ConsensusError, ApiError):
            async with self._charts:
                first_bar_ns = await self._first_bar_ns(instrument_id) if self._first_bar_ns else None
                if (history := self._requested(instrument_id, first_bar_ns)) is not None:
                    with trio.CancelScope(shield=True):  # half a history would never be completed
                        if not await self._submit(await _in_slices(history)):
                            return False
                    self._backfilled.add(instrument_id)
                return self._replica.leads() and machine.settlements.running is None
        return False

    def _is_queued(self, instrument_id: str) -> bool:
        """Return True if `step` is about to import a contract's earlier days."""
        is_listed = any(history.contract.instrument_id == instrument_id for history in self._histories)
        return is_listed and self._market is not None and self._can_play()

    async def _wait_for_history(self, instrument_id: str) -> None:
        """Move a queued history to the front, and wait for it. Stop before a client's default timeout ends."""
        self._histories = sorted(self._histories, key=lambda history: history.contract.instrument_id != instrument_id)
        with trio.move_on_after(CHART_WAIT_S / 2):
            while self._is_queued(instrument_id):  # noqa: ASYNC110 (no event tells of a full disk)
                await trio.sleep(STEP_S / 10)

    def _requested(self, instrument_id: str, first_bar_ns: int | None = None) -> backfill.Backfill | None:
        """Return the history that a request for a contract's chart must generate, if any."""
        machine, market = self._machine, self._playing()
        instrument = machine.instruments[instrument_id]
        months = self._charted_months(instrument_id, market)
        if months is None or machine.settlements.running is not None:
            return None
        is_ended_past_month = instrument.status in ENDED and backfill.is_past_month(machine, instrument)
        if not (instrument in months.listed or is_ended_past_month):
            return None
        if instrument_id in self._backfilled or machine.imports.has(instrument_id):
            return None
        if market and any(history.contract.instrument_id == instrument_id for history in self._histories):
            return None
        start = market.starts.get(instrument_id) if market else None
        return backfill.requested(machine, months, instrument, self._clock.wall_ns(), start, first_bar_ns)

    def _charted_months(self, instrument_id: str, market: GeneratedMarket | None) -> Months | None:
        """Return a contract's product, if a chart gives its months their history. `market` is the running one."""
        if market is not None:
            listing = market.listing
        elif self._is_stopped_demo():
            listing = self._stopped_listing
            listing.refresh(self._machine)
        else:
            return None
        months = listing.products.get(generator.product_of(self._machine.instruments[instrument_id]))
        return months if months and months.on_demand else None

    def _is_stopped_demo(self) -> bool:
        """Return True if an administrator has stopped the market of `qaexchange up`, and nothing has replaced it.

        A chart then still gets its history, which would otherwise come later and move the ids of its bars. On any other
        exchange, generated bars would take the days for which real ones may be imported.
        """
        machine, playback = self._machine, self._machine.playback
        if machine.generator.running or not (machine.trading_day and self._demo_run()):
            return False
        if playback.recorded_time or any(map(playback.plays, playback.instruments)) or has_real_prices(machine):
            return False
        return self._replica.leads() and self._can_play()

    def _playing(self) -> GeneratedMarket | None:
        """Return the generated market, if this node may propose its snapshots now."""
        machine = self._machine
        if not (machine.generator.running and machine.trading_day and machine.settlements.running is None):
            return None
        if not (self._replica.leads() and self._can_play()):
            return None
        market = self._current_market()
        market.refresh(machine)
        return market

    def _current_market(self) -> GeneratedMarket:
        seed = self._machine.generator.seed
        if self._market is None or self._market.seed != seed:
            self._market, self._histories = GeneratedMarket(seed, self._standing_counts), []
        return self._market

    def _wake(self, *instruments: Instrument) -> None:
        """Propose contracts' snapshots now. The log keeps them ahead of all later commands."""
        market = self._playing() if instruments else None
        if market is None or not (snapshots := self._snapshots(market, instruments)):
            return
        market.unapplied.update(one.instrument_id for one in snapshots)
        try:
            self._replica.propose(list(map(encode_command, snapshots)), partial(self._resolved, market, snapshots))
        except ConsensusError:
            self._resolved(market, snapshots)

    def _snapshots(self, market: GeneratedMarket, instruments: Sequence[Instrument]) -> Sequence[PlaySnapshot]:
        snapshots = market.wake(self._machine, instruments, self._clock.wall_ns())
        if not self._machine.rules.ends_generated_quotes:
            return snapshots
        return [PlayGeneratedSnapshot(*astuple(snapshot)) for snapshot in snapshots]

    def _resolved(self, market: GeneratedMarket, snapshots: Sequence[PlaySnapshot], _outcome: object = None) -> None:
        market.unapplied -= Counter(one.instrument_id for one in snapshots)
        self._applied.set()
        self._applied = trio.Event()

    async def _follow_demo(self) -> None:
        """Start the simulated market when a `qaexchange up` process asks for it (once per process), and stop it when
        that process exits.
        """
        settings, run = self._machine.generator, self._demo_run()
        if settings.running and not settings.is_demo:  # an administrator started it, and may also stop it
            self._overruled = run
        elif run not in ("", settings.demo_run, self._overruled) and not self._machine.playback.recorded_time:
            if has_real_prices(self._machine):
                self._overruled = run
            else:
                await self._submit([SetGenerator(True, self._demo.seed, self._demo.history_days, run)])
        elif settings.running and not run and not (self._machine.rules.bounds_prices and self._is_kept()):
            await self._submit([SetGenerator(False)])

    def _withdrawals(self) -> list[PlaySnapshot]:
        """Return the commands that remove the simulated market's orders from the order books. Each is an empty market
        snapshot. A contract that a live feed follows is left to that feed.
        """
        machine = self._machine
        return [
            PlaySnapshot(name, snapshot_orders.next_number(machine, name), [], [], [], played.open_interest)
            for name, instrument in machine.instruments.items()
            if (played := instrument.played) is not None
            and played.generated
            and not played.is_live
            and is_quoted(instrument)
            and not machine.playback.plays(name)
        ]

    async def _submit(self, commands: Sequence[Command]) -> bool:
        """Return False if a settlement began before the commands were applied, so that they must be sent again."""
        if not commands:
            return True
        for receipt in await self._replica.submit([encode_command(command) for command in commands]):
            event = receipt.result[0]
            if isinstance(event, CommandRejected) and event.code == SETTLEMENT_IN_PROGRESS.code:
                return False
            if isinstance(event, CommandRejected) and event.code == GENERATOR_REFUSED.code:
                continue  # a stop has overtaken the snapshot
            if isinstance(event, CommandRejected) and (reason := english(event.detail)) != self._logged:
                self._logged = reason
                log.warning("a command of the market generator was rejected: %s", reason)
        return True


async def _in_slices(history: backfill.Backfill) -> list[Command]:
    """Generate a history between the node's other work.

    In a thread it would hold the GIL after each of the event loop's system calls, which cost a busy leader its term.
    """
    commands: list[Command] = []
    until = time.perf_counter() + SLICE_S
    for command in history.steps():
        commands += [] if command is None else [command]
        if time.perf_counter() > until:
            await trio.sleep(SLICE_S)
            until = time.perf_counter() + SLICE_S
    return commands


def _entries(products: Iterable[list[Instrument]]) -> Iterator[list[Instrument]]:
    """Yield the contracts to quote in each log entry. A product's months stay together."""
    entry: dict[Instrument, None] = {}
    for instruments in products:
        entry |= dict.fromkeys(instruments)
        if len(entry) >= ENTRY_SNAPSHOTS:
            yield list(entry)
            entry = {}
    if entry:
        yield list(entry)


def _ordered(by_code: dict[bytes, Instrument], commands: Sequence[bytes]) -> list[Instrument]:
    """Return the contracts of `by_code` in which the commands place an order, and remove them from it."""
    found: list[Instrument] = []
    for raw in commands if by_code else ():
        codes = by_code.keys() & _CODE.findall(raw) if len(raw) <= ORDER_BYTES_MAX else ()
        if codes and isinstance(decode_command(raw), (PlaceOrder, PlaceConditional)):
            found += map(by_code.pop, sorted(codes))
    return found


def _affected(machine: Machine, command: Command) -> list[Instrument]:
    """Return the contracts in which one of the `INDIRECT` commands can cause a trade."""
    account = machine.accounts.get(getattr(command, "account_id", ""))
    if account is None:
        return []
    match command:
        case ForceLiquidate():
            return [position.instrument for position in account.positions.values() if not position.empty]
        case ModifyConditional():
            conditional = account.conditionals.get(command.conditional_id)
            return [] if conditional is None else [conditional.instrument]
        case AttachBracket(order_id=0):
            instrument = machine.resolve(command.instrument_id)
            return [] if instrument is None else [instrument]
        case AttachBracket():
            order = account.live.get(command.order_id)
        case ModifyOrder():
            order = pauses.modified_order(machine, command)
        case _:
            return []
    return [] if order is None else [order.instrument]
