"""FIX market data."""

from __future__ import annotations

import random

import pytest
import trio

from api.access.limits.rate import Bucket
from api.fix import market_data
from api.fix.sender import Sender
from chaos.workload.fix_initiator import Field, Received
from node.exchange.commands import CancelAll, PlaceOrder, SetInstrumentStatus
from node.exchange.types import InstrumentStatus
from tests.api.exchange import COPPER, Node
from tests.api.fix.peer import Peer, sell
from tests.node.exchange.driver import copper


def request(name: str, kind: int = 1, depth: int = 3, types: str = "012", symbol: str = COPPER) -> list[Field]:
    return [
        (262, name),
        (263, kind),
        (264, depth),
        (267, len(types)),
        *((269, one) for one in types),
        (146, 1),
        (55, symbol),
    ]


def entries(message: Received) -> list[dict[int, str]]:
    first, found = "279" if message[35] == "X" else "269", []
    for tag, _, value in (field.partition("=") for field in message[0].split("\x01")[:-1]):
        if tag == first:
            found.append({})
        if found:
            found[-1][int(tag)] = value
    assert len(found) == int(message[268])
    return found


@pytest.mark.parametrize("kind", [0, 1])
async def test_the_first_snapshot_waits_for_the_quotes_of_an_unused_contract(node: Node, kind: int) -> None:
    seller = (await node.add_trader("bob"))[1]

    async def quote(instrument_id: str) -> None:
        assert instrument_id == COPPER
        await node.apply(sell(seller, 2, 7_003))

    object.__setattr__(node.context.market, "prepare_quotes", quote)
    alice = await Peer.trader(node)
    await alice.send("V", *request("m", kind=kind))
    assert [(one[269], one[271]) for one in entries(await alice.expect("W"))] == [("1", "2")]


async def test_a_snapshot_and_its_updates_reproduce_the_book_and_every_trade(node: Node) -> None:
    alice, rng = await Peer.trader(node), random.Random(1)
    accounts = [(await node.add_trader(name, 10**9))[1] for name in ("bob", "carol")]
    await node.apply(sell(accounts[0], 2, 7_003))
    await alice.send("V", *request("m"))
    book = {(one[269], one[270]): one[271] for one in entries(await alice.expect("W", (262, "m"), (55, COPPER)))}
    traded = 0
    for _ in range(40):
        orders = [
            PlaceOrder(rng.choice(accounts), COPPER, side, 0, rng.randint(1, 4), 0, 7_000 - side * rng.randint(-2, 6))
            for side in rng.choices((1, -1), k=4)
        ]
        await node.apply(*orders, *([CancelAll(accounts[0])] if rng.random() < 0.1 else []))
        await alice.send("1", (112, "end"))
        while (message := await alice.read()) is not None and message[35] == "X":
            for one in entries(message):
                key = one[269], one[270]
                if one[269] == "2":
                    traded += int(one[271])
                    continue
                assert (key in book) == (one[279] != "0")
                book[key] = one.get(271, "")
                if one[279] == "2":
                    del book[key]
        market = node.hub.market.market_snapshot(COPPER, 3)
        sides = (("0", market.bids), ("1", market.asks))
        assert book == {(kind, str(ticks * 10)): str(lots) for kind, levels in sides for ticks, lots, _ in levels}
    assert traded == market.day_volume > 0


async def trade_three_times(node: Node, seller: str, buyer: str) -> None:
    """Leave one lot on offer at 70,030, after trades at 70,000, 70,010 and 70,020."""
    for ticks in range(7_000, 7_003):
        await node.apply(sell(seller, 1, ticks))
        await node.apply(PlaceOrder(buyer, COPPER, 1, 0, 1, 0, ticks))
    await node.apply(sell(seller, 1, 7_003))


NET_CHANGE = [("2", "70000"), ("2", "70010"), ("2", "70020"), ("1", "70030")]


async def test_repeated_subscriptions_over_the_budget_get_the_net_change_and_every_trade(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, repeats = await Peer.trader(node), [str(number) for number in range(30)]
    accounts = [(await node.add_trader(name))[1] for name in ("bob", "carol")]
    for name in ("first", "gone", *repeats):
        await alice.send("V", *request(name))
        await alice.expect("W")
    await alice.send("V", *request("full", types="1"), (265, 0))
    await alice.expect("W")
    caught_up = trio.Event()

    async def drained(_: Sender) -> None:
        await caught_up.wait()

    with monkeypatch.context() as patch:
        patch.setattr(Bucket, "take", lambda _self, _count=1: 0.001)  # overdrawn
        patch.setattr(Sender, "drained", drained)
        await trade_three_times(node, *accounts)
        for _ in range(7):
            await alice.expect("X", (262, "first"))
    await alice.send("V", (262, "gone"), (263, 2))
    await alice.expect_nothing()
    caught_up.set()
    for name in repeats:
        assert [(one[269], one[270]) for one in entries(await alice.expect("X", (262, name)))] == NET_CHANGE
    assert [one[270] for one in entries(await alice.expect("W", (262, "full")))] == ["70030"]
    await alice.expect_nothing()


@pytest.mark.parametrize("kept", [3, 2])
async def test_a_slow_client_gets_every_trade_or_is_disconnected(
    node: Node, monkeypatch: pytest.MonkeyPatch, kept: int
) -> None:
    monkeypatch.setattr(market_data, "TRADES_KEPT", kept)
    alice = await Peer.trader(node)
    accounts = [(await node.add_trader(name))[1] for name in ("bob", "carol")]
    await alice.send("V", *request("m"))
    await alice.expect("W")
    with monkeypatch.context() as patch:
        patch.setattr(Sender, "congested", True)
        await trade_three_times(node, *accounts)
    if kept < 3:
        assert await alice.read() is None
        return
    assert [(one[269], one[270]) for one in entries(await alice.expect("X"))] == NET_CHANGE
    await node.apply(sell(accounts[0], 1, 7_004))
    await alice.expect("X", (270, 70_040))


@pytest.mark.integration
async def test_full_refreshes_statistics_and_unsubscribing(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await alice.send("V", *request("m", types="16B"), (265, 0))
    assert entries(await alice.expect("W")) == [{269: "6", 270: "70000"}, {269: "B", 271: "0"}]
    await node.apply(sell(bob))
    assert entries(await alice.expect("W"))[0] == {269: "1", 270: "70000", 271: "1", 346: "1"}
    await alice.send("V", (262, "m"), (263, 2))
    await alice.expect_nothing()
    await node.apply(sell(bob))
    await alice.expect_nothing()
    assert not node.hub.market._listeners


async def test_requests_that_cannot_be_served_are_rejected_with_a_reason(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.send("V", *request("m"))
    await alice.expect("W")
    for fields, reason in (
        (request("m"), 1),
        (request("n", symbol="nothing"), 0),
        (request("n", depth=51), 5),
        (request("n", types="A"), 8),
        ([*request("n"), (266, "N")], 7),
    ):
        await alice.send("V", *fields)
        await alice.expect("Y", (281, reason))


async def test_security_list_and_trading_status(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.send("x", (320, "l"), (559, 4))
    await alice.expect(
        "y", (560, 0), (393, 2), (893, "Y"), (55, "CFFEX.IF2701"), (231, 300), (351, "沪深300"), (872, "price_tick=0.2")
    )
    await alice.send("x", (320, "l"), (559, 0), (55, "nothing"))
    await alice.expect("y", (560, 2))
    await alice.send("e", (324, "s"), (55, "nothing"), (263, 0))
    await alice.expect("j", (380, 2), (379, "s"))
    await alice.send("e", (324, "s"), (55, COPPER), (263, 1))
    await alice.expect("f", (326, 17), (325, "N"))
    for status, value in (
        (InstrumentStatus.SUSPENDED, 2),
        (InstrumentStatus.AUCTION, 21),
        (InstrumentStatus.ACTIVE, 17),
    ):
        await node.apply(SetInstrumentStatus(COPPER, int(status)))
        await alice.expect("f", (324, "s"), (326, value), (325, "Y"))


async def test_each_symbol_of_a_large_request_counts_against_the_row_budget(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, charged = await Peer.trader(node), []
    monkeypatch.setattr(Bucket, "owe", lambda _self, count: charged.append(count))
    for count in (10, 500):
        await alice.send("V", *request("m", kind=0)[:-2], (146, count), *[(55, COPPER)] * count)
        await alice.expect("W")
    assert charged == [1, 1, 1_500]  # each request also counts as one message


async def test_one_request_subscribes_to_the_whole_market_and_repeats_have_their_own_limit(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = [f"cu{3000 + n}" for n in range(1_100)]
    for start in range(0, len(names), 100):
        await node.apply(*(copper(instrument_id=f"SHFE.{name}") for name in names[start : start + 100]))
    alice = await Peer.trader(node)
    group = [field for name in names for field in ((55, name), (207, "SHFE"))]
    await alice.send("V", *request("all")[:-2], (146, len(names)), *group)
    assert [(await alice.expect("W"))[55] for _ in names] == [f"SHFE.{name}" for name in names]
    monkeypatch.setattr(market_data, "SUBSCRIPTIONS_MAX", len(names))
    monkeypatch.setattr(market_data, "REPEATS_MAX", 1)
    await alice.send("V", *request("new"))
    assert "at most 1100 instruments" in (await alice.expect("Y"))[58]
    for name in ("again", "and again"):
        await alice.send("V", *request(name, symbol=names[0]))
    await alice.expect("W", (262, "again"))
    assert "at most 1 subscriptions that repeat" in (await alice.expect("Y"))[58]
