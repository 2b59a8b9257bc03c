"""Programs get the same responses as from the last release, except for the changes in CHANGELOG.md.

The last release creates an exchange from its own `cluster.toml`. Each run starts from a copy, on the same date.
One run instead gets a new exchange that this checkout creates from its own `cluster.toml`, as a new user does.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from datetime import datetime
from fnmatch import fnmatchcase

import pytest
import trio

from chaos.lab import clocks, released
from node.exchange.levels.rules import NEWEST
from node.host.config.loader import load_config, tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import Launch, LocalCluster, loopback_nodes
from tests.raft_timings import RELAXED_TIMINGS
from tests.released.behaviour import scenes
from tests.released.behaviour.clients import TIMEOUT_S, Exchange
from tests.released.behaviour.compare import differences
from tests.released.behaviour.declared import DECLARED, Declared, Shows

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


class LastRelease:
    """A checkout of the last release, and a stopped exchange of one node that it has created."""

    def __init__(self, directory):
        self.directory, self._clock = directory, clocks.build(directory)
        self.program = released.unpack(released.versions()[-1], directory)
        self._passwords = {}  # of the administrator, by exchange
        self.create("created", self.program)

    def create(self, name, program):
        """Let `program` create an exchange from the `cluster.toml` that it ships."""
        tables = tables_of(program / released.CONFIG) | {"nodes": loopback_nodes(1, fix=True)}
        tables["api"]["password_cost"] = 10
        tables["raft"] |= RELAXED_TIMINGS
        tables["tls"]["links"] = "plain"  # a certificate made today would not be valid on the scenes' date
        (self.directory / name).mkdir()
        (self.directory / name / released.CONFIG).write_text(to_toml(tables), "utf-8")
        self._passwords[name] = re.search(r"password: (\S+)", self.command(name, "init", released.environ(program)))[1]
        trio.run(self._serve, name, program, "09:00", wait_for_schedules)

    def command(self, name, word, environ):
        words = [sys.executable, "-P", "-m", "node", word, "--config", self.directory / name / released.CONFIG]
        return subprocess.run(words, env=os.environ | environ, stdout=subprocess.PIPE, text=True, check=True).stdout

    def responses(self, name, program, play=scenes.play, *, exchange="created"):
        """Let `program` serve a copy of an exchange. Return the responses, and save them as NAME.json."""
        shutil.copytree(self.directory / exchange, self.directory / name)
        self._passwords[name] = self._passwords[exchange]
        responses = trio.run(self._serve, name, program, "10:00", play)
        (self.directory / f"{name}.json").write_text(json.dumps(responses, indent=1, ensure_ascii=False), "utf-8")
        return responses

    async def _serve(self, name, program, hour, play):
        cluster = LocalCluster(load_config(self.directory / name / released.CONFIG, {}))
        (node,), offset = cluster.config.nodes, self.directory / "clock"
        cluster.launches[node.name] = Launch(
            environ=released.environ(program) | clocks.wrong_clock(self._clock, offset)
        )
        shift_s = int(datetime.fromisoformat(f"{scenes.DAY}T{hour}+08:00").timestamp() - time.time())
        clocks.set_clock(offset, shift_s)
        async with cluster:
            await cluster.wait_until_ready(TIMEOUT_S)
            with Exchange(node, shift_s, self._passwords[name]) as exchange:
                return await trio.to_thread.run_sync(play, exchange)


def wait_for_schedules(exchange):
    """The leader sets the contracts' schedules shortly after it has listed them."""
    assert scenes.wait(lambda: exchange.admin.get("/api/market/instrument/CFFEX.IF2612")["data"]["order_fees"])


def declared_by(stage):
    return [one for one in DECLARED if one.shows <= stage]


def problems(old, new, declared):
    found = list(differences(old, new))
    return [
        f"not declared: {path}: {before!r} became {after!r}"
        for path, before, after in found
        if not any(fnmatchcase(path, one.path) for one in declared)
    ] + [
        f"no longer occurs: {one.path}"
        for one in declared
        if not any(fnmatchcase(path, one.path) for path, *_ in found)
    ]


@pytest.fixture(scope="module")
def last(tmp_path_factory):
    if missing := released.why_not() or clocks.why_not():
        pytest.skip(missing)
    return LastRelease(tmp_path_factory.mktemp("behaviour"))


@pytest.fixture(scope="module")
def old(last):
    return last.responses("old", last.program)


def test_the_last_release_rejects_only_what_it_should(old):
    """A mistyped request would get the same error from both releases, and so compare nothing."""
    named = [(name, one) for scene in old.values() for name, one in scene.items() if "success" in one]
    assert [(name, one) for name, one in named if one["success"] == ("rejected" in name)] == []


def test_before_the_upgrade(last, old):
    found = problems(old, last.responses("before", released.CHECKOUT), declared_by(Shows.AT_ONCE))
    assert not found, "\n".join(found)


def test_after_the_upgrade(last, old):
    def play(exchange):
        assert f"level {NEWEST.level}" in last.command("after", "upgrade", {"QAEXCHANGE_TOKEN": exchange.admin.token})
        return scenes.play(exchange)

    found = problems(old, last.responses("after", released.CHECKOUT, play), declared_by(Shows.AFTER_UPGRADE))
    assert not found, "\n".join(found)


def test_on_a_new_exchange(last, old):
    last.create("shipped", released.CHECKOUT)
    new = last.responses("new", released.CHECKOUT, exchange="shipped")
    found = problems(old, new, declared_by(Shows.ON_NEW_EXCHANGE))
    assert not found, "\n".join(found)
    # A limit that the market has outgrown in both releases would be no difference.
    assert not any(new["recorder"].values()), new["recorder"]


def test_every_declared_difference_is_in_the_changelog():
    changelog = (released.CHECKOUT / "CHANGELOG.md").read_text("utf-8")
    newest_release = changelog.split("\n## ")[1]
    section = " ".join(newest_release.split())
    assert [one for one in DECLARED if not one.entry or one.entry not in section] == []


def test_a_planted_change_is_found(last, old, tmp_path):
    program = shutil.copytree(last.program, tmp_path / "planted")
    source = program / "node/exchange/contracts/instruments.py"
    source.write_text(source.read_text("utf-8").replace("self.day_volume += volume", "self.day_volume += 1"), "utf-8")
    new = last.responses("planted", program, lambda exchange: scenes.play(exchange, [scenes.market_data]))
    changed = {path.partition("/")[0] for path, *_ in differences(old["market_data"], new["market_data"])}
    assert changed >= {"tick", "ws updates", "FIX book", "DIFF quote"}
    assert "orderbook" not in changed


def test_only_added_fields_and_declared_changes_pass():
    old, declared = {"a": {"b": [1]}}, [Declared("a/b/*", "")]
    assert problems(old, {"a": {"b": [1], "c": 2}}, []) == problems(old, {"a": {"b": [2]}}, declared) == []
    assert problems(old, old, declared) == ["no longer occurs: a/b/*"]
    for changed in ({}, {"b": [2]}, {"b": [1, 1]}, {"b": [True]}):
        assert problems(old, {"a": changed}, [])
