"""Exit statuses, error output, help and shell completion of the command line."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import tomllib
from importlib import import_module
from importlib.metadata import entry_points
from pathlib import Path

import pytest
import trio
import typer
from rich.text import Text

from node.cli import main, root
from node.cli.operations.up import serve_command
from node.cli.root import COMMANDS
from node.host.config.loader import load_config
from node.ops.local.ports import free_ports
from storage.release import RELEASE


@pytest.fixture
def config_path(tmp_path: Path) -> Path:
    """Three nodes on free ports, none of them running."""
    ports = free_ports(6)
    path = tmp_path / "cluster.toml"
    path.write_text(
        '[cluster]\nid = "t"\n'
        + "".join(
            f'[[nodes]]\nname = "n{i + 1}"\nraft = "127.0.0.1:{ports[2 * i]}"\napi = "127.0.0.1:{ports[2 * i + 1]}"\n'
            for i in range(3)
        )
    )
    return path


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    for key in [key for key in os.environ if key.startswith("QAEXCHANGE_")]:
        monkeypatch.delenv(key)


def test_init_prints_the_password_once_and_refuses_to_run_again(config_path, capsys):
    assert main(["init", "--config", str(config_path)]) == 0
    assert "Administrator: admin   password: " in capsys.readouterr().out
    assert main(["init", "--config", str(config_path)]) == 2
    captured = capsys.readouterr()
    assert captured.out == ""
    assert captured.err.startswith("qaexchange: ")
    assert "exists already" in captured.err


@pytest.mark.parametrize("command", [["init"], ["serve", "--node", "n1"], ["status"], ["up", "--once"]])
def test_invalid_configuration_exits_with_2_and_one_line(command, config_path, capsys):
    with config_path.open("a") as file:
        file.write("[raft]\nheartbeat = 1\n")
    assert main([*command, "--config", str(config_path)]) == 2
    captured = capsys.readouterr()
    assert captured.err == (
        f"qaexchange: {config_path}: raft.heartbeat = 1: unknown key; did you mean heartbeat_ms? "
        f"It may belong to a later release; this is qaexchange {RELEASE}\n"
    )


def test_serve_rejects_an_unknown_node(config_path, capsys):
    assert main(["serve", "--node", "n9", "--config", str(config_path)]) == 2
    assert "no node 'n9'; it has n1, n2, n3" in capsys.readouterr().err


def test_a_missing_option_is_a_usage_error(capsys):
    assert main(["serve"]) == 2
    assert "--node" in capsys.readouterr().err


def test_status_exits_with_1_if_the_cluster_is_down(config_path, capsys):
    assert main(["status", "--config", str(config_path)]) == 1
    assert "cannot commit: 0 of 3 nodes answer, 2 needed" in capsys.readouterr().out


async def test_status_reports_another_server_on_a_nodes_port(config_path, capsys):
    """The invalid response appears as that node's problem and does not crash the command."""
    config = load_config(config_path, {})

    async def other_server(stream: trio.SocketStream) -> None:
        await stream.receive_some()
        await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")

    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(config.nodes[0].api.port, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, other_server, listeners)
        status = await trio.to_thread.run_sync(main, ["status", "--json", "--config", str(config_path)])
        nursery.cancel_scope.cancel()
    assert status == 1
    report = json.loads(capsys.readouterr().out)
    assert report["can_commit"] is False
    assert report["leader"] is None
    assert report["nodes"][0]["problem"].startswith("invalid status response: ")
    assert report["nodes"][1] == {
        "name": "n2",
        "api_url": config.nodes[1].api_url,
        "problem": "not running",
        "view": None,
    }


def test_version_includes_pysyncobj(capsys):
    assert main(["version"]) == 0
    assert "PySyncObj 0.3.17" in capsys.readouterr().out


def test_restart_command_includes_non_default_settings(config_path, monkeypatch):
    monkeypatch.setattr("shutil.which", lambda name: f"/bin/{name}")
    monkeypatch.chdir(config_path.parent)
    assert serve_command(load_config(None), "n2") == "qaexchange serve --node n2"
    monkeypatch.chdir("/")
    assert serve_command(load_config(config_path), "n2") == f"qaexchange serve --node n2 --config {config_path}"
    monkeypatch.setenv("QAEXCHANGE_DATA_DIR", "/some where")
    assert serve_command(load_config(config_path), "n2").startswith("QAEXCHANGE_DATA_DIR='/some where' qaexchange ")


# --- the lifeline ---------------------------------------------------------------------------------------------------

CHILD = (
    "from node.host.runtime import parent_watch; parent_watch.exit_with_parent(); "
    "print('held', flush=True); import threading; threading.Event().wait()"
)


def test_child_exits_when_the_lifeline_closes():
    with subprocess.Popen([sys.executable, "-c", CHILD], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        assert child.stdin is not None
        assert child.stdout is not None
        assert child.stdout.readline() == b"held\n"
        child.stdin.write(b"bytes mean nothing")
        child.stdin.flush()
        assert child.poll() is None
        child.stdin.close()
        assert child.wait(timeout=100) == -signal.SIGTERM


def test_child_exits_when_its_parent_is_killed():
    parent = (
        "import subprocess, sys; "
        f"child = subprocess.Popen([sys.executable, '-c', {CHILD!r}], stdin=subprocess.PIPE, process_group=0); "
        "child.wait()"
    )
    with subprocess.Popen([sys.executable, "-c", parent], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"held\n"  # the grandchild shares our pipe
        process.kill()
        assert process.stdout.read() == b""  # end of file: the grandchild is gone too


def test_lifeline_must_be_a_pipe(config_path, capsys, monkeypatch):
    with Path(os.devnull).open() as nothing:
        read = subprocess.run(
            [sys.executable, "-m", "node", "serve", "--node", "n1", "--config", str(config_path), "--lifeline"],
            stdin=nothing,
            capture_output=True,
            text=True,
            timeout=60,
        )
    assert read.returncode == 2
    assert read.stderr == (
        "qaexchange: --lifeline needs a pipe as standard input; it is for processes that start nodes\n"
    )


def test_help_starts_with_up_and_ends_with_the_testing_commands(capsys):
    assert main(["--help"]) == 0
    listed = re.findall(r"^[│|] ([a-z][a-z-]+) ", capsys.readouterr().out, re.MULTILINE)
    assert listed[:3] == ["up", "status", "login"]
    assert listed.index("account") < listed.index("order") < listed.index("init") < listed.index("backup")
    assert listed[-2:] == ["chaos", "replay"]
    assert set(listed) - set(root._ORDER) == {"chaos", "replay"}


def test_help_has_a_group_for_each_kind_of_user(capsys):
    assert main(["--help"]) == 0
    panels = re.split(r"(?m)^[╭┌+][─-] ([A-Z][a-z ]+) [─-]", capsys.readouterr().out)
    groups = {
        title: re.findall(r"(?m)^[│|] ([a-z][a-z-]+) ", text)
        for title, text in zip(panels[1::2], panels[2::2], strict=True)
    }
    assert groups["Other protocols"] == ["ctp", "tqsdk", "fix", "fix-session"]
    assert "order" in groups["Trading"] and "settle" in groups["Administration"]
    assert "serve" in groups["Cluster operations"]


def test_entry_point_commands_are_listed(capsys):
    declared = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]["entry-points"]
    installed = {point.name: point.value for point in entry_points(group=COMMANDS)}
    assert installed == declared[COMMANDS], "the installation is older than pyproject.toml: `pip install -e .` again"
    assert main(["--help"]) == 0
    listed = capsys.readouterr().out
    assert all(name in listed for name in installed)


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["chaos", "--help"], ["failover", "sim"]),
        (["chaos", "sim", "--help"], ["--seeds", "--trace", "--mutations"]),
    ],
)
def test_chaos_commands_have_help(arguments, words, capsys):
    assert main(arguments) == 0
    shown = capsys.readouterr().out
    assert all(word in shown for word in words)


@pytest.mark.integration
def test_chaos_sim_validates_the_seed_range(capsys):
    assert main(["chaos", "sim", "--seeds", "0-1", "--seconds", "1", "--machine", "chain"]) == 0
    assert "2 seeds, 0 failed" in capsys.readouterr().out
    assert main(["chaos", "sim", "--seeds", "5-1"]) == 2
    assert "two numbers A-B" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("typed", "offered"), [("tr", ["transfer"]), ("order s", ["submit", "show"]), ("order submit --pr", ["--price"])]
)
def test_shell_completion(typed, offered, monkeypatch, capsys):
    assert main(["completion", "bash"]) == 0
    assert "_QAEXCHANGE_COMPLETE=complete_bash" in capsys.readouterr().out
    monkeypatch.setenv("_QAEXCHANGE_COMPLETE", "complete_bash")
    monkeypatch.setenv("COMP_WORDS", f"qaexchange {typed}")
    monkeypatch.setenv("COMP_CWORD", str(len(typed.split())))
    assert main([]) == 0
    assert capsys.readouterr().out.split() == offered


def commands(name, command):
    yield name, command
    for word, one in getattr(command, "commands", {}).items():
        yield from commands(f"{name} {word}".strip(), one)


@pytest.fixture(scope="module")
def all_commands():
    """Every built-in command and group, by its full name."""
    apps = [("", root.app)]
    apps += [
        (name, getattr(import_module(f"node.cli.{module}"), app))
        for name, (module, app, _) in root._LAZY_COMMANDS.items()
    ]
    found = dict(pair for name, app in apps for pair in commands(name, typer.main.get_command(app)))
    assert len(found) > 100
    return found


def test_every_command_option_and_argument_has_help(all_commands):
    missing = [name for name, command in all_commands.items() if not command.help]
    missing += [
        f"{name}: {one.name}" for name, command in all_commands.items() for one in command.params if not one.help
    ]
    assert missing == []


def test_help_contains_no_accidental_markup(all_commands):
    """Rich treats brackets in help as markup and would drop the text inside them."""
    for name, command in all_commands.items():
        for text in (command.help, *(getattr(one, "help", None) for one in command.params)):
            assert Text.from_markup(text or "").plain == (text or ""), name


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("order submit buy 0 cu", "'LOTS': '0' is out of range; it must be at least 1"),
        ("order submit buy x cu", "'LOTS': 'x' is not an integer"),
        ("order submit bye 1 cu", "'buy|sell': 'bye' is not one of 'buy', 'sell'"),
        ("market book cu --depth 99", "'99' is out of range; it must be at most 50"),
        ("status --timeout x", "'--timeout': 'x' is not a number"),
        ("order submit buy 1 cu --price z", "'z' is not a number like 70010"),
    ],
)
def test_errors_name_the_rejected_value(line, message, capsys):
    assert main(line.split()) == 2
    assert message in " ".join(capsys.readouterr().err.replace("│", " ").split())
