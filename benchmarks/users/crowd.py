"""Starts a cluster with many users, and the client that plays them."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
import trio

from benchmarks.headline.builds import Build
from benchmarks.headline.rounds import leader_of, running
from benchmarks.users import enrolling_node
from node.ops.local.cluster import Launch, LocalCluster


class Phase(msgspec.Struct):
    """The result of one load. A percentile is None if that many requests did not succeed."""

    p50_ms: float | None
    p99_ms: float | None
    sent: int
    failed: int
    shed: int  # those of the failed that got OVERLOADED
    unanswered: int  # those of the failed that got no response
    closed: int
    updates_per_s: float  # of the subscriber that got the fewest
    client_cores: float


@dataclass(frozen=True, slots=True)
class Exchange:
    cluster: LocalCluster
    logins: Path

    async def leader(self) -> tuple[int, int]:
        """Return the leader's API port and process id."""
        name = (await leader_of(self.cluster)).node
        return self.cluster.config.node(name).api.port, self.cluster.pid(name)


@asynccontextmanager
async def exchange(
    build: Build,
    users: int,
    nodes: int = 3,
    python: str = sys.executable,
    module: str = enrolling_node.__name__,
    **tables: dict[str, Any],
) -> AsyncIterator[Exchange]:
    """Run a new cluster with that many users. `module` is `enrolling_node`, or another that runs it."""
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        launch = Launch(python=python, module=module, environ=build.environ | {enrolling_node.VARIABLE: folder})
        async with running(build, nodes, launch, **tables) as cluster:
            await enrolling_node.publish(trio.Path(folder, "wanted"), str(users))
            with trio.fail_after(120):
                while not await trio.Path(folder, "logins").exists():
                    for node in cluster.config.nodes:
                        if not cluster.is_running(node.name):  # as after an election
                            raise RuntimeError(f"{node.name} failed to create users:\n{cluster.log_tail(node.name)}")
                    await trio.sleep(0.1)
            yield Exchange(cluster, Path(folder, "logins"))


def compile_client(folder: Path) -> Path:
    subprocess.run(["cc", "-O2", "-o", folder / "load", Path(__file__).with_name("load.c"), "-lm"], check=True)
    return folder / "load"


@dataclass(frozen=True, slots=True)
class Crowd:
    """Connected users, who only answer pings between two loads."""

    process: trio.Process
    name: str

    async def read_line(self) -> bytes:
        assert self.process.stdout is not None
        if not (line := await self.process.stdout.receive_some()):  # a pipe delivers a short write whole
            raise ConnectionError(f"the client of {self.name} failed")
        return bytes(line)

    async def load(self, rate: int, seconds: float, *, follow: bool) -> Phase:
        assert self.process.stdin is not None
        await self.process.stdin.send_all(f"{rate} {seconds} {follow:d}\n".encode())
        phase = msgspec.json.decode(await self.read_line(), type=Phase)
        print(f"{self.name}, {rate} per s{', following' * follow}: {phase}", file=sys.stderr)
        return phase


@asynccontextmanager
async def connected(client: Path, port: int, users: int, logins: Path | None) -> AsyncIterator[Crowd]:
    """Connect users to `/ws`, or without `logins` to etcd. They all disconnect at once when the block ends."""
    command = [str(client), "ws" if logins else "etcd", str(port), str(users), str(logins)]
    process = await trio.lowlevel.open_process(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    try:
        crowd = Crowd(process, f"{users} users of {command[1]}")
        await crowd.read_line()
        yield crowd
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()
