"""A restore is whole or it stops, and nobody carries on unaware.

Each seed draws a log, its backups and segments, damage to the store, and a command. QAEXCHANGE_SEEDS=1..500 chooses
the seeds.
"""

import os
import random
import re
import shutil
from functools import partial

import pytest

from node.backup import log_archive
from node.backup.archive import Manifest
from node.backup.rebuild import rebuild
from node.backup.sources import open_source
from node.exchange import commands, invariants
from node.exchange.codec import encode_command
from node.exchange.events import AccountFrozen
from node.exchange.types import FreezeKind
from node.host.config.loader import load_config
from tests.node.backup.test_later_access import ADA, BOB, Log, digest
from tests.node.exchange.driver import YUAN, copper, of

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..40").split(".."))
ACCOUNTS = {"ACC_00000001": ADA, "ACC_00000002": BOB}
DAMAGE = ["none"] * 4 + ["no directory", "empty directory", "no log", "a lost segment", "a damaged segment"]


def write_log(config, rng):
    """Return a log, and a model of each account after each entry from the accounts' opening on."""
    log = Log(config, level=rng.choice((15, 16)))
    for user_id in ACCOUNTS.values():
        log.add(commands.OpenAccount(user_id, "main", 0))
    accounts = {name: {"cash": 0, "freeze": 0, "limit": 0, "keys": frozenset()} for name in ACCOUNTS}
    states = {log.last: accounts}
    for _ in range(rng.randint(8, 30)):
        name = rng.choice(sorted(ACCOUNTS))
        account = accounts[name]
        kind = rng.choice((0, 0, *map(int, FreezeKind)))
        limit = rng.choice((0, 5, 9))
        key = f"key{log.last}"
        old_key = min(account["keys"], default="none")
        command, change = rng.choice(
            [
                *[(commands.Deposit(name, YUAN), {"cash": account["cash"] + YUAN})] * 3,
                (commands.FreezeAccount(name, kind), {"freeze": kind}),
                (commands.SetAccountLimits(name, 0, 0, limit), {"limit": limit}),
                (commands.CreateKey(ACCOUNTS[name], key, key, digest(key), 7), {"keys": account["keys"] | {key}}),
                (commands.EndKey(ACCOUNTS[name], old_key), {"keys": account["keys"] - {old_key}}),
            ]
        )
        if log.add(command):
            accounts = accounts | {name: account | change}
        states[log.last] = accounts
    return log, states


def store_and_damage(log, first, damage, rng, tmp_path):
    """Store a backup of entry `first` and the log after it, and damage the store. Return a copy of the backup."""
    copy = shutil.copy(log.back_up(first), tmp_path / "last-night.tar")
    segments = []
    while first < log.last:
        last = min(log.last - (not segments), first + rng.randint(1, 8))
        segments.append(log.ship(first + 1, last))
        first = last
    if damage in ("no directory", "empty directory"):
        shutil.rmtree(tmp_path / "backups")
    if damage == "empty directory":
        (tmp_path / "backups").mkdir()
    if damage == "no log":
        shutil.rmtree(tmp_path / "backups/log")
    if damage == "a lost segment":  # nothing shows that the newest one is lost
        rng.choice(segments[:-1]).unlink()
    if damage == "a damaged segment":
        rng.choice(segments).write_bytes(b"damaged")
    return copy


def restored_in(directory):
    source = open_source(load_config(directory / "cluster.toml", environ={}).node_dir("n1"))
    return rebuild(source, source.last)


def check_access(machine, then, end, reported):
    for name, user_id in ACCOUNTS.items():
        account = machine.accounts[name]
        limit = min(filter(None, (then[name]["limit"], end[name]["limit"])), default=0)
        restrictions = then[name]["freeze"] | end[name]["freeze"], limit
        assert (account.freeze, account.order_volume_max) == restrictions
        assert (name in reported) == (restrictions != (then[name]["freeze"], then[name]["limit"]))
        assert set(machine.users[user_id].keys) == then[name]["keys"] & end[name]["keys"]


def check_event_numbers(restored):
    """The old exchange's numbers are small. They must stay unknown to each user, also to one who registers anew."""
    for user_id in (ADA, BOB, "U99999999"):
        assert restored.hub.private.of(user_id).seq > 1_000


@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
async def test_a_random_restore_is_whole_or_stops(config, command, tmp_path, monkeypatch, seed):
    monkeypatch.setattr(log_archive, "Manifest", partial(Manifest, ships_log=True))  # as a node's backups say
    rng = random.Random(seed)
    log, states = write_log(config, rng)
    first = rng.randint(min(states), log.last - 2)
    damage = rng.choice(DAMAGE)
    file = store_and_damage(log, first, damage, rng, tmp_path)
    source = rng.choice(([], [file]))
    point = rng.choice((None, rng.randint(first, log.last)))
    until = ["--until", point] if point else rng.choice(([], ["--until", "latest"]))
    target = tmp_path / "new"

    status, reported = await command("restore", *source, *until, "--to", target)
    if status:
        assert not target.exists()
        assert damage != "none" or (source and not until), reported
        if not source and damage in ("no directory", "empty directory"):
            return
        point = int(re.findall(r"`--until (\d+)`", reported)[-1]) if not point else first
        status, reported = await command("restore", *source, "--until", point, "--to", target)
        assert status == 0, "a lost store must not prevent a restore"

    restored = restored_in(target)
    assert restored.index == (point or log.last), reported
    for name in ACCOUNTS:
        assert restored.machine.accounts[name].balance() == states[restored.index][name]["cash"]
    if damage == "none":
        check_access(restored.machine, states[restored.index], states[log.last], reported)
    elif damage in ("no directory", "empty directory", "no log"):
        assert "WARNING" in reported
    check_event_numbers(restored)


async def test_an_account_that_stays_frozen_loses_its_resting_orders(config, command, tmp_path):
    log = Log(config)
    name, owner = "ACC_00000001", ADA
    assert log.add(copper(), commands.AdvanceClock(), commands.OpenAccount(owner, "main", 0))
    assert log.add(commands.SetMarketOpen(True), commands.Deposit(name, 10**6 * YUAN))
    assert log.add(commands.PlaceOrder(name, copper().instrument_id, 1, 0, 1, 0, 7_000))
    point = log.last
    assert log.add(commands.FreezeAccount(name, int(FreezeKind.FULL)))
    assert log.add(copper(instrument_id="SHFE.cu2709"), commands.SetPositionLimit(name, "SHFE.cu2709", 1))

    status, reported = await command("restore", log.back_up(log.last), "--until", point, "--to", tmp_path / "new")
    assert status == 0 and f"ada ({owner}) has {name} frozen (full)" in reported
    machine = restored_in(tmp_path / "new").machine
    assert machine.accounts[name].live
    (events,) = machine.apply(point + 1, machine.real_ns + 1, [encode_command(commands.AdvanceClock())])
    assert of(AccountFrozen, events) and not machine.accounts[name].live
    invariants.check(machine)


async def test_a_store_without_segments_is_not_called_unreadable(config, command, tmp_path, monkeypatch):
    """An exchange that has been idle since its first backup has shipped nothing."""
    monkeypatch.setattr(log_archive, "Manifest", partial(Manifest, ships_log=True))
    log = Log(config)
    log.back_up(log.last)

    status, reported = await command("restore", "--to", tmp_path / "new")
    assert status == 1 and "readable" not in reported
    assert f"If the exchange was idle after entry {log.last}, or its log is lost, use `--until {log.last}`" in reported
    assert (await command("restore", "--until", log.last, "--to", tmp_path / "new"))[0] == 0
