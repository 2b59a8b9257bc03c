"""The checkers detect bugs planted in an in-process cluster."""

from __future__ import annotations

import random
from collections.abc import Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from chaos.lab.node_control import NodeControl
from chaos.node import patched
from chaos.records.evidence import HISTORY, LOG
from chaos.records.history import History, Level
from chaos.records.replicated_log import LogCollector
from chaos.results.verdict import judge
from chaos.workload.driver import Result
from chaos.workload.plain_http import PlainHttp
from node.exchange.limits.idempotency import IdempotencyKeys
from tests.api.exchange import COPPER, exchange

pytestmark = pytest.mark.integration


class Hesitant(PlainHttp):
    """A client that always discards the first response and sends the request again."""

    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        await super().ask(action, arguments, level)
        return await super().ask(action, arguments, level)


async def trade(directory: Path) -> None:
    async with exchange(directory / "nodes") as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("ada", cash=0)
        with History.create(directory / HISTORY) as history:
            async with Hesitant([node.url], node.token(user_id), random.Random(1), 10.0) as client:
                for number in range(3):
                    money = {"account_id": account_id, "amount": Decimal("100000.5"), "request_id": f"m{number}"}
                    order = {
                        "account_id": account_id,
                        "instrument_id": COPPER,
                        "direction": "BUY",
                        "offset": "OPEN",
                        "volume": 1,
                        "price": 70_000,
                        "client_order_id": f"o{number}",
                    }
                    for action, arguments in (("deposit", money), ("submit", order)):
                        op = history.invoke("ada", action, arguments)
                        history.done(op, **await client.ask(action, arguments, ""))
        keeper = LogCollector({node.name: directory / "nodes" / node.name}, directory / LOG)
        keeper.finish()


async def test_retried_request_is_executed_once(tmp_path: Path) -> None:
    await trade(tmp_path)
    verdict = judge(tmp_path)
    assert verdict.violations == []
    assert ["made no trade" in note for note in verdict.notes] == [True]  # its orders only rest
    assert verdict.figures["commands acknowledged"].value == 6


async def test_missing_deduplication_is_detected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as planted:
        planted.setattr(IdempotencyKeys, "get", lambda _self, _request_id: None)
        await trade(tmp_path)
    verdict = judge(tmp_path)
    assert not verdict.passed
    assert {violation.judge for violation in verdict.violations} >= {"witness"}


async def outlive_the_leader(directory: Path) -> None:
    """Isolate a leader briefly, kill it, and continue with the other nodes."""
    root = directory / "nodes"
    async with exchange(root, count=3) as cluster:
        first = await cluster.leader()
        user_id, account_id = await first.add_trader("ada", cash=0)
        token = first.token(user_id)
        with History.create(directory / HISTORY) as history:

            async def deposit(urls: list[str], number: int, timeout_s: float) -> None:
                money = {"account_id": account_id, "amount": Decimal(1), "request_id": f"m{number}"}
                async with PlainHttp(urls, token, random.Random(1), timeout_s) as client:
                    op = history.invoke("ada", "deposit", money)
                    history.done(op, **await client.ask("deposit", money, ""))

            await deposit([node.url for node in cluster.nodes.values()], 0, 100)
            first = await cluster.leader()  # the leader may have changed on a busy machine
            others = [name for name in cluster.nodes if name != first.name]
            for name in others:
                await cluster.stop(name)
            await deposit([first.url], 1, 5)
            await cluster.stop(first.name)
            for name in others:
                await cluster.start(name)
            await cluster.leader()
            for number in range(2, 5):
                await deposit([node.url for node in cluster.nodes.values()], number, 100)
        LogCollector({member.name: root / member.name for member in cluster.members}, directory / LOG).finish()


async def test_isolated_leader_acknowledges_nothing(tmp_path: Path) -> None:
    await outlive_the_leader(tmp_path)
    verdict = judge(tmp_path)
    assert (verdict.violations, verdict.figures["commands acknowledged"].value) == ([], 4)


async def test_acknowledgement_before_commit_is_detected(tmp_path: Path) -> None:
    with patched(NodeControl(bug="acknowledged-before-commit")):
        await outlive_the_leader(tmp_path)
    verdict = judge(tmp_path)
    assert any("but is missing" in violation.message for violation in verdict.violations), verdict
