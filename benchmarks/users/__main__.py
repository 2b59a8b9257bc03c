"""What do thousands of connected users cost, and does watching the market slow trading down?

    python -m benchmarks.users [--only latency etcd idle] [--rounds N] [--seconds S] [--json]
    python -m benchmarks.users --python OTHER     # only compare this Python with another of the same minor version

Each user has a socket on /ws of three compiled nodes with the shipped limits, and sends single orders at random times.
etcd gets puts of one key, which each of its connections watches. It is skipped if etcd is not installed. `idle`
compares the checkout with a release.
"""

from __future__ import annotations

import argparse
import os
import shutil
import site
import sys
import tempfile
from collections import defaultdict
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median
from typing import Final

import trio

from benchmarks.environment import tree_cpu_seconds, tree_megabytes
from benchmarks.etcd import cluster as etcd
from benchmarks.headline import builds
from benchmarks.headline.builds import Build
from benchmarks.headline.rounds import leader_of
from benchmarks.report import Figure, show
from benchmarks.users import plot
from benchmarks.users.crowd import Phase, compile_client, connected, exchange
from benchmarks.wire_load import many_files

PARTS: Final = ("latency", "etcd", "idle")
FEW: Final = 50
LOW: Final = plot.RATE
HIGH: Final = 1_000  # orders per second
IDLE_S: Final = 10.0  # two heartbeats
CLOSING_S: Final = 0.0004  # time for a node to clean up after each socket
# With the shipped timeouts, a release may not get all sockets connected.
SLOW_TIMERS: Final = {
    "heartbeat_ms": 40,
    "election_min_ms": 1_000,
    "election_max_ms": 2_000,
    "submit_timeout_ms": 9_000,
}


def _median_ms(phases: list[Phase]) -> float:
    found = [one.p50_ms for one in phases if one.p50_ms is not None]
    if len(found) < len(phases):
        raise SystemExit(f"most orders failed: {phases}")
    return median(found)


def _sizes(most: int) -> tuple[int, ...]:
    return FEW, most // 10, most * 3 // 10, most


def _causes(loads: dict[tuple[int, int, bool], list[Phase]]) -> str:
    """Say at which loads orders failed or sockets were lost, and how."""
    notes = []
    for (users, rate, _), phases in loads.items():
        counts = {
            "shed as overload": sum(phase.shed for phase in phases),
            "otherwise rejected": sum(phase.failed - phase.shed - phase.unanswered for phase in phases),
            "unanswered": sum(phase.unanswered for phase in phases),
            "sockets lost": sum(phase.closed for phase in phases),
        }
        causes = ", ".join(f"{count:,} {cause}" for cause, count in counts.items() if count)
        if causes:
            notes.append(f"{users:,} users at {rate:,} orders per second: {causes}")
    return "; ".join(notes)


async def latency(client: Path, build: Build, most: int, rounds: int, seconds: float) -> list[Figure]:
    some = most // 10
    before = {FEW: (HIGH, False), some: (LOW, False), most: (HIGH, True)}  # the loads besides those of the plot
    found: defaultdict[tuple[int, int, bool], list[Phase]] = defaultdict(list)
    async with exchange(build, most) as running:
        term = (await leader_of(running.cluster)).term
        for users in _sizes(most) * rounds:
            async with connected(client, (await running.leader())[0], users, running.logins) as crowd:
                for rate, follow in filter(None, (before.get(users), (LOW, True))):
                    found[users, rate, follow].append(await crowd.load(rate, seconds, follow=follow))
            await trio.sleep(users * CLOSING_S)
        elections = (await leader_of(running.cluster)).term - term
    figures = []
    for users, rate, baseline in ((some, LOW, some), (most, HIGH, FEW)):
        name, phases = f"{users:,} subscribers, {rate:,} orders per second", found[users, rate, True]
        peer = f"{baseline:,} users who do not subscribe"
        peer_ms = _median_ms(found[baseline, rate, False])
        figures += [
            Figure(f"{name}: median latency", _median_ms(phases), "ms", peer=peer, peer_value=peer_ms),
            Figure(f"{name}: fewest updates", median(one.updates_per_s for one in phases), "1/s"),
        ]
    every = [one for phases in found.values() for one in phases]
    failures = sum(one.failed + one.closed for one in every)
    return [
        *figures,
        Figure("failed orders and lost sockets", failures, "", note=_causes(found)),
        Figure("elections", elections, ""),
        Figure("the client's highest load", max(one.client_cores for one in every), "cores"),
        *(plot.point("qaexchange", users, _median_ms(found[users, LOW, True])) for users in _sizes(most)),
    ]


async def etcd_latency(client: Path, folder: Path, most: int, seconds: float) -> list[Figure]:
    figures = []
    for users in _sizes(most):
        with etcd.processes(folder / f"etcd-{users}") as nodes:
            with trio.fail_after(30):
                while (leader := await etcd.leader(nodes)) is None:  # noqa: ASYNC110
                    await trio.sleep(0.1)
            try:
                async with connected(client, nodes.client_ports[leader], users, None) as crowd:
                    phase = await crowd.load(LOW, seconds, follow=True)
            except ConnectionError as error:
                print(f"etcd: skipped from here on, because {error}", file=sys.stderr)
                break
        if phase.p50_ms is not None:
            figures.append(plot.point("etcd", users, phase.p50_ms))
        if phase.failed:
            name = f"etcd with {users:,} watchers: puts that failed, or were unanswered 3 s after the load"
            figures.append(Figure(name, phase.failed, "", note=f"{phase.sent:,} were sent"))
    return figures


async def _idle_cost(client: Path, build: Build, users: int) -> tuple[float, float]:
    """Return the leader's cores, and its kilobytes per socket."""
    limits = {"connections_max": users + 100, "address_connections_max": 0}
    async with exchange(build, users, api=limits, raft=SLOW_TIMERS) as running:
        port, pid = await running.leader()
        megabytes = tree_megabytes(pid)
        async with connected(client, port, users, running.logins):
            await trio.sleep(1)
            cpu_s = tree_cpu_seconds(pid)
            await trio.sleep(IDLE_S)
            return (tree_cpu_seconds(pid) - cpu_s) / IDLE_S, (tree_megabytes(pid) - megabytes) * 1_000 / users


async def idle(client: Path, ours: Build, release: Build, users: int) -> list[Figure]:
    (cores, memory), (old_cores, old_memory) = [await _idle_cost(client, build, users) for build in (ours, release)]
    return [
        Figure(
            f"the leader's CPU with {users:,} idle sockets", cores, "cores", peer=release.name, peer_value=old_cores
        ),
        Figure("memory per idle socket", memory, "kB", peer=release.name, peer_value=old_memory),
    ]


async def pythons(client: Path, build: Build, other: str, rounds: int, seconds: float) -> list[Figure]:
    """Alternate between clusters on two interpreters, which share this one's packages."""
    await trio.run_process([other, "-m", "venv", "--without-pip", home := client.with_name("venv")])
    packages = Path(site.getsitepackages()[0])
    line = f"import site; site.addsitedir({os.fspath(packages)!r})\n"
    (home / packages.relative_to(sys.prefix) / "shared.pth").write_text(line)
    programs = str(home / "bin/python"), sys.executable
    if build.compiled:
        await trio.run_process([programs[0], *build.command("compile")[1:]], env=build.environ, stdout=sys.stderr)
    phases: defaultdict[int, list[Phase]] = defaultdict(list)
    cores: defaultdict[int, list[float]] = defaultdict(list)
    async with AsyncExitStack() as stack:
        both = [await stack.enter_async_context(exchange(build, FEW, 3, program)) for program in programs]
        for side in (0, 1) * rounds:
            port, pid = await both[side].leader()
            async with connected(client, port, FEW, both[side].logins) as crowd:
                cpu_s, began = tree_cpu_seconds(pid), trio.current_time()
                phases[side].append(await crowd.load(LOW, seconds, follow=False))
                cores[side].append((tree_cpu_seconds(pid) - cpu_s) / (trio.current_time() - began))
    return [
        Figure("median latency", _median_ms(phases[0]), "ms", peer="this Python", peer_value=_median_ms(phases[1])),
        Figure("the leader's CPU", median(cores[0]), "cores", peer="this Python", peer_value=median(cores[1])),
    ]


async def measure(options: argparse.Namespace, folder: Path) -> list[Figure]:
    parts, client, ours = set(options.only), compile_client(folder), builds.checkout(not options.interpreted)
    builds.prepare([ours])
    if options.python:
        return await pythons(client, ours, options.python, options.rounds, options.seconds)
    if "etcd" in parts and not shutil.which("etcd"):
        print("etcd: skipped, because etcd is not installed", file=sys.stderr)
        parts.remove("etcd")
    figures = []
    if "latency" in parts:
        figures += await latency(client, ours, options.users, options.rounds, options.seconds)
    if "etcd" in parts:
        figures += await etcd_latency(client, folder, options.users, options.seconds)
    if "idle" in parts:
        release = builds.release(options.release, folder, ours.compiled)
        builds.prepare([release])
        figures += await idle(client, ours, release, options.users)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--users", type=int, default=10_000, help="the largest number, from 1000 (default: 10000)")
    parser.add_argument("--rounds", type=int, default=3, help="default: 3")
    parser.add_argument("--seconds", type=float, default=4.0, help="length of each load (default: 4)")
    parser.add_argument("--release", default=builds.LAST_RELEASE, help="a release or git revision")
    parser.add_argument("--python", metavar="OTHER", help="the path of an interpreter")
    parser.add_argument("--interpreted", action="store_true", help="compile nothing")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.users < 1_000:
        parser.error(f"--users is {options.users}; it must be at least 1000")
    many_files()
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        figures = trio.run(measure, options, Path(folder))
    show(options.python or "Many users", figures, options.json, compiled=not options.interpreted)


if __name__ == "__main__":
    main()
