"""FIX sessions across leader changes, lost connections and snapshots."""

from __future__ import annotations

import random
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from api.services.fix_gateway import FixGateway
from api.socket_backend.fix.streams import KEPT_DAYS, UNLOGGED_MAX, FixStreams, claim_of
from api.socket_backend.publishing.hub import Hub
from chaos.workload.fix_initiator import Initiator, Received, now
from consensus.errors import ConsensusError
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import AdvanceFixSession, OpenFixSession, PlaceOrder, RaiseRules, RegisterUser
from node.exchange.levels.rules import LEVELS
from node.exchange.machine import Machine
from node.history.snapshots import views
from node.views.candles import Candles
from node.views.quotes import Quotes
from node.views.tape import Tape
from tests.api.client.real import until
from tests.api.exchange import COPPER, Node, exchange
from tests.api.fix.peer import Peer, sell
from tests.node.exchange.stream import Stream


@pytest.mark.integration
async def test_a_new_leader_resends_exactly_what_the_client_lacks(tmp_path: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        old = await cluster.leader()
        await old.raise_rules()
        alice, (_, bob) = await Peer.trader(old), await old.add_trader("bob")
        follower = (await cluster.followers())[0]
        await until(lambda: alice.user_id in follower.machine.users)
        assert await Peer(follower, alice.user_id, "").ask_logon() is None
        await alice.order("a", (38, 3))
        await alice.expect("8", (150, 0))
        await alice.expect_nothing()  # a heartbeat, whose number is not in the log
        await old.apply(sell(bob))
        unread = await alice.read()
        await alice.order("b", (44, 1))
        assert unread is not None
        assert await alice.read() is not None
        await old.replica.transfer(follower.name, timeout_s=30)
        assert await alice.read() is None
        new = alice.node = await cluster.leader()
        await new.apply(sell(bob))  # while the client is away

        logon = await alice.ask_logon()
        assert logon is not None
        assert int(logon[34]) == 6 + UNLOGGED_MAX
        assert await alice.read() is not None  # the new fill, which the client cannot use before the gap is filled
        await alice.send("2", (7, alice.next_in), (16, 0))
        await alice.expect("8", (17, unread[17]), (43, "Y"))
        await alice.expect("8", (11, "b"), (150, 8), (43, "Y"))
        await alice.expect("4", (36, 7 + UNLOGGED_MAX))
        await alice.expect("8", (150, "F"), (14, 2))


@pytest.mark.integration
@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.slow), pytest.param(3, marks=pytest.mark.slow)])
async def test_every_request_is_answered_once_through_leader_changes_and_lost_connections(
    tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("api.fix.sender.AUTOMATIC_AFTER", 1)
    rng, received, count = random.Random(seed), list[Received](), 0
    async with exchange(tmp_path, 3) as cluster, trio.open_nursery() as nursery:
        leader = await cluster.leader()
        await leader.raise_rules()
        (user_id, _), (_, bob) = await leader.add_trader("alice", 10**9), await leader.add_trader("bob", 10**9)
        await leader.apply(sell(bob, 500))
        addresses = [("127.0.0.1", node.fix_port) for node in cluster.nodes.values()]
        client = Initiator(addresses, "desk", leader.token(user_id), received.append)
        await nursery.start(client.run)
        for step in range(8):
            await until(lambda: client.logged_on)
            leader = await cluster.leader()
            for _ in range(40):
                count += 1
                price = rng.choice((70_000, 69_000, 69_001, 1_000))  # fills, rests, fails before the log, fails in it
                client.send("D", (11, count), (60, now()), (55, COPPER), (54, 1), (38, 1), (40, 2), (44, price))
                if rng.random() < 0.2:
                    client.send("1", (112, "ping"))
                    await trio.sleep(rng.random() * 0.002)
                elif rng.random() < 0.1:  # fills a resting order
                    with suppress(ConsensusError):
                        await leader.apply(sell(bob, 1, 6_900))
            if step % 3:
                client.disconnect()
            else:
                await (await cluster.leader()).replica.transfer(timeout_s=30)
        await until(lambda: len({one[11] for one in received}) == count)
        client.send("AF", (584, "end"), (585, 1), (55, "IF2701"))
        await until(lambda: 584 in received[-1])
        nursery.cancel_scope.cancel()
        orders = (await cluster.leader()).machine.users[user_id].accounts.popitem()[1].orders.values()
    reports = Counter((one[11], one[150]) for one in received[:-1])
    placed = {order.client_order_id: order for order in orders}
    expected = [(str(number), "0" if str(number) in placed else "8") for number in range(1, count + 1)]
    expected += [(name, "F") for name, order in placed.items() if not order.left]
    assert reports == Counter(expected)
    assert {kind for _, kind in expected} == {"0", "8", "F"}


@pytest.mark.integration
async def test_automatic_numbers_survive_a_leader_change_and_end_with_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("api.socket_backend.fix.streams.AUTOMATIC_NS", 10**12)
    async with exchange(tmp_path, 3) as cluster:
        old = await cluster.leader()
        await old.raise_rules()
        alice, (_, bob) = await Peer.trader(old), await old.add_trader("bob")
        await alice.get_busy()
        await old.apply(sell(bob))
        unread = await alice.read()
        assert unread is not None
        monkeypatch.setattr("api.fix.sender.Sender.close", lambda _: None)  # as if the leader had died
        await old.replica.transfer(timeout_s=30)
        new = alice.node = await cluster.leader()
        await new.apply(sell(bob))
        stream = new.hub.fix.of_user(alice.user_id)["fix:QAEXCHANGE:desk"]
        assert (stream.numbers[-1], len(stream.waiting)) == (int(unread[34]), 1)  # so a reset would not lose it

        assert await alice.ask_logon() is not None
        assert await alice.read() is not None
        await alice.send("2", (7, alice.next_in), (16, 0))
        await alice.expect("8", (17, unread[17]), (43, "Y"))
        await alice.expect("4")
        assert (await alice.expect("8", (150, "F")))[17] != unread[17]


async def test_a_rejection_is_not_logged_without_its_sequence_number(node: Node) -> None:
    user_id, _ = await node.add_trader("alice")
    after_a_lost_command = AdvanceFixSession(user_id, "s", 5, 6, 1, 0, [], ["3\x01"])
    await node.apply(OpenFixSession(user_id, "s", 0, False))
    await node.apply(after_a_lost_command)
    stream = node.hub.fix.of_user(user_id)["s"]
    assert (stream.next_in, stream.numbered) == (1, [])


@pytest.mark.integration
def test_a_node_restored_from_a_snapshot_derives_the_same_reports() -> None:
    """Two drop copies and a trading session follow a random log, with a small limit on kept reports."""
    machine, rng = Machine(), random.Random(5)
    whole, restored = Hub(machine, Candles(), Quotes()), None
    whole.fix._kept_max = 200
    source = Stream(11)
    source.upgrade()
    source.run(2_000)
    log = source.log
    for place, (index, time_ns, commands) in enumerate(log):
        if machine.rules.has_fix and machine.users:
            user_id, scope = next(iter(machine.users)), rng.randrange(3)
            claims = [claim_of(one) if isinstance(one, PlaceOrder) else "" for one in map(decode_command, commands)]
            extra = AdvanceFixSession(user_id, f"s{scope}", 1, 1, 0, scope, claims, [], automatic=place % 3 > 0)
            opened = OpenFixSession(user_id, f"s{scope}", scope, False)
            commands = [encode_command(opened if rng.random() < 0.1 else extra), *commands]
        results = machine.apply(index, time_ns, commands)
        for hub in (whole, restored) if restored else (whole,):
            hub.fix.observe(index, time_ns, commands, results)
        if place == len(log) // 2:
            restored = Hub(machine, Candles(), Quotes())
            restored.fix._kept_max = 200
            chunks = views.write(whole, Tape(), Candles(), Quotes())
            assert list(views.restore(restored, Tape(), Candles(), Quotes(), [*chunks, b"state"])) == [b"state"]
            assert restored.fix.kept == whole.fix.kept > 0
    assert restored is not None
    assert list(restored.fix.blocks()) == list(whole.fix.blocks())
    streams = list(whole.fix._all())
    assert whole.fix.kept == sum(len(one.numbered) + len(one.waiting) for one in streams) <= 200
    assert any(one.evicted_to for one in streams)
    assert all(machine.orders[order_id].alive for order_id in whole.fix._executions.orders)


def test_an_unused_session_is_deleted() -> None:
    machine = Machine()
    streams = FixStreams(machine)

    def apply(day: float, *commands: object) -> None:
        raw, time_ns = [encode_command(one) for one in commands], int(day * 86_400e9)  # type: ignore[arg-type]
        streams.observe(machine.index + 1, time_ns, raw, machine.apply(machine.index + 1, time_ns, raw))

    apply(1, *(RaiseRules(rules.level) for rules in LEVELS[1:]), RegisterUser("alice", "hash"))
    apply(2, OpenFixSession("U00000001", "old", 1, False))
    apply(1.9 + KEPT_DAYS, OpenFixSession("U00000001", "new", 0, False))
    assert streams.count == 2
    apply(2.1 + KEPT_DAYS)
    assert list(streams.of_user("U00000001")) == ["new"]


async def test_a_session_starts_although_its_first_logon_was_answered_but_never_committed(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def lose_the_leadership(*arguments: object) -> None:
        monkeypatch.setattr(FixGateway, "open", real_open)
        raise ConsensusError("the leadership ended")

    real_open, received = FixGateway.open, list[Received]()
    monkeypatch.setattr(FixGateway, "open", lose_the_leadership)
    user_id, account_id = await node.add_trader("alice")
    client = Initiator([("127.0.0.1", node.fix_port)], "desk", node.token(user_id), received.append)
    client.send("D", (11, "a"), (60, now()), (55, COPPER), (54, 1), (38, 1), (40, 2), (44, 69_000))
    async with trio.open_nursery() as nursery:
        await nursery.start(client.run)
        await until(lambda: bool(received))
        nursery.cancel_scope.cancel()
    assert (received[0][150], len(node.machine.accounts[account_id].live)) == ("0", 1)
