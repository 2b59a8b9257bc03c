"""Random commands of a recorded or generated market, for `stream`."""

from __future__ import annotations

import random

from msgspec.structs import astuple

from node.exchange import commands
from node.exchange.contracts.instruments import Instrument
from node.exchange.machine import Machine
from node.exchange.markets import generator, snapshot_orders

KINDS = (
    commands.PlaySnapshot,
    commands.StartPlayback,
    commands.StopPlayback,
    commands.SetPace,
    commands.PlayMoment,
    commands.SetGenerator,
    commands.SetScenario,
    commands.SetGeneratorProfile,
    commands.SetLive,
    commands.AddMissedTrades,
    commands.RollMainContracts,
)
START_NS = 1_539_133_200 * 10**9  # 2018-10-10 09:00 in Shanghai


def snapshot(rng: random.Random, machine: Machine, instrument: Instrument, jump: int = 0) -> commands.PlaySnapshot:
    """Return a snapshot around an instrument's last price, or `jump` ticks from it."""
    bid, depth = max(6, instrument.last_ticks + jump + rng.randint(-4, 3)), rng.choice((1, 5))
    ask = bid + rng.choice((1, 1, 3))
    return commands.PlaySnapshot(
        instrument.instrument_id,
        snapshot_orders.next_number(machine, instrument.instrument_id),
        [(bid - level, rng.randint(1, 9)) for level in range(rng.randint(0, depth))],
        [(ask + level, rng.randint(1, 9)) for level in range(rng.randint(0, depth))],
        [(bid + rng.randint(-2, 3), rng.randint(1, 9), rng.choice((1, -1))) for _ in range(rng.randint(0, 3))],
        rng.randint(0, 100),
        depth,
        rng.choice((0, 3)),
    )


def command(rng: random.Random, machine: Machine, kind: type, instrument: Instrument) -> commands.Command:
    """Return a command of one of the `KINDS` that is likely to be accepted."""
    playback = machine.playback
    if kind is commands.StartPlayback:
        return commands.StartPlayback(
            "a", "ticks.csv", [instrument.instrument_id], START_NS, 2 * START_NS, False, 1_000
        )
    if kind is commands.StopPlayback:
        return commands.StopPlayback(playback.recording)
    if kind is commands.SetPace:
        return commands.SetPace(rng.choice((-1, 0, 0, 1)), rng.choice((-1, 0, 2_000)), rng.choice((0, 10**9)))
    if kind is commands.SetGenerator:
        return commands.SetGenerator(rng.random() < 0.8, rng.randint(0, 9), 60, rng.choice(("", "run")))
    if kind is commands.SetLive:
        return commands.SetLive([instrument.instrument_id], rng.random() < 0.7)
    if kind is commands.AddMissedTrades:
        volume, price = instrument.day_volume + rng.randint(0, 500), instrument.last_ticks
        return commands.AddMissedTrades(instrument.instrument_id, volume, volume * price, price, price + 2, price - 3)
    if kind is commands.RollMainContracts:
        return commands.RollMainContracts([instrument.instrument_id])
    product = rng.choice(("", generator.product_of(instrument)))
    if kind is commands.SetScenario:
        return commands.SetScenario(product, rng.randint(0, 4), 20_000, rng.choice((0, 60)))
    if kind is commands.SetGeneratorProfile:
        return commands.SetGeneratorProfile(product, rng.choice(([], [400, 10**6, 10**7, 10**8, 10**6])))
    played = snapshot(rng, machine, instrument)
    if kind is commands.PlayMoment:
        at_ns = playback.position_ns
        return commands.PlayMoment(playback.recording, at_ns, at_ns + 5 * 10**8, [played], rng.random() < 0.1)
    if machine.generator.running and machine.rules.ends_generated_quotes:
        return commands.PlayGeneratedSnapshot(*astuple(played))
    return played
