"""Upgrades and downgrades: a node restarts on another release with the same data."""

from __future__ import annotations

import signal
from dataclasses import dataclass, field

import trio

from chaos.faults import NotInjected, OnOneNode
from chaos.lab.harness import Harness
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import describe_exit
from storage.release import RELEASE

ANSWER_TIMEOUT_S = 60.0  # time for the restarted node's API server to respond


@dataclass(slots=True)
class Replace(OnOneNode):
    """A fault that restarts the node on another qaexchange `release`. Healing does not undo it; only another `Replace`
    does.
    """

    target: str
    release: str = RELEASE
    by: signal.Signals = signal.SIGTERM
    name: str = field(default="another release", init=False)

    async def inject(self, harness: Harness) -> None:
        if self.by == signal.SIGKILL:
            harness.cluster.kill(self.target)
        else:
            await harness.cluster.stop(self.target)
        harness.runs(self.target, self.release)
        harness.cluster.start(self.target)

    async def verify(self, harness: Harness) -> str:
        reported = ""
        async with StatusPoller(harness.config) as observer:
            with trio.move_on_after(ANSWER_TIMEOUT_S):
                while (view := (await observer.ask(harness.config.node(self.target))).view) is None:  # noqa: ASYNC110 (another process)
                    await trio.sleep(0.05)
                reported = view.release
        if reported != self.release:
            raise NotInjected(
                f"the release change did not take effect: {self.target} runs {reported or 'nothing that answers'}, "
                f"not {self.release}"
            )
        return f"{self.target} runs {reported}"

    async def heal(self, harness: Harness) -> None:
        """Do nothing: the node keeps its new release."""


@dataclass(slots=True)
class Outdate(OnOneNode):
    """A fault that starts a node on a release that is too old for the cluster's version of the trading rules.

    The node must exit by itself and leave its data unchanged. Healing restarts it on the current release.
    """

    target: str
    release: str
    name: str = field(default="outdated release", init=False)

    async def inject(self, harness: Harness) -> None:
        await harness.cluster.stop(self.target)
        harness.runs(self.target, self.release)
        harness.cluster.start(self.target)
        with trio.move_on_after(ANSWER_TIMEOUT_S):
            while harness.cluster.is_running(self.target):  # noqa: ASYNC110 (another process)
                await trio.sleep(0.05)

    async def verify(self, harness: Harness) -> str:
        status = harness.cluster.exit_status(self.target)
        if status is None or status <= 0:
            raise NotInjected(
                f"{self.target} should have exited with an error when started on the outdated release {self.release}; "
                f"its status is: {describe_exit(status)}"
            )
        return f"{self.target} as {self.release} ended with {describe_exit(status)}"

    async def heal(self, harness: Harness) -> None:
        harness.runs(self.target, RELEASE)
        harness.cluster.start(self.target)
