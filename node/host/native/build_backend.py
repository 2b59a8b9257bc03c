"""The project's build backend (PEP 517): Hatchling, plus the packages that compile the exchange for a wheel.

A Hatch hook cannot ask for them itself. At that step it does not know whether it builds a wheel or an editable install,
which does not compile and should not wait for them.
"""

from __future__ import annotations

import re
import tomllib
from pathlib import Path
from typing import Any

from hatchling import build as hatchling
from hatchling.build import *  # noqa: F403 (every other step is Hatchling's)

from node.host.native import loader, toolchain

NOT_NEEDED = ("polars", "pyarrow")  # large, and not imported by the self-test of a build


def get_requires_for_build_wheel(config_settings: dict[str, Any] | None = None) -> list[str]:
    """Return the packages that building a wheel needs. Verifying an existing native build needs them too."""
    native = not loader.switched_off() and (not toolchain.missing_tool() or loader.BUNDLED.exists())
    return [*hatchling.get_requires_for_build_wheel(config_settings), *(_for_compiling() if native else ())]


def _for_compiling() -> list[str]:
    """Return the packages for compiling and for the self-test, pinned as in constraints.txt."""
    constraints = Path("constraints.txt")
    lines = constraints.read_text("utf-8").splitlines() if constraints.exists() else []
    pins = [line.partition("#")[0].strip() for line in lines]
    project = tomllib.loads(Path("pyproject.toml").read_text("utf-8"))["project"]
    needed = [one for one in project["dependencies"] if _name(one) not in NOT_NEEDED]
    names = set(map(_name, needed))
    return needed + [pin for pin in pins if pin and _name(pin) in names]


def _name(requirement: str) -> str:
    return re.split(r"[^\w.-]", requirement)[0].lower().replace("_", "-")
