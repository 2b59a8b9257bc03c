"""Administrators raise the rules level over REST, and the level is public."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from node.exchange.commands import AdvanceClock, SettleDay
from node.exchange.levels.rules import FIRST, NEWEST
from node.exchange.types import Role
from storage.release import RELEASE
from tests.api.exchange import Node, client, exchange

RULES = "/admin/cluster/rules"


async def asked(leader: Node, user: str, **body: Any) -> tuple[int, dict[str, Any]]:
    async with client(leader, user) as http:
        reply = await http.post(RULES, json=body)
    answer = reply.json()
    return reply.status_code, answer["data"] if answer["success"] else answer["error"]


@pytest.mark.integration
async def test_the_rules_level_is_raised_once_and_never_lowered(tmp_path: Path) -> None:
    async with exchange(tmp_path, count=3) as cluster:
        leader = await cluster.leader()
        admin, _ = await leader.add_trader("root", role=Role.ADMIN)
        trader, _ = await leader.add_trader("ada")
        async with client(leader) as http:
            before = (await http.get("/api/cluster")).json()["data"]
        assert (before["release"], before["rules"]["level"], before["rules"]["known"]) == (RELEASE, 1, NEWEST.level)
        assert "`qaexchange upgrade`" in before["rules"]["next"]
        assert (await asked(leader, trader))[0] == 403
        status, error = await asked(leader, admin, level=NEWEST.level + 1)
        assert (status, error["name"]) == (409, "RULES_UNKNOWN")
        assert f"which supports up to level {NEWEST.level}" in error["message"]
        assert leader.applied.machine.rules is FIRST
        raised = {"level": NEWEST.level, "raised_from": 1, "release": RELEASE}
        assert await asked(leader, admin) == (200, raised | {"suspended_keys": 0, "first_suspended_keys": []})
        assert leader.applied.machine.rules is NEWEST
        status, data = await asked(leader, admin, level=NEWEST.level)
        assert (status, data["raised_from"]) == (200, NEWEST.level), "asked again, it is done already"
        status, error = await asked(leader, admin, level=1)
        assert (status, error["name"]) == (422, "BAD_RULES_LEVEL")
        assert "cannot be lowered" in error["message"]
        async with client(leader) as http:
            after = (await http.get("/api/cluster")).json()["data"]["rules"]
        assert after["level"] == after["known"] == NEWEST.level


@pytest.mark.integration
async def test_an_unreachable_member_blocks_the_raise(tmp_path: Path) -> None:
    async with exchange(tmp_path, count=3) as cluster:
        leader = await cluster.leader()
        admin, _ = await leader.add_trader("root", role=Role.ADMIN)
        silent = next(node for node in cluster.nodes.values() if node is not leader)
        await cluster.stop(silent.name)
        status, error = await asked(leader, admin)
        assert (status, error["name"]) == (409, "RULES_UNKNOWN")
        assert f"{silent.name} does not answer" in error["message"]
        assert leader.applied.machine.rules is FIRST


async def test_a_raise_during_settlement_is_not_logged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The exchange would reject it, but the log entry would still prevent a downgrade to an older release."""
    monkeypatch.setattr("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 1)
    async with exchange(tmp_path) as cluster:
        leader = await cluster.leader()
        admin, _ = await leader.add_trader("root", role=Role.ADMIN)
        await leader.add_trader("ada")
        await leader.apply(AdvanceClock())
        await leader.apply(SettleDay(leader.applied.machine.trading_day))
        assert leader.applied.machine.settlements.running is not None
        before = leader.applied.machine.index
        status, error = await asked(leader, admin)
        assert (status, error["name"]) == (503, "SETTLEMENT_IN_PROGRESS")
        assert leader.applied.machine.index == before
