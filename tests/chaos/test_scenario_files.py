"""A wrong scenario file or command line is rejected before anything starts."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from unittest.mock import Mock

import pytest

from chaos import campaign
from chaos import run as running
from chaos.scenarios import files
from chaos.scenarios.steps import Step
from node.cli import main
from node.errors import ConfigError

KILL = '# mine\n[[faults]]\nfault = "kill"\nat = 5\n\n[[faults]]\n'


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (KILL + 'fault = "kil"', "line 7: fault = 'kil': use one of drop-request, "),
        (KILL + 'fault = "pause"\nsecond = 3', "line 8: unknown key 'second'; use fault, node, at or seconds"),
        (KILL + 'fault = "pause"\nnode = "n4"', "line 8: node = 'n4': use one of leader, follower, n1, n2, n3"),
        (KILL + 'fault = "lose-majority"\nnode = "n1"', "line 8: lose-majority has no node"),
        (KILL + 'fault = "pause"\nseconds = "3s"', "line 8: seconds = '3s': use a number of seconds from 0.1 to 600"),
        (KILL + 'fault = "pause"\nseconds = nan', "line 8: seconds = nan"),
        (KILL + 'at = 4\nfault = "pause"', "line 7: at = 4: list the faults in order"),
        (KILL + "at = 9", "line 6: the key fault is missing"),
        (KILL + 'fault = "silence"', "line 7: silence hits a program's order; add `-- COMMAND`"),
        (KILL + "fault = kill", "line 7, column 9"),
        ('\n[[fault]]\nfault = "kill"', "line 2: unknown key 'fault'"),
        ("", "line 1: there is no list of faults"),
    ],
)
@pytest.mark.integration
def test_a_wrong_file_names_the_line(text, words, tmp_path, capsys) -> None:
    (tmp_path / "mine.toml").write_text(text + "\n")
    assert main(["chaos", "run", str(tmp_path / "mine.toml"), "--report", str(tmp_path / "report")]) == 2
    assert words in capsys.readouterr().err
    assert not (tmp_path / "report").exists()


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ('[[faults]]\nfault = "kill"\n' * 600 + "at = -1\n", 1_201),
        ("faults = [\n" + '{fault = "kill"},\n' * 300 + '{fault = "kil"},\n' * 300 + "]\n", 302),
    ],
    ids=["tables", "list"],
)
def test_a_long_file_is_parsed_only_a_few_times_to_find_the_line(text, line, tmp_path, monkeypatch) -> None:
    (tmp_path / "long.toml").write_text(text)
    monkeypatch.setattr(files.tomllib, "loads", loads := Mock(wraps=files.tomllib.loads))
    with pytest.raises(ConfigError, match=f"line {line}: "):
        files.load(tmp_path / "long.toml", has_program=True)
    assert loads.call_count < 30


def test_the_guides_file_is_read_with_a_byte_order_mark_and_crlf(tmp_path: Path) -> None:
    (text,) = re.findall(r"```toml\n(.*?)```", (Path(__file__).parents[2] / "docs/chaos.md").read_text("utf-8"), re.S)
    (tmp_path / "my [own].toml").write_text(text, "utf-8-sig", newline="\r\n")
    scenario = files.load(tmp_path / "my [own].toml", has_program=True)
    assert scenario.script.args == ([Step("drop-reply", 0), Step("isolate", 10, 5), Step("kill", 20, node="follower")],)
    assert scenario.id == "my-own-"


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("client", "add `-- COMMAND`"),
        ("S02 --wait 3", "apply to"),
        ("S10 -- true", "S10"),
        ("-- ./none", "./none"),
        ("--distinct-orders --max-duplicates 1 -- true", "remove it or --max-duplicates"),
    ],
)
@pytest.mark.integration
def test_a_wrong_command_line_is_rejected(line, words, capsys) -> None:
    assert main(["chaos", "run", *line.split()]) == 2
    assert words in " ".join(capsys.readouterr().err.replace("│", "").split())


@pytest.mark.parametrize(
    ("typed", "printed"),
    [
        (
            "--no-ctp --max-lost-orders 0 --max-reused-keys 0 -- sh -c 'a b' '' -- -h",
            "client --seed 1 --no-ctp --max-lost-orders 0 --max-reused-keys 0 -- sh -c 'a b' '' -- -h",
        ),
        ("-- S02", "S02 --seed 1"),
    ],
)
def test_the_words_after_two_dashes_are_the_program(typed, printed, monkeypatch) -> None:
    commands = []
    monkeypatch.setattr(
        campaign, "run", lambda s, seed, to, options, _: commands.append(running.command(*s, seed, options)) or 0
    )
    assert main(["chaos", "run", *shlex.split(typed)]) == 0
    assert commands == [f"qaexchange chaos run {printed}"]
