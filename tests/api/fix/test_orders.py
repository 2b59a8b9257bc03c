"""FIX order entry, queries and drop copies."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import trio

from api.services.fix_gateway import FixGateway
from chaos.workload.fix_initiator import Field, now
from consensus.errors import Overloaded
from node.exchange.commands import AdvanceClock, Deposit, ForceLiquidate, OpenAccount, PlaceOrder, SettleDay
from node.exchange.types import Role
from tests.api.exchange import COPPER, Node, client, exchange, order
from tests.api.fix.peer import Peer, sell
from tests.node.exchange.driver import copper


async def test_an_order_is_reported_through_fills_a_replace_and_a_cancel(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await node.apply(sell(bob, 1, 6_999), sell(bob, 2))
    await alice.order("a", (38, "5.0"), (55, "cu2701"))
    new = await alice.expect("8", (150, 0), (39, 0), (11, "a"), (55, COPPER), (1, alice.account_id), (151, 5), (14, 0))
    await alice.expect("8", (150, "F"), (39, 1), (32, 1), (31, 69_990), (14, 1), (151, 4), (6, 69_990), (851, 2))
    await alice.expect("8", (150, "F"), (32, 2), (31, 70_000), (14, 3), (151, 2), (6, "69996.6667"))
    await alice.order("b", (41, "a"), (38, 6), (44, 69_980), kind="G")
    await alice.expect("8", (150, 5), (39, 1), (11, "b"), (41, "a"), (37, new[37]), (38, 6), (44, 69_980), (151, 3))
    await node.apply(sell(bob, 1, 6_998))
    await alice.expect("8", (150, "F"), (11, "b"), (14, 4), (151, 2), (851, 1))
    await alice.order("c", (41, "b"), kind="F")
    await alice.expect("8", (150, 4), (39, 4), (11, "c"), (41, "b"), (151, 0), (14, 4), (58, "cancel_reason=by_client"))
    await alice.order("d", (41, "b"), kind="F")
    await alice.expect("9", (11, "d"), (41, "b"), (37, new[37]), (39, 4), (434, 1), (102, 0))
    await alice.order("e", (41, "never"), kind="G")
    await alice.expect("9", (37, "NONE"), (39, 8), (434, 2), (102, 1))


async def test_a_cancel_may_follow_its_order_in_the_same_packet(node: Node) -> None:
    alice = await Peer.trader(node)
    steps = [("D", "a", ()), ("G", "b", ((41, "a"), (38, 2))), ("F", "c", ((41, "b"),))]
    await alice.stream.send_all(
        b"".join(alice.message(kind, *alice.order_fields(name, *more)) for kind, name, more in steps)
    )
    for name, kind in (("a", 0), ("b", 5), ("c", 4)):
        await alice.expect("8", (11, name), (150, kind))


async def test_order_types_and_times_in_force_map_to_those_of_rest(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await node.apply(sell(bob, 50))
    cases: list[tuple[list[Field], dict[str, Any]]] = [
        ([(59, 1)], {"time_condition": "GTC"}),
        ([(59, 3)], {"time_condition": "IOC", "volume_condition": "ANY"}),
        ([(59, 4)], {"time_condition": "IOC", "volume_condition": "ALL"}),
        ([(59, 6), (432, 20991231)], {"time_condition": "GTD", "gtd_day": "2099-12-31"}),
        ([(386, 1), (336, "CURRENT")], {"time_condition": "GFS"}),
        ([(38, 2), (110, 2)], {"volume_condition": "MIN", "min_volume": 2}),
        ([(44, 69_000), (18, 6)], {"post_only": True}),
        ([(40, 1), (44, None)], {"price_type": "MARKET"}),
        ([(40, "K"), (44, None)], {"price_type": "BEST"}),
        ([(40, "K"), (44, None), (1090, 5)], {"price_type": "FIVELEVEL"}),
        ([(54, 2), (44, 71_000), (77, "C"), (9077, "T")], {"offset": "CLOSETODAY", "direction": "SELL"}),
    ]
    async with client(node, alice.user_id) as rest:
        for number, (fields, expected) in enumerate(cases):
            await alice.order(f"o{number}", *fields)
            echoed = [(tag, value) for tag, value in fields if tag in (40, 59, 77, 336, 432)]
            new = await alice.expect("8", (150, 0), *echoed)
            placed = (await rest.get(f"/api/order/{new[37]}")).json()["data"]
            assert {name: placed[name] for name in expected} == expected
            if placed["filled_volume"]:
                await alice.expect("8", (150, "F"), (39, 2))
    assert new[58] == "offset=CLOSETODAY"


async def test_rejections_carry_the_code_of_rest(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    cases: list[tuple[list[Field], int, str]] = [
        ([(55, "nothing")], 1, "1007 INSTRUMENT_NOT_FOUND"),
        ([(44, 70_001)], 99, "PRICE_OFF_TICK"),
        ([(38, 400)], 3, "1001 INSUFFICIENT_FUNDS"),
        ([(38, 0)], 13, "VOLUME_OUTSIDE_LIMITS"),
        ([(1, bob)], 15, "ACCOUNT_NOT_FOUND"),
        ([(40, 3), (99, 70_000)], 11, "OrdType (40) is '3'"),
        ([(111, 1)], 11, "MaxFloor (111) is not supported"),
        ([(126, now())], 11, "ExpireTime (126) is not supported"),
        ([(99, 70_000)], 11, "StopPx (99) is not supported"),
        ([(18, "1")], 11, "ExecInst (18) has '1'"),
        ([(389, 10)], 11, "DiscretionOffsetValue (389) is not supported"),
        ([(202, 70_000)], 11, "StrikePrice (202) is not supported"),
        ([(78, 1), (79, "other"), (80, 1)], 11, "NoAllocs (78) is not supported"),
        ([(386, 1), (336, "CURRENT"), (625, 2)], 11, "TradingSessionSubID (625) is not supported"),
        ([(167, "OPT")], 11, "SecurityType (167) is 'OPT'"),
        ([(423, 1)], 11, "PriceType (423) is '1'"),
        ([(200, 202702)], 1, "MaturityMonthYear (200) is '202702'"),
        ([(55, "cu"), (200, 203012)], 1, "MaturityMonthYear (200) is '203012'"),
        ([(541, 20270101)], 1, "MaturityDate (541)"),
        ([(207, "XDCE")], 1, "SecurityExchange (207)"),
        ([(48, "IF2701")], 1, "SecurityID (48)"),
        ([(65, "WI")], 1, "SymbolSfx (65)"),
        ([(100, "DCE")], 1, "ExDestination (100)"),
        ([(231, 10)], 1, "ContractMultiplier (231)"),
        ([(120, "USD")], 11, "SettlCurrency (120)"),
        ([(167, "CS")], 11, "SecurityType (167)"),
        ([(59, 6)], 11, "TimeInForce (59) 6 needs ExpireDate (432)"),
        ([(59, 7)], 11, "TimeInForce (59)"),
        ([(59, 2)], 99, "auction"),
        ([(77, "C"), (9077, "Y"), (54, 2)], 99, "INSUFFICIENT_POSITION"),
        ([(44, None)], 99, "price: required"),
    ]
    for number, (fields, reason, text) in enumerate(cases):
        await alice.order(f"o{number}", *fields)
        assert text in (await alice.expect("8", (11, f"o{number}"), (150, 8), (39, 8), (103, reason)))[58]
    assert not node.machine.orders


async def test_other_fields_select_the_contract_or_are_harmless(node: Node) -> None:
    alice, february = await Peer.trader(node), "SHFE.cu2702"
    await node.apply(copper(february))
    cases: list[tuple[list[Field], str]] = [
        ([(55, "cu"), (167, "FUT"), (200, 202702), (207, "XSGE")], february),
        ([(55, "cu"), (48, "cu2702")], february),
        ([(55, "cu"), (207, "SHFE")], COPPER),
        ([(21, 1), (15, "CNY"), (58, "a note"), (48, "our own code"), (207, "QA"), (202, 0), (5001, "x")], COPPER),
    ]
    for number, (fields, instrument_id) in enumerate(cases):
        await alice.order(f"o{number}", *fields)
        await alice.expect("8", (150, 0), (55, instrument_id))
    await alice.order("wrong", (41, "o0"), (55, "cu"), (200, 202701), kind="F")
    assert "MaturityMonthYear" in (await alice.expect("9"))[58]
    await alice.send("q", (11, "all"), (530, 1), (55, "cu"), (200, 202702), (60, now()))
    for _ in range(2):
        await alice.expect("8", (150, 4), (55, february))
    await alice.expect("r", (533, 2))


async def test_the_currency_and_cfi_code_must_fit_the_instrument(node: Node) -> None:
    """Accepted orders come first, so that the fast parser has learned the layout of the rejected ones."""
    alice, stock = await Peer.trader(node), "SIM.GOOG"
    await node.apply(copper(stock))
    cases = [
        (COPPER, "CNY", "FCEPSX", ""),
        (COPPER, "RMB", "FXXXXX", ""),
        (COPPER, "CNY", "XXXXXX", ""),
        (stock, "USD", "ESXXXX", ""),
        (stock, "USD", "FXXXXX", ""),
        (COPPER, "USD", "FXXXXX", "Currency (15) is 'USD'"),
        (COPPER, "CNY", "OCXXXX", "CFICode (461) is 'OCXXXX'"),
        (COPPER, "CNY", "ESXXXX", "CFICode (461) is 'ESXXXX'"),
        (stock, "USD", "OPXXXX", "CFICode (461) is 'OPXXXX'"),
    ]
    for number, (symbol, currency, code, text) in enumerate(cases):
        await alice.order(f"o{number}", (55, symbol), (15, currency), (461, code))
        report = await alice.expect("8", (11, f"o{number}"), (150, 8 if text else 0))
        assert not text or text in report[58]
    await alice.order("again", (41, "o0"), (38, 2), (15, "USD"), kind="G")
    assert "Currency (15)" in (await alice.expect("9"))[58]


async def test_a_replace_may_repeat_the_conditions_but_not_change_them(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a", (2964, 2))
    await alice.expect("8", (150, 0))
    for tag, value in ((18, 6), (18, "G"), (18, "1"), (110, 1), (2964, 1), (336, "CURRENT"), (9077, "T"), (1090, 5)):
        await alice.order(f"b{tag}{value}", (41, "a"), (38, 2), *([(386, 1)] * (tag == 336)), (tag, value), kind="G")
        assert str(tag) in (await alice.expect("9", (434, 2)))[58]
    await alice.order("c", (41, "a"), (38, 2), (2964, 2), (110, 0), kind="G")
    await alice.expect("8", (150, 5), (38, 2))


async def test_a_client_order_id_is_executed_once(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    new = await alice.expect("8", (150, 0))
    await alice.order("a")
    await alice.expect("8", (150, "I"), (39, 0), (37, new[37]))
    await alice.order("a", (38, 2))
    await alice.expect("8", (150, 8), (103, 6), (39, 0), (38, 1))
    await alice.send("D", *alice.order_fields("a"), header={43: "Y", 122: now()[:17], 52: now()})
    await alice.expect_nothing()
    assert len(node.machine.orders) == 1


async def test_overload_rejects_new_orders_but_not_cancels_or_a_resent_order_that_was_executed(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    await alice.expect("8", (150, 0))

    def admit_only_priority(count: int, *, relief: bool, insists: bool) -> Overloaded | None:
        return None if relief and insists else Overloaded(9, 1, 40)

    with mock.patch.object(node.replica, "check_admission", admit_only_priority):
        resent = alice.message("D", *alice.order_fields("a"), header={43: "Y", 122: "20200101-00:00:00"})
        await alice.stream.send_all(resent + alice.message("D", *alice.order_fields("b")))
        assert "retry_after_ms=40" in (await alice.expect("8", (11, "b"), (150, 8)))[58]
        await alice.order("c", (41, "a"), kind="F")
        await alice.expect("8", (150, 4))


@pytest.mark.integration
async def test_the_order_rate_limit_applies(tmp_path: Path) -> None:
    async with exchange(tmp_path, orders_per_second=20) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        alice = await Peer.trader(node)
        await alice.stream.send_all(b"".join(alice.message("D", *alice.order_fields(f"o{n}")) for n in range(60)))
        answers = [await alice.expect("8") for _ in range(60)]
        assert answers[0][150] == "0"
        assert any("9004 TOO_MANY_REQUESTS" in answer.get(58, "") for answer in answers)
        assert len(node.machine.orders) == sum(answer[150] == "0" for answer in answers)


async def test_mass_status_and_mass_cancel_cover_all_accounts(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.send("AF", (584, "none"), (585, 7))
    await alice.expect("8", (584, "none"), (911, 0), (912, "Y"))
    for name, changes in (("a", ()), ("b", ((55, "IF2701"), (44, "3800.2")))):
        await alice.order(name, *changes)
        await alice.expect("8", (150, 0))
    await node.apply(OpenAccount(alice.user_id, "second", 0))
    await alice.order("c")
    assert "several accounts" in (await alice.expect("8", (150, 8)))[58]
    await alice.send("AF", (584, "all"), (585, 7))
    await alice.expect("8", (150, "I"), (11, "a"), (911, 2), (912, "N"))
    await alice.expect("8", (150, "I"), (11, "b"), (44, "3800.2"), (912, "Y"))
    await alice.send("q", (11, "m1"), (530, 1), (55, "IF2701"), (60, now()))
    await alice.expect("8", (150, 4), (11, "b"))
    await alice.expect("r", (11, "m1"), (531, 1), (533, 1))
    await alice.send("q", (11, "m2"), (530, 7), (54, 1), (60, now()))
    await alice.expect("r", (531, 0), (532, 0))
    await alice.send("q", (11, "m3"), (530, 7), (60, now()))
    await alice.expect("8", (150, 4), (11, "a"))
    await alice.expect("r", (531, 7), (533, 1))
    for name, status in (("a", 4), ("never", 8)):
        await alice.send("H", (11, name), (790, "s"), (55, COPPER), (54, 1))
        await alice.expect("8", (150, "I"), (39, status), (790, "s"))


async def test_positions_and_other_users_orders(node: Node) -> None:
    alice, bob = await Peer.trader(node), await Peer.trader(node, "bob")
    await bob.order("x", (54, 2), (38, 3))
    theirs = await bob.expect("8", (150, 0))
    await alice.order("c", (41, "x"), (37, theirs[37]), (54, 2), kind="F")
    await alice.expect("9", (102, 1), (37, "NONE"))
    await alice.order("a", (38, 2))
    await alice.send("AN", (710, "p"), (724, 0), (1, alice.account_id))
    await alice.expect("8", (150, 0))
    await alice.expect("8", (150, "F"))
    await alice.expect("AO", (710, "p"), (727, 1), (728, 0))
    assert "703=TOT\x01704=2\x01705=0\x01703=TQ\x01704=2" in (await alice.expect("AP", (55, COPPER), (730, 70_000)))[0]
    await alice.send("AN", (710, "q"), (724, 0), (1, bob.account_id))
    await alice.expect("AO", (727, 0), (728, 1), (729, 2))


async def test_a_session_hears_only_its_own_orders_and_a_drop_copy_hears_all(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    async with client(node, alice.user_id) as rest:
        await rest.post("/api/order/submit", json=order(alice.account_id, volume=4, client_order_id="铜\x0158=x"))
    await node.apply(sell(bob))
    copy = Peer(node, alice.user_id, "", target="QAEXCHANGE-COPY")
    await copy.log_on()
    await node.apply(sell(bob), sell(bob))  # the order is older than the session, and fills twice in one entry
    await copy.expect("8", (150, "F"), (14, 2), (151, 2), (6, 70_000), (797, "Y"), (11, "\\u94dc\\x0158=x"), (58, None))
    await copy.expect("8", (150, "F"), (14, 3), (151, 1))
    await alice.order("a")
    mine = await alice.expect("8", (11, "a"), (797, None))
    await copy.expect("8", (17, mine[17]))
    await copy.order("b")
    await copy.expect("j", (380, 6), (379, "b"))


async def test_a_long_mass_status_is_never_older_than_a_fill_before_it(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await node.apply(Deposit(alice.account_id, 10**14), Deposit(bob, 10**14))
    resting = [alice.message("D", *alice.order_fields(f"o{number}", (44, 69_000))) for number in range(400)]
    await alice.stream.send_all(b"".join(resting))
    await alice.order("hot", (38, 400))
    for _ in range(401):
        await alice.expect("8", (150, 0))

    async def keep_filling() -> None:
        for _ in range(390):
            await node.apply(sell(bob))

    filled = 0
    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_filling)
        for _ in range(4):
            await alice.send("AF", (584, "all"), (585, 7))
            while True:
                report = await alice.expect("8")
                if report[11] == "hot":
                    assert int(report[14]) >= filled
                    filled = int(report[14])
                if report.get(912) == "Y":
                    break
        nursery.cancel_scope.cancel()


async def test_an_order_with_the_same_client_id_in_another_account_is_not_reported(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    await alice.expect("8", (150, 0))
    ((opened,),) = await node.apply(OpenAccount(alice.user_id, "second", 0))
    other = opened.account_id  # type: ignore[attr-defined]
    await node.apply(Deposit(other, 10**10), PlaceOrder(other, COPPER, 1, 0, 1, 0, 7_000, client_order_id="a"))
    assert len(node.machine.orders) == 2
    await alice.expect_nothing()


async def test_a_drop_copy_of_the_exchange_needs_permission(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    officer, _ = await node.add_trader("officer", role=Role.RISK_MANAGER)  # may see all orders, but not all trades
    for user_id in (alice.user_id, officer):
        refusal = await Peer(node, user_id, "", target="QAEXCHANGE-COPY-ALL").ask_logon()
        assert refusal is not None
        assert "PERMISSION_DENIED" in refusal[58]
    admin = Peer(node, *await node.add_trader("root", role=Role.ADMIN), target="QAEXCHANGE-COPY-ALL")
    await admin.log_on()
    await node.apply(sell(bob))
    await admin.expect("8", (150, 0), (1, bob))


async def test_a_user_who_may_not_trade_is_rejected(node: Node) -> None:
    reader = Peer(node, *await node.add_trader("reader", role=Role.READ_ONLY))
    await reader.log_on()
    await reader.order("a")
    assert "PERMISSION_DENIED" in (await reader.expect("8", (150, 8)))[58]


async def test_busts_and_liquidations_are_reported(node: Node) -> None:
    await node.apply(AdvanceClock())
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    await node.apply(sell(bob), sell(bob))
    await alice.order("a", (38, 2))
    await alice.expect("8", (150, 0))
    first = await alice.expect("8", (150, "F"))
    await alice.expect("8", (150, "F"))
    async with client(node, admin) as rest:
        bust = {"instrument_id": COPPER, "trade_id": first[527], "reason": "a mistake"}
        answer = await rest.post("/admin/corrections/bust", json=bust)
        assert answer.status_code == 200, answer.text
    await alice.expect("8", (150, "H"), (19, first[17]), (11, "a"), (37, first[37]), (32, 1), (31, 70_000), (39, 2))
    await node.apply(
        PlaceOrder(bob, COPPER, 1, 0, 1, 0, 7_000), ForceLiquidate(alice.account_id, "test"), AdvanceClock()
    )
    await alice.expect("8", (150, 0), (54, 2), (77, "C"), (11, None))
    assert "source=liquidation" in (await alice.expect("8", (150, "F"), (32, 1)))[58]


@pytest.mark.parametrize("grace_ms", [1, None])
async def test_cancel_on_disconnect(node: Node, grace_ms: int | None) -> None:
    alice = await Peer.trader(node, "alice", *([(9001, grace_ms)] if grace_ms else []))
    await alice.order("a")
    await alice.expect("8", (150, 0))
    await alice.drop()
    while node.machine.presence.armed:
        await node.apply(AdvanceClock())
        await trio.sleep(0.005)
    await alice.log_on()
    if grace_ms:
        await alice.expect("8", (150, 4), (11, "a"), (58, "cancel_reason=disconnected"))
    await alice.expect_nothing()


async def test_a_session_is_not_seen_as_disconnected_during_its_logon(node: Node) -> None:
    read_now, gone = node.replica.read_now, []

    async def checked() -> None:
        gone.extend(node.hub.session_registry._gone())
        await read_now()

    with mock.patch.object(node.replica, "read_now", checked):
        await Peer.trader(node, "alice", (9001, 1))
    assert node.machine.presence.armed
    assert not gone


async def test_a_cancel_is_reported_to_its_sender_although_another_session_used_its_id(node: Node) -> None:
    first = await Peer.trader(node)
    second = Peer(node, first.user_id, first.account_id, "second")
    await second.log_on()
    await second.order("a")
    await second.expect("8", (150, 0))
    await first.order("1")
    await first.expect("8", (150, 0))
    await second.order("1", (41, "a"), kind="F")
    await second.send("1", (112, "end"))
    await second.expect("8", (150, 4), (11, "1"), (41, "a"))
    await first.expect_nothing()


async def test_a_reused_id_is_rejected_whatever_an_ignored_field_holds(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    await alice.expect("8", (150, 0))
    await alice.order("a", (38, 2), (37, "x" * 65))
    await alice.expect("8", (150, 8), (103, 6))


async def test_a_status_is_not_older_than_the_report_before_it(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await alice.order("a", (38, 3))
    await alice.expect("8", (150, 0))
    propose = FixGateway.propose

    def with_a_fill(gateway: FixGateway, advance: Any, commands: Any, done: Any) -> None:
        propose(gateway, advance, [*commands, sell(bob)], done)

    async def after_a_fill() -> None:
        await node.apply(sell(bob))

    with (
        mock.patch.object(FixGateway, "propose", with_a_fill),
        mock.patch.object(node.replica, "read_now", after_a_fill),
    ):
        await alice.send("H", (11, "a"), (55, COPPER), (54, 1))
        filled = 0
        while (report := await alice.expect("8"))[150] != "I":
            filled = int(report[14])
    assert int(report[14]) >= filled >= 2


async def test_one_read_answers_each_accepted_and_rejected_order_once(node: Node) -> None:
    alice = await Peer.trader(node)
    prices = [(69_000, 69_000, 69_000, 69_001, 69_000, 1_000)[number % 6] for number in range(250)]
    orders = (alice.order_fields(f"o{number}", (44, price)) for number, price in enumerate(prices))
    await node.apply(Deposit(alice.account_id, 10**13))
    await alice.stream.send_all(b"".join(alice.message("D", *fields) for fields in orders))
    answers = [await alice.expect("8") for _ in prices]
    for kind, is_valid in (("0", True), ("8", False)):
        expected = [f"o{number}" for number, price in enumerate(prices) if (price == 69_000) == is_valid]
        assert [one[11] for one in answers if one[150] == kind] == expected
    await alice.expect_nothing()


async def test_a_long_read_gives_way_to_consensus_and_loses_no_order(node: Node) -> None:
    alice = await Peer.trader(node)
    await node.apply(Deposit(alice.account_id, 10**13))
    orders = (alice.order_fields(f"o{number}", *([(40, 3), (99, 1)] if number % 5 else [])) for number in range(200))
    with (
        mock.patch.object(node.replica, "turn_at_once", return_value=False),
        mock.patch.object(node.replica, "turn", wraps=node.replica.turn) as turn,
    ):
        await alice.stream.send_all(b"".join(alice.message("D", *fields) for fields in orders))
        answers = {one[11]: one[150] for one in [await alice.expect("8") for _ in range(200)]}
    assert answers == {f"o{number}": "8" if number % 5 else "0" for number in range(200)}
    assert turn.await_count >= 10


async def test_a_position_that_expires_is_reported_as_a_closing_trade(node: Node) -> None:
    await node.apply(AdvanceClock())
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    day, last = node.machine.trading_day, "SHFE.cu2612"
    await node.apply(copper(instrument_id=last, expiry_day=day), PlaceOrder(bob, last, -1, 0, 2, 0, 7_000))
    await node.apply(PlaceOrder(alice.account_id, last, 1, 0, 2, 0, 7_000), SettleDay(day))
    await alice.expect("8", (150, "F"), (55, last), (54, 2), (77, "C"), (32, 2), (31, 70_000), (39, 2))
