"""Nodes ship the log beside the backups, and a restore follows it to an index or a time."""

import json
from dataclasses import replace
from functools import partial

import pytest
import trio

from node.backup import log_archive, log_shipping
from node.backup.archive import BackupError
from node.backup.owners import choose
from node.backup.point_in_time import shown
from node.backup.stores import DirectoryStore, open_store
from node.cli import main
from tests.node.backup import exchanges
from tests.node.backup.exchanges import MINUTE_NS, START_NS, History
from tests.node.backup.nodes import configure
from tests.s3_server import BUCKET, s3_server

HISTORY = History()
DIGESTS = HISTORY.digests
Node = partial(exchanges.Node, history=HISTORY)


def back_up(config, index):
    return HISTORY.back_up(open_store(config, config.backup), index)


def shipped(config):
    return [
        (one.first, one.last, one.node) for one in log_archive.list_segments(config, log_archive.open_log_store(config))
    ]


async def test_one_node_ships_and_another_takes_over(config):
    first, second = Node("n1", config), Node("n2", config)
    await first.look(8)
    assert shipped(config) == [], "useless without a backup"
    back_up(config, 10)
    for applied in (20, 20, 30):
        await first.look(applied)
        if applied != 20:
            await second.look(applied + 2)
    assert shipped(config) == [(11, 20, "n1"), (21, 30, "n1")]
    assert (first.kept_after, second.kept_after) == (30, 30)
    await second.look(40)
    assert shipped(config)[2:] == [(31, 40, "n2")]
    assert first.failures == second.failures == 0


async def test_a_poll_costs_the_same_however_many_segments_there_are(config, monkeypatch):
    names, listed = DirectoryStore.names, []
    monkeypatch.setattr(DirectoryStore, "names", lambda store: listed.extend(names(store)) or names(store))
    back_up(config, 1)
    nodes, costs = [Node(name, config) for name in ("n1", "n2", "n3")], []
    for applied in range(2, 40):
        listed.clear()
        for node in nodes:
            await node.look(applied)
        costs.append(len(listed))
    assert shipped(config) == [(index, index, "n1") for index in range(2, 40)]
    assert set(costs[1:]) == {9}, "each node lists the backup, its marker and the head"


async def test_shipping_does_not_depend_on_the_head_file(config, tmp_path, monkeypatch, command):
    def refuse(*_):
        raise BackupError("409 FileImmutable")

    first, second = Node("n1", config), Node("n2", config)
    back_up(config, 10)
    await first.look(20)
    await second.look(20)
    (head,) = (tmp_path / "backups").glob(".*.head")
    head.write_bytes(b'{"node":"n1","fir')
    monkeypatch.setattr(DirectoryStore, "put", refuse)
    await first.look(30)
    await second.look(35)
    assert shipped(config) == [(11, 20, "n1"), (21, 30, "n1"), (21, 35, "n2")]
    assert first.failures == second.failures == 0
    assert ") at entry 35" in (await command("restore", "--to", tmp_path / "new"))[1]


async def test_a_failing_store_is_counted_and_the_log_is_kept_for_it(config, tmp_path):
    node = Node("n1", config)
    back_up(config, 10)
    await node.look(20)
    (tmp_path / "backups").rename(tmp_path / "away")
    await node.look(30)
    assert (node.failures, node.kept_after) == (1, 20)
    (tmp_path / "away").rename(tmp_path / "backups")
    await node.look(40)
    assert shipped(config) == [(11, 20, "n1"), (21, 40, "n1")]


async def test_segments_are_pruned_with_the_backups_and_by_age(config, tmp_path, monkeypatch):
    node = Node("n1", config)
    oldest = back_up(config, 10)
    for applied in (20, 30, 40):
        await node.look(applied)
    back_up(config, 25), back_up(config, 35)
    (tmp_path / "backups" / "log" / "notes.log").touch()
    await node.look(40)
    assert len(shipped(config)) == 3
    (tmp_path / "backups" / oldest).unlink()
    await node.look(40)
    assert shipped(config) == [(21, 30, "n1"), (31, 40, "n1")]
    monkeypatch.setattr(log_shipping, "DAY_NS", 1)
    await node.look(40)
    assert shipped(config) == [(31, 40, "n1")]
    assert (tmp_path / "backups" / "log" / "notes.log").exists()


async def test_a_drill_fails_on_a_gap_but_not_on_log_that_has_expired(config, command, tmp_path):
    node, oldest = Node("n1", config), back_up(config, 10)
    for applied in (20, 30, 40):
        await node.look(applied)
    first, second, _ = sorted((tmp_path / "backups/log").iterdir())
    second.unlink()
    for options in ([], ["--json"]):
        status, reported = await command("backup", "drill", *options)
        assert status == 1 and "lacks entries 21 to 30" in reported
    back_up(config, 30)
    assert (await command("backup", "drill", oldest))[0] == 1
    first.unlink()
    assert (await command("backup", "drill", oldest))[0] == 0


@pytest.mark.integration
async def test_a_gap_is_reported_everywhere_until_another_node_fills_it(config, command, tmp_path):
    node = Node("n1", config)
    back_up(config, 10)
    await node.look(20)
    node.base.index = 30
    await node.look(40)
    await node.look(40)
    assert node.failures == 1
    status, reported = await command("restore", "--to", tmp_path / "a", "--until", 35)
    assert status == 1 and "lacks entries 21 to 30" in reported
    status, reported = await command("restore", "--to", tmp_path / "a")
    assert status == 1 and "lacks entries 21 to 30" in reported and "`--until 20`" in reported
    status, reported = await command("restore", "--to", tmp_path / "a", "--until", 20)
    assert status == 0 and ") at entry 20" in reported
    assert "the drill failed: the shipped log lacks entries 21 to 30" in (await command("backup", "drill"))[1]
    back_up(config, 35)
    drill = json.loads((await command("backup", "drill", "--json"))[1])
    assert [(one["first_index"], one["last_index"]) for one in drill["windows"]] == [(10, 20), (35, 40)]
    await Node("n2", config).look(45)
    assert (21, 30, "n2") in shipped(config)
    reported = (await command("backup", "drill"))[1]
    assert "2027-01-05 09:10:00+08:00 to 2027-01-05 09:40:00+08:00 (entries 10 to 40)" in reported


@pytest.mark.integration
async def test_until_takes_an_index_or_a_time(config, command, tmp_path, monkeypatch):
    monkeypatch.setattr(log_shipping, "PIECE_BYTES", 500)
    monkeypatch.setattr(log_shipping, "SEGMENT_BYTES", 1_000)
    file = tmp_path / "backups" / back_up(config, 10)
    await Node("n1", config).look(60)
    assert len(shipped(config)) > 2
    for number, (words, index) in enumerate(
        [
            (["--until", "2027-01-05 09:33:30"], 33),
            (["--until", "2027-01-05T01:05:00Z"], 5),
            ([file, "--until", 47], 47),
            ([file, "--until", "latest"], 60),
            ([file, "--until", 10], 10),
        ]
    ):
        status, reported = await command("restore", *words, "--to", tmp_path / f"new{number}")
        assert status == 0 and f") at entry {index}, state hash {DIGESTS[index].hex()}" in reported
        assert shown(START_NS + index * MINUTE_NS) in reported
    before = sorted(tmp_path.iterdir())
    segment = sorted((tmp_path / "backups" / "log").iterdir())[1]
    for words, problem in [
        (["--until", "2027-01-05 10:00:01"], "`--until 60` restores that entry"),
        (["--until", "2027-01-05 08:00"], "begins at 2027-01-05 09:01:00+08:00"),
        (["--until", "25:00"], "must be a log index, a time like"),
        (["--id-jump", "-1"], "must be between 0 and"),
        (["--secrets", tmp_path / "nowhere"], "not a directory"),
        ([segment], "a log segment, not a backup"),
    ]:
        status, reported = await command("restore", *words, "--to", tmp_path / "refused")
        assert status == 1 and problem in reported
    segment.write_bytes(segment.read_bytes().replace(b"user", b"usex"))
    for words in (["restore", "--to", tmp_path / "refused"], ["backup", "drill"]):
        status, reported = await command(*words)
        assert status == 1 and f"{segment.name} is damaged" in reported
    assert sorted(tmp_path.iterdir()) == before


@pytest.mark.slow
async def test_shipping_and_restoring_through_a_bucket(tmp_path, monkeypatch, capsys):
    with s3_server() as (endpoint, keys):
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", keys.access_key_id)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", keys.secret_access_key)
        config = configure(tmp_path, f'[backup]\nto = "s3://{BUCKET}/exchange"\nendpoint = "{endpoint}"\n')
        back_up(config, 10)
        node = Node("n1", config)
        await node.look(20)
        await node.look(30)
        assert main(["restore", "--until", "25", "--to", str(tmp_path / "new"), "--config", str(config.path)]) == 0
    assert f") at entry 25, state hash {DIGESTS[25].hex()}" in capsys.readouterr().out


@pytest.mark.integration
async def test_a_drill_that_read_the_bucket_does_not_miss_its_keys(tmp_path, monkeypatch, capsys, running):
    with s3_server() as (endpoint, keys):
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", keys.access_key_id)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", keys.secret_access_key)
        mail = '[mail]\nhost = "127.0.0.1"\nuser = "exchange"\nsender = "exchange@example.com"\n'
        config = configure(tmp_path, f'[backup]\nto = "s3://{BUCKET}/exchange"\nendpoint = "{endpoint}"\n{mail}')
        back_up(config, 10)
        assert await trio.to_thread.run_sync(main, ["backup", "drill", "--json", "--config", str(config.path)]) == 0
    missing = json.loads(capsys.readouterr().out)["missing_secrets"]
    assert [message.split()[0] for message in missing] == ["mail_password"]


def test_a_store_without_backups_of_this_cluster_names_the_others(config):
    back_up(config, 10)
    with pytest.raises(BackupError, match=r"no backup of new_3f9a1c was found\. The store holds backups of: old\."):
        choose(replace(config, id="new_3f9a1c"))
