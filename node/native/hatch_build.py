"""Hatch hook that compiles the exchange for a wheel or an editable install, so that the first start runs compiled.

It does nothing without a C compiler, with QAEXCHANGE_COMPILED=no, or if the bundled build is current. If compiling
fails, the install continues, and a node compiles in the background later. Hatch allows one custom hook per target, so
this one also runs the hook that builds the web pages.
"""

from __future__ import annotations

import re
import runpy
import subprocess
import sys
from functools import cached_property
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

BUNDLED = "node/native/bundled"  # `loader.BUNDLED`
NOT_NEEDED = ("polars", "pyarrow")  # large, and not imported by the self-test of a build
STATE = """
from node.native import loader, toolchain
if not loader.switched_off():
    print("current" if loader.is_current(loader.BUNDLED) else "" if toolchain.missing_tool() else "due")
"""


class Compile(BuildHookInterface[Any]):
    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._pages = runpy.run_path(str(Path(self.root, "api", "web", "hatch_build.py")))["Pages"](*arguments, **named)

    def _python(self, code: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-c", code]
        return subprocess.run(command, cwd=self.root, capture_output=True, text=True, check=False)  # noqa: S603

    @cached_property
    def _state(self) -> str:
        return self._python(STATE).stdout.strip()

    def dependencies(self) -> list[str]:
        return [*self._pages.dependencies(), *(self._build_dependencies() if self._state == "due" else ())]

    def _build_dependencies(self) -> list[str]:
        """Return the packages for compiling and for the self-test, pinned as in constraints.txt."""
        constraints = Path(self.root, "constraints.txt")
        lines = constraints.read_text("utf-8").splitlines() if constraints.exists() else []
        pins = [line.partition("#")[0].strip() for line in lines]
        needed = [one for one in self.metadata.core.dependencies if _name(one) not in NOT_NEEDED]
        names = set(map(_name, needed))
        return needed + [pin for pin in pins if pin and _name(pin) in names]

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._pages.initialize(version, build_data)
        if self._state == "due":
            self.app.display_info("Compiling the exchange, which takes two or three minutes")
            done = self._python("from node.native.build import bundle; bundle()")
            if done.returncode:
                sys.stderr.write(f"Could not compile the exchange; it will start interpreted.\n{done.stderr}\n")
                return
        if self._state in ("due", "current") and version != "editable":
            build_data["force_include"][str(Path(self.root, BUNDLED))] = BUNDLED
            build_data["pure_python"], build_data["infer_tag"] = False, True


def _name(requirement: str) -> str:
    return re.split(r"[^\w.-]", requirement)[0].lower().replace("_", "-")
