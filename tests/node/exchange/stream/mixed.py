"""A stream that mixes all features, restores snapshots in mid-run, and checks after every step that due work ends.

Run many seeds with `python -m tests.node.exchange.stream.mixed FIRST LAST [COMMANDS]`.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from unittest.mock import patch

import msgspec

from node.exchange import codec, commands, invariants
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from tests.node.exchange.driver import HOUR_NS, MONDAY_NS
from tests.node.exchange.stream import markets, protection, situations
from tests.node.exchange.stream.episodes import SCRIPTS, Abandoned, Episode, Steps
from tests.node.exchange.stream.likely import KINDS, likely_command
from tests.node.exchange.stream.orders import tradable
from tests.node.exchange.stream.runner import Stream, is_due

EPISODES = 3  # running at a time
DUE_COMMANDS_MAX = 300  # far more than the work of so small an exchange needs, even with `SMALL_BUDGETS`
YEAR_NS = 365 * 24 * HOUR_NS
ADVANCE = [codec.encode_command(commands.AdvanceClock())]
# Limits on the work of one command. None of these modules is compiled.
SMALL_BUDGETS = {
    "funds.unmatched.RETRIES_PER_SECOND": 1,
    "contracts.term_changes.STEPS_PER_COMMAND": 5,
    "trading_day.market_halt.STEPS_PER_COMMAND": 3,
    "trading_day.market_opening.STEPS_PER_COMMAND": 2,
    "admin.contest_progress.STEPS_PER_COMMAND": 3,
    "funds.debtor_orders.CANCELS_PER_COMMAND": 2,
    "funds.liquidation.CANCELS_PER_STEP": 2,
    "funds.liquidation.ORDERS_PER_STEP": 3,
    "funds.liquidation.STARTS_PER_COMMAND": 1,
    "funds.liquidation.STEPS_PER_COMMAND": 2,
    "funds.risk_monitor.WORK_PER_COMMAND": 30,
    "trading_day.sessions.STEPS_PER_COMMAND": 2,
    "trading_day.settlement.STEPS_PER_COMMAND": 20,
    "stops.triggers.ENDED_PER_COMMAND": 1,
    "stops.triggers.FIRED_PER_COMMAND": 1,
}


class EndlessWork(AssertionError):
    """The leader would propose AdvanceClock for ever, without any time passing."""


class MixedStream(Stream):
    """Interleaves random commands with episodes. `reached` counts the situations that it met.

    The exchange starts at rules level `level`, and stays there until `upgrade` is called. With `recorded`, its clock
    follows a recording.
    """

    def __init__(self, seed: int, *, wild: float = 0.03, level: int = NEWEST.level, recorded: bool = False) -> None:
        self.level, self.recorded = level, recorded
        self.reached: Counter[str] = Counter()
        self.ends_day = False  # set by an episode
        self._episodes: list[tuple[Steps, list[Event] | None]] = []  # each with the events of its last command
        super().__init__(seed, wild=wild)

    def end_a_key(self) -> None:
        """Draw commands that create and revoke API keys. By chance, a stream seldom revokes a key that exists."""
        for kind in (commands.CreateKey, commands.EndKey) * 20:
            self._entry([likely_command(self.rng, self.machine, kind)])

    def _begin(self) -> None:
        self._entry([commands.RaiseRules(level) for level in range(2, self.level + 1)])
        if self.recorded:
            self._entry([self._recording(MONDAY_NS - HOUR_NS)], time_ns=MONDAY_NS + YEAR_NS)
        super()._begin()

    def _step(self) -> None:
        rng = self.rng
        if self.ends_day:
            self.ends_day = False
            self._end_of_day()
        elif rng.random() < 0.65:
            self._continue_episode()
        elif self.recorded and rng.random() < 0.3:
            snapshot = markets.snapshot(rng, self.machine, tradable(rng, self.machine))
            self._play(self.machine.time_ns + rng.choice((5 * 10**8, 2 * 10**9)), [snapshot])
        else:
            super()._step()
        if rng.random() < 0.003:
            self.restore()
        self._check_due_work()

    def _continue_episode(self) -> None:
        if len(self._episodes) < EPISODES:
            self._episodes.append((self.rng.choice(SCRIPTS)(Episode(self)), None))
        steps, events = self._episodes.pop(self.rng.randrange(len(self._episodes)))
        try:
            command = steps.send(events)
        except StopIteration, Abandoned:
            return
        self._episodes.append((steps, self._entry([command])[0]))

    def _check_due_work(self) -> None:
        """Run the work that is due at once, and raise EndlessWork if it does not end.

        Sometimes a copy does the work, so that the next commands meet it unfinished.
        """
        if not is_due(self.machine):
            return
        copy = self._restored() if self.rng.random() < 0.05 else None
        machine = copy or self.machine
        for _ in range(DUE_COMMANDS_MAX):
            if copy is None:
                self._entry([commands.AdvanceClock()], time_ns=machine.real_ns + 1)
            else:
                copy.apply(copy.index + 1, copy.real_ns + 1, ADVANCE)
            if not is_due(machine):
                return
        raise EndlessWork(f"work is still due at entry {machine.index}")

    def restore(self) -> None:
        """Continue on a machine that is restored from a snapshot. `check` shows that this changes no result."""
        self.machine = self._restored()
        self.reached["a restore"] += 1

    def _restored(self) -> Machine:
        invariants.check(self.machine)
        chunks = list(self.machine.snapshot())
        restored = Machine.restore(chunks)
        invariants.check(restored)
        assert list(restored.snapshot()) == chunks
        return restored

    def check(self) -> None:
        """Check the invariants, and that a machine that was never restored computes the same from the log."""
        invariants.check(self.machine)
        replayed = Machine()
        for entry in self.log:
            replayed.apply(*entry)
        assert replayed.digest() == self.machine.digest()
        assert b"".join(replayed.snapshot()) == b"".join(self.machine.snapshot())

    def _recording(self, start_ns: int) -> commands.StartPlayback:
        return commands.StartPlayback("a", "ticks.csv", ["SHFE.cu2701"], start_ns, start_ns + YEAR_NS, True, 1_000)

    def _play(self, time_ns: int, snapshots: list[commands.PlaySnapshot]) -> None:
        """Move the recording's clock. A random command may have paused or stopped the recording."""
        playback = self.machine.playback
        if not playback.running or playback.until_ns:
            self._entry([self._recording(self.machine.time_ns + 10)])
        time_ns = max(time_ns, playback.position_ns + 1)
        self._entry([commands.PlayMoment(playback.recording, playback.position_ns, time_ns, snapshots)])

    def _skip_to(self, time_ns: int) -> None:
        if self.recorded:
            self._play(time_ns, [])
        else:
            super()._skip_to(time_ns)

    def _settlement_price(self, instrument: Instrument, away: int) -> int:
        price = super()._settlement_price(instrument, away)
        return min(max(price, instrument.lower_limit_ticks), instrument.upper_limit_ticks)

    def _draw(self) -> commands.Command:
        if self.rng.random() < 0.1:  # every type equally often, so that short runs have the rare ones too
            command = likely_command(self.rng, self.machine, self.rng.choice(KINDS))
        else:
            command = super()._draw()
        if isinstance(command, commands.RaiseRules) and command.level == self.machine.rules.level + 1:
            return commands.AdvanceClock()
        if isinstance(command, commands.PlaceOrder) and command.price_ticks and self.rng.random() < 0.03:
            instrument = self.machine.instruments.get(command.instrument_id)
            if instrument is not None:
                limit = self.rng.choice((instrument.lower_limit_ticks, instrument.upper_limit_ticks))
                return msgspec.structs.replace(command, price_ticks=limit)
        return command

    def _entry(self, batch: list[commands.Command], *, time_ns: int = 0) -> list[list[Event]]:
        results = super()._entry(batch, time_ns=time_ns)
        for command, events in zip(batch, results, strict=True):
            self.reached.update(situations.of_command(self.machine, command, events))
        if len(batch) == 1:
            protection.check(self.machine, batch[0], results[0])
        return results


@contextmanager
def small_budgets() -> Iterator[None]:
    """Make a small exchange spread its work over several commands, as a large one does."""
    with ExitStack() as stack:
        for name, value in SMALL_BUDGETS.items():
            stack.enter_context(patch(f"node.exchange.{name}", value))
        yield


def run_seed(seed: int, count: int) -> MixedStream:
    """Run and check about `count` commands. The seed also selects the clock, the work limits and the first level."""
    recorded, upgrades = seed % 3 == 1, seed % 6 == 5
    with small_budgets() if seed % 2 else ExitStack():
        stream = MixedStream(seed, level=6 if upgrades else NEWEST.level, recorded=recorded)
        if upgrades:
            with suppress(EndlessWork):  # the old levels have that fault, and the upgrade must end it
                stream.run(count // 4)
            stream.upgrade()
        stream.run(count - stream.count)
        stream.check()
    return stream


if __name__ == "__main__":
    first, last, count = [*map(int, sys.argv[1:]), 4_000][:3]
    for seed in range(first, last + 1):
        print("seed", seed, flush=True)
        run_seed(seed, count)
