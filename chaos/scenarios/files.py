"""Reads a user's scenario from a TOML file of `[[faults]]` tables (docs/chaos-scenarios.md)."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from chaos.lab.capabilities import detect
from chaos.lab.privileges import NEEDS_ROOT
from chaos.program import session
from chaos.scenarios.disk import FREQUENT_SNAPSHOTS
from chaos.scenarios.fault_table import FAULTS
from chaos.scenarios.scenario import Scenario
from chaos.scenarios.schedule import follow
from chaos.scenarios.sites import LIGHT_LOAD
from chaos.scenarios.targets import ROLES, CannotStart, Step, check_overlap, written_overlaps
from chaos.scenarios.toml_file import Wrong, check_ranges, line_of, read
from chaos.workload import Size
from node.host.config import default
from node.host.config.loader import config_of, tables_of
from node.host.config.schema import RaftConfig
from node.host.config.writer import to_toml
from node.host.errors import ConfigError

NODE_COUNTS: Final = (3, 5, 7)
RANGES: Final = {
    "max_outage": ("a number of seconds", 0.001, 86_400),
    "at": ("a number of seconds", 0, 86_400),
    "seconds": ("a number of seconds", 0.1, 600),
    "ms": ("a number of milliseconds", 1, 10_000),
    "percent": ("a number", 1, 99),
}
OFFSETS_S: Final = range(60, 43_201)  # less looks like a slow response, and a day would expire the clients' logins
_TOP_KEYS: Final = ("nodes", "max_outage", "raft", "faults")
_COMMON_KEYS: Final = ("fault", "at", "overlap")
_OWN_KEYS: Final = ("node", "seconds", "ms", "offset", "percent", "to")  # only some faults take these
_EXAMPLE: Final = 'write a line [[faults]] for each fault, and below it a line such as fault = "kill"'


def load(path: Path, *, has_program: bool) -> Scenario:
    """Raises ConfigError, which names the line and what is allowed."""
    return read(path, partial(_scenario, path, has_program=has_program), _EXAMPLE)


def _scenario(path: Path, text: str, tables: Mapping[str, Any], has_program: bool) -> Scenario:
    for key in tables:
        if key in ("max_recovery", "pause_ms"):
            raise Wrong(f"{key} is for a running cluster; use `qaexchange chaos attach`", key)
        if key not in _TOP_KEYS:
            raise Wrong(f"unknown key {key!r}; use nodes, max_outage or [raft], and {_EXAMPLE}", key)
    count = tables.get("nodes", 3)
    if type(count) is not int or count not in NODE_COUNTS:
        raise Wrong(f"nodes = {count!r}: use one of {', '.join(map(str, NODE_COUNTS))}", "nodes")
    check_ranges(tables, RANGES)
    steps = _steps(tables, [f"n{number}" for number in range(1, count + 1)], has_program)
    used = [step.fault for step in steps]
    raft = _raft(tables.get("raft", {}), has_program)
    if "fill-disk" in used:
        raft = {**FREQUENT_SNAPSHOTS["raft"], **raft}
    _check_machine(steps)

    def place_of(index: int) -> str:
        return f"{path}, line {line_of(text, ('faults', index))}"

    return Scenario(
        re.sub(r"\W+", "-", path.stem)[:100],
        f"the faults of {path.name}",
        f"The faults, in order: {', '.join(used)}.",
        partial(follow, steps, place_of=place_of),
        needs=frozenset({"proxy", *(step.kind.needs for step in steps)}),
        size=LIGHT_LOAD if count > 3 or "delay" in used else Size(),
        overrides={"raft": raft},
        words=("run", str(path)),
        nodes=count,
        max_outage_s=tables.get("max_outage"),
        file_text=text,
    )


def _check_machine(steps: Sequence[Step]) -> None:
    for index, step in enumerate(steps):
        why = detect()[step.kind.needs].why
        if why:
            problem = why if why == NEEDS_ROOT else f"cannot run on this machine: {why}"
            raise Wrong(f"{step.fault} {problem}", "faults", index, "fault")


def _raft(own: object, has_program: bool) -> dict[str, int]:
    """Return the file's `[raft]` keys. With a program, add the longer timeouts of such runs, if they fit those keys."""
    if not isinstance(own, dict):
        raise Wrong(f"raft = {own!r}: write a line [raft], and its keys below it", "raft")
    for key, value in own.items():
        if key in _TOP_KEYS:
            raise Wrong(f"{key} is not a key of [raft]; move it to the top of the file", "raft", key)
        if key not in RaftConfig.__struct_fields__:
            raise Wrong(f"unknown key {key!r}; [raft] has {', '.join(RaftConfig.__struct_fields__)}", "raft", key)
        if type(value) is not int:
            raise Wrong(f"{key} = {value!r}: use a whole number", "raft", key)
    if has_program:
        with suppress(Wrong):
            return _checked_raft({**session.TABLES["raft"], **own})
    return _checked_raft(own) if own else {}


def _checked_raft(keys: dict[str, int]) -> dict[str, int]:
    """Check `[raft]` keys as a node will, in the `cluster.toml` from which the run takes its other settings."""
    path = default.path()
    tables = tables_of(path)
    tables["raft"] = {**tables.get("raft", {}), **keys}
    try:
        config_of(path, to_toml(tables), environ={})
    except ConfigError as error:
        found = re.search(r"raft\.(\w+) = .*", str(error))
        if found is None:
            raise
        place = ("raft", found[1]) if found[1] in keys else ("raft",)
        raise Wrong(found[0], *place) from None
    return keys


def _steps(tables: Mapping[str, Any], names: Sequence[str], has_program: bool) -> list[Step]:
    faults = tables.get("faults")
    if not (faults and isinstance(faults, list) and all(isinstance(one, dict) for one in faults)):
        raise Wrong(f"there is no list of faults; {_EXAMPLE}", "faults")
    steps: list[Step] = []
    for number, table in enumerate(faults):
        try:
            steps.append(_step(table, steps[-1].at if steps else 0, names, has_program))
        except Wrong as wrong:
            raise Wrong(str(wrong), "faults", number, *wrong.place) from None
    _check_overlaps(steps, names, has_program)
    return steps


def _check_overlaps(steps: Sequence[Step], names: Sequence[str], has_program: bool) -> None:
    """Reject the overlaps that the file's own times and names show. The run finds the others."""
    for index, active in enumerate(written_overlaps(steps)):
        try:
            check_overlap(steps[index], [steps[earlier] for earlier in active], names, has_program=has_program)
        except CannotStart as error:
            raise Wrong(f"{steps[index].fault} cannot start: {error}", "faults", index) from None


def _step(table: Mapping[str, Any], earliest: float, names: Sequence[str], has_program: bool) -> Step:
    name = _fault_name(table, has_program)
    _check_keys(name, table)
    check_ranges(table, RANGES)
    at = table.get("at", earliest)
    if at < earliest:
        raise Wrong(f"at = {at}: list the faults in order; use {earliest} or more", "at")
    overlap = table.get("overlap", False)
    if not isinstance(overlap, bool):
        raise Wrong(f"overlap = {overlap!r}: use true or false, without quotes", "overlap")
    offset = table.get("offset", 0)
    if "offset" in table and (type(offset) is not int or abs(offset) not in OFFSETS_S):
        allowed = f"a whole number of seconds from {OFFSETS_S[0]} to {OFFSETS_S[-1]:,}"
        raise Wrong(f"offset = {offset!r}: use {allowed}, with a minus to set the clock back", "offset")
    nodes, to = _targets(name, table, names)
    return Step(name, at, table.get("seconds"), nodes, to, overlap, table.get("ms", 0), offset, table.get("percent", 0))


def _fault_name(table: Mapping[str, Any], has_program: bool) -> str:
    if "run" in table:
        raise Wrong("a fault with commands needs a running cluster; use `qaexchange chaos attach`", "run")
    for key in table:
        if key in _TOP_KEYS:
            hint = "use node, or " if key == "nodes" else ""
            raise Wrong(f"{key} is not a key of a fault; {hint}move it to the top of the file", key)
        if key not in (*_COMMON_KEYS, *_OWN_KEYS):
            raise Wrong(f"unknown key {key!r}; use one of {', '.join((*_COMMON_KEYS, *_OWN_KEYS))}", key)
    if "fault" not in table:
        raise Wrong(f"the key fault is missing; its values are {', '.join(FAULTS)}")
    name = table["fault"]
    if not isinstance(name, str) or name not in FAULTS:
        raise Wrong(f"fault = {name!r}: use one of {', '.join(FAULTS)}", "fault")
    if FAULTS[name].needs_program and not has_program:
        others = ", ".join(other for other, kind in FAULTS.items() if not kind.needs_program)
        raise Wrong(f"{name} hits a program's order; add `-- COMMAND`, or use one of {others}", "fault")
    if FAULTS[name].needs == "namespaces" and has_program:
        raise Wrong(f"{name} puts the nodes on a network that a program cannot reach; use isolate or delay", "fault")
    return name


def _check_keys(name: str, table: Mapping[str, Any]) -> None:
    for key in _OWN_KEYS:
        if key == "seconds":
            takers = [other for other, kind in FAULTS.items() if kind.seconds]
        else:
            takers = [other for other, kind in FAULTS.items() if key in kind.keys]
        if key in table and name not in takers:
            what = "length" if key == "seconds" else key
            raise Wrong(f"{name} has no {what}; {key} is only for {', '.join(takers)}", key)
        if key not in table and name in takers and key not in ("node", "seconds"):
            raise Wrong(f"{name} needs the key {key}. {FAULTS[name].effect}", "fault")


def _targets(name: str, table: Mapping[str, Any], names: Sequence[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the nodes that a fault hits, and those of its key `to`."""
    if name == "kill-all":
        return tuple(names), ()
    if FAULTS[name].hits_leader:
        return ("leader",), ()
    if "node" not in FAULTS[name].keys:
        return (), ()
    nodes = _node_list(table, "node", names)
    to = _node_list(table, "to", names) if "to" in table else ()
    listed = (*nodes, *to)
    key = "to" if to else "node"
    for node in listed:
        if node != "follower" and listed.count(node) > 1:
            raise Wrong(f"{name} names {node} twice", key)
    most = len(names) - 1 if name in ("isolate", "delay") else len(names)  # these need others on the far side
    if len(listed) > most:
        raise Wrong(f"{name} names {len(listed)} nodes; with nodes = {len(names)}, it takes at most {most}", key)
    if listed.count("follower") == len(names):
        raise Wrong(f"{name} names {len(names)} followers, but there are only {len(names) - 1}", key)
    return nodes, to


def _node_list(table: Mapping[str, Any], key: str, names: Sequence[str]) -> tuple[str, ...]:
    value = table.get(key, "leader")
    listed = value if isinstance(value, list) else [value]
    allowed = (*ROLES, *names)
    if not listed or any(node not in allowed for node in listed):
        choices = f"use one of {', '.join(allowed)}, or a list of them"
        raise Wrong(f"{key} = {value!r}: {choices}; the cluster has nodes = {len(names)}", key)
    return tuple(listed)
