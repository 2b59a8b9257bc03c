"""`up` explains its state, and keeps serving while its terminal is paused or closed."""

import os
import pty
import re
import signal
import socket
import subprocess
import sys
import termios
import time
from contextlib import ExitStack, suppress
from datetime import datetime
from itertools import takewhile

import httpx
import pytest
from rich.console import Console

from api.base import built_pages
from node.cli.console.elections_line import RecentElections
from node.cli.operations.up import _announce_address, _has_guest_button
from node.ops.doctor import machine
from node.ops.local.cluster import LocalCluster
from node.ops.local.leader_proxy import port_of
from qaexchange.output_queue import OUTPUT


@pytest.mark.integration
@pytest.mark.parametrize("options", [[], ["--plain"]], ids=["table", "plain"])
def test_the_address_answers_while_the_terminal_is_paused(tmp_path, qaexchange, options):
    config = LocalCluster.temporary(tmp_path, nodes=1).config
    command = [qaexchange, "up", "--no-demo", "--config", str(config.path), *options]
    screen, terminal = pty.openpty()
    with subprocess.Popen(command, stdout=terminal, stderr=terminal, env=os.environ | {"TERM": "xterm"}) as up:
        os.close(terminal)
        shown = b""
        try:
            while b"CTP programs" not in shown:
                shown += os.read(screen, 65_536)
            address = re.search(rb"Open (http\S+)", shown)[1].decode()
            os.write(screen, termios.tcgetattr(screen)[6][termios.VSTOP])
            for _ in range(3):  # the status is shown every second
                time.sleep(1)
                assert httpx.get(f"{address}/api/cluster", timeout=30, trust_env=False).status_code == 200
        finally:
            up.terminate()
            os.write(screen, termios.tcgetattr(screen)[6][termios.VSTART])
            with suppress(OSError):  # a terminal reports its end as an error
                while chunk := os.read(screen, 65_536):
                    shown += chunk
            os.close(screen)
    assert up.returncode == 0
    assert b"Stopped." in shown


@pytest.mark.integration
def test_under_nohup_and_beside_a_busy_port_it_goes_on(tmp_path):
    config = LocalCluster.temporary(tmp_path, nodes=1).config
    command = ["nohup", sys.executable, "-m", "node", "up", "--no-demo", "--plain", "--config", str(config.path)]
    with ExitStack() as stack:
        with suppress(OSError):  # it is busy already
            stack.enter_context(socket.create_server(("127.0.0.1", port_of(config))))
        up = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        stack.callback(up.terminate)
        start = "".join(takewhile(lambda line: "n1 leader" not in line, up.stdout))
        assert f"port {port_of(config)} is in use" in start
        up.send_signal(signal.SIGHUP)
        assert all(" n1 " in up.stdout.readline() for _ in range(2))


def test_missing_pages_are_explained_and_not_advertised(tmp_path, monkeypatch, capsys):
    config = LocalCluster.temporary(tmp_path, nodes=1).config
    monkeypatch.setattr(built_pages, "DIST", tmp_path)
    (tmp_path / "missing.txt").write_text("npm failed.")
    _announce_address(Console(), config, port_of(config))
    OUTPUT.flush()
    assert "npm failed." in capsys.readouterr().out
    assert [finding.wrong for finding in machine.examine(config) if "npm failed." in finding.text] == [False]
    assert not _has_guest_button(config)
    (tmp_path / "index.html").touch()
    assert _has_guest_button(config)


def test_pages_that_are_older_than_their_source_get_a_warning(tmp_path, monkeypatch, capsys):
    def is_warned():
        _announce_address(Console(), config, port_of(config))
        OUTPUT.flush()
        return "older than their source" in capsys.readouterr().out

    config = LocalCluster.temporary(tmp_path, nodes=1).config
    web = tmp_path / "types" / "api" / "web"  # only such a folder inside the sources is ignored
    source = web / "src" / "main.tsx"
    source.parent.mkdir(parents=True)
    source.write_text("old")
    (web / "dist").mkdir()
    (web / "dist" / "index.html").touch()
    monkeypatch.setattr(built_pages, "DIST", web / "dist")
    assert not is_warned()  # built by hand
    (web / "dist" / "made-of").write_text(built_pages.source_hash(web))
    source.touch()
    assert not is_warned()
    source.write_text("new")
    assert is_warned()
    assert _has_guest_button(config)
    source.unlink()
    source.parent.rmdir()
    assert not is_warned()  # a wheel


def test_the_screen_lists_the_last_three_elections():
    elections = RecentElections()
    for second, (leader, term) in enumerate([("n1", 1), ("n2", 2), ("n2", 2), ("n1", 1), ("n3", 4), ("n3", 5)]):
        elections.observe(leader, term, datetime(2027, 1, 5, 10, 0, second))
    assert elections.lines() == [
        "recent elections: n3 in term 5 (01-05 10:00:05), n3 in term 4 (01-05 10:00:04), n2 in term 2 (01-05 10:00:01)"
    ]
