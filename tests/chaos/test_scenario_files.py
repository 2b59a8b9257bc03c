"""A wrong scenario file or command line is rejected before anything starts."""

from __future__ import annotations

import re
import shlex
import tomllib
from pathlib import Path
from unittest.mock import Mock

import pytest

from chaos import campaign
from chaos import run as running
from chaos.lab.capabilities import Capability, detect
from chaos.lab.privileges import NEEDS_ROOT
from chaos.results.guarantees import GUARANTEES
from chaos.scenarios import files
from chaos.scenarios.fault_table import FAULTS
from chaos.scenarios.targets import Step
from node.cli import main
from node.host.errors import ConfigError

ROOT = Path(__file__).parents[2]
PAGES = ("chaos.md", "chaos-scenarios.md", "chaos-program.md", "chaos-reference.md")
MANUAL = "".join((ROOT / "docs" / page).read_text("utf-8") for page in PAGES)
KILL = '# mine\n[[faults]]\nfault = "kill"\nat = 5\n\n[[faults]]\n'
PAUSE = KILL + 'fault = "pause"\n'


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (KILL + 'fault = "kil"', "line 7: fault = 'kil': use one of drop-request, "),
        (KILL + 'fault = "pause"\nsecond = 3', "line 8: unknown key 'second'; use one of fault, at, overlap, node, "),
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
    monkeypatch.setattr(tomllib, "loads", loads := Mock(wraps=tomllib.loads))
    with pytest.raises(ConfigError, match=f"line {line}: "):
        files.load(tmp_path / "long.toml", has_program=True)
    assert loads.call_count < 30


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that saves and loads a file, for a user who is not root."""
    found = {name: Capability(name, NEEDS_ROOT if name in ("fuse", "namespaces") else "") for name in detect()}
    monkeypatch.setattr(files, "detect", lambda: found)

    def load(text, has_program=False):
        (tmp_path / "my [own].toml").write_text(text, "utf-8-sig", newline="\r\n")
        return files.load(tmp_path / "my [own].toml", has_program=has_program)

    return load


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("nodes = 4\n" + KILL, "line 1: nodes = 4: use one of 3, 5, 7"),
        ("max_outage = true\n" + KILL, "line 1: max_outage = True: use a number of seconds"),
        (KILL + "max_outage = 3", "line 7: max_outage is not a key of a fault; move it to the top"),
        (PAUSE + "[raft]\nnodes = 5", "line 9: nodes is not a key of [raft]; move it to the top"),
        (PAUSE + "[raft]\nheartbeat = 5", "line 9: unknown key 'heartbeat'; [raft] has heartbeat_ms, "),
        (PAUSE + "[raft]\nheartbeat_ms = 1.5", "line 9: heartbeat_ms = 1.5: use a whole number"),
        (PAUSE + "[raft]\nheartbeat_ms = 1", "line 9: raft.heartbeat_ms = 1: must be >= 5"),
        (PAUSE + "[raft]\nelection_min_ms = 5000", "line 8: raft.election_max_ms = "),
        (PAUSE + 'overlap = "yes"', "line 8: overlap = 'yes': use true or false"),
        (PAUSE + "ms = 5", "line 8: pause has no ms; ms is only for delay, slow-disk"),
        (PAUSE + "node = []", "n3, or a list of them; the cluster has nodes = 3"),
        (PAUSE + 'node = [["n1"]]', "line 8: node = [['n1']]: use one of"),
        (PAUSE + 'node = ["n1", "n1"]', "line 8: pause names n1 twice"),
        (KILL + 'fault = "isolate"\nnode = ["n1", "n2", "n3"]', "line 8: isolate names 3 nodes; with nodes = 3, it"),
        (KILL + 'fault = "delay"', "line 7: delay needs the key ms"),
        (KILL + 'fault = "clock"\noffset = -59', "line 8: offset = -59: use a whole number of seconds from 60"),
        (KILL + 'fault = "transfer"\nseconds = 1', "line 8: transfer has no length"),
        (KILL + 'fault = "kill-all"\noverlap = true', "line 6: kill-all cannot start: kill is still active on leader"),
        (KILL + 'fault = "power-loss"', "line 7: power-loss needs root"),
        (KILL + 'fault = "one-way"\nto = "n1"', "line 7: one-way puts the nodes on a network that a program cannot"),
        (KILL + 'fault = "clock"\noffset = 60\nnode = ["n1", "n2"]', "a majority of the clocks must stay right"),
        (
            'faults = [{fault = "delay-reply", seconds = 5},\n{fault = "silence", overlap = true}]',
            "line 2: silence cannot start: delay-reply is still active",
        ),
    ],
)
def test_a_wrong_experiment_names_the_line_and_what_is_allowed(text, words, load) -> None:
    with pytest.raises(ConfigError, match=re.escape(words)):
        load(text, has_program=True)


def test_the_guides_files_are_read_with_a_byte_order_mark_and_crlf(load) -> None:
    for_cluster, for_program = re.findall(r"```toml\n(.*?)```", MANUAL, re.S)
    scenario = load(for_program, has_program=True)
    steps = [Step("drop-reply", 0), Step("isolate", 10, 5, ("leader",)), Step("kill", 20, nodes=("follower",))]
    assert scenario.script.args == (steps,)
    assert (scenario.id, scenario.nodes, scenario.max_outage_s, scenario.needs) == ("my-own-", 3, None, {"proxy"})
    scenario = load(for_cluster)
    assert (scenario.nodes, scenario.max_outage_s, scenario.needs) == (5, 3, {"proxy", "failpoints"})
    assert scenario.overrides == {"raft": {"election_min_ms": 600, "election_max_ms": 1200}}


def test_with_a_program_the_files_raft_keys_win(load) -> None:
    raft = load(PAUSE + "[raft]\nelection_min_ms = 600", has_program=True).overrides["raft"]
    assert (raft["election_min_ms"], raft["election_max_ms"]) == (600, 2_000)
    short = load(PAUSE + "[raft]\nelection_min_ms = 300\nelection_max_ms = 600", has_program=True)
    assert short.overrides["raft"] == {"election_min_ms": 300, "election_max_ms": 600}


def test_only_the_examples_with_a_power_cut_need_root(load) -> None:
    examples = {path.stem: path.read_text("utf-8") for path in ROOT.glob("examples/chaos/*.toml")}
    for name in ("power-loss", "sign-off"):
        with pytest.raises(ConfigError, match="needs root"):
            load(examples.pop(name))
    assert len([load(text) for text in examples.values()]) == 4


def test_the_sign_off_without_root_lacks_only_the_power_cut() -> None:
    full = tomllib.loads((ROOT / "examples/chaos/sign-off.toml").read_text("utf-8"))
    full["faults"] = [fault for fault in full["faults"] if fault["fault"] != "power-loss"]
    assert tomllib.loads((ROOT / "examples/chaos/sign-off-without-root.toml").read_text("utf-8")) == full


def test_the_manual_has_the_table_of_guarantees() -> None:
    for guarantee in GUARANTEES:
        assert f"| {guarantee.title} | {guarantee.situation} |" in MANUAL


def test_the_manual_has_the_table_of_faults() -> None:
    needs = {"fuse": "root", "namespaces": "root", "clocks": "a C compiler"}
    for name, kind in FAULTS.items():
        cells = [f"`{name}`", kind.effect, str(kind.seconds or "").removesuffix(".0")]
        if not kind.needs_program:
            cells += [", ".join(f"`{key}`" for key in kind.keys), needs.get(kind.needs, "")]
        assert f"| {' | '.join(cells)} |\n".replace("  ", " ") in MANUAL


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
