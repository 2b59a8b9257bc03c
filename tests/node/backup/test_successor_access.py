"""A restore revives no access that was taken away in an exchange that has taken over since."""

import random

import pytest
import trio

from consensus.log import entry
from node.backup.id_jump import NO_PASSWORD, PLACEHOLDER_REASON
from node.backup.identity import renewal
from node.backup.stores import open_store
from node.cli import main
from node.exchange import commands
from node.exchange.machine import Machine
from node.exchange.types import Role, UserStatus
from tests.node.backup.exchanges import MINUTE_NS, History
from tests.node.backup.running import running_exchange
from tests.node.backup.test_later_access import ADA, BOB, Log, digest, keys_in, state_in

DAY_NS = 1_440 * MINUTE_NS


def branch(log, index, cluster, delay_ns=DAY_NS):
    """Return an exchange that continues a log after `index`, under a new identity."""
    other = Log(log.config)
    other.records = log.records[:index]
    other.machine = Machine()
    for record in other.records:
        other.machine.apply(record.index, *entry.decode(record.command))
    other.cluster = cluster
    other.start_ns = log.start_ns + delay_ns
    assert other.add(renewal())
    return other


@pytest.fixture
def old(config):
    log = Log(config)
    log.add_key(ADA, "stolen")
    log.add_key(BOB, "kept")
    return log


@pytest.mark.parametrize("cluster", ["old", "old-2fdefc", "renamed"])
@pytest.mark.parametrize("stored_in", ["backup", "log"])
async def test_the_losses_in_a_successor_hold(old, command, tmp_path, cluster, stored_in):
    file = old.back_up(old.last)
    successor = branch(old, old.last, cluster)
    began = successor.last
    assert successor.add(commands.EndKey(ADA, "stolen"))
    assert successor.add(commands.ChangePassword(BOB, "second of bob", BOB, successor.machine.users[BOB].generation))
    assert successor.add(commands.SetRoles(ADA, int(Role.ADMIN)))
    successor.add_key(ADA, "an intruder's")
    if stored_in == "log":
        successor.back_up(began)
        successor.ship(began, successor.last)
    else:
        successor.back_up(successor.last)
    status, reported = await command("restore", file, "--to", tmp_path / "new")
    assert status == 0 and "ada (U00000002) loses the API key 'stolen'" in reported
    assert f"The changes in {cluster} (exchange" in reported and "cannot" not in reported
    users = state_in(tmp_path / "new").users
    assert keys_in(tmp_path / "new") == ["kept"]
    assert (users[ADA].roles, users[BOB].password_hash) == (Role.TRADER, NO_PASSWORD)


async def test_a_test_copy_and_an_unrelated_exchange_take_nothing_away(old, config, command, tmp_path):
    copy = branch(old, old.last, "old-2fdefc", delay_ns=0)
    assert copy.add(commands.EndKey(ADA, "stolen"))
    copy.back_up(copy.last)
    for _ in range(5):
        old.add(commands.RevokeTokens(BOB))
    History(old.start_ns + DAY_NS, "other", entries=5).back_up(open_store(config, config.backup), 5)
    status, reported = await command("restore", old.back_up(old.last), "--to", tmp_path / "new")
    assert status == 0 and "took over" not in reported
    assert keys_in(tmp_path / "new") == ["stolen", "kept"]


@pytest.mark.parametrize("sign", ["placeholder", "missing user"])
async def test_a_restore_to_an_earlier_entry_takes_away_only_its_own_losses(old, command, tmp_path, sign):
    trial = branch(old, old.last, "old-2fdefc")
    if sign == "placeholder":
        assert trial.add(commands.RegisterUser("restore", NO_PASSWORD))
        assert trial.add(commands.SetUserStatus("U00000004", int(UserStatus.DELETED), PLACEHOLDER_REASON))
    else:
        assert old.add(commands.RegisterUser("carl", "first of carl"))
    for name in ("newer", "newest", "last"):
        old.add_key(BOB, name)
    trial.back_up(trial.last)
    assert trial.add(commands.EndKey(ADA, "stolen"))
    trial.ship(trial.last, trial.last)
    assert (await command("restore", old.back_up(old.last), "--to", tmp_path / "new"))[0] == 0
    assert keys_in(tmp_path / "new") == ["kept", "newer", "newest", "last"]


async def test_an_unreadable_successor_is_reported(old, command, tmp_path):
    successor = branch(old, old.last, "old-2fdefc")
    successor.back_up(successor.last).write_bytes(b"damaged")
    status, reported = await command("restore", old.back_up(old.last), "--to", tmp_path / "new")
    assert status == 0 and "WARNING: old-2fdefc (exchange" in reported and "could not be replayed" in reported


@pytest.mark.integration
async def test_a_key_that_was_revoked_after_a_real_rollback_stays_revoked(tmp_path, monkeypatch):
    async with running_exchange(tmp_path, monkeypatch, random.Random(1), size=1) as exchange:
        await exchange.apply(commands.CreateKey(ADA, "stolen", "stolen", digest("stolen"), 7))
        before = await exchange.back_up()
        await exchange.copy()
        await exchange.trade(2)
        await exchange.back_up()
        await exchange.roll_back()
        await exchange.poll_until(lambda: exchange.backups()[0].exchange != before.exchange)
        await exchange.apply(commands.EndKey(ADA, "stolen"))
        await exchange.back_up()
    source = [str(exchange.store / before.name), "--until", str(before.entry)]
    words = ["restore", *source, "--to", str(tmp_path / "new"), "--config", str(exchange.config.path)]
    assert await trio.to_thread.run_sync(main, words) == 0
    assert keys_in(tmp_path / "new") == []


@pytest.mark.integration
async def test_a_revocation_holds_after_the_successors_first_backups_have_expired(tmp_path, monkeypatch):
    async with running_exchange(tmp_path, monkeypatch, random.Random(1), size=1) as exchange:
        await exchange.apply(commands.CreateKey(ADA, "stolen", "stolen", digest("stolen"), 7))
        await exchange.copy()
        await exchange.apply(commands.RegisterUser("carl", "first of carl"))
        before = await exchange.back_up()
        await exchange.roll_back()
        await exchange.trade(2)
        await exchange.poll_until(lambda: exchange.backups()[0].exchange != before.exchange)
        await exchange.apply(commands.EndKey(ADA, "stolen"))
        for _ in range(3):
            await exchange.trade(2)
            await exchange.members["n1"].replica.take_snapshot()
        newest = await exchange.back_up()
    for backup in exchange.backups():
        if backup.exchange == newest.exchange and backup.name != newest.name:
            (exchange.store / backup.name).unlink()
    source = [str(exchange.store / before.name), "--until", str(before.entry)]
    words = ["restore", *source, "--to", str(tmp_path / "new"), "--config", str(exchange.config.path)]
    assert await trio.to_thread.run_sync(main, words) == 0
    assert keys_in(tmp_path / "new") == []
