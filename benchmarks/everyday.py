"""Compares the costs of `up`, SQL, the commands and compiling with those of a release.

    python -m benchmarks.everyday [--only up commands sql compile] [--rounds N] [--release RELEASE] [--json]

The checkout and the release take turns, both compiled. Each figure is the median of the rounds.

  up        the CPU time and the disk writes of `qaexchange up` with its shipped settings and no users
  commands  the CPU time of `status`, and of `order list` with a saved login, on that exchange
  sql       the queries of `benchmarks.history`
  compile   the elapsed time of `qaexchange compile` with an empty cache
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Final

import msgspec

from benchmarks.environment import process_tree, tree_cpu_seconds
from benchmarks.generated_market import wait_for_charts
from benchmarks.headline import builds
from benchmarks.headline.builds import Build
from benchmarks.report import Figure, Report, show
from benchmarks.run import children_seconds
from node.config.loader import load_config, tables_of
from node.config.writer import to_toml
from node.local.cluster import loopback_nodes

PARTS: Final = ("up", "commands", "sql", "compile")
SETTLE_S: Final = 30.0  # the generated history is still being stored
COMMAND_RUNS: Final = 5
PASSWORD: Final = "a good password\n"


@contextmanager
def running_up(build: Build, folder: Path) -> Iterator[int]:
    """Run `up` in `folder` until its charts are full, and yield its process id."""
    path = folder / "cluster.toml"
    tables = tables_of(build.root / "cluster.toml")
    path.write_text(to_toml(tables | {"nodes": loopback_nodes(3), "demo": tables["demo"] | {"seed": 7}}), "utf-8")
    command = build.command("up", "--plain")
    with subprocess.Popen(command, cwd=folder, env=build.environ, stdout=subprocess.DEVNULL) as up:
        try:
            wait_for_charts(load_config(path).nodes[0].api_url, up)
            time.sleep(SETTLE_S)
            yield up.pid
        finally:
            up.terminate()


def written_bytes(pid: int) -> int:
    total = 0
    for member in process_tree(pid):
        with suppress(OSError):
            total += int(Path(f"/proc/{member}/io").read_text().split("\nwrite_bytes:")[1].split()[0])
    return total


def idle_costs(pid: int, seconds: float) -> Iterator[Figure]:
    used_s = tree_cpu_seconds(pid)
    written = written_bytes(pid)
    time.sleep(seconds)
    yield Figure("up without users: CPU", (tree_cpu_seconds(pid) - used_s) / seconds, "cores")
    yield Figure("up without users: writes", (written_bytes(pid) - written) / seconds * 86_400 / 1e9, "GB per day")


def command_costs(build: Build, folder: Path) -> Iterator[Figure]:
    environ = build.environ | {"XDG_STATE_HOME": str(folder)}

    def cpu_seconds(*words: str, typed: str = "") -> float:
        before = children_seconds()
        command = build.command(*words)
        subprocess.run(command, cwd=folder, env=environ, input=typed, text=True, capture_output=True, check=True)
        return children_seconds() - before

    yield Figure("status: CPU", median(cpu_seconds("status") for _ in range(COMMAND_RUNS)), "s")
    cpu_seconds("user", "register", "ada", typed=PASSWORD * 2)
    cpu_seconds("login", "ada", typed=PASSWORD)
    cpu_seconds("account", "open", "main", "--cash", "1000000")
    yield Figure("order list: CPU", median(cpu_seconds("order", "list") for _ in range(COMMAND_RUNS)), "s")


def sql_times(build: Build) -> list[Figure]:
    command = [sys.executable, "-P", "-m", "benchmarks.history", "--json"]
    output = subprocess.run(command, env=build.environ, stdout=subprocess.PIPE, check=True).stdout
    return [figure for figure in msgspec.json.decode(output, type=Report).figures if figure.name.endswith("p50")]


def compile_time(build: Build, folder: Path) -> Figure:
    environ = build.environ | {"CACHE_DIRECTORY": str(folder)}
    began = time.monotonic()
    subprocess.run(build.command("compile"), env=environ, stdout=subprocess.DEVNULL, check=True)
    return Figure("compile: elapsed", time.monotonic() - began, "s")


def one_round(build: Build, parts: list[str], seconds: float) -> Iterator[Figure]:
    with tempfile.TemporaryDirectory(prefix="qaexchange-everyday-") as name:
        folder = Path(name)
        if "up" in parts or "commands" in parts:
            with running_up(build, folder) as pid:
                if "up" in parts:
                    yield from idle_costs(pid, seconds)
                if "commands" in parts:
                    yield from command_costs(build, folder)
        if "sql" in parts:
            yield from sql_times(build)
        if "compile" in parts:
            yield compile_time(build, folder)


def compare(ours: Build, theirs: Build, options: argparse.Namespace) -> Iterator[Figure]:
    values: defaultdict[tuple[str, str], defaultdict[Build, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(options.rounds):
        for build in (ours, theirs):
            for figure in one_round(build, options.only, options.seconds):
                values[figure.name, figure.unit][build].append(figure.value)
    for (name, unit), by_build in values.items():
        ratios = " ".join(f"{new / old:.2f}" for new, old in zip(by_build[ours], by_build[theirs], strict=True))
        yield Figure(name, median(by_build[ours]), unit, f"rounds: {ratios}", theirs.name, median(by_build[theirs]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--rounds", type=int, default=3, help="default: 3")
    parser.add_argument("--seconds", type=float, default=60, help="length of a round of `up` (default: 60)")
    parser.add_argument("--release", default=builds.LAST_RELEASE, help="a release or git revision")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="qaexchange-release-") as folder:
        sides = builds.checkout(compiled=True), builds.release(options.release, Path(folder), compiled=True)
        builds.prepare(sides)
        figures = list(compare(*sides, options))
    show("Everyday costs", figures, options.json, compiled=True)


if __name__ == "__main__":
    main()
