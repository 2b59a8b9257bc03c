"""schemathesis checks a node's behaviour against its OpenAPI document."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import trio

from node.exchange.types import Role
from tests.api.exchange import Node
from tests.api.rest.identity.test_authorization import victim

pytestmark = pytest.mark.integration


CONFIG = Path(__file__).with_name("schemathesis.toml")
# These routes revoke the test's token (logout, password or role change), or are for nodes only.
APART = "/auth/logout|/auth/password|/admin/users/|/admin/history/|/cluster/"
SECONDS = 15
LONG_SEED = ("--seed", "19799191997537467177668158892313073157")


async def run(node: Node, user_id: str, *arguments: str) -> None:
    """Run all checks, and assert that none fails."""
    command = [str(Path(sys.executable).with_name("schemathesis")), "--config-file", str(CONFIG), "run", "--no-color"]
    command += [f"{node.url}/openapi.json", "--header", f"Authorization: {node.headers(user_id)['Authorization']}"]
    command += ["--checks", "all", "--suppress-health-check", "all", "--request-timeout", "60", "--no-shrink"]
    # "all" includes a 10 s limit on response time that cannot be excluded. Tests assert no times, so use the timeout.
    command += ["--max-response-time", "60", "--generation-database", "none", *arguments]
    with trio.fail_after(1_500):
        done = await trio.run_process(command, capture_stdout=True, stderr=subprocess.STDOUT, check=False)
    lines = [line[:500] for line in done.stdout.decode().splitlines()]  # a long URL would hide the failure
    assert done.returncode == 0, "\n".join(lines[-400:])


@pytest.mark.timeout(1_600)
async def test_schemathesis_finds_nothing(node: Node, request: pytest.FixtureRequest) -> None:
    """Send a few requests to every route. With --slow, run all phases and include the routes that revoke tokens."""
    await victim(node)
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    if not request.config.getoption("--slow"):
        limits = ("--phases", "fuzzing", "--max-examples", "2", "--max-time", str(SECONDS), "--seed", "1")
        await run(node, root, "--exclude-path-regex", APART, *limits)
        return
    limits = ("--phases", "examples,coverage,fuzzing", "--max-examples", "20", *LONG_SEED)
    await run(node, root, "--exclude-path-regex", APART, *limits)
    other, _ = await node.add_trader("other", role=Role.ADMIN)
    limits = ("--phases", "coverage,fuzzing", "--max-examples", "10", *LONG_SEED)
    await run(node, other, "--include-path-regex", APART, *limits)
