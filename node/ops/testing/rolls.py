"""Keeps each product's main contract until the test rolls it.

A settlement never leaves the month with the largest open interest, so the market holds a large one in the main month.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from node.exchange.codes import CONTINUOUS
from node.exchange.commands import AdvanceClock, Command, PlaySnapshot, RollMainContracts, SettleDay
from node.exchange.contracts import main_contracts
from node.exchange.contracts.instruments import Instrument
from node.exchange.machine import Machine
from node.exchange.markets.snapshot_orders import LEVELS_MAX, next_number
from node.exchange.rejects import Refused
from node.exchange.trading_day import settlement
from node.ops.testing import snapshots
from node.ops.testing.plan import Plan

OPEN_INTEREST: Final = 1_000_000
SETTLEMENT_COMMANDS: Final = 50  # enough for thousands of accounts; with more, the roll comes in the next entry


def open_interest(machine: Machine, instrument: Instrument) -> int:
    """Return the lots that the market holds in a contract."""
    months = _months(machine, instrument)
    return OPEN_INTEREST if months and _main(machine, months) is instrument else 0


def keep_main_contracts(machine: Machine) -> list[Command]:
    """Return the commands that give open interest to main contracts that lack it while another month is in use."""
    commands: list[Command] = []
    if machine.generator.running or machine.playback.active:
        return commands
    for months in main_contracts.by_product(machine).values():
        main = _main(machine, months)
        if main.played is not None and main.played.open_interest >= OPEN_INTEREST // 2:
            continue
        if main.played is not None and main.played.day_volume:  # a test's own snapshots have set the figure
            continue
        if any(month.played or month.open_interest for month in months if month is not main):
            commands += _set_open_interest(machine, main, OPEN_INTEREST)
    return commands


def planned_roll(machine: Machine, plan: Plan) -> list[Command]:
    """Return the commands that are left of the plan's roll.

    They are for one log entry, because programs look up the main contracts as soon as they see the new day.
    """
    contracts = [machine.instruments[name] for name in plan.main_contracts]
    waiting = [contract for contract in contracts if not open_interest(machine, contract)]
    roll = RollMainContracts(list(plan.main_contracts))
    if plan.roll_day != machine.trading_day:
        return [roll] if waiting else []
    try:
        settlement.check_sessions_over(machine)
        settlement.checked_prices(machine)
    except Refused:
        return []  # the test's own request for the settlement gets this error
    commands: list[Command] = []
    for contract in waiting:
        commands += _set_open_interest(machine, _main(machine, _months(machine, contract)), 0)
        commands += _set_open_interest(machine, contract, OPEN_INTEREST)
    return [*commands, SettleDay(plan.roll_day), *[AdvanceClock()] * SETTLEMENT_COMMANDS, roll]


def _months(machine: Machine, instrument: Instrument) -> list[Instrument]:
    return main_contracts.by_product(machine).get(instrument.product_key, [])


def _main(machine: Machine, months: Sequence[Instrument]) -> Instrument:
    _, name = main_contracts.rolls(months)[-1]
    return machine.instruments[name]


def _set_open_interest(machine: Machine, instrument: Instrument, lots: int) -> list[Command]:
    if instrument.phase != CONTINUOUS:
        return []
    name = instrument.instrument_id
    book = snapshots.unchanged(instrument)
    number = next_number(machine, name)
    return [PlaySnapshot(name, number, book.bids, book.asks, trades=[], open_interest=lots, depth=LEVELS_MAX)]
