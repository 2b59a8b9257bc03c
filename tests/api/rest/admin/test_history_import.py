"""The routes that import past bars and ticks, during a rolling upgrade."""

from __future__ import annotations

from node.exchange.commands import RaiseRules
from node.exchange.types import Role
from tests.api.diff.market import SECOND
from tests.api.diff.market_data.test_imported_history import past
from tests.api.exchange import COPPER, Node, client


async def test_an_import_is_not_logged_below_rules_level_7(node: Node) -> None:
    """Nodes of 0.9.0 would stop at a command that they cannot decode."""
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    ticks = {"instrument_id": COPPER, "trading_day": 20200102, "ticks": [{"time_ns": 1_577_926_800 * SECOND}]}
    async with client(node, admin) as http:
        for kind, body in (("bars", past(COPPER, 20200102, 69_000, 1)), ("ticks", ticks)):
            index = node.machine.index
            response = await http.post(f"/admin/market/history/{kind}", json=body)
            assert (response.json()["error"]["name"], node.machine.index) == ("RULES_NOT_RAISED", index)


async def test_a_removal_is_not_logged_below_rules_level_8(node: Node) -> None:
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    await node.apply(*(RaiseRules(level) for level in range(2, 8)))
    async with client(node, admin) as http:
        index = node.machine.index
        response = await http.post("/admin/market/history/remove", json={"instrument_id": COPPER})
        assert (response.json()["error"]["name"], node.machine.index) == ("RULES_NOT_RAISED", index)
