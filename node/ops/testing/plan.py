"""What a test has asked for that no request can say. The host writes it to a file, and whichever node leads reads it.

It describes a result, so a new leader can finish what the old one began.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from storage import system

FILE: Final = "plan.json"  # beside cluster.toml
RULES_LEVEL_VARIABLE: Final = (
    "_QAEXCHANGE_TEST_RULES_LEVEL"  # the level never changes, so each node gets it at its start
)


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    time_ns: int = 0  # the clock must reach this time
    roll_day: int = 0  # YYYYMMDD; this day must be settled, with a roll to `main_contracts`
    main_contracts: tuple[str, ...] = ()


def write(directory: Path, plan: Plan) -> None:
    draft = directory / f"{FILE}.new"
    draft.write_bytes(msgspec.json.encode(plan))
    system.rename(draft, directory / FILE)


def read(directory: Path) -> Plan:
    return msgspec.json.decode((directory / FILE).read_bytes(), type=Plan)
