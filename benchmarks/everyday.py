"""Compares the costs of `up`, SQL, the commands and compiling with those of a release.

    python -m benchmarks.everyday [--only up commands sql compile] [--rounds N] [--release RELEASE] [--json]

The checkout and the release take turns, both compiled. Each figure is the median of the rounds.

  up        the CPU time and the disk writes of `qaexchange up` with its shipped settings and no users
  commands  the CPU time of `status` with and without a saved login, and of three commands that need one
  sql       the queries of `benchmarks.history`
  compile   the elapsed time of `qaexchange compile` with an empty cache
"""

from __future__ import annotations

import argparse
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.environment import process_tree, tree_cpu_seconds
from benchmarks.generated_market import wait_for_charts
from benchmarks.headline import builds
from benchmarks.headline.builds import Build
from benchmarks.report import Figure, show
from benchmarks.run import children_seconds
from benchmarks.sql_turns import sql_times
from node.host.config.loader import load_config, tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import loopback_nodes

PARTS: Final = ("up", "commands", "sql", "compile")
SETTLE_S: Final = 30.0  # the generated history is still being stored
COMMAND_RUNS: Final = 15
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


def command_costs(sides: Sequence[Build], folder: Path) -> Iterator[tuple[Build, Figure]]:
    def cpu_seconds(build: Build, *words: str, typed: str = "", state: Path = folder) -> float:
        environ = build.environ | {"XDG_STATE_HOME": str(state)}
        before = children_seconds()
        command = build.command(*words)
        subprocess.run(command, cwd=folder, env=environ, input=typed, text=True, capture_output=True, check=True)
        return children_seconds() - before

    cpu_seconds(sides[0], "user", "register", "ada", typed=PASSWORD * 2)
    cpu_seconds(sides[0], "login", "ada", typed=PASSWORD)
    cpu_seconds(sides[0], "account", "open", "main", "--cash", "1000000")
    for _ in range(COMMAND_RUNS):
        for build in sides:
            yield build, Figure("status without a login: CPU", cpu_seconds(build, "status", state=folder / "none"), "s")
        for command in ("status", "order list", "account list", "whoami"):
            for build in sides:
                yield build, Figure(f"{command}: CPU", cpu_seconds(build, *command.split()), "s")


def compile_time(build: Build, folder: Path) -> Figure:
    environ = build.environ | {"CACHE_DIRECTORY": str(folder)}
    began = time.monotonic()
    subprocess.run(build.command("compile"), env=environ, stdout=subprocess.DEVNULL, check=True)
    return Figure("compile: elapsed", time.monotonic() - began, "s")


@contextmanager
def empty_folder() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="qaexchange-everyday-") as name:
        yield Path(name)


def one_round(sides: Sequence[Build], parts: list[str], seconds: float) -> Iterator[tuple[Build, Figure]]:
    if "up" in parts:
        for build in sides:
            with empty_folder() as folder, running_up(build, folder) as pid:
                yield from ((build, figure) for figure in idle_costs(pid, seconds))
    if "commands" in parts:
        with empty_folder() as folder, running_up(sides[0], folder):
            yield from command_costs(sides, folder)
    if "sql" in parts:
        yield from sql_times(sides)
    if "compile" in parts:
        for build in sides:
            with empty_folder() as folder:
                yield build, compile_time(build, folder)


def compare(ours: Build, theirs: Build, options: argparse.Namespace) -> Iterator[Figure]:
    medians: defaultdict[tuple[str, str], defaultdict[Build, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(options.rounds):
        samples: defaultdict[tuple[str, str, Build], list[float]] = defaultdict(list)
        for build, figure in one_round((ours, theirs), options.only, options.seconds):
            samples[figure.name, figure.unit, build].append(figure.value)
        for (name, unit, build), values in samples.items():
            medians[name, unit][build].append(median(values))
    for (name, unit), by_build in medians.items():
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
