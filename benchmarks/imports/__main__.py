"""How much CPU time does a row of `user import` or `contest roster` cost, without the hashing of its password?

    python -m benchmarks.imports [--rows N ...] [--users N] [--nodes N] [--release RELEASE] [--json]

Each figure adds up the command, with its start, and the leader, with its child processes. The exchange already has
`--users` users with an account each. Each imported user gets an account and a first deposit. The second run of an
import finds nothing new. A contest has at most 1,000 entrants, so a roster has no more rows than that.
"""

from __future__ import annotations

import argparse
import tempfile
from collections.abc import Sequence
from pathlib import Path

import trio

from benchmarks.environment import tree_cpu_seconds
from benchmarks.headline import builds
from benchmarks.headline.builds import Build
from benchmarks.imports import unhashed_node
from benchmarks.report import Figure, show
from benchmarks.run import children_seconds
from benchmarks.users.crowd import Exchange, exchange
from node.exchange.admin.contests import ENTRANTS_MAX
from qaexchange import TrioClient


def write_users(path: Path, rows: int) -> Path:
    lines = [f"{path.stem}-{number},Person {number},main,1000000\n" for number in range(rows)]
    path.write_text("user,name,account,money\n" + "".join(lines), "utf-8")
    return path


def write_roster(path: Path, rows: int) -> Path:
    lines = [f"{rows}{number:06d},Student {number}\n" for number in range(rows)]
    path.write_text("student number,name\n" + "".join(lines), "utf-8")
    return path


async def cost(running: Exchange, build: Build, token: str, name: str, rows: int, *words: str) -> Figure:
    """Run a command, and return its CPU time for each row."""
    config = running.cluster.config.path
    environ = build.environ | {"QAEXCHANGE_TOKEN": token, "XDG_STATE_HOME": str(config.parent)}
    _, pid = await running.leader()
    leader_s = -tree_cpu_seconds(pid)
    command_s = -children_seconds()
    await trio.run_process(build.command(*words, "--config", str(config)), env=environ, capture_stdout=True)
    command_s += children_seconds()
    leader_s += tree_cpu_seconds(pid)
    note = f"the command {command_s / rows * 1e3:.2f}, the leader {leader_s / rows * 1e3:.2f}"
    return Figure(f"{build.name}: {name}, {rows:,} rows", (command_s + leader_s) / rows * 1e3, "ms per row", note)


async def measure(build: Build, sizes: Sequence[int], users: int, nodes: int) -> list[Figure]:
    figures = []
    async with exchange(build, users, nodes, module=unhashed_node.__name__) as running:
        cluster = running.cluster
        folder = cluster.config.path.parent
        assert cluster.administrator_password is not None
        async with TrioClient([node.api_url for node in cluster.config.nodes]) as client:
            token = (await client.login("admin", cluster.administrator_password)).token
            for rows in sizes:
                table = str(write_users(folder / f"people{rows}.csv", rows))
                for name in ("user import", "user import again"):
                    figures.append(await cost(running, build, token, name, rows, "user", "import", table))
                if rows <= ENTRANTS_MAX:
                    contest = await client.create_contest(f"Class of {rows}", 1_000_000)
                    table = str(write_roster(folder / f"class{rows}.csv", rows))
                    words = "contest", "roster", contest.contest_id, table
                    figures.append(await cost(running, build, token, "contest roster", rows, *words))
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, nargs="+", default=[1_000, 10_000], help="default: 1000 10000")
    parser.add_argument("--users", type=int, default=10_000, help="default: 10000")
    parser.add_argument("--nodes", type=int, default=1, help="default: 1")
    parser.add_argument("--release", help="measure this release or git revision instead of the checkout")
    parser.add_argument("--interpreted", action="store_true", help="compile nothing")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    compiled = not options.interpreted
    with tempfile.TemporaryDirectory(prefix="qaexchange-release-") as folder:
        build = builds.checkout(compiled)
        if options.release:
            build = builds.release(options.release, Path(folder), compiled)
        builds.prepare([build])
        figures = trio.run(measure, build, options.rows, options.users, options.nodes)
    show("Imports", figures, options.json, compiled=compiled)


if __name__ == "__main__":
    main()
