"""`up --nodes` and `up --port` change only the nodes of a new file, and never an existing file."""

import random
import re
import socket
import tomllib

import pytest

from node.cli import main
from node.cli.operations import init
from node.host.config import default
from node.host.config.loader import config_of, load_config
from node.host.errors import ConfigError
from node.ops.local import ctp_front
from node.ops.local.layout import PORT_MAX, PORT_MIN, Layout, port_range
from node.ops.local.ports import free_ports

SHIPPED = default.path().read_text("utf-8")


def test_without_options_the_file_is_the_shipped_one():
    assert Layout().text() == SHIPPED


@pytest.mark.parametrize("count", [1, 3, 5, 7])
def test_only_the_nodes_change(count, tmp_path):
    for port in (PORT_MIN, 7100, 9100, random.Random(count).randint(PORT_MIN, PORT_MAX), PORT_MAX):
        layout = Layout(count, port)
        nodes = [
            {"name": f"n{n}", "raft": f"127.0.0.1:{port + count + n}", "api": f"127.0.0.1:{port + n}"}
            for n in range(1, count + 1)
        ]
        shipped = tomllib.loads(SHIPPED)
        demo = shipped["demo"] | {"ctp_port": port + 2 * count + 1}
        assert tomllib.loads(layout.text()) == shipped | {"nodes": nodes, "demo": demo}
        assert f'# fix = "127.0.0.1:{port + 2 * count + 2}"' in layout.text()
    (tmp_path / "cluster.toml").write_text(layout.text(), "utf-8")
    config = load_config(tmp_path / "cluster.toml", {})
    layout.check(config)
    assert port_range(config) == range(PORT_MAX, PORT_MAX + 2 * count + 2)


def test_any_port_in_the_shipped_file_moves(tmp_path, monkeypatch):
    edited = tmp_path / "cluster.toml"
    edited.write_text(SHIPPED.replace(":710", ":660"), "utf-8")
    monkeypatch.setattr(default, "path", lambda: edited)
    nodes = tomllib.loads(Layout(5, 8200).text())["nodes"]
    assert [node["raft"] for node in nodes] == [f"127.0.0.1:{port}" for port in range(8206, 8211)]


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("--nodes 5", "empty directory"),
        ("--nodes 3 --port 8200", "has 8100"),
        ("--nodes 4", "--nodes 4: use 1, 3, 5 or 7"),
        ("--port 80", "--port 80: use a port from 1024"),
    ],
)
def test_another_value_changes_nothing(options, words, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "cluster.toml").write_text(SHIPPED, "utf-8")
    (tmp_path / "data/secrets").mkdir(parents=True)
    assert main(["up", "--once", *options.split()]) == 2
    assert words in capsys.readouterr().err
    assert [path.read_text("utf-8") for path in tmp_path.glob("*.toml")] == [SHIPPED]


@pytest.mark.parametrize("in_clone", [False, True])
@pytest.mark.parametrize("offset", [0, 2, 5, 7])
def test_a_busy_port_leaves_the_directory_as_it_was_for_another_try(offset, in_clone, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    if in_clone:
        (tmp_path / "cluster.toml").write_text(SHIPPED, "utf-8")
    before = list(tmp_path.iterdir())
    (busy,) = free_ports(1)
    with socket.create_server(("127.0.0.1", busy)):
        assert main(["up", "--once", "--port", str(busy - offset)]) == 1
    assert "choose other ports with --port" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == before


def test_a_busy_port_of_an_existing_file_is_reported_before_any_password(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (busy,) = free_ports(1)
    (tmp_path / "cluster.toml").write_text(Layout(1, busy - 1).text(), "utf-8")
    with socket.create_server(("127.0.0.1", busy)):
        assert main(["up", "--once"]) == 1
    said = capsys.readouterr()
    assert "--port N" in said.err and "password" not in said.out
    assert not (tmp_path / "data").exists()


def test_in_a_clone_the_choices_go_into_a_copy_that_commands_find(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Layout, "check_ports", lambda *_: [])
    edited = SHIPPED.replace("token_hours = 24", "token_hours = 12")
    (tmp_path / "cluster.toml").write_text(edited, "utf-8")
    init.begin(None, Layout(5, 8200))
    config = load_config()
    assert (config.path.name, len(config.nodes), config.api.token_hours) == ("cluster.local.toml", 5, 12)
    assert port_range(config) == range(8200, 8212)
    assert (tmp_path / "cluster.toml").read_text("utf-8") == edited
    assert init.begin(None, Layout()) == config
    with pytest.raises(ConfigError, match="delete it to choose again"):
        Layout(port=8300).check(init.begin(None, Layout(port=8300)))


def test_a_file_without_the_ctp_port_keeps_its_front(tmp_path):
    text = re.sub(r"(?m)^ctp_port.*\n", "", SHIPPED).replace(":810", ":820")
    assert ctp_front.port_of(config_of(tmp_path / "cluster.toml", text, {})) == 8501
