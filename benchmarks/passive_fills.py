"""Compares the fills of passive orders in a played market with what an order-by-order recording says.

LOBSTER's GOOG day names every order, so it shows what would have become of one share that joined the best price. The
same day is cut into snapshots of five levels, two a second, and played. `benchmarks.recorded_market` reports it.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from benchmarks.market import MONDAY_NS, instrument
from node.exchange import invariants
from node.exchange.codec import encode_command
from node.exchange.commands import (
    AdvanceClock,
    CancelOrder,
    Command,
    Deposit,
    OpenAccount,
    PlaceOrder,
    RaiseRules,
    RegisterUser,
)
from node.exchange.events import Event, OrderAccepted
from node.exchange.levels.rules import LEVELS
from node.exchange.machine import Machine
from node.ops.lobster import recording as lobster
from node.ops.lobster.recording import EXECUTED, EXECUTED_HIDDEN, NEW, Message
from node.prices.playback.packing import Target, commands_of
from node.recordings import trades
from node.recordings.model import LEVELS_MAX, Snapshot

SECOND_NS: Final = 10**9
SNAPSHOT_NS: Final = SECOND_NS // 2
PROBE_EVERY_NS: Final = 5 * SECOND_NS
PATIENCE_NS: Final = 30 * SECOND_NS  # an order that is not filled by then is cancelled
MODEL: Final = "queue position"
OPPOSITE: Final = "the opposite price reaches it"  # SimNow's rule
TOUCH: Final = "the last price touches it"


class Probe(NamedTuple):
    """An order for one share that joins the best price just after a snapshot."""

    place: int  # index of the snapshot
    direction: int
    price: int


class Outcome(NamedTuple):
    orders: int
    invented: int  # orders filled in the simulation but not in the real market
    missed: int

    @property
    def same_percent(self) -> float:
        return 100 * (1 - (self.invented + self.missed) / self.orders)


def compare(folder: Path) -> dict[str, Outcome]:
    """Return how the exchange's fills, and those of two simple rules, differ from the truth over the whole day."""
    found = lobster.find_files(folder)
    messages = lobster.read_messages(found.messages)
    snapshots = _snapshots(messages, found.books)
    probes = _probes(snapshots)
    truth = _really_filled(probes, snapshots, messages)

    def crossed(probe: Probe, now: Snapshot) -> bool:
        opposite = now.asks if probe.direction > 0 else now.bids
        return probe.direction * opposite[0][0] <= probe.direction * probe.price

    def touched(probe: Probe, now: Snapshot) -> bool:
        return crossed(probe, now) or (bool(now.trades) and probe.direction * (now.last - probe.price) <= 0)

    fills = {
        MODEL: _played(probes, snapshots),
        OPPOSITE: _by_rule(probes, snapshots, crossed),
        TOUCH: _by_rule(probes, snapshots, touched),
    }
    return {
        name: Outcome(
            len(probes),
            sum(got and not real for got, real in zip(filled, truth, strict=True)),
            sum(real and not got for got, real in zip(filled, truth, strict=True)),
        )
        for name, filled in fills.items()
    }


def _snapshots(messages: Sequence[Message], books: Path) -> list[Snapshot]:
    """Cut the day into snapshots as an exchange publishes them, and infer their trades as the file readers do."""
    before = Snapshot(0, [], [], [])
    snapshots: list[Snapshot] = []
    last = high = low = volume = turnover = 0
    for place, (message, book) in enumerate(zip(messages, lobster.read_books(books), strict=True)):
        if message.kind == EXECUTED:
            last = message.price_ticks
            high, low = max(high, last), min(low or last, last)
            volume, turnover = volume + message.size, turnover + message.size * last
        slot = message.time_ns // SNAPSHOT_NS
        if place + 1 < len(messages) and messages[place + 1].time_ns // SNAPSHOT_NS == slot:
            continue
        bids, asks = ([(level[0], level[1]) for level in side[:LEVELS_MAX]] for side in (book.bids, book.asks))
        now = Snapshot((slot + 1) * SNAPSHOT_NS, bids, asks, [], 0, False, last, high, low, volume, turnover)
        if volume > before.volume:
            extremes = [price for price, old in ((high, before.high), (low, before.low)) if price != old]
            now.trades = trades.infer(before, now, volume - before.volume, turnover - before.turnover, extremes)
        snapshots.append(before := now)
    return snapshots


def _probes(snapshots: Sequence[Snapshot]) -> list[Probe]:
    probes: list[Probe] = []
    next_ns = snapshots[0].time_ns + PROBE_EVERY_NS
    for place, now in enumerate(snapshots):
        if next_ns <= now.time_ns < snapshots[-1].time_ns - PATIENCE_NS:
            direction = 1 if len(probes) % 2 else -1
            probes.append(Probe(place, direction, (now.bids if direction > 0 else now.asks)[0][0]))
            next_ns = now.time_ns + PROBE_EVERY_NS
    return probes


def _really_filled(probes: Sequence[Probe], snapshots: Sequence[Snapshot], messages: Sequence[Message]) -> list[bool]:
    times = [message.time_ns for message in messages]
    taken: Counter[int] = Counter()
    filled = []
    for probe in probes:
        placed = snapshots[probe.place]
        _, ahead = (placed.bids if probe.direction > 0 else placed.asks)[0]
        start = bisect_left(times, placed.time_ns)
        end = bisect_left(times, placed.time_ns + PATIENCE_NS)
        filled.append(_fills(probe, ahead, messages[start:end], taken))
    return filled


def _fills(probe: Probe, ahead: int, messages: Sequence[Message], taken: Counter[int]) -> bool:
    """Return True if an opposite order reaches the probe, or an execution gets past the shares that are `ahead`.

    `taken` counts the shares that each order traded with probes on its arrival. The recording still has them in the
    book, so their execution reaches the next probe instead.
    """
    later = set()
    for message in messages:
        worse = probe.direction * (probe.price - message.price_ticks)
        if message.direction != probe.direction:
            if message.kind == NEW and worse >= 0 and taken[message.order_id] < message.size:
                taken[message.order_id] += 1
                return True
        elif message.kind == NEW:
            later.add(message.order_id)
        elif worse > 0 or (worse == 0 and message.order_id in later):
            if message.kind == EXECUTED:
                return True
        elif worse == 0 and message.kind != EXECUTED_HIDDEN:
            ahead -= message.size
            if message.kind == EXECUTED and 0 <= ahead < taken[message.order_id]:
                taken[message.order_id] -= 1
                return True
    return False


def _by_rule(
    probes: Sequence[Probe], snapshots: Sequence[Snapshot], fills: Callable[[Probe, Snapshot], bool]
) -> list[bool]:
    times = [one.time_ns for one in snapshots]
    return [
        any(
            fills(probe, now)
            for now in snapshots[probe.place + 1 : bisect_right(times, times[probe.place] + PATIENCE_NS)]
        )
        for probe in probes
    ]


def _played(probes: Sequence[Probe], snapshots: Sequence[Snapshot]) -> list[bool]:
    """Play the day with the probes as real orders, and return which of them were filled."""
    machine = Machine()

    def apply(*commands: Command) -> list[Event]:
        raws = [encode_command(command) for command in commands]
        return machine.apply(machine.index + 1, MONDAY_NS + machine.index, raws)[-1]

    terms = replace(instrument(0), volume_multiple=1, tick_units=100, pre_settlement_ticks=snapshots[0].bids[0][0])
    apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]), terms, AdvanceClock())
    for number in (1, 2):  # buyer and seller are different users, so that self-trade prevention does not apply
        apply(RegisterUser(f"user{number}", "hash"), OpenAccount(f"U{number:08d}", "probes", 0))
        apply(Deposit(f"ACC_{number:08d}", 10**14))
    waiting, orders, cancelled = list(reversed(probes)), [], 0
    played = commands_of(snapshots, LEVELS_MAX, Target(terms.instrument_id))
    for place, (now, command) in enumerate(zip(snapshots, played, strict=True)):
        while cancelled < len(orders) and snapshots[probes[cancelled].place].time_ns + PATIENCE_NS < now.time_ns:
            apply(CancelOrder(orders[cancelled].account.account_id, orders[cancelled].order_id))
            cancelled += 1
        apply(replace(command, number=place + 1))
        if waiting and waiting[-1].place == place:
            probe = waiting.pop()
            account_id = "ACC_00000001" if probe.direction > 0 else "ACC_00000002"
            accepted = apply(PlaceOrder(account_id, terms.instrument_id, probe.direction, 0, 1, 0, probe.price))[0]
            assert isinstance(accepted, OrderAccepted), accepted
            orders.append(machine.orders[accepted.order_id])
    invariants.check(machine)
    return [order.left == 0 for order in orders]
