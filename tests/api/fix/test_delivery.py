"""No refusal, reset, day change or holiday costs a FIX client a report."""

from __future__ import annotations

import socket
import struct
from pathlib import Path

import pytest
import trio

from api.access.limits.rate import Bucket, Buckets
from api.socket_backend.fix.retention import surplus
from chaos.workload.fix_initiator import Field
from node.exchange.commands import AdvanceFixSession, CancelOrder, ModifyOrder, OpenFixSession, RaiseRules
from tests.api.exchange import COPPER, Node, client, exchange
from tests.api.fix.peer import Peer, sell, stream_of, survives_a_snapshot

DAY_NS = 86_400 * 10**9


async def with_a_lost_fill(node: Node) -> Peer:
    """Return a session whose connection broke while a fill was on its way."""
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await alice.order("a")
    await alice.expect("8", (150, 0))
    await alice.drop()
    await alice.log_on()
    await node.apply(sell(bob))
    assert await alice.read() is not None
    alice.stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    await alice.drop()
    return alice


async def test_a_reset_sends_unconfirmed_reports_again(node: Node) -> None:
    alice = await with_a_lost_fill(node)
    alice.next_in = alice.next_out = 1
    await alice.log_on((141, "Y"))
    await alice.expect("8", (150, "F"), (97, "Y"))
    await alice.expect_nothing()
    assert survives_a_snapshot(node)


async def test_a_refusal_is_silent_while_it_could_hide_a_report_and_tag_789_recovers_it(node: Node) -> None:
    alice = await with_a_lost_fill(node)
    assert await alice.ask_logon((554, "qxk_wrong")) is None
    reply = await alice.ask_logon((789, alice.next_in))
    assert reply is not None
    assert int(reply[789]) == alice.next_out - 2
    await alice.expect("8", (150, "F"), (43, "Y"))
    await alice.expect("4", (36, int(reply[34]) + 1))


async def test_a_client_that_declines_a_restart_continues(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.expect_nothing()
    await alice.drop()
    stream = stream_of(alice)
    stream.began_ns -= DAY_NS
    stream.used_ns -= DAY_NS
    alice.next_out += 8
    assert (await alice.ask_logon() or {})[34] == "1"
    await alice.send("5", (58, f"MsgSeqNum too low, expecting {alice.next_in} but received 1"))
    assert int((await alice.ask_logon() or {})[34]) >= alice.next_in
    assert (await alice.read() or {})[7] == "3"


async def test_a_restart_that_looks_like_a_continuation_repeats_no_report(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    await alice.expect("8", (150, 0))
    await alice.drop()
    await alice.log_on()
    await alice.drop()
    stream = stream_of(alice)
    stream.began_ns -= DAY_NS
    stream.used_ns -= DAY_NS
    await alice.log_on()
    await alice.send("2", (7, 1), (16, 0))
    end, alice.next_in = alice.next_in, 1
    await alice.expect("4", (36, end))
    await alice.expect("2", (7, 1))


async def test_a_session_with_a_live_order_is_kept_and_closed_to_a_read_only_key(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    await alice.expect("8", (150, 0))
    await alice.drop()
    node.hub.fix._expire(node.machine.real_ns + 100 * DAY_NS)
    async with client(node, alice.user_id) as rest:
        key = (await rest.post("/api/auth/keys", json={"name": "k", "scopes": ["read"]})).json()["data"]["key"]
    assert "use another SenderCompID" in (await alice.ask_logon((554, key)) or {})[58]


def test_a_user_gains_no_room_for_reports_from_having_many_sessions() -> None:
    assert list(surplus([[40], [30, 30, 30]], int, 100)) == [(30, 10)] * 3


async def test_ignored_groups_routing_fields_and_a_status_by_order_id(node: Node) -> None:
    alice = await Peer.trader(node)
    groups = [(864, 2), (865, 1), (865, 2), (6000, 2), (6001, "x"), (6001, "y")]
    await alice.send("D", *alice.order_fields("a"), *groups)
    order_id = (await alice.expect("8", (150, 0)))[37]
    await alice.send("D", *alice.order_fields("b", (44, 1)), header={115: "FUND", 116: "DESK"})
    await alice.expect("8", (150, 8), (128, "FUND"), (129, "DESK"))
    await alice.send("H", (37, order_id), (55, COPPER), (54, 1))
    await alice.expect("8", (150, "I"), (11, "a"))


@pytest.mark.integration
async def test_a_status_request_finds_an_order_that_has_left_memory(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a", (59, 3))
    order_id = (await alice.expect("8", (150, 0)))[37]
    await alice.expect("8", (150, 4))
    node.machine.matcher._forget_oldest(node.machine.accounts[alice.account_id])
    await alice.send("H", (11, "a"), (55, COPPER), (54, 1))
    await alice.expect("8", (150, "I"), (37, order_id), (39, 4), (44, 70_000))


def make_a_day_older(peer: Peer) -> None:
    stream = stream_of(peer)
    stream.began_ns -= DAY_NS
    stream.used_ns -= DAY_NS


async def with_a_fill_that_only_tcp_confirmed(node: Node) -> Peer:
    """Return yesterday's session, whose client read a fill but crashed before it could process it."""
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await alice.order("a")
    await alice.expect("8", (150, 0))
    await node.apply(sell(bob))
    assert await alice.read() is not None
    await alice.drop()
    stream = stream_of(alice)
    stream.confirmed = stream.next_out
    make_a_day_older(alice)
    return alice


async def expect_the_fill_again(alice: Peer, *logon: Field) -> None:
    assert int((await alice.ask_logon(*logon) or {})[34]) > alice.next_in
    if not logon:
        await alice.send("2", (7, alice.next_in), (16, 0))
    await alice.expect("8", (150, "F"), (43, "Y"))


@pytest.mark.parametrize("logon", [(), ((789, 3),)])
async def test_asking_for_a_confirmed_report_is_no_restart(node: Node, logon: tuple[Field, ...]) -> None:
    await expect_the_fill_again(await with_a_fill_that_only_tcp_confirmed(node), *logon)


async def test_another_users_logon_does_not_reset_a_session_of_the_same_name(node: Node) -> None:
    alice = await with_a_fill_that_only_tcp_confirmed(node)
    carol = Peer(node, *await node.add_trader("carol"))
    carol.next_out = 3
    assert (await carol.ask_logon() or {})[34] == "1"
    await carol.send("5", (58, "MsgSeqNum too low, expecting 1 but received 1"))
    while await carol.read() is not None:
        pass
    await expect_the_fill_again(alice)


async def be_refused(peer: Peer, times: int, *logon: Field) -> None:
    """Send refused Logons under a session's name."""
    for _ in range(times):
        assert (await Peer(peer.node, peer.user_id, "").ask_logon(*logon) or {})[35] == "5"


async def test_unauthenticated_logons_do_not_hide_a_report(node: Node) -> None:
    alice = await with_a_fill_that_only_tcp_confirmed(node)
    await be_refused(alice, 2, (554, "qxk_wrong"))
    await expect_the_fill_again(alice)


async def test_unauthenticated_logons_do_not_reset_a_session(node: Node) -> None:
    alice = await with_a_fill_that_only_tcp_confirmed(node)
    await be_refused(alice, 1, (554, "qxk_wrong"))
    alice.next_out -= 1
    assert (await alice.ask_logon() or {})[34] == "1"
    assert stream_of(alice).numbers == [2, 3]


async def test_refusals_of_a_revoked_key_count_towards_a_restart(node: Node) -> None:
    alice = Peer(node, *await node.add_trader("alice"))
    async with client(node, alice.user_id) as rest:
        key = (await rest.post("/api/auth/keys", json={"name": "k", "scopes": ["read", "trade"]})).json()["data"]
        await alice.log_on((554, key["key"]))
        await alice.order("a")
        await alice.expect("8", (150, 0))
        await alice.drop()
        assert (await rest.delete(f"/api/auth/keys/{key['key_id']}")).status_code == 200
    stream_of(alice).confirmed = 3
    make_a_day_older(alice)
    await be_refused(alice, 1, (554, key["key"]))
    await alice.log_on()
    await alice.send("2", (7, 2), (16, 0))
    alice.next_in = 2
    await alice.expect("4", (36, 4))


async def displaced_with_a_live_order(node: Node) -> Peer:
    alice = await Peer.trader(node)
    await Peer.trader(node, "carol")
    await alice.order("a", (59, 1))
    await alice.expect("8", (150, 0))
    await alice.drop()
    await node.apply(OpenFixSession(alice.user_id, "fix:QAEXCHANGE:x", 0, True, stream_of(alice).name, alice.user_id))
    alice.next_in = alice.next_out = 1
    return alice


@pytest.mark.parametrize("fills_while_away", [False, True])
async def test_a_displaced_session_is_told_and_gets_its_live_orders_back(node: Node, fills_while_away: bool) -> None:
    alice, (_, bob) = await displaced_with_a_live_order(node), await node.add_trader("bob")
    assert survives_a_snapshot(node)
    if fills_while_away:
        await node.apply(sell(bob))
    await alice.log_on((141, "Y"))
    assert "removed this session" in (await alice.expect("B"))[58]
    assert survives_a_snapshot(node)
    if not fills_while_away:
        await node.apply(sell(bob))
        await alice.expect("8", (150, "F"), (11, "a"))


async def test_two_live_orders_with_one_id_from_level_7_survive_a_snapshot(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.apply(*map(RaiseRules, range(node.machine.rules.level + 1, 8)))
        alice = await Peer.trader(node)
        for name in "ab":
            await alice.order(name)
            await alice.expect("8", (150, 0))
        await alice.drop()
        first, second = node.machine.orders
        await node.apply(  # 0.10.0 let a replace take the ClOrdID of another live order
            AdvanceFixSession(alice.user_id, stream_of(alice).name, 4, 5, 4, 0, ["b"], [], True, False),
            ModifyOrder(alice.account_id, first, 0, 2, request_id="b"),
        )
        await node.raise_rules()
        await node.apply(CancelOrder(alice.account_id, second))
        assert survives_a_snapshot(node)


async def test_a_displaced_session_is_not_restarted_because_of_refusals(node: Node) -> None:
    alice = await displaced_with_a_live_order(node)
    await be_refused(alice, 1, (554, "qxk_wrong"))
    alice.next_out = 3
    assert (await alice.ask_logon() or {})[34] == "1"
    assert "fix:QAEXCHANGE:desk" not in node.hub.fix.of_user(alice.user_id)


async def test_a_displaced_session_that_returned_at_level_7_has_its_live_orders_at_level_8(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.apply(*map(RaiseRules, range(node.machine.rules.level + 1, 8)))
        alice = await displaced_with_a_live_order(node)
        await alice.log_on((141, "Y"))
        await alice.expect_nothing()
        await node.raise_rules()
        assert list(stream_of(alice).live) == ["a"]
        assert survives_a_snapshot(node)


async def test_an_abandoned_session_expires_although_a_report_waits(node: Node) -> None:
    copy = Peer(node, *await node.add_trader("alice"), target="QAEXCHANGE-COPY")
    await copy.log_on()
    await copy.drop()
    await node.apply(sell(copy.account_id))
    for days, count in ((89, 1), (91, 0)):
        node.hub.fix._expire(node.machine.real_ns + days * DAY_NS)
        assert (node.hub.fix.count, node.hub.fix.kept) == (count, count)


async def test_a_reset_waits_until_the_user_has_paid_for_the_last_one(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, of, now_s = await with_a_lost_fill(node), Buckets.of, 0.0
    budget, waits = Bucket(0.001, lambda: now_s), trio.Event()  # holds one report

    async def cleared(buckets: Buckets, key: str) -> None:
        while buckets.of(key).take(0):
            waits.set()
            await trio.sleep(0.002)

    def bucket_of(buckets: Buckets, key: str) -> Bucket:
        return budget if "Logons" in buckets._what and key == alice.user_id else of(buckets, key)

    monkeypatch.setattr(Buckets, "of", bucket_of)
    monkeypatch.setattr(Buckets, "cleared", cleared)
    for _ in range(2):
        alice.next_in = alice.next_out = 1
        await alice.log_on((141, "Y"))
        await alice.expect("8", (97, "Y"))
        alice.stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        await alice.drop()
    assert budget.take(0) > 0
    alice.next_in = alice.next_out = 1
    async with trio.open_nursery() as nursery:
        nursery.start_soon(alice.log_on, (141, "Y"))
        await waits.wait()
        await Peer.trader(node, "carol", (141, "Y"))
        assert not stream_of(alice).is_open
        now_s += 10_000
