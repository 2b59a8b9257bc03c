"""Each fault can be injected, verified and healed on a real cluster under load."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from decimal import Decimal
from pathlib import Path

import pytest
import trio

from chaos.faults import Fault, NotInjected
from chaos.faults.clock import ClockJump
from chaos.faults.disk import BitFlip, FailingSyncs, FullDisk, PowerLoss, SlowSyncs
from chaos.faults.failpoint import EndAt
from chaos.faults.memory import OutOfMemory
from chaos.faults.process import KillAll, Pause, Stop
from chaos.faults.tcp import Delay, Hold, Reset
from chaos.lab.capabilities import Capability, CapabilityMissing, detect
from chaos.lab.harness import Harness, require
from node.host.errors import LocalClusterError
from qaexchange import ClientError, TrioClient

pytestmark = pytest.mark.integration


DEPOSIT = Decimal(1)
SLOW_MACHINE_S = 600  # each step waits for processes to start
MISSING = "; ".join(f"{means.name}: {means.why}" for means in detect().values() if means.why)


@asynccontextmanager
async def deposits(harness: Harness) -> AsyncIterator[None]:
    """Deposit continuously during the block, then check that no deposit is missing or duplicated."""
    async with TrioClient(harness.urls(), timeout_s=60) as client:
        await client.register("ada", "a good password")
        await client.login("ada", "a good password")
        account = await client.open_account("main")

        made, stopping = 0, trio.Event()

        async def pay() -> None:
            nonlocal made
            while not stopping.is_set():
                await client.deposit(account.account_id, DEPOSIT)
                made += 1
                await trio.sleep(0.05)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(pay)
            yield
            stopping.set()
        # `deposit` counts one trading day only, and the shipped terms settle by themselves.
        assert (await client.account(account.account_id)).balance == made * DEPOSIT


async def do(harness: Harness, fault: Fault) -> None:
    with pytest.raises(NotInjected):
        await fault.verify(harness)
    started = trio.current_time()
    await fault.inject(harness)
    reported = await fault.verify(harness)
    await fault.heal(harness)
    await harness.ready()
    print(f"{trio.current_time() - started:.1f} s: {fault.name} of {fault.target}: {reported}")


@pytest.mark.timeout(SLOW_MACHINE_S)
@pytest.mark.slow
async def test_process_and_connection_faults(tmp_path: Path) -> None:
    async with Harness.open(tmp_path, needs={"proxy", "failpoints"}, instruments=[]) as harness:
        await harness.ready()
        async with deposits(harness):
            follower = await harness.follower()
            for fault in (Delay(0.02, 0.01, piece_bytes=100), Hold([follower]), Reset(follower), Pause(follower)):
                await do(harness, fault)
            await do(harness, Reset(await harness.leader(), half_open=True))
            await do(harness, Stop(await harness.leader()))
            await do(harness, EndAt(await harness.leader(), "after fsync, before send"))
            await do(harness, KillAll(["n3", "n1", "n2"]))


@pytest.mark.slow
@pytest.mark.skipif(bool(MISSING), reason=f"not on this machine: {MISSING}")
@pytest.mark.timeout(SLOW_MACHINE_S)
async def test_disk_and_clock_faults(tmp_path: Path) -> None:
    """Run the faults in sequence. `test_scenarios` covers most of them in the default suite."""
    async with Harness.open(tmp_path, needs={"fuse", "clocks"}, instruments=[]) as harness:
        await harness.ready()
        async with deposits(harness):
            leader, follower = await harness.leader(), await harness.follower()
            faults: list[Fault] = [ClockJump(leader, 3_600), ClockJump(leader, -3_600), SlowSyncs(follower, 0.05)]
            faults += [
                FullDisk(follower, copy_on_write=True),
                FailingSyncs(leader),
                BitFlip(follower, "raft/*.wal", seed=1),
            ]
            for fault in (*faults, OutOfMemory(leader, 0), PowerLoss(["n1", "n2", "n3"], torn=1)):
                await do(harness, fault)


@pytest.mark.slow
@pytest.mark.timeout(SLOW_MACHINE_S)
@pytest.mark.skipif(bool(MISSING), reason=f"not on this machine: {MISSING}")
async def test_power_loss_without_fsync_loses_acknowledged_commands(tmp_path: Path) -> None:
    """This validates the test above: with the bug, the nodes fail to restart or lose deposits."""
    async with Harness.open(tmp_path, needs={"fuse"}, bug="no-fsync", instruments=[]) as harness:
        await harness.ready()
        async with TrioClient(harness.urls()) as client:
            await client.register("ada", "a good password")
        loss = PowerLoss(["n1", "n2", "n3"])
        await loss.inject(harness)
        await loss.verify(harness)
        await loss.heal(harness)
        with pytest.raises((LocalClusterError, ClientError)):
            await harness.ready()
            async with TrioClient(harness.urls()) as client:
                await client.login("ada", "a good password")


@pytest.mark.skipif(bool(MISSING), reason=f"not on this machine: {MISSING}")
def test_killing_the_harness_leaves_nothing_behind(tmp_path: Path) -> None:
    program = (
        "import trio\n"
        "from pathlib import Path\n"
        "from chaos.lab.harness import Harness\n"
        "async def main():\n"
        "    needs = {'fuse', 'namespaces'}\n"
        "    async with Harness.open(Path('cluster'), needs=needs, nodes=1, instruments=[]) as harness:\n"
        "        await harness.ready()\n"
        "        print(harness.cluster.pid('n1'), flush=True)\n"
        "        await trio.sleep_forever()\n"
        "trio.run(main)\n"
    )
    command = [sys.executable, "-c", program]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as parent:
        assert parent.stdout is not None
        node = Path("/proc", parent.stdout.readline().strip())
        network = (node / "ns" / "net").readlink()
        assert str(tmp_path) in Path("/proc/mounts").read_text("utf-8")
        there = inside(network)
        assert node in there
        parent.kill()
    # Do not check by namespace id: the kernel reuses the id of a deleted namespace.
    while str(tmp_path) in Path("/proc/mounts").read_text("utf-8") or there & inside(network):
        time.sleep(0.05)


def inside(network: Path) -> set[Path]:
    """Return the processes in a network namespace."""
    found = set()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # exited, or a kernel thread
            if (process / "ns" / "net").readlink() == network:
                found.add(process)
    return found


def test_missing_capability_is_reported_with_the_reason() -> None:
    means = {"proxy": Capability("proxy"), "fuse": Capability("fuse", "/dev/fuse is missing")}
    require(means, ["proxy"])
    with pytest.raises(CapabilityMissing, match="fuse: /dev/fuse is missing"):
        require(means, ["proxy", "fuse"])
