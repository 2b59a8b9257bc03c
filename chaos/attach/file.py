"""Reads a scenario file whose faults are the user's own commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from chaos.scenarios import files
from chaos.scenarios.targets import ROLES
from chaos.scenarios.toml_file import Wrong, check_ranges, read

ALL: Final = "all"  # as `node`
NAME_CHARS_MAX: Final = 60
_RANGES: Final = {
    "max_outage": files.RANGES["max_outage"],
    "seconds": files.RANGES["seconds"],
    "max_recovery": ("a number of seconds", 1, 86_400),
    "timeout": ("a number of seconds", 0.1, 3_600),
    "pause_ms": ("a number of milliseconds", 0, 1_000),
}
_TOP_KEYS: Final = ("max_outage", "max_recovery", "pause_ms", "faults")
_FAULT_KEYS: Final = ("name", "node", "run", "heal", "seconds", "timeout", "power_cut")
_EXAMPLE: Final = "write a line [[faults]] for each fault, and below it its commands as run = '…' and heal = '…'"


@dataclass(frozen=True, slots=True)
class CommandFault:
    name: str
    run: str
    heal: str
    node: str = "leader"  # a name, one of `ROLES`, or `ALL`
    seconds: float = 10  # from the end of `run` until `heal`
    timeout: float = 60  # for each command, in seconds
    power_cut: bool = False  # `run` cuts the power of the node's machine


@dataclass(frozen=True, slots=True)
class FaultFile:
    path: Path
    text: str
    faults: Sequence[CommandFault]
    max_outage: float | None = None
    max_recovery: float = 120  # seconds from a heal until every voter is in sync
    pause_ms: float = 5  # between a test client's requests


def load(path: Path, names: Sequence[str]) -> FaultFile:
    """Read a file for a cluster with these nodes. Raises ConfigError, which names the line and what is allowed."""
    return read(path, partial(_fault_file, path, names), _EXAMPLE)


def _fault_file(path: Path, names: Sequence[str], text: str, tables: Mapping[str, Any]) -> FaultFile:
    for key in tables:
        if key in ("nodes", "raft"):
            raise Wrong(f"{key} is only for `qaexchange chaos run`; a running cluster has its own settings", key)
        if key not in _TOP_KEYS:
            raise Wrong(f"unknown key {key!r}; use max_outage, max_recovery or pause_ms, and {_EXAMPLE}", key)
    check_ranges(tables, _RANGES)
    fault_tables = tables.get("faults")
    if not (fault_tables and isinstance(fault_tables, list) and all(isinstance(table, dict) for table in fault_tables)):
        raise Wrong(f"there is no list of faults; {_EXAMPLE}", "faults")
    faults = []
    for index, table in enumerate(fault_tables):
        try:
            faults.append(_fault({"name": f"fault {index + 1}", **table}, names))
        except Wrong as wrong:
            raise Wrong(str(wrong), "faults", index, *wrong.place) from None
    settings = {key: value for key, value in tables.items() if key != "faults"}
    return FaultFile(path, text, faults, **settings)


def _fault(table: Mapping[str, Any], names: Sequence[str]) -> CommandFault:
    for key in table:
        if key == "fault":
            raise Wrong(f"the built-in faults are only for `qaexchange chaos run`; {_EXAMPLE}", key)
        if key in _TOP_KEYS:
            raise Wrong(f"{key} is not a key of a fault; move it to the top of the file", key)
        if key not in _FAULT_KEYS:
            raise Wrong(f"unknown key {key!r}; use one of {', '.join(_FAULT_KEYS)}", key)
    for key in ("run", "heal"):
        if key not in table:
            raise Wrong(f"the key {key} is missing; every fault needs the commands run and heal")
        if not isinstance(table[key], str) or not table[key].strip() or "\0" in table[key]:
            raise Wrong(f"{key} = {table[key]!r}: use a shell command, in quotes", key)
    check_ranges(table, _RANGES)
    fault = CommandFault(**table)
    if not (isinstance(fault.name, str) and fault.name.isprintable() and 0 < len(fault.name) <= NAME_CHARS_MAX):
        raise Wrong(f"name = {fault.name!r}: use one line of 1 to {NAME_CHARS_MAX} characters", "name")
    allowed = (*ROLES, *names, ALL) if len(names) > 1 else ("leader", *names, ALL)
    if fault.node not in allowed:
        raise Wrong(f"node = {fault.node!r}: use one of {', '.join(allowed)}", "node")
    if not isinstance(fault.power_cut, bool):
        raise Wrong(f"power_cut = {fault.power_cut!r}: use true or false, without quotes", "power_cut")
    return fault
