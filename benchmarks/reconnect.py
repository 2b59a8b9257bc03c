"""How soon are all users back after the leader is killed?

    python -m benchmarks.reconnect [--only plain tls together python] [--users N] [--rounds N] [--json]

The checkout and a release take turns, each with a new cluster of three nodes. Times count from the kill. In `plain` and
`tls`, all users connect as soon as there is a new leader, log in with a token, subscribe to a book, and never time out.
In `together`, they first only connect, and then all speak at once, as the users of one busy program do.
In `python`, a fifth as many use this checkout's `TradingSocket`, which finds the leader itself, and query an account.
They share one process, which limits their speed.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

import trio

from benchmarks.environment import tree_cpu_seconds
from benchmarks.headline import builds
from benchmarks.headline.builds import Build
from benchmarks.headline.rounds import leader_of
from benchmarks.report import Figure, show
from benchmarks.users import rush
from benchmarks.users.crowd import Exchange, exchange
from benchmarks.wire_load import many_files
from node.host.security import client_tls
from node.host.status.cluster_status import StatusPoller
from qaexchange import TradingSocket, TrioClient

PARTS: Final = {
    "plain": "without TLS",
    "tls": "with TLS",
    "together": "who log in at the same moment",
    "python": "of the Python client",
}
PYTHON_SHARE: Final = 5
CONNECT_S: Final = 0.0003  # for each user, until all speak in `together`
ONE_ADDRESS: Final = {"address_connections_max": 0, "address_requests_per_second": 0}


class Round(NamedTuple):
    median_s: float
    last_s: float
    cpu_ms: float  # of the new leader, for each user
    further_elections: int


class Failover:
    """Kills the leader, and records when the users are back."""

    def __init__(self, running: Exchange, users: int) -> None:
        self._cluster = running.cluster
        self._users = users
        self._times_s: list[float] = []

    async def kill(self) -> None:
        self._old = await leader_of(self._cluster)
        self._cpu_before_s = self._cpu_s()
        self._killed_at = time.monotonic()
        self._cluster.kill(self._old.node)

    def _cpu_s(self) -> dict[str, float]:
        names = [node.name for node in self._cluster.config.nodes if node.name != self._old.node]
        return {name: tree_cpu_seconds(self._cluster.pid(name)) for name in names}

    def is_back(self) -> None:
        self._times_s.append(time.monotonic() - self._killed_at)
        if len(self._times_s) == self._users:
            self._cpu_after_s = self._cpu_s()

    async def result(self) -> Round:
        leader = await leader_of(self._cluster)
        cpu_ms = (self._cpu_after_s[leader.node] - self._cpu_before_s[leader.node]) * 1000 / self._users
        return Round(median(self._times_s), self._times_s[-1], cpu_ms, leader.term - self._old.term - 1)


async def _rush(running: Exchange, failover: Failover, part: str) -> None:
    config = running.cluster.config
    tokens = running.logins.read_text("ascii").split()[::2]
    trust = client_tls.trust(config) if part == "tls" else None
    lag_s = CONNECT_S * len(tokens) if part == "together" else 0.0
    async with StatusPoller(config) as poller:
        await failover.kill()
        with trio.fail_after(rush.TIMEOUT_S):
            while (leader := (await poller.look()).leader) is None:  # noqa: ASYNC110
                await trio.sleep(0.02)
    await trio.to_thread.run_sync(
        rush.connect_all, config.node(leader.node).api.port, tokens, trust, failover.is_back, lag_s
    )


async def _python_clients(running: Exchange, failover: Failover) -> None:
    async def query(socket: TradingSocket, account_id: str) -> None:
        await socket.query_account(account_id, timeout_s=rush.TIMEOUT_S)
        failover.is_back()

    async def user(token: str, account_id: str, task_status: trio.TaskStatus[None]) -> None:
        async with TrioClient(urls, ssl_context=trust) as client:
            client.use_token(token)
            async with client.open_socket() as socket:
                sockets.append((socket, account_id))
                task_status.started()
                await trio.sleep_forever()

    urls = [node.api_url for node in running.cluster.config.nodes]
    trust = client_tls.trust(running.cluster.config)
    sockets: list[tuple[TradingSocket, str]] = []
    async with trio.open_nursery() as users:
        for login in running.logins.read_text("ascii").splitlines():
            await users.start(user, *login.split())
        await failover.kill()
        async with trio.open_nursery() as queries:
            for socket, account_id in sockets:
                queries.start_soon(query, socket, account_id)
        users.cancel_scope.cancel()


async def one_round(build: Build, part: str, users: int) -> Round:
    tls = {"clients": "tls"} if part == "tls" else {}
    async with exchange(build, users, api=ONE_ADDRESS, tls=tls) as running:
        await trio.sleep(2)  # the nodes write the new users' history
        failover = Failover(running, users)
        if part == "python":
            await _python_clients(running, failover)
        else:
            await _rush(running, failover, part)
        result = await failover.result()
    print(f"{build.name}, {part}: {result}", file=sys.stderr)
    return result


async def compare(ours: Build, release: Build, part: str, users: int, rounds: int) -> list[Figure]:
    results: dict[Build, list[Round]] = {ours: [], release: []}
    for build in (release, ours) * rounds:
        results[build].append(await one_round(build, part, users))
    new, old = (Round(*map(median, zip(*results[build], strict=True))) for build in (ours, release))
    elections, old_elections = (sum(result.further_elections for result in results[build]) for build in (ours, release))

    def figure(name: str, unit: str, value: float, theirs: float) -> Figure:
        return Figure(f"{users:,} users {PARTS[part]}: {name}", value, unit, peer=release.name, peer_value=theirs)

    return [
        figure("the median one is back", "s", new.median_s, old.median_s),
        figure("the last one is back", "s", new.last_s, old.last_s),
        figure("the leader's CPU for each", "ms", new.cpu_ms, old.cpu_ms),
        Figure(
            f"{users:,} users {PARTS[part]}: further elections",
            elections,
            "",
            note=f"{release.name} had {old_elections}",
        ),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--users", type=int, default=5_000, help="default: 5000")
    parser.add_argument("--tls-users", type=int, help="users of `tls`; default: as --users")
    parser.add_argument("--rounds", type=int, default=3, help="default: 3")
    parser.add_argument("--release", default=builds.LAST_RELEASE, help="a release or git revision")
    parser.add_argument("--interpreted", action="store_true", help="compile nothing")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.users < PYTHON_SHARE or options.rounds < 1:
        parser.error(f"--users must be at least {PYTHON_SHARE}, and --rounds at least 1")
    if options.tls_users is not None and options.tls_users < 1:
        parser.error(f"--tls-users is {options.tls_users}; it must be at least 1")
    users_by_part = {"python": options.users // PYTHON_SHARE, "tls": options.tls_users or options.users}
    many_files()
    figures = []
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        ours = builds.checkout(not options.interpreted)
        release = builds.release(options.release, Path(folder), ours.compiled)
        builds.prepare([ours, release])
        for part in options.only:
            users = users_by_part.get(part, options.users)
            figures += trio.run(compare, ours, release, part, users, options.rounds)
    show("Reconnecting after a failover", figures, options.json, compiled=ours.compiled)


if __name__ == "__main__":
    main()
