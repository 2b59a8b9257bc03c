"""Data from released versions gives the same results today. `record` wrote one directory per release."""

from __future__ import annotations

import json
import lzma
from pathlib import Path

import msgspec
import pytest

from node.exchange import invariants
from node.exchange.codec import encode_command
from node.exchange.commands import AdvanceClock, RaiseRules
from node.exchange.levels.rules import LEVELS, NEWEST, Rules
from node.exchange.machine import Machine
from node.views.messages.catalogue import SENTENCES
from tests.released.record import Recorded, replay, vocabulary

RELEASES = sorted(path.parent for path in Path(__file__).parent.glob("*/vocabulary.json"))
LOGS = sorted(Path(__file__).parent.glob("*/log-*.msgpack.xz"))
DEFAULT_LOGS = ("log-1.msgpack.xz", "log-own-0.msgpack.xz")  # of each release; CI replays all
RELEASED_LEVELS = [rules for rules in LEVELS if any(release.name == rules.release for release in RELEASES)]
PREVIOUS, LAST = RELEASED_LEVELS[-2:]
# The API applies `rejects_reused_headers` before it makes a command (tests/api/rest/test_idempotency_header.py).
NOT_IN_LOGS = ("level", "release", "corrects", "rejects_reused_headers")
CHANGED_RULES = [
    name for name in Rules._fields if name not in NOT_IN_LOGS and getattr(PREVIOUS, name) != getattr(LAST, name)
]
# These rules change no event, and the state hash covers only events.
ONLY_IN_SNAPSHOTS = ("tracks_every_eviction", "caps_key_roles", "forgets_account_names", "samples_new_prices")
ONLY_IN_HISTORY = ("records_registry", "audits_outcomes")
# Audit rows hold the text of a rejection, which a later release may reword. These are the texts of each release.
REWORDED = {
    "0.10.0": {"contest_frozen": "contest {name!r} has finished and its results are final; start another round first"}
}


def name_of(path: Path) -> str:
    return f"{path.parent.name}-{path.name.partition('.')[0]}"


def read(path: Path) -> Recorded:
    return msgspec.msgpack.decode(lzma.decompress(path.read_bytes()), type=Recorded)


def own_logs(rules: Rules) -> list[Path]:
    return [path for path in LOGS if path.parent.name == rules.release and path.name.startswith("log-own-")]


def marks_of(path: Path) -> list[pytest.MarkDecorator]:
    if path.name in DEFAULT_LOGS:
        return []
    if path.parent.name == LAST.release:
        return [pytest.mark.integration]
    return [pytest.mark.integration, pytest.mark.uncounted]


@pytest.fixture(params=[pytest.param(path, marks=marks_of(path)) for path in LOGS], ids=name_of)
def recorded(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Recorded:
    for code, english in REWORDED.get(request.param.parent.name, {}).items():
        monkeypatch.setitem(SENTENCES, code, (english, SENTENCES[code][1]))
    return read(request.param)


@pytest.mark.parametrize("rules", RELEASED_LEVELS[1:], ids=lambda rules: rules.release)
def test_each_release_has_a_log_at_its_own_level(rules: Rules) -> None:
    machine, entries = Machine(), iter(read(own_logs(rules)[0]).entries)
    while machine.rules is not rules:
        machine.apply(*next(entries))
    assert sum(len(commands) for _, _, commands in entries) > 1_000


@pytest.mark.integration
@pytest.mark.parametrize("rule", CHANGED_RULES)
def test_reverting_a_rule_of_the_last_release_changes_a_hash(rule: str, monkeypatch: pytest.MonkeyPatch) -> None:
    levels = [*LEVELS[: PREVIOUS.level], LAST._replace(**{rule: getattr(PREVIOUS, rule)})]
    monkeypatch.setattr("node.history.rows.LEVELS", levels)
    for recorded in map(read, sorted(own_logs(LAST), key=lambda path: "large" in path.name)):
        machine = Machine(levels)
        for entry, expected in zip(recorded.entries, recorded.hashes, strict=True):
            machine.apply(*entry)
            if machine.digest() != expected:
                return
        if rule in ONLY_IN_SNAPSHOTS and b"".join(machine.snapshot()) != recorded.snapshot:
            return
        if rule in ONLY_IN_HISTORY and replay(recorded.entries).rows != recorded.rows:
            return
    pytest.fail(f"no recorded log depends on `{rule}`; add a script to tests/released/own_level.py")


def test_recorded_log_replays_to_the_recorded_state(recorded: Recorded) -> None:
    """The hash after each entry, the final snapshot and the history rows must match byte for byte."""
    now = replay(recorded.entries)
    pairs = zip(now.entries, now.hashes, recorded.hashes, strict=True)
    differing = [entry[0] for entry, ours, theirs in pairs if ours != theirs]
    assert not differing, f"entry {differing[0]}: a change affects old entries; see node/exchange/levels/rules.py"
    assert now.snapshot == recorded.snapshot, (
        "a released snapshot changed (node/exchange/snapshots/snapshot_versions.py)"
    )
    assert now.rows == recorded.rows, "released history rows changed (node/history/rows.py, storage/schema.py)"


def test_recorded_snapshot_loads_and_can_be_raised_to_the_newest_rules(recorded: Recorded) -> None:
    machine = Machine.restore([recorded.snapshot])
    invariants.check(machine)
    assert b"".join(machine.snapshot()) == recorded.snapshot
    while machine.settlements.running is not None:  # the rules cannot be raised during settlement
        machine.apply(machine.index + 1, machine.real_ns + 1, [encode_command(AdvanceClock())])
    for level in range(machine.rules.level + 1, NEWEST.level + 1):
        machine.apply(machine.index + 1, machine.real_ns + 1, [encode_command(RaiseRules(level))])
        invariants.check(machine)
    assert machine.rules is NEWEST
    data = b"".join(machine.snapshot())
    assert b"".join(Machine.restore([data]).snapshot()) == data


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)
def test_released_schemas_are_unchanged(release: Path) -> None:
    """Released commands and events never change, because their bytes enter state hashes and request fingerprints.

    docs/formats.md says how to add a field. Append new history columns at the end, and give new codes new numbers.
    """
    before, now = json.loads((release / "vocabulary.json").read_text()), json.loads(json.dumps(vocabulary()))
    for tag, fields in now["commands"].items():  # a confirmation's field, from level 16
        if len(before["commands"].get(tag, fields)) < len(fields) and "previewed" in str(fields[-1]):
            fields.pop()
    for tag in ("14", "15", "66"):  # payments omit this field unless it is set, which needs level 15
        if len(before["commands"].get(tag, ())) == len(now["commands"][tag]) - 1:
            assert "unless_equal_after" in str(now["commands"][tag].pop())
    if len(before["commands"].get("251", ())) == len(now["commands"]["251"]) - 1:  # likewise a resume, from level 16
        assert "halted_index" in str(now["commands"]["251"].pop())
    if len(before["commands"]["12"]) == len(now["commands"]["12"]) - 1:  # and an account's rules
        assert "rules" in str(now["commands"]["12"].pop())
    for kind in ("commands", "events"):
        changed = {tag: now[kind].get(tag) for tag, shape in before[kind].items() if now[kind].get(tag) != shape}
        assert changed == {}, f"{kind} of {release.name} have changed; see docs/formats.md"
    for table, columns in before["history"].items():
        assert now["history"][table][: len(columns)] == columns, f"{table}: columns only at the end"
    before["cluster.toml"].pop("history.workers", None)  # the loader drops it: see test_configuration.py
    if "api.refuse_common_passwords" in before["cluster.toml"]:  # turned on in 0.20.0, with an upgrade step
        before["cluster.toml"]["api.refuse_common_passwords"] = "True"
    for key, default in before["cluster.toml"].items():
        assert now["cluster.toml"].get(key) == default, f"cluster.toml: {key} must keep its meaning and its default"
    for column, codes in before["codes"].items():
        assert codes.items() <= now["codes"][column].items(), f"{column}: a code has changed its meaning"
