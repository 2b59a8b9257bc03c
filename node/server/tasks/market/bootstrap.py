"""Sets up a new cluster by proposing Raft commands that select the newest trading rules and create the configured
calendars, instruments and administrator.

The leader proposes whatever the state lacks, so each step happens once, at the same log index on every node. After a
restart or failover, existing items are not proposed again, even if they have been modified: from then on, commands
change the market and the configuration file does not. A duplicate command is rejected or has no effect.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence

from consensus.errors import ConsensusError
from consensus.replica import Replica
from node.exchange.codec import encode_command
from node.exchange.commands import (
    Command,
    ListInstrument,
    ListMedianInstrument,
    RaiseRules,
    RegisterUser,
    SetCalendar,
    SetPriceBand,
)
from node.exchange.events import CommandRejected, Event
from node.exchange.levels.rules import LEVELS, Rules
from node.exchange.machine import Machine
from node.exchange.types import Role
from node.host.runtime.logs import fields
from node.host.security.secrets import Administrator
from node.views.messages.render import english

log = logging.getLogger(__name__)

Market = Sequence[SetCalendar | ListInstrument | SetPriceBand]  # in submission order


def missing(
    machine: Machine, market: Market, administrator: Administrator, rules: Rules | None = None
) -> list[Command]:
    """Return the commands that create the configured calendars, instruments and administrator, if the exchange does not
    have them yet.

    Skips instruments that cannot be listed under `rules`, which defaults to the active rules.
    """
    barred = unlistable(machine, market, rules or machine.rules)
    commands: list[Command] = [command for command in market if not _is_known(machine, command, barred)]
    if administrator.username not in machine.usernames:
        commands.append(RegisterUser(administrator.username, administrator.password_hash, int(Role.ADMIN)))
    return commands


def unlistable(machine: Machine, market: Market, rules: Rules) -> list[str]:
    """Return the ids of configured instruments that need a newer version of the trading rules than `rules`.

    They use a price band or median trade pricing. Listing them without that feature would change their terms, and
    listing them with it would write log entries that nodes on older releases cannot read.
    """
    barred = [
        command.instrument_id
        for command in market
        if (isinstance(command, SetPriceBand) and not rules.has_bands)
        or (isinstance(command, ListMedianInstrument) and not rules.has_median)
    ]
    return [instrument_id for instrument_id in dict.fromkeys(barred) if instrument_id not in machine.instruments]


def _is_known(machine: Machine, command: SetCalendar | ListInstrument | SetPriceBand, barred: Sequence[str]) -> bool:
    if isinstance(command, SetCalendar):
        return command.calendar_id in machine.calendars
    return command.instrument_id in machine.instruments or command.instrument_id in barred


def raise_rules_commands(machine: Machine, level: int) -> list[Command]:
    """Return the commands that upgrade the exchange's rules, one version (level) at a time, from the active one to
    `level`.
    """
    return [RaiseRules(rules.level, rules.release) for rules in LEVELS[machine.rules.level : level]]


async def propose(
    replica: Replica,
    machine: Machine,
    market: Market,
    administrator: Administrator,
    newest: Callable[[], Awaitable[int]],
    months: Callable[[], Sequence[ListInstrument]],
    recording: Callable[[], Sequence[Command]] | None = None,
    more_months: Callable[[], Iterable[Sequence[Command]]] = list,
) -> bool:
    """Submit the commands that set up a new cluster, skipping those already applied. Call this on a leader that can
    commit. Returns False if leadership was lost meanwhile.

    `newest` gives the version of the trading rules for a new cluster; an existing cluster keeps its version. `months`
    gives the initial contract months. They are listed first, unless the configuration defines an instrument with the
    same id. `more_months` then gives the remaining months and the schedules, a batch at a time. If the exchange's clock
    will follow recorded market data, `recording` gives the commands to submit instead of the months.
    """
    rules = machine.rules
    if not machine.users and not machine.instruments:
        rules = LEVELS[await newest() - 1]
    for instrument_id in unlistable(machine, market, rules):
        why = (
            f"price_band_rate needs rules level 4 and the median trade_price level 7, but level {rules.level} is active"
        )
        log.error("cannot list an instrument", extra=fields(instrument=instrument_id, why=why))
    commands = missing(machine, market, administrator, rules)
    if not commands:
        return True
    is_new = not machine.users and not machine.instruments
    if is_new and recording is not None:
        stages: Iterable[Sequence[Command]] = [[*raise_rules_commands(machine, rules.level), *recording(), *commands]]
    elif not machine.users and recording is None:
        stages = _stages(machine, market, administrator, rules, months if is_new else list, more_months)
    else:
        stages = [commands]
    count = 0
    for stage in filter(None, stages):
        try:
            receipts = await replica.submit([encode_command(command) for command in stage])
        except ConsensusError as error:
            log.warning("could not commit the bootstrap commands", extra=fields(commands=len(stage), why=error))
            return False
        count += len(stage)
        for command, receipt in zip(stage, receipts, strict=True):
            events: list[Event] = receipt.result
            if isinstance(answer := events[0], CommandRejected):
                why = english(answer.detail)
                log.error("bootstrap command rejected", extra=fields(command=type(command).__name__, why=why))
    log.info("bootstrapped the exchange", extra=fields(commands=count, index=machine.index))
    return True


def _stages(
    machine: Machine,
    market: Market,
    administrator: Administrator,
    rules: Rules,
    months: Callable[[], Sequence[ListInstrument]],
    more_months: Callable[[], Iterable[Sequence[Command]]],
) -> Iterator[Sequence[Command]]:
    """Yield the commands that set up a new exchange, in batches. Each must be applied before the next is requested.

    The administrator comes last, and opens the exchange to clients. So they see every contract, with its margin.
    """

    def lacking(commands: Market) -> list[Command]:
        return [one for one in missing(machine, commands, administrator, rules) if not isinstance(one, RegisterUser)]

    calendars = [command for command in market if isinstance(command, SetCalendar)]
    yield [*raise_rules_commands(machine, rules.level), *lacking(calendars)]
    instruments = {command.instrument_id: command for command in market if isinstance(command, ListInstrument)}
    nearest = [command for command in months() if command.instrument_id not in instruments]
    bands = [command for command in market if isinstance(command, SetPriceBand)]
    yield lacking([*nearest, *instruments.values(), *bands])
    yield from more_months()
    yield missing(machine, [], administrator, rules)
