"""A node with test hooks: `python -m chaos.node …` runs `python -m node …` with patched code.

As configured by `chaos.lab.node_control`, the node can:

* connect to its peers through TCP proxies (`chaos.lab.tcp_proxy`);
* kill itself at a failpoint named in a control file;
* hold back its syncs, the applying of its log, or the writing or install of a snapshot, while other control files
  exist;
* report a new boot id after a simulated power loss;
* run with a planted bug that the checkers must find.

The product never imports this module.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final
from unittest import mock

import msgspec

from chaos.lab.node_control import CONTROL_VARIABLE, REACHED, NodeControl, Point, SnapshotStep
from node.host.native import loader as native_loader

if __name__ == "__main__":
    _control = msgspec.json.decode(os.environ[CONTROL_VARIABLE], type=NodeControl)
    if _control.bug:  # compiled code would not see its patches
        os.environ[native_loader.SWITCH] = "no"
    native_loader.use()  # before the first import of a compiled module

from chaos.lab.tcp_proxy import OWN_SOURCE
from consensus.core import Core
from consensus.log import entry
from consensus.network import links
from consensus.network.links import Links
from consensus.protocol.raft import Raft
from node.cli import main
from node.history.snapshots import writer
from node.host.config.loader import NodeConfig
from node.host.runtime import boot
from node.server.tasks.health import api_handover
from storage.kernel_sync import KernelSync
from storage.snapshot_store import Incoming
from storage.wal import SyncJob

_HELD_FUNCTIONS: Final[Mapping[SnapshotStep, tuple[object, str]]] = {
    "write": (writer, "_written"),
    "install": (Incoming, "finish"),
}


@contextmanager
def patched(steering: NodeControl) -> Iterator[None]:
    """Patch the node's code with the test hooks (proxies, crash points and an injected bug) until the `with` block
    ends.
    """
    with ExitStack() as patches:
        if steering.dial:
            patches.enter_context(_redirect_connections(steering.dial))
        if steering.front_doors:
            url = property(lambda self: steering.front_doors.get(self.name, f"http://{self.api}"))
            patches.enter_context(mock.patch.object(NodeConfig, "api_url", url))
            responds = partial(api_handover.responds, local_address=OWN_SOURCE)  # or it would count as the program
            patches.enter_context(mock.patch.object(api_handover, "responds", responds))
            patches.enter_context(_ask_from_own_source())
        if steering.ends:
            _Failpoints(Path(steering.ends)).patch(patches)
        if steering.syncs:
            patches.enter_context(_skip_while(KernelSync, "submit", Path(steering.syncs)))  # a thread then syncs
            for name in ("fsync", "fdatasync"):
                patches.enter_context(_hold(os, name, Path(steering.syncs)))
        for step, control in steering.holds.items():
            owner, name = _HELD_FUNCTIONS[step]
            patches.enter_context(_hold(owner, name, Path(control)))
        if steering.boot_id and Path(steering.boot_id).exists():
            patches.enter_context(mock.patch.object(boot, "BOOT_ID", Path(steering.boot_id)))
        if steering.bug:
            _plant(steering.bug, patches)
        if steering.applies:
            patches.enter_context(_skip_while(Raft, "_SyncObj__applyLogEntries", Path(steering.applies)))
        yield


def _plant(bug: str, patches: ExitStack) -> None:
    from chaos.sim import mutations  # imported late because it loads the simulator

    if bug == "acknowledged-before-commit":
        # The simulator's version of this bug responds without a result, which the API server cannot return. Instead,
        # make the leader apply entries as soon as it logs them and never check its quorum.
        bug = "applied-before-commit"
        patches.enter_context(mock.patch.object(Core, "_watch_majority", lambda _self, _now: None))
        reachable = Core.reachable

        def at_least_a_quorum(self: Core, now: float) -> int:
            return max(reachable(self, now), self.peer_set.membership.quorum)

        patches.enter_context(mock.patch.object(Core, "reachable", at_least_a_quorum))
    patches.enter_context(mutations.named(bug).plant())


def _hold(owner: object, name: str, control: Path) -> AbstractContextManager[Any]:
    """Delay each call of a function by the seconds that the `control` file gives, or until that file is gone."""
    original = getattr(owner, name)

    def held(*arguments: Any) -> Any:
        began = time.monotonic()
        while time.monotonic() - began < _delay_s(control):
            control.with_suffix(REACHED).touch()
            time.sleep(0.02)
        return original(*arguments)

    return mock.patch.object(owner, name, held)


def _skip_while(owner: object, name: str, control: Path) -> AbstractContextManager[Any]:
    """Make a function return False without doing anything, for as long as the `control` file exists."""
    original = getattr(owner, name)
    return mock.patch.object(owner, name, lambda *arguments: not control.exists() and original(*arguments))


def _delay_s(control: Path) -> float:
    try:
        return float(control.read_text("utf-8") or 0)
    except FileNotFoundError:
        return 0.0


def _ask_from_own_source() -> AbstractContextManager[Any]:
    """Keep a node's own requests to other nodes out of the tap, which would count them as the program's.

    A forwarded request uses no `AsyncClient`, so it still passes through the tap on its way to the leader.
    """
    import httpx  # a node without proxies loads it only when needed

    initialise = httpx.AsyncClient.__init__

    def from_own_source(self: httpx.AsyncClient, **options: Any) -> None:
        if "transport" not in options:
            options["transport"] = httpx.AsyncHTTPTransport(options.get("verify", True), local_address=OWN_SOURCE)
        initialise(self, **options)

    return mock.patch.object(httpx.AsyncClient, "__init__", from_own_source)


def _redirect_connections(dial: dict[str, str]) -> AbstractContextManager[Any]:
    connect = Links._connect

    async def elsewhere(self: Links, peer: Any, host: str, port: int, number: int) -> Any:
        there, _, proxy_port = dial.get(f"{host}:{port}", f"{host}:{port}").rpartition(":")
        return await connect(self, peer, there, int(proxy_port), number)

    return mock.patch.object(Links, "_connect", elsewhere)


class _Failpoints:
    """Hooks that kill this process with SIGKILL at a chosen point in the processing of a command. The test harness
    names that point in a file.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._logged_to = 0  # log position after the last command appended while the file existed

    def _asked(self) -> str:
        return self._path.read_text("utf-8") if self._path.exists() else ""

    def _at(self, point: Point) -> None:
        if self._asked() == point:
            self._path.with_suffix(REACHED).write_text(point, "utf-8")
            os.kill(os.getpid(), signal.SIGKILL)

    def patch(self, patches: ExitStack) -> None:
        def wrap(owner: type, name: str, wrapper: Callable[..., Any]) -> None:
            original = getattr(owner, name)
            patches.enter_context(mock.patch.object(owner, name, lambda self, *rest: wrapper(original, self, *rest)))

        wrap(Raft, "append", self._append)
        wrap(SyncJob, "start", self._start_sync)
        wrap(SyncJob, "run", self._sync)
        wrap(links._Outgoing, "flush", self._flush)
        wrap(Core, "_apply", self._apply)

    def _append(self, append: Callable[..., int], raft: Raft, command: bytes) -> int:
        if not (entry.is_commands(command) and self._asked()):
            return append(raft, command)
        self._at("before append")
        index = append(raft, command)
        self._logged_to = raft._journal.end_position
        return index

    def _start_sync(self, start: Callable[..., bool], job: SyncJob, kernel: KernelSync) -> bool:
        """Leave the sync to `run`, which has the crash points, once a crash is due."""
        return not self._logged_to and start(job, kernel)

    def _sync(self, run: Callable[..., None], job: SyncJob) -> None:
        ours = 0 < self._logged_to <= job.position
        if ours:
            self._at("after append, before fsync")
        run(job)
        if ours:
            self._at("after fsync, before send")

    def _flush(self, flush: Callable[..., None], link: Any) -> None:
        # The product sends and syncs concurrently, so stall the peer connections to sync without sending.
        if not (self._logged_to and self._asked() == "after fsync, before send"):
            flush(link)

    def _apply(self, apply: Callable[..., int], core: Core, index: int, term: int, command: bytes) -> int:
        ours = core.batch.awaits(index)
        if ours:
            self._at("after quorum, before apply")
        count = apply(core, index, term, command)
        if ours:
            self._at("after apply, before reply")
        return count


if __name__ == "__main__":
    with patched(_control):
        sys.exit(main())
