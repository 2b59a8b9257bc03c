"""The README's first command, from a fresh clone of HEAD to a quoted market, step by step.

It runs in a terminal of its own, with empty caches for pip, uv, npm and native builds. Only the ports are changed.

    python -m benchmarks.first_command
"""

from __future__ import annotations

import argparse
import os
import pty
import re
import signal
import subprocess
import tempfile
import threading
import time
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import Final

import httpx

from benchmarks.environment import tree_cpu_seconds
from benchmarks.generated_market import PATIENCE_S, wait_for_charts
from benchmarks.report import Figure, show
from benchmarks.run import ROOT, children_seconds
from node.host.config.loader import load_config, tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import loopback_nodes

IGNORED: Final = ("QAEXCHANGE_", "PYTHON", "PIP_CACHE_DIR", "UV_CACHE_DIR", "CACHE_DIRECTORY")  # in the environment


class Terminal:
    """Runs commands in a pseudo-terminal, and records the longest time without output."""

    def __init__(self, clone: Path, caches: Path) -> None:
        self.silence_s = 0.0
        self.output: deque[bytes] = deque(maxlen=20)
        self._clone = clone
        self._environ = {name: value for name, value in os.environ.items() if not name.startswith(IGNORED)}
        self._environ |= {"XDG_CACHE_HOME": str(caches), "npm_config_cache": str(caches / "npm"), "TERM": "xterm"}
        self._screen, self._device = pty.openpty()
        threading.Thread(target=self._read, daemon=True).start()

    def start(self, command: str) -> subprocess.Popen[bytes]:
        streams = {"stdin": subprocess.DEVNULL, "stdout": self._device, "stderr": self._device}
        return subprocess.Popen(["sh", "-c", f"exec env {command}"], cwd=self._clone, env=self._environ, **streams)

    def _read(self) -> None:
        while True:
            began = time.monotonic()
            self.output.append(os.read(self._screen, 4_096))
            self.silence_s = max(self.silence_s, time.monotonic() - began)


def readme_command(clone: Path) -> str:
    readme = (clone / "README.md").read_text("utf-8")
    joined = re.sub(r"\\\n *", "", readme)
    return re.findall(r"```sh\n(.*)\n", joined)[0]


def measure(command: str | None) -> list[Figure]:
    with tempfile.TemporaryDirectory(prefix="qaexchange-first-") as folder:
        clone = Path(folder, "clone")
        subprocess.run(["git", "clone", "--quiet", ROOT, clone], check=True)
        config = clone / "cluster.toml"
        config.write_text(to_toml(tables_of(config) | {"nodes": loopback_nodes(3)}), "utf-8")
        url = load_config(config, environ={}).nodes[0].api_url
        *installs, start = (command or readme_command(clone)).split(" && ")
        terminal = Terminal(clone, Path(folder, "caches"))
        steps = [_install(terminal, step) for step in installs]
        if not (clone / "api/web/dist/index.html").exists():
            raise SystemExit("the install did not build the web pages")
        steps.append(_up(terminal, start, url))
        silence_s = terminal.silence_s
    steps.append(("from a fresh clone to a quoted market", sum(one[1] for one in steps), sum(one[2] for one in steps)))
    figures = [Figure(name, wall_s, "s", note=f"{cpu_s:.1f} s of CPU") for name, wall_s, cpu_s in steps]
    return [*figures, Figure("longest time without output", silence_s, "s")]


def _install(terminal: Terminal, command: str) -> tuple[str, float, float]:
    """Run one step. Return it with its wall-clock and CPU seconds."""
    began, used = time.monotonic(), children_seconds()
    if terminal.start(command).wait():
        raise SystemExit(f"`{command}` failed:\n{b''.join(terminal.output).decode(errors='replace')}")
    return command, time.monotonic() - began, children_seconds() - used


def _up(terminal: Terminal, command: str, url: str) -> tuple[str, float, float]:
    """Run `up` until every contract has a bid and an ask, and the charts have their history."""
    began = time.monotonic()
    with terminal.start(command) as up:
        try:
            wait_for_charts(url, up)
            while not _is_quoted(url):
                if time.monotonic() - began > PATIENCE_S:
                    raise SystemExit("some contracts have no quotes")
                time.sleep(0.25)
            return command, time.monotonic() - began, tree_cpu_seconds(up.pid)
        finally:
            up.send_signal(signal.SIGINT)


def _is_quoted(url: str) -> bool:
    with (
        httpx.Client(base_url=f"{url}/api/market", params={"level": "stale"}, trust_env=False, timeout=30) as http,
        suppress(httpx.HTTPError),
    ):
        listed = http.get("/instruments").raise_for_status().json()["data"]["instruments"]
        generated = [one["instrument_id"] for one in listed if one["simulated"]]
        books = (http.get(f"/orderbook/{name}").raise_for_status().json()["data"] for name in generated)
        return all(book["bids"] and book["asks"] for book in books)
    return False


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--command", help="measure this line instead: steps joined by &&, the last of which runs `up`")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    show("The README's first command", measure(options.command), options.json)


if __name__ == "__main__":
    main()
