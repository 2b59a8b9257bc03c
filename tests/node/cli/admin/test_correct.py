"""`qaexchange correct` and its routes: previews, confirmation, retries, notices and permissions."""

# ruff: noqa: F811 (fixtures)

from __future__ import annotations

import json

import pytest
import trio

from node.exchange.commands import (
    AdvanceClock,
    DelistInstrument,
    ForceLiquidate,
    PlaceConditional,
    PlaceOrder,
    RaiseRules,
    Withdraw,
)
from node.exchange.levels.rules import LEVELS
from node.exchange.types import Role
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import COPPER, YUAN, client
from tests.api.sockets import Trader
from tests.node.cli.test_client_commands import typed  # noqa: F401 (a fixture)


@pytest.fixture
async def admin(node, typed, monkeypatch):
    user, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(user))
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]), AdvanceClock())
    return user


async def test_cash_needs_confirmation_and_is_booked_once(node, typed, admin):
    _, hers = await node.add_trader("ada", cash=1_000)
    command, index = f"correct cash {hers} --amount -1500.5 --reason typo", node.machine.index
    assert "owes 500.5" in await typed(f"{command} --dry-run")
    await typed(command, status=1, says="--yes")
    assert node.machine.index == index
    assert "1,000 -> -500.5" in await typed(f"{command} --yes --id once")
    assert "already done" in await typed(f"{command} --yes --id once")
    assert node.machine.accounts[hers].balance() == -500.5 * YUAN


async def test_a_correction_that_would_do_more_asks_again(node, typed, admin, monkeypatch):
    _, hers = await node.add_trader("ada", cash=100)
    previews = []

    def confirm_after_a_withdrawal(preview: str) -> None:
        if not previews:
            trio.from_thread.run(node.apply, Withdraw(hers, 90 * YUAN))
        previews.append(preview)

    monkeypatch.setattr("node.cli.admin.correct._ask", confirm_after_a_withdrawal)
    assert "owes 70" in await typed(f"correct cash {hers} --amount -80 --reason typo")
    assert ["accounts in debt: 1" in preview for preview in previews] == [False, True]


async def test_every_correction_matches_its_preview_and_notifies_the_owner(node, typed, admin):
    ada, hers = await node.add_trader("ada", cash=1_000_000)
    stop = PlaceConditional(hers, COPPER, 1, 0, 1, 0, 7_100, 2, 0, 7_100)
    order = PlaceOrder(hers, COPPER, 1, 0, 1, 0, 6_900)
    async with Trader.connect(node, ada) as owner:
        await owner.ask(type="subscribe", channels=["notices"])

        async def correct(words: str, kind: str) -> dict:
            preview = json.loads(await typed(f"correct {words} --reason oops --dry-run --json"))
            done = json.loads(await typed(f"correct {words} --reason oops --yes --json"))
            assert done | {"dry_run": True, "receipt": None} == preview | {"consequences": None}
            while (notice := await owner.hear("notice"))["kind"] == "liquidation_started":
                pass
            assert (notice["kind"], notice["message"][-4:], notice["message_zh"][-4:]) == (kind, "oops", "oops")
            return done

        await node.apply(stop, DelistInstrument(COPPER))
        assert (await correct(f"relist {COPPER}", "instrument_relisted"))["pre_settlement"] == 70_000
        await node.apply(order, order, stop)
        assert (await correct("cancel O0000000001", "orders_cancelled"))["order_ids"] == ["O0000000001"]
        assert (await correct("cancel C0000000002", "orders_cancelled"))["conditional_order_ids"] == ["C0000000002"]
        await node.apply(ForceLiquidate(hers, "wrong account"))
        assert (await correct(f"liquidation {hers}", "liquidation_called_off"))["liquidation_id"] == "L0000000001"
        assert (await correct(f"cancel {hers}", "orders_cancelled"))["order_ids"] == ["O0000000002"]
        assert (await correct(f"cash {hers} --amount 5", "cash_adjusted"))["balance"] == 1_000_005


@pytest.mark.parametrize("dry_run", [False, True])
async def test_bad_requests_are_rejected(node, admin, dry_run):
    ada, hers = await node.add_trader("ada")
    await node.apply(PlaceOrder(hers, COPPER, 1, 0, 1, 0, 6_900))
    async with client(node, admin) as office, client(node, ada) as trader:
        for http, kind, body, status in (
            (office, "cancel", {}, 400),
            (office, "cancel", {"account_id": hers, "reason": ""}, 400),
            (office, "cancel", {"account_id": hers, "order_id": "O0000000000"}, 404),
            (office, "cancel", {"account_id": hers, "order_id": "O0000000009"}, 404),
            (office, "cash", {"account_id": hers, "amount": 0}, 422),
            (office, "cash", {"account_id": "ACC_00000099", "amount": 1}, 404),
            (office, "relist", {"instrument_id": COPPER}, 422),
            (office, "liquidation", {"account_id": hers}, 422),
            (trader, "cash", {"account_id": hers, "amount": 1}, 403),
        ):
            sent = await http.post(f"/admin/corrections/{kind}", json={"reason": "oops", "dry_run": dry_run} | body)
            assert sent.status_code == status, (kind, body, sent.text)
    assert len(node.machine.accounts[hers].live) == 1


async def test_no_correction_is_logged_below_level_7(node):
    admin, account = await node.add_trader("root", role=Role.ADMIN)
    index = node.machine.index
    async with client(node, admin) as office:
        sent = await office.post("/admin/corrections/cash", json={"account_id": account, "amount": 1, "reason": "oops"})
    assert "RULES_NOT_RAISED" in sent.text
    assert node.machine.index == index


@pytest.mark.integration
async def test_bust_and_settlement_show_their_effect(node, typed, admin):
    (_, hers), (_, his) = await node.add_trader("ada", cash=80_000), await node.add_trader("bob")
    for ticks in (7_000, 7_100):
        await node.apply(*(PlaceOrder(who, COPPER, side, 0, 1, 0, ticks) for who, side in ((his, -1), (hers, 1))))
    assert "balance 84,965 -> 79,982.5" in await typed(f"correct bust {COPPER} T0000000002 --reason typo --yes")
    await typed(f"correct bust {COPPER} T0000000002 --reason typo --yes", status=1, says="only once")
    await typed(f"settle --price {COPPER}=63700")
    await typed(f"correct settlement {COPPER} --reason typo --yes", status=2)
    shown = await typed(f"correct settlement {COPPER}=70000 --reason typo --yes")
    assert "63,700 -> 70,000" in shown and "balance 48,482.5 -> 79,982.5" in shown
