"""Key rotation never invalidates live tokens, unless forced."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from node.cli import main
from node.cli.operations import rotate_keys
from node.host.config.loader import ClusterConfig, load_config
from node.host.security import secrets
from node.host.status.cluster_status import MemberView, NodeView, Overview, PollResult

HOUR_S = 3_600


@pytest.fixture
def config(tmp_path: Path) -> ClusterConfig:
    path = tmp_path / "cluster.toml"
    nodes = [f'[[nodes]]\nname = "n{i}"\nraft = "127.0.0.1:710{i}"\napi = "127.0.0.1:810{i}"\n' for i in (1, 2, 3)]
    path.write_text('[cluster]\nid = "t"\n' + "".join(nodes))
    config = load_config(path, {})
    secrets.make(config, secrets.Administrator("admin", "$2b$12$"))
    return config


@pytest.fixture
def rotate(config: ClusterConfig, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Any:
    """Return a function that runs `rotate-keys` against nodes with the given keys (None: down) and returns its
    output.
    """

    def run(*nodes: secrets.SigningKeys | None, options: tuple[str, ...] = ()) -> str:
        members = tuple(MemberView(name=node.name, raft="", api_url="", connected=True) for node in config.nodes)
        sightings = tuple(
            PollResult(node, None, "not running") if keys is None else PollResult(node, _view(node.name, keys, members))
            for node, keys in zip(config.nodes, nodes, strict=True)
        )
        monkeypatch.setattr(rotate_keys, "fetch_overview", lambda _: Overview(sightings))
        status = main(["rotate-keys", "--config", str(config.path), *options])
        out, err = capsys.readouterr()
        assert bool(status) is bool(err)
        return out + err

    return run


def _view(name: str, keys: secrets.SigningKeys, members: tuple[MemberView, ...]) -> NodeView:
    return NodeView(
        cluster_id="t", node=name, role="leader" if name == "n1" else "follower", term=1, leader="n1", quorum_text="",
        can_commit=name == "n1", commit_index=1, applied_index=1, state_hash="", members=members,
        signing_key=keys.active, signing_keys=tuple(keys.keys),
    )  # fmt: skip


def test_each_step_waits_for_all_nodes_and_live_tokens(config: ClusterConfig, rotate: Callable[..., str]) -> None:
    def held() -> secrets.SigningKeys:
        return secrets.load_signing_keys(config)

    first = held()
    assert "does not sign yet" in rotate(None, None, None), "a key that does not sign harms nobody"
    second = held()
    assert "n3 has different keys" in rotate(second, second, first)
    assert "n2 did not report its keys (not running)" in rotate(second, None, second)
    assert held() == second
    assert "signs" in rotate(second, second, second)
    third = held()
    yesterday = time.time() - config.api.token_hours * HOUR_S - 1
    assert "valid for another 24 h" in rotate(third, third, third)
    os.utime(config.jwt_keys_path, (yesterday, yesterday))
    refused = rotate(third, second, third)
    assert "n2 has different keys" in refused and "another" not in refused
    assert held() == third
    assert f"removed key {first.active}" in rotate(third, third, third)
    assert list(held().keys) == [third.active]


def test_force_removes_the_old_key_immediately(config: ClusterConfig, rotate: Callable[..., str]) -> None:
    stolen = secrets.load_signing_keys(config).active
    for _ in range(3):
        reported = rotate(None, None, None, options=("--force",))
    assert f"removed key {stolen}" in reported


def test_retiring_shared_keys_needs_node_keys_or_force(config: ClusterConfig, rotate: Callable[..., str]) -> None:
    shared = secrets.load_signing_keys(config)
    assert "n1, n2, n3: may still sign with the shared key" in rotate(None, None, None, options=("--retire",))
    assert "n1, n2, n3: may still sign" in rotate(shared, shared, shared, options=("--retire",))  # below rules level 5
    assert secrets.load_signing_keys(config) == shared
    assert "now has no keys" in rotate(None, None, None, options=("--retire", "--force"))
    assert secrets.load_signing_keys(config).keys == {}
    assert "there is no shared key to rotate" in rotate(None, None, None, options=("--force",))
