"""Starts and stops `node.ops.testing.host`. A test never imports the server, whose names it may use itself."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import sysconfig
from contextlib import suppress
from datetime import date
from pathlib import Path
from typing import Any, Final

from qaexchange import _reserved

STOP_S: Final = 10.0
TAIL_BYTES: Final = 8_192
TAIL_LINES: Final = 20  # of each log


class Host:
    """The process that runs the nodes. Raises RuntimeError if this installation cannot run a node."""

    def __init__(self, directory: Path, nodes: int, trading_day: date, rules_level: int | None = None) -> None:
        self._directory = directory
        command = [sys.executable, "-P", "-m", "node.ops.testing.host", str(directory), str(nodes), str(trading_day)]
        if rules_level is not None:
            command.append(str(rules_level))
        environ = _environment()
        with (directory / "host.log").open("wb") as log:
            self._process = subprocess.Popen(  # noqa: S603 (our own module)
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                bufsize=0,
                cwd=directory,
                env=environ,
                # Ctrl-C in a debugger must not reach it. Windows ignores the first of these, and the others the second.
                start_new_session=True,
                creationflags=getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0),
            )

    def ask(self, *request: object) -> dict[str, Any]:
        """Send a request, if there is one, and return the next answer. Raises RuntimeError or ValueError."""
        assert self._process.stdin is not None and self._process.stdout is not None
        if request:
            with suppress(OSError):  # it has exited
                self._process.stdin.write(json.dumps(request).encode() + b"\n")
        line = self._process.stdout.readline()
        if not line:
            raise RuntimeError(f"the test exchange has stopped\n{self.log_tail()}")
        answer: dict[str, Any] = json.loads(line)
        if "invalid" in answer:
            raise ValueError(answer["invalid"])
        if "error" in answer:
            raise RuntimeError(answer["error"])
        return answer

    def stop(self) -> None:
        with self._process as process:
            assert process.stdin is not None
            with suppress(OSError):
                process.stdin.write(b"\n")  # closing would not do, because a forked child may hold the pipe
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()  # its nodes notice, and exit

    def log_tail(self) -> str:
        """Return the end of each log that is not empty."""
        parts = []
        for path in (*sorted(self._directory.glob("data/*/log/node.log")), self._directory / "host.log"):
            with suppress(OSError), path.open("rb") as file:
                file.seek(max(0, path.stat().st_size - TAIL_BYTES))
                if lines := file.read().decode(errors="replace").splitlines()[-TAIL_LINES:]:
                    parts += [f"The end of {path}:", *lines]
        return "\n".join(parts)


def keep_only_logs(directory: Path) -> None:
    """Delete a stopped exchange's files, apart from its text logs."""
    for path in sorted(directory.rglob("*"), reverse=True):  # a folder's files come before it
        if path.is_dir():
            with suppress(OSError):  # it has a log
                path.rmdir()
        elif ".log" not in path.suffixes:
            with suppress(OSError):  # on Windows, another program may have it open
                path.unlink()


def _environment() -> dict[str, str]:
    """Return the variables of the server's processes, in which its packages come before any of the user's."""
    root = _reserved.server_folder()
    if root is None:
        raise RuntimeError("a test exchange needs the whole exchange: install qaexchange instead of qaexchange-client")
    # The user's own variables describe another exchange.
    environ = {name: value for name, value in os.environ.items() if not name.startswith("QAEXCHANGE_")}
    others = [str(Path(one).absolute()) for one in environ.get("PYTHONPATH", "").split(os.pathsep) if one]
    if others or root != Path(sysconfig.get_path("purelib")):
        environ["PYTHONPATH"] = os.pathsep.join([str(root), *others])
    return environ | {"QAEXCHANGE_COMPILED": "no", "PYTHONIOENCODING": "utf-8"}
