"""`GET /api/limits` and docs/limits.md list every limit with its real value."""

from __future__ import annotations

import pytest

from api.base.settings import ApiSettings
from api.rest.limit_list import LIMITS, Values
from api.server.spec import limits as spec_limits
from node.exchange.commands import AdvanceClock, RaiseRules
from node.exchange.levels.rules import LEVELS
from tests.api.exchange import Node, client, order

NO_BOUNDS = {
    "token_hours", "password_cost", "heartbeat_seconds", "allowed_origins", "trusted_proxies", "public_market_data",
    "second_factor", "shared_memory", "workers", "refuse_common_passwords", "password_for_keys", "open_registration",
    "forward_to_leader", "ctp_fronts", "public_fund_metrics",
    "rows_busy_percent", "fast_path",
}  # fmt: skip


def test_every_configurable_limit_is_listed_once() -> None:
    named = [bound.most.partition(".")[2] for bound in LIMITS if isinstance(bound.most, str)]
    named += [bound.setting.removeprefix("[api] ") for bound in LIMITS if bound.setting]
    assert set(ApiSettings.__struct_fields__) - set(named) == NO_BOUNDS
    assert len({bound.name for bound in LIMITS}) == len(LIMITS)


def test_key_session_and_diff_limits_are_listed() -> None:
    found = {bound.name: bound.number(Values()) for bound in LIMITS}
    wanted = {"keys": 50, "armed_sessions": 100, "ended_logins": 1_000, "rows_per_second": 20_000}
    wanted |= {"chart_bars": 500_000, "diff_charts": 1_000, "diff_questions": 100, "diff_outbox_bytes": 32 * 2**20}
    assert {name: found.get(name) for name in wanted} == wanted


def test_the_page_is_up_to_date() -> None:
    text = spec_limits.PATH.read_text("utf-8")
    assert text == spec_limits.render_page(text), "python -m api.server.spec.limits"


async def test_a_user_sees_their_limits_and_usage(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with client(node, alice) as http:
        await http.post("/api/order/submit", json=order(account, client_order_id="mine", price=69_000))
        answer = (await http.get("/api/limits")).json()["data"]
        found = {one["name"]: one for one in answer["limits"]}
        assert answer["total"] == len(found) == len(LIMITS)
        for name, used, most in (
            ("accounts", 1, 1_000),
            ("live_orders", 1, 100_000),
            ("account_live_orders", 1, 10_000),
            ("body_bytes", None, node.context.settings.body_bytes_max),
        ):
            assert (found[name]["used"], found[name]["limit"]) == (used, most), name
        assert found["accounts"]["shared_limit"] == 100_000
        assert found["accounts"]["shared_used"] == len(node.machine.accounts)
    async with client(node) as http:
        assert (await http.get("/api/limits")).status_code == 401


async def test_a_cancel_reports_filled_lots_on_a_full_exchange(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Before level 4, a new user's finished order was evicted before the response was built, which then showed 0
    lots.
    """
    await node.apply(AdvanceClock(), *(RaiseRules(rules.level) for rules in LEVELS[1:]))
    monkeypatch.setattr("node.exchange.execution.matching.FINISHED_ORDERS_MAX", 0)
    alice, hers = await node.add_trader("alice")
    bob, his = await node.add_trader("bob")
    async with client(node, alice) as http:
        placed = (await http.post("/api/order/submit", json=order(hers, volume=3))).json()["data"]
        async with client(node, bob) as other:
            await other.post("/api/order/submit", json=order(his, direction="SELL", volume=2))
        body = {"account_id": hers, "order_id": placed["order_id"]}
        cancelled = (await http.post("/api/order/cancel", json=body)).json()["data"]
    assert (cancelled["filled_volume"], cancelled["volume_left"]) == (2, 1)
