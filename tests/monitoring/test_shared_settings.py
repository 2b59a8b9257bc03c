"""The leader names the settings that differ between the nodes, and no others."""

import random
import re
from functools import partial
from pathlib import Path

import pytest
import trio

from api.base.ports import MemberRules
from node.cli.storage.backup_schedule import schedule
from node.host.config.loader import config_of
from node.host.config.writer import with_table
from node.server.tasks.health.shared_settings import SettingsCheck, checksums
from tests.node.backup.running import running_exchange

BASE = '[cluster]\nid = "t"\n[[nodes]]\nname = "n1"\nraft = "127.0.0.1:1"\napi = "127.0.0.1:2"\n'
ENDPOINT = "https://storage.example.com"
# For each key, its meanings, and the ways to write each. An empty text leaves the key out.
MEANINGS = {
    "api.open_registration": [["", "true"], ["false"]],
    "api.public_fund_metrics": [["", "true"], ["false"]],
    "api.workers": [["", "1", "2"]],
    "accounts.self_service_funding": [["", "false"], ["true"]],
    "market.settle_at": [[""], ['"15:30"'], ['"16:00"']],
    "market.holidays": [["[2030-01-01, 2030-01-02]", "[2030-01-02, 2030-01-01]"], [""]],
    "history.archive_days_by_table": [["{quotes = 50, books = 60}", "{books = 60, quotes = 50}"], [""]],
    "backup.to": [['"/here"', '"/there"'], [""]],
}


def settings(values):
    lines = "".join(f"{key} = {value}\n" for key, value in values.items() if value)
    config = config_of(Path("cluster.toml").absolute(), lines + BASE)
    return checksums(config, config.backup, created_at_level=13)


def check_of(nodes, now_s=lambda: 0.0):
    async def ask():
        return [MemberRules(name, settings=sent) for name, sent in nodes.items() if name != "n1"]

    return SettingsCheck("n1", lambda: nodes["n1"], ask, lambda: True, now_s)


async def test_exactly_the_keys_with_another_meaning_are_named():
    rng = random.Random(1)
    for _ in range(30):
        meant = {name: {key: rng.choice(options) for key, options in MEANINGS.items()} for name in ("n1", "n2")}
        nodes = {name: settings({key: rng.choice(ways) for key, ways in meant[name].items()}) for name in meant}
        check = check_of(nodes | {"older": None})
        await check.check()
        named = {".".join(re.search(r"`\[(\w+)\] (\w+)`", problem.text).groups()) for problem in check.problems()}
        assert named == {key for key in MEANINGS if meant["n1"][key] != meant["n2"][key]}


async def test_a_notice_becomes_a_warning_after_half_an_hour_and_ends_with_its_cause():
    closed, opened = settings({"api.open_registration": "false"}), settings({})
    nodes = {"n1": closed, "n2": closed}
    now_s = 0
    check = check_of(nodes, lambda: now_s)
    for now_s, sent, severities in [
        (0, opened, ["notice"]),
        (15, None, ["notice"]),  # one lost response
        (1_799, opened, ["notice"]),
        (1_800, opened, ["warning"]),
        (1_815, closed, []),
        (1_830, opened, ["notice"]),
        (2_000, None, []),
    ]:
        nodes["n3"] = sent
        await check.check()
        assert [problem.severity for problem in check.problems()] == severities, now_s
        assert all("one value on n1 and n2, another on n3" in problem.text for problem in check.problems())


async def test_an_edit_that_needs_a_restart_is_named_until_it_is_undone(tmp_path, monkeypatch):
    async with running_exchange(tmp_path, monkeypatch, random.Random(1), size=1) as exchange:
        path = exchange.config.path
        text = with_table(path.read_text("utf-8"), "backup", {"keep_last": 28})  # needs no restart
        path.write_text(with_table(text, "api", {"open_registration": False}), "utf-8")
        await exchange.poll()
        (warning,) = exchange.members["n1"].parts.settings.warnings()
        assert "`[api] open_registration`" in warning
        path.write_text(text, "utf-8")
        await exchange.poll()
        assert exchange.members["n1"].parts.settings.warnings() == []


@pytest.mark.parametrize(
    ("first", "second", "is_reported"),
    [
        (("s3://old/x", ENDPOINT), ("s3://old/x/", ENDPOINT), False),
        (("s3://old/x", ENDPOINT), ("s3://new/x", ENDPOINT), True),
        (("s3://old/x", ENDPOINT), ("s3://old/x", "https://other.example.com"), True),
        (("s3://old/x", ENDPOINT), ("/here", ""), True),
        (("/here", ""), ("/there", ""), False),
    ],
)
async def test_a_different_bucket_is_reported(first, second, is_reported):
    def with_store(to, endpoint):
        return settings({"backup.to": f'"{to}"', "backup.endpoint": endpoint and f'"{endpoint}"'})

    nodes = {"n1": with_store(*first), "n2": with_store(*second)}
    nodes["older"] = {key: checksum for key, checksum in nodes["n1"].items() if "bucket" not in key}
    check = check_of(nodes)
    await check.check()
    words = "the bucket in `[backup] to` and `endpoint` has one value on n1, another on n2;"
    assert [words in problem.text for problem in check.problems()] == [True] * is_reported


@pytest.mark.integration
async def test_backup_schedule_names_the_nodes_with_another_directory(tmp_path, monkeypatch, capsys):
    async with running_exchange(tmp_path, monkeypatch, random.Random(1)) as exchange:
        exchange.change_store()
        for stale in ("n1, n2, n3", "n1, n2", "n1"):
            await trio.to_thread.run_sync(partial(schedule, exchange.config.path, {}, as_json=False))
            assert f"Another store is configured on {stale}. " in capsys.readouterr().out
            await exchange.members[stale[-2:]].parts.backups.scheduler.look()
        await trio.to_thread.run_sync(partial(schedule, exchange.config.path, {}, as_json=False))
        assert "Another store" not in capsys.readouterr().out


def test_backup_schedule_says_that_nodes_from_bundles_need_the_change(tmp_path, capsys):
    path = tmp_path / "cluster.toml"
    path.write_text(BASE)
    schedule(path, {"keep_last": 3}, as_json=False)
    assert "Every node needs the change" not in capsys.readouterr().out
    (tmp_path / "bundles").mkdir()
    schedule(path, {"keep_last": 4}, as_json=False)
    assert "Every node needs the change" in capsys.readouterr().out
