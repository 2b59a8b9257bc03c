"""Which exchange `up --play` continues."""

import shutil
from dataclasses import replace

import msgspec
import pytest

from node.cli.operations import up_play
from node.exchange.commands import SetPace
from node.ops.local.cluster import LocalCluster
from node.prices.playback import opening, packing
from node.prices.playback.exchanges import FINGERPRINT_FILE
from node.recordings.options import ReadOptions
from node.terms.decimals import Exact

pytestmark = pytest.mark.integration


def bars(path, step=10):
    prices = {minute: 70_000 + minute * step for minute in range(1, 31)}
    rows = [f"cu2405,2024-03-05 09:{n:02}:00,{p},{p + 50},{p - 30},{p + 10},201" for n, p in prices.items()]
    path.write_text("\n".join(["symbol,datetime,open,high,low,close,volume", *rows]))
    return path


@pytest.fixture
def config(tmp_path, monkeypatch):
    monkeypatch.setenv(up_play.DATA_DIR, "")
    return LocalCluster.temporary(tmp_path / "exchange", nodes=1).config


def play(config, path, **options):
    asked = up_play.PlayRequest(files=[path], options=ReadOptions(stamped="end"), **options)
    return up_play.prepare(config, asked).data_dir


def with_other_fees(config):
    def edit(tables):
        return tuple(msgspec.structs.replace(table, open_amount=Exact(99)) for table in tables)

    return replace(config, contracts=edit(config.contracts), instruments=edit(config.instruments))


@pytest.mark.parametrize("has_fingerprint", [True, False])
@pytest.mark.parametrize("changes", ["name", "fees", "packing", "name fees packing", "fees pruned"])
def test_the_same_data_continues_its_exchange(config, tmp_path, monkeypatch, changes, has_fingerprint):
    path = bars(tmp_path / "lesson.csv")
    first = play(config, path)
    start = (first / opening.FILE).read_bytes()
    if not has_fingerprint:
        (first / FINGERPRINT_FILE).unlink()
    if "name" in changes:
        path = path.rename(tmp_path / "monday.csv")
    if "fees" in changes:
        config = with_other_fees(config)
    if "packing" in changes:
        monkeypatch.setattr(packing, "SNAPSHOTS_PER_PART", 7)
    if "pruned" in changes:
        shutil.rmtree(first / "n1/recordings")
    assert play(config, path, speed=5) == first
    assert (first / opening.FILE).read_bytes() == start
    assert opening.requested_pace(first) == SetPace(0, 5_000)


def test_the_copy_of_the_secrets_is_private_from_its_creation(config, tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "copystat", lambda *_, **__: None)  # Windows does not copy permissions
    secrets_dir = play(config, bars(tmp_path / "lesson.csv")) / config.secrets_dir.name
    assert not secrets_dir.stat().st_mode & 0o077


@pytest.mark.parametrize("blind", [False, True])
def test_other_prices_get_a_new_exchange_and_the_earlier_one_is_named(config, tmp_path, capsys, blind):
    first = play(config, bars(tmp_path / "boom.csv"), blind=blind)
    (first / FINGERPRINT_FILE).unlink()
    second = play(config, bars(tmp_path / "crash.csv", -10), blind=blind)
    assert f"QAEXCHANGE_DATA_DIR={first} qaexchange up" in capsys.readouterr().out
    third = play(config, bars(tmp_path / "crash.csv", -20), blind=blind)
    assert len({first, second, third, play(config, tmp_path / "crash.csv", blind=not blind)}) == 4


def test_restart_deletes_only_an_exchange_of_the_same_data(config, tmp_path):
    first = play(config, bars(tmp_path / "lesson.csv"))
    (first / FINGERPRINT_FILE).rename(first / "kept")
    second = play(config, bars(tmp_path / "lesson.csv", -10), restart=True)
    (second / "kept").touch()
    assert play(with_other_fees(config), tmp_path / "lesson.csv", restart=True) == second
    assert (first / "kept").exists() and not (second / "kept").exists()


@pytest.mark.parametrize("name", ["{}.bak", "{:.6}"])
def test_an_exchange_that_was_moved_aside_is_left_alone(config, tmp_path, name):
    first = play(config, bars(tmp_path / "lesson.csv"))
    (first / "kept").touch()
    saved = first.rename(first.with_name(name.format(first.name)))
    assert play(config, tmp_path / "lesson.csv", restart=True) == first
    assert (saved / "kept").exists()


@pytest.mark.parametrize("changes", ["", "fees", "packing"])
def test_copies_of_a_file_keep_their_exchanges_of_an_earlier_release(config, tmp_path, monkeypatch, changes):
    paths = [bars(tmp_path / name) for name in ("class-a.csv", "class-b.csv")]
    with monkeypatch.context() as earlier:
        earlier.setattr(up_play, "find_exchanges", lambda _: [])
        earlier.setattr(up_play, "save_fingerprint", lambda *_: None)
        directories = [play(config, path) for path in paths]
    if changes == "fees":
        config = with_other_fees(config)
    if changes == "packing":
        monkeypatch.setattr(packing, "SNAPSHOTS_PER_PART", 7)
    assert [play(config, path) for path in paths] == directories


def test_restart_with_a_copy_of_the_file_keeps_the_exchange_of_the_original(config, tmp_path):
    first = play(config, bars(tmp_path / "class-a.csv"))
    second = play(config, bars(tmp_path / "class-b.csv"), restart=True)
    assert play(config, tmp_path / "class-a.csv") == first != second == play(config, tmp_path / "class-b.csv")


def test_other_prices_under_the_same_name_get_a_new_exchange(config, tmp_path):
    first = play(config, bars(tmp_path / "lesson.csv"))
    (first / FINGERPRINT_FILE).unlink()
    assert play(config, bars(tmp_path / "lesson.csv", -10)) != first


def test_continuing_a_similar_exchange_does_not_let_restart_delete_it(config, tmp_path):
    first = play(config, bars(tmp_path / "lesson.csv"))
    (first / FINGERPRINT_FILE).rename(first / "kept")
    shutil.rmtree(first / "n1/recordings")
    assert play(config, bars(tmp_path / "lesson.csv", -10)) == first
    play(config, tmp_path / "lesson.csv", restart=True)
    assert (first / "kept").exists()
