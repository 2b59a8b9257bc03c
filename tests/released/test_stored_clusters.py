"""Data stored by 0.1.0 (a killed cluster, a backup, secrets and histories) opens and returns the same responses."""

from __future__ import annotations

import math
from pathlib import Path
from typing import Any

import pytest

from node.exchange.levels.rules import NEWEST
from tests.released import stored_cluster

pytestmark = pytest.mark.integration


def correct_quotas(value: Any, *, with_orders: bool = False) -> None:
    """Apply the one corrected result: since 0.17.0, a withdrawal quota leaves the risk ratio below 95%.

    From level 15, it also leaves room for the resting orders.
    """
    if isinstance(value, list):
        for part in value:
            correct_quotas(part, with_orders=with_orders)
    if not isinstance(value, dict):
        return
    if "withdraw_quota" in value and value["margin"]:
        needed = value["margin"] / 0.95
        if with_orders:
            needed += value["frozen_margin"] / 0.95 + value["frozen_commission"]
        fen = math.floor((value["balance"] - needed) * 100)
        value["withdraw_quota"] = min(value["withdraw_quota"], max(0, fen) / 100)
    for part in value.values():
        correct_quotas(part, with_orders=with_orders)


@pytest.mark.timeout(1800)
@pytest.mark.slow
def test_data_of_0_1_0_returns_the_same_responses_before_and_after_the_upgrade(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, qaexchange: Path
) -> None:
    """Replay the logs, start the stored cluster and a restored one, and compare every response.

    The stored cluster is then raised to the newest rules and queried again. It has no resting CFFEX close, so its
    accounts, orders, positions, statements and history must not change.
    """
    expected = stored_cluster.expected()
    correct_quotas(expected)
    passwords = expected.pop("passwords")
    query, upgraded = stored_cluster.responses, []

    def query_and_upgrade(cluster: stored_cluster.Cluster, users: dict[str, str], last: int) -> Any:
        found = query(cluster, users, last)
        if not upgraded:
            status, output, errors = cluster.run("upgrade", token=cluster.tokens["admin"])
            assert status == 0, errors
            assert f"The rules are at level {NEWEST.level} now, from 1." in output
            upgraded.append(query(cluster, users, last))
        return found

    monkeypatch.setattr(stored_cluster, "responses", query_and_upgrade)
    found = stored_cluster.open_all(qaexchange, tmp_path, 21_700, passwords)
    assert stored_cluster.differences(expected, found) == []
    correct_quotas(expected["cluster"], with_orders=True)
    assert stored_cluster.differences(expected["cluster"], *upgraded) == []
