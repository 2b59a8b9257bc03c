"""The scope of a ClOrdID, and the rows of the order state matrices in which an order changes unexpectedly."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from api.socket_backend.fix import streams as fix_streams
from chaos.workload.fix_initiator import now
from node.exchange.commands import AdvanceClock, CancelOrder, ModifyOrder, RaiseRules, SettleDay
from node.exchange.types import Role
from tests.api.exchange import COPPER, Node, client, exchange
from tests.api.fix.peer import Peer, sell, stream_of, survives_a_snapshot


async def next_day(node: Node) -> None:
    await node.apply(AdvanceClock())
    await node.apply(SettleDay(node.machine.trading_day))


async def test_client_order_ids_are_free_on_the_next_trading_day_unless_their_order_is_live(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.exchange.execution.fix_orders.REQUEST_MEMORY_NS", 0)
    alice = await Peer.trader(node)

    async def trade() -> str:
        await alice.order("1")
        placed = await alice.expect("8", (150, 0), (11, "1"))
        await alice.order("2", (41, "1"), (38, 2), kind="G")
        await alice.expect("8", (150, 5), (37, placed[37]))
        await alice.send("q", (11, "3"), (530, 1), (55, COPPER), (60, now()))
        await alice.expect("8", (150, 4), (37, placed[37]))
        for _ in range(2):  # a repeat gets the first result
            await alice.expect("r", (533, 1))
            await alice.send("q", (11, "3"), (530, 1), (55, COPPER), (60, now()))
        await alice.expect("r")
        return placed[37]

    await alice.order("gtc", (55, "IF2701"), (44, 3_800), (59, 1))
    await alice.expect("8", (150, 0))
    first, sent = await trade(), now()
    await next_day(node)
    await alice.send("D", *alice.order_fields("1"), header={43: "Y", 122: sent})  # yesterday's, resent
    await alice.expect_nothing()
    second = await trade()
    assert second != first
    await alice.order("gtc")
    await alice.expect("8", (150, 8), (103, 6), (39, 0))
    async with client(node, alice.user_id) as rest:
        found = await rest.get(f"/api/order/by-client-id/{alice.account_id}/1")
    assert found.json()["data"]["order_id"] == second


@pytest.mark.parametrize("level", [7, 8])
async def test_orders_and_changes_share_one_space_of_client_order_ids(tmp_path: Path, level: int) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.apply(*map(RaiseRules, range(node.machine.rules.level + 1, level + 1)))
        alice = await Peer.trader(node)
        steps = [("D", "a", ()), ("D", "x", ()), ("G", "b", ((41, "a"), (38, 2))), ("D", "b", ())]
        await alice.stream.send_all(
            b"".join(alice.message(kind, *alice.order_fields(name, *more)) for kind, name, more in steps)
        )
        for name, kind in (("a", 0), ("x", 0), ("b", 5), ("b", 8)):
            await alice.expect("8", (11, name), (150, kind))
        if level == 7:  # ids from before the upgrade stay in use
            await node.raise_rules()
        for kind in "GF":
            await alice.order("x", (41, "b"), (38, 3), kind=kind)
            await alice.expect("9", (102, 6))
        await alice.order("a")
        await alice.expect("8", (150, "I"))
        await alice.send("q", (11, "a"), (530, 7), (60, now()))
        await alice.expect("r", (531, 0))
        assert len(node.machine.accounts[alice.account_id].live) == 2


async def test_two_sessions_of_one_account_may_use_the_same_ids_for_different_orders(node: Node) -> None:
    first = await Peer.trader(node)
    second = Peer(node, first.user_id, first.account_id, "second")
    await second.log_on()
    for lots, peer in enumerate((first, second), 1):
        await peer.stream.send_all(b"".join(peer.message("D", *peer.order_fields(name, (38, lots))) for name in "123"))
    placed = [[(await peer.expect("8", (150, 0), (11, name)))[37] for name in "123"] for peer in (first, second)]
    await second.order("4", (41, "2"), kind="F")
    await second.expect("8", (150, 4), (37, placed[1][1]))
    await first.order("5")
    order_id = (await first.expect("8", (150, 0)))[37]
    await second.send("D", *second.order_fields("5"), header={97: "Y"})  # a standby session is unsure of it
    await second.expect("8", (150, "I"), (37, order_id))


async def test_a_repeat_is_recognised_after_the_session_forgot_its_id(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fix_streams, "SESSION_IDS_KEPT", 4)
    monkeypatch.setattr(fix_streams, "IDS_KEPT_MAX", 7)
    alice, bob = await Peer.trader(node), await Peer.trader(node, "bob")
    for peer in (alice, bob):
        for number in range(6):
            await peer.order(f"o{number}", (59, 3))
            await peer.expect("8", (150, 0))
            await peer.expect("8", (150, 4))
    assert list(stream_of(alice).ids) == ["o3", "o4", "o5"]
    await alice.order("o0", (59, 3))
    await alice.expect("8", (150, "I"), (39, 4))


@pytest.mark.parametrize("volume", [7, 5])
async def test_a_replace_down_to_the_filled_quantity_ends_the_order(node: Node, volume: int) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await node.apply(sell(bob, 7))
    await alice.order("a", (38, 10))
    await alice.expect("8", (150, 0))
    await alice.expect("8", (150, "F"))
    await alice.order("b", (41, "a"), (38, volume), kind="G")
    await alice.expect("8", (150, 5), (39, 2), (11, "b"), (41, "a"), (38, 7), (14, 7), (151, 0))
    await alice.send("H", (11, "b"), (55, COPPER), (54, 1))
    await alice.expect("8", (150, "I"), (39, 2), (38, 7), (58, None))
    assert not node.machine.accounts[alice.account_id].live
    assert survives_a_snapshot(node)


async def test_a_change_made_elsewhere_is_restated_under_the_sessions_own_id(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    other = Peer(node, alice.user_id, alice.account_id, "other")
    await other.log_on()
    await alice.order("a", (38, 2))
    order_id = (await alice.expect("8", (150, 0)))[37]
    await node.apply(ModifyOrder(alice.account_id, int(order_id[1:]), 0, 3))
    await alice.expect("8", (150, "D"), (378, 99), (11, "a"), (41, None), (38, 3), (151, 3))
    await other.order("x", (41, "a"), (37, order_id), (38, 4), kind="G")
    await other.expect("8", (150, 5), (11, "x"), (41, "a"))
    await alice.expect("8", (150, "D"), (11, "a"), (41, None), (38, 4))
    assert survives_a_snapshot(node)
    await node.apply(sell(bob))
    await other.expect("8", (150, "F"), (11, "x"))
    await alice.expect("8", (150, "F"), (11, "a"))
    await alice.order("b", (41, "a"), (38, 5), kind="G")
    await alice.expect("8", (150, 5), (11, "b"), (41, "a"))
    await other.expect("8", (150, "D"), (11, "x"))
    await node.apply(CancelOrder(alice.account_id, int(order_id[1:])))
    for peer, name in ((alice, "b"), (other, "x")):
        await peer.expect("8", (150, 4), (11, name))
        assert not stream_of(peer).live


async def test_a_bust_names_its_order_after_a_reset(node: Node) -> None:
    await node.apply(AdvanceClock())
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    await node.apply(sell(bob, 2))
    await alice.order("a", (38, 10))
    await alice.expect("8", (150, 0))
    fill = await alice.expect("8", (150, "F"))
    await alice.drop()
    alice.next_in = alice.next_out = 1
    await alice.log_on((141, "Y"))
    async with client(node, admin) as rest:
        await rest.post("/admin/corrections/bust", json={"instrument_id": COPPER, "trade_id": fill[527], "reason": "x"})
    await alice.expect("8", (150, "H"), (37, fill[37]), (11, "a"), (39, 1), (38, 10), (151, 8), (19, fill[17]))


async def test_an_exec_id_does_not_depend_on_the_log_index_which_a_restore_repeats(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    exec_id = (await alice.expect("8", (150, 0)))[17]
    (order,) = node.machine.orders.values()
    assert exec_id.startswith(f"{order.insert_ns}-")


async def with_a_standby(node: Node) -> tuple[Peer, Peer]:
    alice = await Peer.trader(node)
    standby = Peer(node, alice.user_id, alice.account_id, "standby")
    await standby.log_on()
    return alice, standby


async def test_poss_resend_finds_another_sessions_order_that_has_no_idempotency_key(node: Node) -> None:
    alice, standby = await with_a_standby(node)
    await alice.order("a")
    await alice.expect("8", (150, 0))
    await alice.order("1", (41, "a"), kind="F")
    await alice.expect("8", (150, 4))
    await next_day(node)
    await alice.order("a", (38, 2))  # yesterday's order has the account's key
    order_id = (await alice.expect("8", (150, 0)))[37]
    del node.machine.accounts[alice.account_id].client_orders._by_id["a"]  # as an eviction does
    await standby.send("D", *standby.order_fields("a", (38, 2)), header={97: "Y"})
    await standby.expect("8", (150, "I"), (37, order_id))


async def test_an_order_that_a_standby_session_repeats_is_placed_once(node: Node) -> None:
    alice, standby = await with_a_standby(node)
    for name in "ab":  # after its first own order, the standby session uses the fast path
        await alice.order(name)
        order_id = (await alice.expect("8", (150, 0)))[37]
        await standby.order(name)
        await standby.expect("8", (150, "I"), (37, order_id))
        await standby.order(f"own-{name}")
        await standby.expect("8", (150, 0))
    await next_day(node)
    await standby.order("a")
    for exec_type in ("C", "C", 0):
        await standby.expect("8", (150, exec_type))


async def test_a_rest_order_that_is_repeated_over_fix_is_placed_once(node: Node) -> None:
    alice = await Peer.trader(node)
    order = {"instrument_id": COPPER, "direction": "BUY", "offset": "OPEN", "volume": 1, "price": 69_000}
    async with client(node, alice.user_id) as http:
        placed = await http.post(
            "/api/order/submit", json=order | {"account_id": alice.account_id, "client_order_id": "a"}
        )
    await alice.order("a", (44, 69_000))
    await alice.expect("8", (150, "I"), (37, placed.json()["data"]["order_id"]))


@pytest.mark.parametrize("header", [{}, {97: "Y"}])
async def test_a_repeat_waits_for_another_sessions_uncommitted_order(node: Node, header: dict[int, str]) -> None:
    alice, standby = await with_a_standby(node)
    with node.holding() as held:
        await alice.order("a")
        while not held:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.002)
        received = node.hub.fix.counts["received"]
        await standby.send("D", *standby.order_fields("a"), header=header)
        while node.hub.fix.counts["received"] == received:  # noqa: ASYNC110
            await trio.sleep(0.002)
    await standby.expect("8", (150, "I"), (37, (await alice.expect("8", (150, 0)))[37]))


@pytest.mark.parametrize("name", ["b", "c"])
async def test_a_standby_session_cancels_a_replaced_order_by_any_of_its_ids(node: Node, name: str) -> None:
    alice, standby = await with_a_standby(node)
    await alice.order(name, (59, 3))  # a finished order has the account's key
    await alice.expect("8", (150, 0))
    await alice.expect("8", (150, 4))
    await next_day(node)
    await alice.order("a")
    order_id = (await alice.expect("8", (150, 0)))[37]
    for old, new, volume in (("a", "b", 2), ("b", "c", 3)):
        await alice.order(new, (41, old), (38, volume), kind="G")
        await alice.expect("8", (150, 5))
    await standby.order("x", (41, name), kind="F")
    await standby.expect("8", (150, 4), (37, order_id))


async def test_a_repeat_waits_for_the_uncommitted_order_of_a_lost_connection(node: Node) -> None:
    alice, standby = await with_a_standby(node)
    await alice.order("a")  # so that the next day's order with this id has no idempotency key
    await alice.expect("8", (150, 0))
    await next_day(node)
    await alice.expect("8", (150, "C"))
    streams = node.hub.fix
    received = streams.counts["received"]
    with node.holding():
        await alice.order("a")
        await alice.stream.aclose()
        while len(streams.listeners) > 1:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.002)
        await standby.order("a")
        while streams.counts["received"] < received + 2:  # noqa: ASYNC110
            await trio.sleep(0.002)
    await standby.expect("8", (150, "I"))
    assert len(node.machine.accounts[alice.account_id].live) == 1
