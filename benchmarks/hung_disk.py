"""The outage when the leader's disk hangs, beside etcd under the same fault.

    python -m benchmarks.hung_disk [--strikes N] [--traders N] [--json]

strace attaches to the leader and holds its `fsync` and `fdatasync` calls, so writes still reach the page cache. It
works for both programs, whereas a preloaded library would miss Go's system calls. The outage is measured as in
`benchmarks.failover`. strace cannot hold an asynchronous sync, so it refuses those, and a node then calls `fdatasync`.
This needs strace, and the right to trace processes (usually root).
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import trio

from benchmarks import failover
from benchmarks.environment import surroundings
from benchmarks.etcd import cluster as etcd
from benchmarks.etcd import failover as etcd_failover
from benchmarks.report import show
from chaos.faults import NotInjected, OnOneNode
from chaos.lab.harness import Harness
from chaos.scenarios.failover import repeated_failover

KIND = "hung disk"
HELD_S = 60  # longer than either measurement waits for an acknowledgement
SYNCS = "fsync,fdatasync"


@asynccontextmanager
async def held_syncs(pid: int) -> AsyncIterator[None]:
    """Hold every sync of a process until the block ends. Raises NotInjected."""
    command = ["strace", "-f", f"-p{pid}", "-esignal=none", f"-etrace={SYNCS},io_submit"]
    command.append("-einject=io_submit:error=EAGAIN")
    command.append(f"-einject={SYNCS}:delay_enter={HELD_S}s")
    tracer = await trio.lowlevel.open_process(command, stderr=subprocess.PIPE)
    try:
        assert tracer.stderr is not None
        output = b""
        while b"sync(" not in output:  # strace prints a call when it begins
            if not (more := await tracer.stderr.receive_some()):
                raise NotInjected(f"strace cannot hold the syncs of process {pid}: {output.decode()}")
            output += more
        yield
    finally:
        tracer.kill()  # the kernel then lets the held calls continue
        with trio.CancelScope(shield=True):
            await tracer.wait()


@dataclass(slots=True)
class TracedHang(OnOneNode):
    """`held_syncs` as a fault of `chaos`."""

    target: str
    name: str = KIND
    _held: AsyncExitStack = field(default_factory=AsyncExitStack)

    async def inject(self, harness: Harness) -> None:
        await self._held.enter_async_context(held_syncs(harness.cluster.pid(self.target)))

    async def verify(self, harness: Harness) -> str:
        return f"strace holds a sync of {self.target}"

    async def heal(self, harness: Harness) -> None:
        await self._held.aclose()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--strikes", type=int, default=7, help="number of hangs")
    parser.add_argument("--traders", type=int, default=4)
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    if shutil.which("strace") is None:
        raise SystemExit("strace is not on PATH: apt-get install strace")
    scenario = repeated_failover(KIND, arguments.strikes, traders=arguments.traders, fault=TracedHang)
    with tempfile.TemporaryDirectory(prefix="qaexchange-hung-disk-") as directory:
        rows = surroundings(Path(directory))
        ours = failover.figures(KIND, *failover.measure_scenario(KIND, scenario))
        rows += ours
        if etcd.found() is None:
            print(f"skipping etcd: it is not on PATH. {etcd.HOW_TO_INSTALL}", file=sys.stderr)
        else:
            gaps, acknowledged, failed = trio.run(
                etcd_failover.gaps, Path(directory), arguments.strikes, arguments.traders, _hang
            )
            rows += failover.etcd_figures(KIND, gaps, acknowledged, failed, [row.value for row in ours[:3]])
    show("A hung disk on the leader, as clients see it", rows, arguments.json)


def _hang(nodes: etcd.EtcdProcesses, name: str) -> AbstractAsyncContextManager[None]:
    return held_syncs(nodes.pid(name))


if __name__ == "__main__":
    main()
