"""A restore leaves out no shipped entry unasked, and revives no access that later entries took away."""

import random
import re
import shutil
from dataclasses import dataclass, field
from hashlib import sha256

import bcrypt
import pytest
import trio

from consensus.log import entry
from consensus.log.journal import Journal
from consensus.log.log_records import LogEntryRecord
from node.backup import log_archive
from node.backup.archive import open_archive
from node.backup.identity import exchange_of
from node.backup.rebuild import rebuild
from node.backup.sources import open_source
from node.backup.stores import marker_of, name_of, open_store
from node.cli import main
from node.exchange import commands
from node.exchange.codec import encode_command
from node.exchange.events import CommandRejected
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.types import Role, UserStatus
from node.host.config.loader import load_config
from tests.node.backup.exchanges import MINUTE_NS, START_NS, History
from tests.node.backup.nodes import TERM, configure, write_node
from tests.node.backup.running import running_exchange

ADMIN, ADA, BOB = "U00000001", "U00000002", "U00000003"
ALL_ROLES = frozenset(Role)


def digest(text):
    return sha256(text.encode()).hexdigest()


class Log:
    """An exchange whose entries a test writes one by one, and stores as it likes."""

    def __init__(self, config, level=NEWEST.level):
        self.config = config
        self.machine = Machine()
        self.records = []
        self.hashes = {}
        self.cluster = "old"
        self.start_ns = START_NS
        self.add(*(commands.RaiseRules(number) for number in range(2, level + 1)))
        assert self.machine.rules.level == level
        self.add(commands.RegisterUser("admin", "first of admin", int(Role.ADMIN)))
        for name in ("ada", "bob"):
            self.add(commands.RegisterUser(name, f"first of {name}", email=f"{name}@example.com"))

    @property
    def last(self):
        return len(self.records)

    def add(self, *batch, raw=None):
        """Log commands, and return whether the first was accepted. With `raw`, the entry holds those bytes."""
        index = self.last + 1
        time_ns = self.start_ns + index * MINUTE_NS
        encoded = [encode_command(command) for command in batch]
        self.records.append(LogEntryRecord(index, TERM, entry.encode(time_ns, [raw] if raw else encoded)))
        response = self.machine.apply(index, time_ns, encoded)[0][0]
        self.hashes[index] = self.machine.digest().hex()
        return not isinstance(response, CommandRejected)

    def _pack(self, first, last):
        exchange = exchange_of(self.machine).id
        pieces = [self.records[first - 1 : last]]
        time_ns = self.start_ns + last * MINUTE_NS
        return log_archive.pack_segment(self.cluster, "n1", pieces, time_ns, self.hashes[last], exchange)

    def back_up(self, index):
        store = open_store(self.config, self.config.backup)
        name = name_of(self.cluster, "n1", index, self.start_ns + index * MINUTE_NS, exchange_of(self.machine).id)
        store.put(name, self._pack(1, index)[1])
        store.touch(marker_of(name))
        return self.config.path.parent / "backups" / name

    def ship(self, first, last):
        log_archive.create_log_directory(self.config)
        name, data = self._pack(first, last)
        log_archive.open_log_store(self.config).put(name, data)
        return self.config.path.parent / "backups/log" / name

    def write_disk(self, directory, last=None):
        journal = Journal(directory / "raft", "old/n1")
        for record in self.records[:last]:
            journal.add(record.command, record.index, TERM)
            journal.setRaftCommitIndex(record.index)
            journal.onOneSecondTimer()
        journal.close()
        return directory

    def add_key(self, user_id, name):
        assert self.add(commands.CreateKey(user_id, name, name, digest(name), 7))


def state_in(directory):
    """Return the restored state, which must be the same on every node."""
    config = load_config(directory / "cluster.toml", environ={})
    sources = [open_source(config.node_dir(node.name)) for node in config.nodes]
    machines = [rebuild(source, source.last).machine for source in sources]
    assert len({b"".join(machine.snapshot()) for machine in machines}) == 1
    return machines[0]


@dataclass
class Access:
    """The model of one user's access."""

    name: str
    password: str
    roles: frozenset
    email: str = ""
    factor: str = ""
    codes: set = field(default_factory=set)
    keys: set = field(default_factory=set)
    status: int = UserStatus.ACTIVE

    def rights(self):
        return ALL_ROLES if Role.ADMIN in self.roles else self.roles

    def copy(self):
        return Access(**{**vars(self), "codes": set(self.codes), "keys": set(self.keys)})


def mask(roles):
    return sum(map(int, roles))


def change_something(log, users, rng):
    """Log a random command, and change the model if the exchange accepts it."""
    user_id = rng.choice(sorted(users))
    user, token = users[user_id], f"t{log.last}"
    generation = log.machine.users[user_id].generation
    key = rng.choice(sorted(user.keys) or ["none"])
    code = rng.choice(sorted(user.codes) or [digest("none")])
    roles = frozenset(rng.sample(sorted(Role), rng.randint(1, 3)))
    status = UserStatus.ACTIVE if user.status else rng.choices([UserStatus.FROZEN, UserStatus.DELETED], [4, 1])[0]
    codes = [digest(token + letter) for letter in "ab"]
    erased = {"email": "", "keys": set(), "factor": "", "codes": set()} if status == UserStatus.DELETED else {}
    email = f"{token}@example.com"
    keys_after_reset = set() if log.machine.rules.level >= 16 else user.keys
    command, changes = rng.choice(
        [
            *[(commands.CreateKey(user_id, token, token, digest(token), 7), {"keys": user.keys | {token}})] * 3,
            (commands.EndKey(user_id, key), {"keys": user.keys - {key}}),
            (commands.SetPassword(user_id, token), {"password": token, "keys": keys_after_reset}),
            (commands.ChangePasswordEndKeys(user_id, token, user_id, generation), {"password": token, "keys": set()}),
            (commands.ChangePassword(user_id, token, user_id, generation + 1), {"password": token}),  # always rejected
            (commands.SetFactor(user_id, token, 1, codes, user_id, generation), {"factor": token, "codes": set(codes)}),
            (commands.EndFactor(user_id, "", 0), {"factor": "", "codes": set()}),
            (commands.UseCode(user_id, recovery=code), {"codes": user.codes - {code}}),
            (commands.ChangeEmail(user_id, email, user_id, generation), {"email": email}),
            *[(commands.SetRoles(user_id, mask(roles)), {"roles": roles})] * 2,
            (commands.SetUserStatus(user_id, int(status)), {"status": status, **erased}),
            (commands.RevokeTokens(user_id), {}),
        ]
    )
    if log.add(command):
        vars(user).update(changes)


def check_user(restored, timeline, reported, new_password_of):
    """Compare a restored user with her access at the restored entry and after each later one."""
    then, end = timeline[0], timeline[-1]
    if then.status == UserStatus.DELETED:
        assert restored.status == UserStatus.DELETED and f"{then.name} (U" not in reported
        return
    assert set(restored.keys) == then.keys & end.keys
    was_barred = any(one.status != UserStatus.ACTIVE for one in timeline)
    assert restored.status == (UserStatus.FROZEN if was_barred else UserStatus.ACTIVE)

    roles = frozenset(role for role in Role if restored.roles & role)
    rights = frozenset.intersection(*(one.rights() for one in timeline))
    assert (ALL_ROLES if Role.ADMIN in roles else roles) == (rights or {Role.READ_ONLY})

    has_same_factor = then.factor == end.factor
    keeps_password = has_same_factor and then.password == end.password
    if keeps_password:
        assert restored.password_hash == then.password
    elif then.name != new_password_of:
        assert not re.search(r"[^$2b1.]", restored.password_hash), "no password has this hash"
    assert (restored.factor.sealed if restored.factor else "") == (then.factor if has_same_factor else "")
    codes = set(restored.factor.recovery if restored.factor else ())
    assert codes == then.codes & end.codes
    assert restored.email == (then.email if has_same_factor and then.email == end.email else "")

    now = (set(restored.keys), restored.status, roles, codes, restored.email, keeps_password)
    is_affected = now != (then.keys, then.status, then.roles, then.codes, then.email, True)
    assert (f"{then.name} (U" in reported) == (is_affected or end.status == UserStatus.DELETED)


def store_log(log, rng, point, how, tmp_path):
    """Store the log in one of the ways that a restore can reach. Return the restore's source, if it needs one."""
    if how == "one backup":
        return [log.back_up(log.last)]
    if how == "one disk":
        log.back_up(4)
        return [log.write_disk(tmp_path / "survivor")]
    first = rng.randint(4, point)
    file = log.back_up(first)
    if how == "a later backup":
        log.back_up(log.last)
        return [log.back_up(point)]
    if how == "the old disk":
        log.write_disk(log.config.node_dir("n1"))
        return [log.back_up(point)]
    while first < log.last:
        last = min(log.last, first + rng.randint(1, 12))
        log.ship(max(1, first - rng.randint(-1, 2)), last)  # segments of different nodes overlap
        first = last
    return [file] if how == "a file and the log" else []


WAYS = ["one backup", "one disk", "a later backup", "the old disk", "a file and the log", "the store"]


@pytest.mark.parametrize("seed", range(72))
async def test_random_changes_of_access_agree_with_a_model(config, command, tmp_path, seed):
    rng = random.Random(seed)
    log = Log(config, level=rng.choice([14, NEWEST.level]))
    users = {ADMIN: Access("admin", "first of admin", frozenset({Role.ADMIN}))}
    for user_id, name in ((ADA, "ada"), (BOB, "bob")):
        users[user_id] = Access(name, f"first of {name}", frozenset({Role.TRADER}), f"{name}@example.com")
    for _ in range(rng.randint(0, 25)):
        change_something(log, users, rng)
    point = log.last
    timelines = {user_id: [user.copy()] for user_id, user in users.items()}
    for _ in range(rng.choice([2, 6, 15, 50])):
        change_something(log, users, rng)
        for user_id, user in users.items():
            timelines[user_id].append(user.copy())
    source = store_log(log, rng, point, WAYS[seed % len(WAYS)], tmp_path)

    status, reported = await command("restore", *source, "--until", point, "--to", tmp_path / "new")
    assert status == 0 and not re.search(r"WARNING: (?!sealing\.json)", reported)  # the factors here are not sealed
    assert f"state hash {log.hashes[point]}" in reported and f"known up to entry {log.last}." in reported
    machine = state_in(tmp_path / "new")
    name, password = re.search(r"Administrator: (\S+) password: (\S+)|$", reported).groups()
    for user_id, timeline in timelines.items():
        check_user(machine.users[user_id], timeline, reported, name)

    administrators = [one for one in machine.users.values() if one.roles & Role.ADMIN and not one.status]
    if any(one.password_hash.startswith(("first", "t")) for one in administrators):
        assert name is None
    else:
        assert machine.usernames[name] in administrators
        assert bcrypt.checkpw(password.encode(), machine.usernames[name].password_hash.encode())


async def test_a_new_administrator_is_created_if_all_have_lost_their_role(config, command, tmp_path):
    log = Log(config)
    log.add(commands.RegisterUser("admin-2", "taken"))
    point = log.last
    assert log.add(commands.SetRoles(ADA, int(Role.ADMIN)))
    assert log.add(commands.SetRoles(ADMIN, int(Role.READ_ONLY)))
    _, reported = await command("restore", log.back_up(log.last), "--until", point, "--to", tmp_path / "new")
    assert "admin (U00000001) has the roles ReadOnly in place of Admin" in reported
    assert "Administrator: admin-3 password:" in reported
    users = state_in(tmp_path / "new").users.values()
    assert [user.username for user in users if user.roles & Role.ADMIN] == ["admin-3"]


@pytest.fixture
def keys(config):
    """A log in which entries 7 and 9 revoke the two keys that exist at entry 6."""
    log = Log(config)
    log.add_key(ADA, "one")
    log.add_key(BOB, "two")
    log.add(commands.EndKey(ADA, "one"))
    log.add(commands.RevokeTokens(ADMIN))
    log.add(commands.EndKey(BOB, "two"))
    return log


def keys_in(directory):
    return [key for user in state_in(directory).users.values() for key in user.keys]


@pytest.mark.parametrize("has_later_backup", [False, True])
@pytest.mark.parametrize("fault", ["damaged", "missing"])
async def test_an_unreadable_segment_is_reported_and_passed(keys, command, tmp_path, fault, has_later_backup):
    file = keys.back_up(6)
    segment = keys.ship(7, 7)
    keys.ship(8, 9)
    if fault == "damaged":
        segment.write_bytes(segment.read_bytes().replace(b"one", b"eno"))
    else:
        segment.unlink()
    if has_later_backup:
        keys.back_up(8)
    status, reported = await command("restore", file, "--until", 6, "--to", tmp_path / "new")
    assert status == 0
    assert (f"{segment.name} is damaged" in reported) == (fault == "damaged")
    assert ("WARNING: entries 7 to 7 could not be replayed" in reported) != has_later_backup
    assert keys_in(tmp_path / "new") == ([] if has_later_backup else ["one"])


@pytest.mark.parametrize("point", [6, 7])
async def test_a_later_entry_that_crashes_the_exchange_is_reported_and_passed(keys, command, tmp_path, point):
    keys.add_key(ADA, "three")
    keys.add(commands.RevokeTokens(ADMIN), raw=b"\x91\xcd\xff\xff")
    keys.back_up(5)
    keys.ship(5, keys.last)
    status, reported = await command("restore", "--until", point, "--to", tmp_path / "new")
    assert status == 0 and "WARNING: the later entry 11 cannot be replayed" in reported
    assert keys_in(tmp_path / "new") == []


async def test_a_disk_that_has_trimmed_the_later_entries_still_shows_their_effect(keys, config, command, tmp_path):
    write_node(config, keys.records, trimmed_to=8)
    status, reported = await command("restore", keys.back_up(6), "--to", tmp_path / "new")
    assert status == 0 and "WARNING" not in reported
    assert keys_in(tmp_path / "new") == []


async def test_the_disk_of_another_exchange_takes_nothing_away(keys, config, command, tmp_path):
    write_node(config, History().records, trimmed_to=20)
    assert (await command("restore", keys.back_up(6), "--to", tmp_path / "new"))[0] == 0
    assert keys_in(tmp_path / "new") == ["one", "two"]


async def test_a_disk_is_restored_to_a_point_before_its_damage(keys, command, tmp_path):
    keys.add_key(ADA, "damaged")
    for _ in range(40):
        keys.add(commands.RevokeTokens(ADMIN))
    disk = keys.write_disk(tmp_path / "survivor")
    (file,) = disk.rglob("*.wal")
    file.write_bytes(file.read_bytes().replace(b"damaged", b"DAMAGED"))
    assert (await command("restore", disk, "--to", tmp_path / "new"))[0] == 1
    status, reported = await command("restore", disk, "--until", 6, "--to", tmp_path / "new")
    assert status == 0 and "WARNING: the log cannot be read after entry 9" in reported
    assert keys_in(tmp_path / "new") == []


@pytest.mark.parametrize("until", [[], ["--until", "latest"], ["--until", 6]])
@pytest.mark.parametrize("store", ["backups", "s3://bucket/without-keys"])
async def test_an_unreadable_store_is_reported(keys, config, command, tmp_path, monkeypatch, store, until):
    monkeypatch.delenv("AWS_ACCESS_KEY_ID", raising=False)
    file = keys.back_up(6).rename(tmp_path / "last-night.tar")
    shutil.rmtree(tmp_path / "backups")
    endpoint = 'endpoint = "http://127.0.0.1:22009"\n' if "://" in store else ""
    configure(tmp_path, f'[backup]\nto = "{store}"\n{endpoint}')
    status, reported = await command("restore", file, *until, "--to", tmp_path / "new")
    assert "the backup store cannot be read" in reported
    assert status == 0 if 6 in until else status == 1 and "`--until 6`" in reported


async def test_the_store_is_found_although_the_new_cluster_has_another_name(keys, config, command, tmp_path):
    file = keys.back_up(6)
    keys.ship(7, 9)
    config.path.write_text(config.path.read_text().replace('"old"', '"other"'))
    assert (await command("restore", file, "--to", tmp_path / "new"))[0] == 1
    assert (await command("restore", file, "--until", 6, "--to", tmp_path / "new"))[0] == 0
    assert keys_in(tmp_path / "new") == []


async def test_a_source_that_the_store_continues_needs_a_choice(keys, command, tmp_path):
    async def refusal(*words):
        status, reported = await command("restore", *words, "--to", tmp_path / "refused")
        assert status == 1 and "`--until 6`" in reported and not (tmp_path / "refused").exists()
        return reported

    file, disk = keys.back_up(6), keys.write_disk(tmp_path / "survivor", 6)
    assert (await command("restore", file, "--to", tmp_path / "alone"))[0] == 0
    keys.back_up(7)
    assert f"leave out {file.name}" in await refusal(file)
    assert f"leave out {file.name}" in await refusal(file, "--until", "latest")
    keys.ship(7, 9)
    assert "up to 9. To restore them too, add `--until latest`" in await refusal(file)
    assert "leave out survivor" in await refusal(disk)
    assert "leave out survivor" in await refusal(disk, "--until", "latest")
    assert ") at entry 9," in (await command("restore", file, "--until", "latest", "--to", tmp_path / "all"))[1]


async def test_a_backup_says_that_its_log_was_shipped(tmp_path, monkeypatch, capsys):
    (tmp_path / "running").mkdir()
    async with running_exchange(tmp_path / "running", monkeypatch, random.Random(1), size=1) as exchange:
        file = exchange.store / (await exchange.back_up()).name
    words = ["restore", str(file), "--to", str(tmp_path / "new"), "--config", str(configure(tmp_path).path)]
    assert await trio.to_thread.run_sync(main, words) == 1
    assert "names no backup store" in " ".join(capsys.readouterr().err.split())
    assert await trio.to_thread.run_sync(main, [*words, "--until", str(open_archive(file).manifest.index)]) == 0
    assert "names no backup store" in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("level", [15, 16])
@pytest.mark.parametrize("loss", ["password reset", "freeze for a while", "successor's freeze"])
async def test_a_customers_key_that_was_suspended_does_not_come_back(config, command, tmp_path, level, loss):
    log = Log(config, level=level)
    carl, dora, customer = "U00000004", "U00000005", "U00000006"
    assert log.add(*(commands.RegisterUser(name, "hash", int(Role.ADMIN)) for name in ("carl", "dora")))
    assert log.add(commands.RegisterUser("customer", "", by=carl))
    assert log.add(commands.IssueKey(customer, "k1", "app", digest("app"), 1, by=carl))
    point = log.last
    log.add(commands.RaiseRules(16))
    freeze, unfreeze = (commands.SetUserStatus(carl, int(one)) for one in (UserStatus.FROZEN, UserStatus.ACTIVE))
    later = {
        "password reset": [commands.SetPassword(carl, "new")],
        "freeze for a while": [freeze, unfreeze],
        "successor's freeze": [commands.TakeOverKeys(carl, dora, 1), commands.SetUserStatus(dora, freeze.status)],
    }
    assert all(map(log.add, later[loss]))

    status, reported = await command("restore", log.back_up(log.last), "--until", point, "--to", tmp_path / "new")
    assert status == 0
    machine = state_in(tmp_path / "new")
    if (level, loss) == (15, "freeze for a while"):  # the key worked again, and this level cannot suspend it
        assert machine.users[customer].keys
        return
    assert f"customer ({customer})" in reported
    if loss == "successor's freeze":  # nothing about its first issuer resumes it
        machine.apply(point + 1, machine.real_ns + 1, [encode_command(unfreeze), encode_command(freeze)])
        machine.apply(point + 2, machine.real_ns + 1, [encode_command(unfreeze)])
    assert all(key.suspension for key in machine.users[customer].keys.values())
