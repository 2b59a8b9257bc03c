"""Checks what an operator sees during a fault: `status`, `node list`, `doctor`, `/readyz` and the alerts' metrics."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import httpx
import trio
from prometheus_client.parser import text_string_to_metric_families

from chaos.context import PROGRESS_TIMEOUT_S, ScenarioContext
from chaos.load.traffic import Stuck
from node.host.config.loader import ClusterConfig
from node.host.security import client_tls
from node.host.status.cluster_status import StatusPoller, explain

TIMEOUT_S: Final = 10.0  # for one request; generous, because a shared machine may be slow
_POLL_S: Final = 0.2
_COMMANDS: Final = (("status", "--timeout", str(TIMEOUT_S)), ("node", "list"), ("doctor", "--timeout", str(TIMEOUT_S)))


@dataclass(frozen=True, slots=True)
class Expected:
    """The health that every tool must report."""

    words: str  # part of each command's output
    commits: bool = True
    sick: Sequence[str] = ()  # the nodes whose disks are blamed


HEALTHY: Final = Expected("can lose 1 more")


async def must_see(stage: ScenarioContext, expected: Expected) -> None:
    """Wait until every tool reports the `expected` health. Raises Stuck with what one of them said instead."""
    config = stage.rig.config
    wrong = ["no node responded"]
    with trio.move_on_after(4 * PROGRESS_TIMEOUT_S):
        # The commands cost seconds of CPU, so they run only once the nodes report a fault correctly.
        while wrong := await _check_nodes(config, expected) or await _check_commands(config, expected):  # noqa: ASYNC110
            await trio.sleep(_POLL_S)
        blamed = f", and blames {', '.join(expected.sick)}" if expected.sick else ""
        stage.note(f"the operator sees {expected.words!r}{blamed}")
        return
    raise Stuck(f"the operator should see {expected}, but {'; '.join(wrong)}")


async def _check_nodes(config: ClusterConfig, expected: Expected) -> list[str]:
    """Return what is wrong with the leader's summary, `/readyz` and metrics."""
    async with StatusPoller(config, timeout_s=TIMEOUT_S) as poller:
        overview = await poller.look()
        if overview.leader is None or expected.words not in explain(overview):
            return [f"the summary is {explain(overview)!r}"]
        ready = [node.name for node in config.nodes if await poller.is_ready(node)]
    if ready != ([overview.leader.node] if expected.commits else []):
        return [f"/readyz succeeds on {ready}"]
    async with httpx.AsyncClient(timeout=TIMEOUT_S, trust_env=False, verify=client_tls.trust(config)) as http:
        response = await http.get(f"{config.node(overview.leader.node).api_url}/metrics")
    families = {family.name: family.samples for family in text_string_to_metric_families(response.text)}
    commits = bool(families["qaexchange_raft_can_commit"][0].value)
    blamed = sorted(sample.labels["peer"] for sample in families["qaexchange_raft_member_fault"] if sample.value)
    if (commits, blamed) != (expected.commits, sorted(expected.sick)):
        return [f"the metrics say that can_commit is {commits}, and blame {blamed}"]
    return []


async def _check_commands(config: ClusterConfig, expected: Expected) -> list[str]:
    """If a fault is expected, run the commands, and return what is wrong with their output."""
    wrong: list[str] = []
    if not expected.sick:
        return wrong

    async def check(words: Sequence[str]) -> None:
        command = [sys.executable, "-P", "-m", "node", *words, "--config", str(config.path)]
        done = await trio.run_process(command, capture_stdout=True, stderr=subprocess.STDOUT, check=False)
        output = done.stdout.decode()
        said = " ".join(output.split())  # long lines are wrapped
        blamed = [node.name for node in config.nodes if _blames(said, node.name)]
        is_right = expected.words in said and blamed == sorted(expected.sick)
        if not is_right or (words[0] == "status" and (done.returncode == 0) != expected.commits):
            wrong.append(f"`qaexchange {' '.join(words)}` exits with {done.returncode} and says:\n{output}")

    async with trio.open_nursery() as nursery:
        for words in _COMMANDS:
            nursery.start_soon(check, words)
    return wrong


def _blames(said: str, node: str) -> bool:
    """Return True if a command says that `node` does not sync. `doctor` lists several nodes before one message."""
    return re.search(rf"\b{node}(, \w+)*:? (its log has waited|has not synced)", said) is not None
