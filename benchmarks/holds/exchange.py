"""Writes the directory of a node whose exchange has many users, by applying their commands without a server."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import bcrypt

from api.access.limits.chunking import chunks
from benchmarks.old_exchange.directory import write_snapshots
from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from node.backup.rebuild import Rebuilt
from node.exchange import commands
from node.exchange.admin.contests import ENTRANTS_MAX, Status
from node.exchange.codec import encode_command
from node.exchange.events import CommandRejected
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.types import (
    MONEY_SCALE,
    Comparison,
    ConditionType,
    Direction,
    Offset,
    PriceType,
    Role,
    TimeCondition,
)
from node.history.store import DIRECTORY
from node.ops.local.cluster import PASSWORD_COST_MIN, LocalCluster, loopback_nodes
from node.server.tasks.market.bootstrap import raise_rules_commands
from storage.engine.lsm import Lsm

PASSWORD: Final = "a benchmark's password"  # of every user
COPPER: Final = "SHFE.cu2701"
MEAL: Final = "DCE.m2701"
ACID: Final = "CZCE.TA701"  # every user has a stop loss or take profit in it
HELD: Final = (COPPER, MEAL, ACID)  # every user has a position in each
ORDERS: Final = 10  # resting orders of each user; every second one expires with the day
CASH: Final = 1_000_000
SETTLED_DAYS: Final = 2
ADMIN_ID: Final = "U00000001"
DAY_NS: Final = 86_400 * 10**9
ENTRY_COMMANDS: Final = 500


def create(folder: Path, users: int) -> LocalCluster:
    """Create a stopped cluster of one node. Its users are `user0`, `user1` and so on, and lastly `trader`."""
    unlimited = {"requests_per_second": 0, "address_requests_per_second": 0}
    cluster = LocalCluster.temporary(folder, loopback_nodes(1, fix=True), api=unlimited)
    config = cluster.config
    with closing(Lsm.open(config.node_dir("n1") / DIRECTORY)) as tables:
        node = Rebuilt(tables)
        node.time_ns = time.time_ns() - 7 * DAY_NS
        _apply(node, raise_rules_commands(node.machine, NEWEST.level))
        _apply(node, [*config.market_commands(), commands.AdvanceClock()])
        accounts = _enrol(node, users)
        _apply(node, _trades(node.machine, accounts, HELD))
        for _ in range(SETTLED_DAYS):
            _settle(node)
        _apply(node, _trades(node.machine, accounts, HELD[-1:]))
        _apply(node, _resting_orders(node.machine, accounts))
        _apply(node, _stops(node.machine, accounts))
        tables.flush()
    write_snapshots(config, node)
    return cluster


def _apply(node: Rebuilt, batch: Iterable[commands.Command]) -> None:
    for chunk in chunks(map(encode_command, batch), ENTRY_COMMANDS):
        record = LogEntryRecord(node.index + 1, 1, entry.encode(node.time_ns + 10**6, chunk))
        for events in node.apply(record):
            assert not isinstance(events[0], CommandRejected), events[0]


def _enrol(node: Rebuilt, users: int) -> list[str]:
    """Register the users, and return the account in which each of them trades."""
    machine = node.machine
    hashed = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(PASSWORD_COST_MIN)).decode()
    _apply(node, [commands.RegisterUser("admin", hashed, int(Role.ADMIN))])
    names = [*(f"user{number}" for number in range(users - 1)), "trader"]
    _apply(node, (commands.RegisterUser(name, hashed) for name in names))
    user_ids = list(machine.users)[1:]
    entrants = user_ids[: min(ENTRANTS_MAX, users - 1)]  # never `trader`
    others = user_ids[len(entrants) :]
    _apply(node, [commands.CreateContest("Class", CASH * MONEY_SCALE, by=ADMIN_ID)])
    _apply(node, (commands.AddEntrant(1, user_id, f"Student {user_id}", by=ADMIN_ID) for user_id in entrants))
    _apply(node, [commands.SetContestStatus(1, 1, Status.OPEN, False, ADMIN_ID)])
    _apply(node, (commands.OpenAccount(user_id, "main", 0) for user_id in others))
    accounts = list(machine.accounts)
    _apply(node, (commands.Deposit(account_id, CASH * MONEY_SCALE) for account_id in accounts[len(entrants) :]))
    return accounts


def _trades(machine: Machine, accounts: list[str], instruments: Iterable[str]) -> Iterator[commands.Command]:
    """Yield orders with which each account buys a lot from its neighbour, or sells it one."""
    for name in instruments:
        ticks = machine.instruments[name].pre_settlement_ticks + 1
        for number, account_id in enumerate(accounts):
            direction = Direction.BUY if number % 2 else Direction.SELL
            yield commands.PlaceOrder(account_id, name, direction, Offset.OPEN, 1, PriceType.LIMIT, ticks)


def _resting_orders(machine: Machine, accounts: list[str]) -> Iterator[commands.Command]:
    for number, account_id in enumerate(accounts):
        for place in range(ORDERS):
            name = HELD[place % len(HELD)]
            ticks = machine.instruments[name].pre_settlement_ticks - 20 - number % 50
            condition = TimeCondition.GTC if place % 2 else TimeCondition.GFD
            yield commands.PlaceOrder(
                account_id, name, Direction.BUY, Offset.OPEN, 1, PriceType.LIMIT, ticks, condition
            )


def _stops(machine: Machine, accounts: list[str]) -> Iterator[commands.Command]:
    """Yield a conditional order for each account, all of which a trade at the best bid triggers."""
    trigger = Comparison.AT_OR_BELOW, machine.instruments[ACID].pre_settlement_ticks - 10
    for number, account_id in enumerate(accounts):
        direction = Direction.SELL if number % 2 else Direction.BUY
        condition = ConditionType.STOP_LOSS if number % 2 else ConditionType.TAKE_PROFIT
        yield commands.PlaceConditional(
            account_id, ACID, direction, Offset.CLOSE, 1, PriceType.MARKET, 0, condition, *trigger
        )


def _settle(node: Rebuilt) -> None:
    day = node.machine.trading_day
    node.time_ns += DAY_NS
    _apply(node, [commands.SettleDay(day)])
    while node.machine.trading_day == day:
        _apply(node, [commands.AdvanceClock()])
