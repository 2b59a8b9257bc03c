"""Hatch hook that puts a native build of the exchange into a wheel, so that the first start runs compiled.

It does nothing for an editable install, or with QAEXCHANGE_COMPILED=no. If it cannot compile, the install continues. It
then prints the reason and stores it in the wheel, where the node's status finds it, because pip hides a hook's output.
Hatch allows one custom hook per target, so this one also runs the hook that builds the web pages.
"""

from __future__ import annotations

import os
import runpy
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

BUNDLED = "node/host/native/bundled"  # `loader.BUNDLED`
MISSING = "missing.txt"  # `loader.MISSING`
CLIENT = "api/client/src"
REASON_CHARACTERS_MAX = 200
OFF = "off"
BUNDLE = f"""
import sys
from node.host.native import loader, toolchain
if loader.switched_off():
    print({OFF!r})
elif not loader.is_current(loader.BUNDLED):
    if lack := toolchain.missing_tool():
        sys.exit(lack)
    from node.host.native.build import bundle
    bundle()
"""


class Compile(BuildHookInterface[Any]):
    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._pages = runpy.run_path(str(Path(self.root, "api", "web", "hatch_build.py")))["Pages"](*arguments, **named)
        self._folder: tempfile.TemporaryDirectory[str] | None = None

    def dependencies(self) -> list[str]:
        return self._pages.dependencies()  # `build_backend` adds those for compiling

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._pages.initialize(version, build_data)
        if version == "editable":
            return
        self.app.display_info("Preparing the compiled exchange, which can take a few minutes")
        command = [sys.executable, "-c", BUNDLE]
        done = subprocess.run(  # noqa: S603 (our own interpreter)
            command, cwd=self.root, env=self._environ(), capture_output=True, text=True, check=False
        )
        if done.returncode:
            self._report(done.stderr.strip() or f"exit status {done.returncode}", build_data)
        elif done.stdout.strip() != OFF:
            build_data["force_include"][str(Path(self.root, BUNDLED))] = BUNDLED
            build_data["pure_python"], build_data["infer_tag"] = False, True

    def _environ(self) -> dict[str, str]:
        """Return an environment in which Python finds the package `qaexchange`, which is not installed yet."""
        folders = [str(Path(self.root, CLIENT))]
        if inherited := os.environ.get("PYTHONPATH"):  # pip isolates a build through this variable
            folders.append(inherited)
        return os.environ | {"PYTHONPATH": os.pathsep.join(folders)}

    def _report(self, output: str, build_data: dict[str, Any]) -> None:
        """Print why the wheel has no native build, and store the last line of that in the wheel."""
        sys.stderr.write(f"Could not compile the exchange; it will start interpreted.\n{output}\n")
        self._folder = tempfile.TemporaryDirectory()
        reason = Path(self._folder.name, MISSING)
        reason.write_text(output.splitlines()[-1][:REASON_CHARACTERS_MAX], "utf-8")
        build_data["force_include"][str(reason)] = f"{BUNDLED}/{MISSING}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        if self._folder is not None:
            self._folder.cleanup()
