"""The chaos runs and pickled backtest results of each release still open, with the same contents."""

import json
import pickle
import tarfile
from pathlib import Path

import polars as pl
import pytest
from typer.testing import CliRunner

from chaos import cli
from tests.released.behaviour.compare import differences
from tests.released.saved_results import BACKTESTS, CHAOS, CHAOS_RUNS

RELEASES = sorted(path.parent for path in Path(__file__).parent.glob(f"*/{BACKTESTS}"))
SUMMARIES = {"exchange": "No violation found", "program": "The program passed"}

pytestmark = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)


def unpack(path, into):
    with tarfile.open(path) as archive:
        archive.extractall(into)
    return into


def contents(folder):
    tables = {path.name: pl.read_csv(path).to_dict(as_series=False) for path in folder.glob("*.csv")}
    return tables | {"statistics": json.loads((folder / "statistics.json").read_bytes())}


@pytest.mark.parametrize("name", ["bars", "ticks"])
def test_a_pickled_result_saves_the_same_tables(release, name, tmp_path):
    saved = unpack(release / BACKTESTS, tmp_path) / name
    result = pickle.loads((saved / "result.pickle").read_bytes())
    assert result.prices(result.fills["instrument_id"][0]).height > 1
    assert "Alternating" in result.save(tmp_path / "again").read_text("utf-8")
    before = contents(saved)
    assert len(before["fills.csv"]["price"]) > 1
    assert list(differences(before, contents(tmp_path / "again"))) == []


@pytest.mark.integration
def test_chaos_runs_get_a_report_and_the_same_verdict(release, tmp_path):
    unpack(release / CHAOS, tmp_path)
    for name in CHAOS_RUNS:
        folder = tmp_path / name
        (verdict,) = folder.glob("*/verdict.json")
        before = json.loads(verdict.read_bytes())
        assert CliRunner().invoke(cli.app, ["report", str(folder)], catch_exceptions=False).exit_code == 0
        assert SUMMARIES[name] in (folder / "report.html").read_text("utf-8")
        assert "not recorded" in (folder / "report.html").read_text("utf-8") or "tested" in before
        verdict.unlink()
        assert CliRunner().invoke(cli.app, ["replay", str(folder)], catch_exceptions=False).exit_code == 0
        assert list(differences(before, json.loads(verdict.read_bytes()))) == []
