"""`qaexchange market inspect` and `market import`."""

# ruff: noqa: F811 (fixtures)

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest
import typer

from node.cli import main
from qaexchange import SyncClient
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.node.cli.admin.test_correct import admin  # noqa: F401 (a fixture)
from tests.node.cli.test_client_commands import typed  # noqa: F401 (a fixture)

TICKS = """symbol,datetime,last,volume,bid1,bid_volume1,ask1,ask_volume1
cu2405,2024-01-12 20:00:00,68000,0,0,0,0,0
cu2405,2024-01-12 21:00:01,68000,5,67990,1,68010,1
cu2405,2024-01-15 14:59:59,68100,8,68090,1,68110,1
cu2405,2024-01-15 21:00:01,68200,1,68190,1,68210,1
"""


def test_inspect_shows_layout_days_and_what_is_left_out(tmp_path, capsys):
    (path := tmp_path / "ticks.csv").write_text(TICKS)
    assert main(["market", "inspect", str(path)]) == 0
    shown = capsys.readouterr().out
    assert "ticks (CSV, UTF-8), 4 rows" in shown and "SHFE.cu2405  2024-01-15" in shown
    assert f"Left out 1 row: outside trading hours (first in {path}, line 2)" in shown
    assert main(["market", "inspect", str(path), "--day", "2024-01-16", "--json"]) == 0
    assert [(day["close"], day["volume"]) for day in json.loads(capsys.readouterr().out)["days"]] == [(68_200, 1)]
    assert main(["market", "inspect", str(path), "--tick", "20"]) == 1
    assert "line 3, column 5 (bid1): 67990 is not a multiple" in capsys.readouterr().err


@pytest.mark.parametrize("attempts", [1, 2])
async def test_import_skips_an_incomplete_day_and_can_be_repeated(tmp_path, typed, admin, monkeypatch, attempts):
    def retried(call):
        """The client repeats a request whose answer is late, and sees only the last answer."""

        def send(client, *arguments, **named):
            answers = [call.__get__(client, SyncClient)(*arguments, **named) for _ in range(attempts)]
            return answers[-1]

        return send

    monkeypatch.setattr(SyncClient, "import_bars", retried(SyncClient.import_bars))
    monkeypatch.setattr(SyncClient, "import_ticks", retried(SyncClient.import_ticks))
    (path := tmp_path / "ticks.csv").write_text(TICKS)
    await typed(f"market import {path}", status=1, says="does not list SHFE.cu2405")
    results = [json.loads(await typed(f"market import {path} --into cu2701 --json"))[0] for _ in range(2)]
    assert [(one["days"], one["ticks"], one["already_imported"]) for one in results] == [(1, 2, 0), (0, 0, 1)]
    daily = json.loads(await typed("query --json", "SELECT close, volume FROM klines WHERE period = '1d'"))
    assert daily["data"] == [[68_100, 8]]


async def test_import_does_not_count_the_ticks_that_an_overfull_bar_loses(tmp_path, typed, admin):
    header, _, first, last, _ = TICKS.splitlines()
    burst = [f"cu2405,2024-01-12 21:00:03.{n:03},68000,{6 + n},67990,1,68010,1" for n in range(600)]
    (path := tmp_path / "ticks.csv").write_text("\n".join([header, first, *burst, last.replace(",8,", ",700,")]))
    (result,) = json.loads(await typed(f"market import {path} --into cu2701 --json"))
    [[stored]] = json.loads(await typed("query --json", "SELECT count(price) FROM ticks"))["data"]
    assert result["ticks"] == stored == 502


def daily_bars(folder):
    rows = (f"cu2701,2024-01-{day},68000,68000,68000,68000,2,5,9" for day in (15, 16, 17))
    (path := folder / "bars.csv").write_text(
        "\n".join(["symbol,date,open,high,low,close,volume,money,opeinterest", *rows])
    )
    return path


@pytest.fixture
def echoed(monkeypatch):
    """Collect the lines of both streams, of which `typed` returns only one."""
    lines = []
    echo = typer.echo
    monkeypatch.setattr(typer, "echo", lambda line, **options: (lines.append(str(line)), echo(line, **options)))
    return lines


@pytest.mark.integration
async def test_each_command_says_what_it_changes(tmp_path, typed, admin, echoed):
    for command in ("inspect", "import --dry-run", "import"):
        echoed.clear()
        await typed(f"market {command} {daily_bars(tmp_path)}")
        assert "Repaired 3 rows: the turnover did not fit" in "".join(echoed)
        assert "ignored columns: 'opeinterest'" in "".join(echoed)
    daily = json.loads(await typed("query --json", "SELECT DISTINCT turnover FROM klines"))
    assert daily["data"] == [[68_000 * 2 * 5]]


@pytest.mark.parametrize("limit", [2, 3])
async def test_a_dry_run_warns_of_the_limit_of_days(tmp_path, typed, admin, echoed, monkeypatch, limit):
    monkeypatch.setattr("node.cli.markets.market_import.history_import", SimpleNamespace(DAYS_MAX=limit))
    await typed(f"market import {daily_bars(tmp_path)} --dry-run")
    assert ("would have 3 imported days" in "".join(echoed)) == (limit == 2)


@pytest.mark.integration
async def test_an_import_is_previewed_removed_and_repeated(typed, admin, node, tmp_path):
    async def planned(*more):
        index = node.machine.imports.version("SHFE.cu2701")
        rows = json.loads(await typed(f"market import {path} --dry-run --json", *more))
        assert node.machine.imports.version("SHFE.cu2701") == index
        return [tuple(row.values()) for row in rows]

    async def closes():
        return json.loads(await typed("query --json", "SELECT close FROM klines WHERE period = '1d'"))["data"]

    times = ("cu2701,2035-01-16 14:59:59", "cu2701,2035-01-16 21:00:01", "cu2405,2024-01-15 14:59:59")
    rows = [*TICKS.replace("cu2405", "cu2701").splitlines()[:-1], *(f"{one},68100,8,68090,1,68110,1" for one in times)]
    (path := tmp_path / "ticks.csv").write_text("\n".join(rows) + "\n")
    found = {row[1].partition(" 20")[0]: (row[0], *row[2:]) for row in await planned()}
    assert found == {
        "add": ("SHFE.cu2701", 1, "2024-01-15", "2024-01-15", 2, 2),
        "skip: not before": ("SHFE.cu2701", 1, "2035-01-16", "2035-01-16", 0, 0),
        "skip: ends before its last session": ("SHFE.cu2701", 1, "2035-01-17", "2035-01-17", 0, 0),
        "skip: not listed": ("SHFE.cu2405", 1, "2024-01-15", "2024-01-15", 0, 0),
    }
    await typed(f"market import {path} --bars-only")
    assert ("SHFE.cu2701", "add", 1, "2024-01-15", "2024-01-15", 0, 2) in await planned()
    await typed(f"market import {path}")
    await typed(f"market import {path} --dry-run", says="skip: already imported")

    await typed("market remove-import cu2701", status=1, says="nothing was changed")
    assert json.loads(await typed("market remove-import cu2701 --dry-run --json"))["first_day"] == "2024-01-15"
    assert json.loads(await typed("market remove-import cu2701 --to 2024-01-14 -y --json"))["days_removed"] == 0
    assert await closes() == [[68_100]]
    assert json.loads(await typed("market remove-import cu2701 --from 20240115 -y --json"))["days_removed"] == 1
    assert await closes() == []
    path.write_text(path.read_text().replace("68100,8", "68090,8"))
    await typed(f"market import {path}")
    assert await closes() == [[68_090]]
