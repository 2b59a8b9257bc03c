"""`qaexchange contest`, from a roster to an exported result."""

# ruff: noqa: F811 (fixtures)

from __future__ import annotations

import csv
import io
from pathlib import Path

import bcrypt
import pytest

from api.operations.tables.roster import read_roster
from node.cli.admin import contest
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.node.cli.admin.test_correct import admin  # noqa: F401 (a fixture)
from tests.node.cli.admin.test_settle import Terminal
from tests.node.cli.test_client_commands import typed  # noqa: F401 (a fixture)

pytestmark = pytest.mark.integration


class Pipe(io.StringIO):
    """Input without a terminal, for a command that lists its warnings before its error."""


@pytest.mark.parametrize("stdin", [Terminal, Pipe])
async def test_a_roster_renames_a_student_only_with_yes(node, typed, admin, tmp_path, stdin):
    table = tmp_path / "class.csv"

    async def enter(name, *options, **typing):
        table.write_text(f"学号,姓名\n007,{name}\n", "utf-8")
        await typed(f"contest roster cup {table}", *options, stdin=stdin, **typing)
        return await typed("contest entrants cup")

    await typed("contest create cup")
    assert "张伟" in await enter("张伟")
    assert "张伟" in await enter("李娜", piped="y\n", status=1, says="renames the entrant 007 张伟")
    assert "王芳" in await enter("王芳", "--yes")


def test_the_preview_names_the_encoding(capsys):
    contest._warn(Path("class.csv"), read_roster("学号,姓名\n007,张伟\n".encode("gbk")))
    assert "class.csv is read as GBK" in capsys.readouterr().err


async def test_a_class_from_roster_to_result(node, typed, admin, tmp_path):
    table, result = tmp_path / "class.csv", tmp_path / "result.csv"
    table.write_bytes("学号,姓名,班级\r\n007,张伟,金融1班\r\n008,李娜,\r\n".encode("gbk"))
    await node.add_trader("008")
    await typed("contest create cup --end tomorrow", status=1, says="not a time")
    assert "K1" in await typed("contest create cup --capital 500,000 -i cu")
    await typed("contest show K9", status=1, says="contest list")
    assert "existing" in await typed(f"contest roster cup {table} --dry-run")
    await typed(f"contest roster cup {table}", status=1, says="--existing")
    for _ in range(2):
        await typed(f"contest roster cup {table} --existing")
    (written,) = tmp_path.glob("class.passwords*.csv")
    _, (_, name, _, password) = csv.reader(written.read_text("utf-8-sig").splitlines())
    assert name == "张伟" and bcrypt.checkpw(password.encode(), node.machine.usernames["007"].password_hash.encode())
    assert "李娜" in await typed("contest entrants cup")
    for command in ("modify cup -i all", "open cup", "pause cup", "pairs cup", "remove cup 008", "list", "show cup"):
        await typed(f"contest {command}")
    await typed("contest finish cup", status=1, says="--yes")
    await typed("contest finish cup --yes")
    await typed("contest disqualify cup 007 --reason copied")
    assert "copied" in await typed("contest leaderboard cup")
    await typed("contest reinstate cup 007")
    await typed("contest finalize cup --yes")
    await typed("contest disqualify cup 007 --reason late", status=1, says="is final")
    await typed("contest reset cup --yes")
    assert "金融1班" in await typed("contest totals cup")
    await typed(f"contest export cup {tmp_path / 'totals.csv'} --totals")
    assert "Total score (%)" in (tmp_path / "totals.csv").read_text("utf-8-sig")
    await typed(f"contest export cup {result} --totals --round 1", status=1, says="leave out")
    assert "500,000" in await typed("contest leaderboard cup --round 1")
    await typed(f"contest export cup {result} --round 1")
    assert [row[2] for row in csv.reader(result.read_text("utf-8-sig").splitlines())] == ["Name", "张伟"]
    await typed(f"contest export cup {result}", status=1, says="exists")
    await typed("contest delete cup --yes")
    assert node.machine.contests.by_id == {}
