"""`up --nodes` and `up --port` change only the nodes of a new file, and never an existing file."""

import random
import socket
import tomllib

import pytest

from node.cli import main
from node.config import default
from node.config.loader import load_config
from node.local.layout import PORT_MAX, PORT_MIN, Layout
from node.local.ports import free_ports

SHIPPED = default.path().read_text("utf-8")


def test_without_options_the_file_is_the_shipped_one():
    assert Layout().text() == SHIPPED


@pytest.mark.parametrize("count", [1, 3, 5, 7])
def test_only_the_nodes_change(count, tmp_path):
    for port in (PORT_MIN, 7100, 9100, random.Random(count).randint(PORT_MIN, PORT_MAX), PORT_MAX):
        layout = Layout(count, port)
        nodes = [
            {"name": f"n{n}", "raft": f"127.0.0.1:{port - 1000 + n}", "api": f"127.0.0.1:{port + n}"}
            for n in range(1, count + 1)
        ]
        assert tomllib.loads(layout.text()) == tomllib.loads(SHIPPED) | {"nodes": nodes}
        assert f'# fix = "127.0.0.1:{port + 1001}"' in layout.text()
    (tmp_path / "cluster.toml").write_text(layout.text(), "utf-8")
    layout.check(load_config(tmp_path / "cluster.toml", {}))


def test_any_port_in_the_shipped_file_moves(tmp_path, monkeypatch):
    edited = tmp_path / "cluster.toml"
    edited.write_text(SHIPPED.replace(":710", ":660"), "utf-8")
    monkeypatch.setattr(default, "path", lambda: edited)
    nodes = tomllib.loads(Layout(5, 8200).text())["nodes"]
    assert [node["raft"] for node in nodes] == [f"127.0.0.1:{port}" for port in range(6701, 6706)]


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("--nodes 5", "empty directory"),
        ("--nodes 3 --port 8200", "has 8100"),
        ("--nodes 4", "--nodes 4: use 1, 3, 5 or 7"),
        ("--port 80", "--port 80: use a port from 2024"),
    ],
)
def test_another_value_changes_nothing(options, words, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "cluster.toml").write_text(SHIPPED, "utf-8")
    assert main(["up", "--once", *options.split()]) == 2
    assert words in capsys.readouterr().err
    assert [path.read_text("utf-8") for path in tmp_path.iterdir()] == [SHIPPED]


@pytest.mark.parametrize("offset", [0, 2, -999])
def test_a_busy_port_leaves_the_directory_empty_for_another_try(offset, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (busy,) = free_ports(1)
    with socket.create_server(("127.0.0.1", busy)):
        assert main(["up", "--once", "--port", str(busy - offset)]) == 1
    assert "choose other ports with --port" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []
