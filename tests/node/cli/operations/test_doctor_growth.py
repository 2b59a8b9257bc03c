"""`doctor` estimates the days until the disk is full."""

import os
from types import SimpleNamespace

import pytest

from node.cli import main
from node.exchange.codec import encode_command
from node.exchange.commands import RaiseRules, RegisterUser
from node.ops.doctor import growth
from node.ops.doctor.findings import Forecast
from storage.archive import Archive, Day
from tests.node.backup.exchanges import START_NS, History, records_of
from tests.node.backup.nodes import configure, write_node

MB = 10**6
DAYS = [2027_01_04, 2027_01_05, 2027_01_06, 2027_01_07, 2027_01_08]


@pytest.fixture(autouse=True)
def disk(monkeypatch):
    found = SimpleNamespace(f_bavail=3_000, f_frsize=MB, f_blocks=10_000, f_files=0)
    monkeypatch.setattr(os, "statvfs", lambda _: found)
    return found


def archived(tmp_path, settings=""):
    """Two nodes on one disk, each with 70 MB of books and 7 MB of bars per trading day: 55 MB per calendar day."""
    config = configure(tmp_path, f"[history]\n{settings}\n")
    assert main(["init", "--config", str(config.path)]) == 0
    for name in ("n1", "n2"):
        archive = Archive(config.node_dir(name) / "archive")
        archive.add("books", 1, Day(1, 9_000 * MB, "", 1, 1))  # imported once
        for day in DAYS:
            archive.add("books", day, Day(1, 70 * MB, "", 1, 1))
            archive.add("klines", day, Day(1, 7 * MB, "", 1, 1))
    return config


@pytest.mark.parametrize(
    ("settings", "megabytes", "days"),
    [
        ("", 110, 27),
        ("archive_days_by_table = { books = 15 }", 110, 160),  # 14 more days of books take 1,400 MB
        ("archive_days_by_table = { books = 5 }", 10, 300),
        ("archive_days = 5", 0, None),
        ("new_exchange_tick_days = 5", 110, 27),  # nothing shows that the exchange is new
    ],
)
def test_the_estimate_follows_the_archive_and_its_retention(tmp_path, settings, megabytes, days):
    found = growth.forecasts(archived(tmp_path, settings), ["n1", "n2", "n3"], 0)
    assert found == [Forecast(("n1", "n2"), 3_000 * MB, megabytes * MB, days)]


@pytest.mark.parametrize("settings", ["", "archive_days_by_table = { books = 10 }"])
def test_days_that_were_archived_early_do_not_change_the_estimate(tmp_path, settings):
    config = archived(tmp_path, settings)
    archive = Archive(config.node_dir("n1") / "archive")
    for day in DAYS:
        archive.add("settlements", day, Day(1, 700, "", 1, 1))
    expected = growth.forecasts(config, ["n1"], 0)
    for day in DAYS:
        archive.add("books", day + 7, Day(1, 70 * MB, "", 1, 1))
    assert growth.forecasts(config, ["n1"], 0) == expected


@pytest.mark.parametrize(("level", "megabytes"), [(7, 50), (8, 0)])
def test_only_an_exchange_that_began_at_level_8_limits_its_tick_data(tmp_path, level, megabytes):
    begin, upgrade = [RaiseRules(n) for n in range(2, level + 1)], [RaiseRules(n) for n in range(level + 1, 9)]
    commands = [*begin, RegisterUser("alice", "hash"), *upgrade]
    records = records_of([(n, START_NS + n, [encode_command(one)]) for n, one in enumerate(commands, 1)])
    config = configure(tmp_path, "[history]\nnew_exchange_tick_days = 5\n")
    archive = Archive(write_node(config, records, len(records)) / "archive")
    for day in DAYS:
        archive.add("books", day, Day(1, 70 * MB, "", 1, 1))
    assert [one.bytes_per_day for one in growth.forecasts(config, ["n1"], 0)] == [megabytes * MB]


def test_a_node_without_an_archive_is_estimated_from_its_age(tmp_path):
    config, history = configure(tmp_path), History()
    tables = write_node(config, history.records, 20) / "history"
    size, created_ns = sum(path.stat().st_size for path in tables.glob("*.sst")), history.exchange.created_ns
    assert growth.forecasts(config, ["n1"], created_ns + growth.DAY_NS // 2) == []
    (found,) = growth.forecasts(config, ["n1"], created_ns + 2 * growth.DAY_NS)
    assert found.bytes_per_day == round(size / 2) > 0


def test_doctor_prints_the_estimate_and_warns_a_month_ahead(tmp_path, capsys, disk):
    words = ["doctor", "--config", str(archived(tmp_path).path)]
    for free, days, warns in ((3_000, 27, True), (11_000, 100, False)):
        disk.f_bavail = free
        main(words)
        out = " ".join(capsys.readouterr().out.split())
        assert "note: n1, n2: the history grows by 110.0 MB a day" in out and f"is full in about {days} days" in out
        assert ("warning: n1, n2: the disk has room for less than 30 days" in out) == warns
