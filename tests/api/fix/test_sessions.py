"""The session rules of FIX: logon, heartbeats, sequence numbers, and the answers to bad input."""

from __future__ import annotations

import time
from typing import Any
from unittest import mock

import pytest
import trio

from api.access.limits.rate import Buckets
from api.services.fix_gateway import FixGateway
from api.socket_backend.fix import streams as fix_streams
from chaos.workload.fix_initiator import Field, encode, now
from node.exchange.commands import Deposit, RevokeTokens, SetUserStatus
from node.exchange.types import UserStatus
from tests.api.exchange import COPPER, PASSWORD, Node, client
from tests.api.fix.peer import Peer, sell

RESENT: dict[int, object] = {43: "Y", 122: "20200101-00:00:00"}


async def test_logon_with_a_password_or_an_api_key(node: Node) -> None:
    async with client(node) as rest:
        user_id = (await rest.post("/api/auth/register", json={"username": "张三", "password": PASSWORD})).json()[
            "data"
        ]["user_id"]
    async with client(node, user_id) as rest:
        key = (await rest.post("/api/auth/keys", json={"name": "fix", "scopes": ["read"]})).json()["data"]["key"]
    await Peer(node, user_id, "", "one").log_on((553, "张三"), (554, PASSWORD))
    reader = Peer(node, user_id, "", "two")
    await reader.log_on((554, key))
    await reader.order("a")
    assert "API key's scopes" in (await reader.expect("8", (150, 8)))[58]
    refusal = await Peer(node, user_id, "", "three").ask_logon((554, key), (9001, 5))
    assert refusal is not None
    assert "may not cancel orders" in refusal[58]


async def test_a_refused_logon_says_why_and_the_next_reply_is_not_too_low(node: Node) -> None:
    alice = Peer(node, *await node.add_trader("alice"))
    cases: list[tuple[list[Field], str]] = [
        ([(554, "wrong")], "LOGIN_FAILED"),
        ([(108, 0)], "1 to 300 seconds"),
        ([(98, 1)], "use TLS"),
        ([(141, "Y")], "1 with ResetSeqNumFlag"),
    ]
    for fields, text in cases:
        refusal = await alice.ask_logon((553, "alice"), *fields)
        assert refusal is not None
        assert (refusal[35], text in refusal[58]) == ("5", True), refusal
        assert await alice.read() is None
    alice.next_in = len(cases) + 1  # QuickFIX counts each Logout
    await alice.log_on((553, "alice"))
    await alice.expect("2", (7, 1), (16, 0))


async def test_a_connection_that_does_not_start_with_a_logon_is_closed(node: Node) -> None:
    alice = await Peer.trader(node)
    second = Peer(node, alice.user_id, "")
    for data in (b"GET / HTTP/1.1\r\n\r\n", second.message("0"), second.message("A").replace(b"4.4", b"3.5")):
        await second.connect()
        await second.stream.send_all(data)
        assert await second.read() is None
    assert await second.ask_logon() is None  # the session is in use
    await alice.expect_nothing()


async def test_sequence_numbers_continue_after_a_logout_and_restart_on_request(node: Node) -> None:
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await alice.order("a", (38, 2))
    await alice.send("5")
    await alice.expect("8", (150, 0))
    await alice.expect_logout("")
    await alice.drop()
    await node.apply(sell(bob))
    await alice.log_on()
    await alice.expect("8", (150, "F"), (14, 1), (43, None))
    await alice.drop()
    await node.apply(sell(bob))
    node.hub.fix.of_user(alice.user_id)["fix:QAEXCHANGE:desk"].began_ns += 3_600 * 10**9  # even at midnight
    alice.next_out = alice.next_in = 1
    refusal = await alice.ask_logon()
    assert refusal is not None
    assert "MsgSeqNum too low, expecting 5 but received 1" in refusal[58]
    alice.next_out = 1
    await alice.log_on((141, "Y"))
    await alice.expect("8", (150, "F"), (14, 2))


async def test_a_client_may_restart_at_1_on_a_new_day_without_the_reset_flag(node: Node) -> None:
    alice = await Peer.trader(node)
    for _ in range(3):
        await alice.expect_nothing()
    await alice.drop()
    node.hub.fix.of_user(alice.user_id)["fix:QAEXCHANGE:desk"].began_ns -= 86_400 * 10**9
    alice.next_out, alice.next_in = 2, 1  # it has tried a follower first
    await alice.log_on()
    await alice.expect("2", (7, 1))


async def test_a_logon_just_before_the_start_of_a_day_gets_the_pause(node: Node, monkeypatch) -> None:
    monkeypatch.setattr("api.fix.delivery.day_start", lambda time_s: time_s)
    monkeypatch.setattr("api.fix.delivery.Delivery._pause", pause := mock.AsyncMock())
    await (await Peer.trader(node)).expect_nothing()
    pause.assert_called()


async def test_heartbeats_cost_no_log_entries(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("api.fix.sender.UNLOGGED_MAX", 400)
    alice = await Peer.trader(node)
    before = node.machine.index
    for _ in range(150):
        await alice.send("0")
        await alice.expect_nothing()
    assert node.machine.index == before
    for _ in range(300):  # beyond the reserved numbers
        await alice.expect_nothing()
    assert before < node.machine.index <= before + 2


async def test_a_fill_of_a_busy_session_needs_no_further_commit(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fix_streams, "AUTOMATIC_NS", 10**12)
    alice, (_, bob) = await Peer.trader(node, "alice"), await node.add_trader("bob")
    await node.apply(Deposit(alice.account_id, 10**12))

    async def commands_for_a_fill() -> int:
        with mock.patch.object(FixGateway, "propose", autospec=True, side_effect=FixGateway.propose) as propose:
            await node.apply(sell(bob))
            await alice.expect("8", (150, "F"))
        return propose.call_count

    await alice.get_busy()
    assert await commands_for_a_fill() == 0
    (sender,) = node.hub.fix.listeners.values()
    sender.send("0\x01")  # type: ignore[attr-defined]  # a heartbeat must not take the number of the next fill
    await alice.expect("0")
    assert await commands_for_a_fill() == 1
    await alice.get_busy()
    await alice.expect_nothing()
    assert await commands_for_a_fill() == 1
    monkeypatch.setattr(fix_streams, "AUTOMATIC_NS", 1)
    await alice.get_busy()
    assert await commands_for_a_fill() == 1
    monkeypatch.setattr(fix_streams, "AUTOMATIC_NS", 10**12)
    await alice.send("e", (324, "s"), (55, COPPER), (263, 1))  # market data must not wait for commits
    await alice.expect("f")
    await alice.get_busy()
    assert await commands_for_a_fill() == 1


@pytest.mark.integration
async def test_a_silent_client_gets_a_heartbeat_and_a_test_request_and_is_disconnected(node: Node) -> None:
    alice = await Peer.trader(node, "alice", (108, 1))
    kinds = []
    while (message := await alice.read()) is not None:
        kinds.append(message[35])
    assert (kinds[0], kinds.count("1"), set(kinds)) == ("0", 1, {"0", "1"})


async def test_a_resend_repeats_reports_and_rejections_and_fills_the_gaps(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    first = await alice.expect("8", (150, 0))
    await alice.expect_nothing()
    await alice.expect_nothing()
    await alice.order("b", (44, 1))
    rejected = await alice.expect("8", (150, 8))
    await alice.expect_nothing()
    await alice.send("2", (7, 1), (16, 0))
    alice.next_in = 1
    await alice.expect("4", (123, "Y"), (43, "Y"), (36, 2))
    again = await alice.expect("8", (43, "Y"), (17, first[17]))
    assert again[122] <= again[52]
    await alice.expect("4", (36, 5))
    await alice.expect("8", (43, "Y"), (17, rejected[17]), (58, rejected[58]))
    await alice.expect("4", (36, 7))
    await alice.send("2", (7, 2), (16, 3))
    alice.next_in = 2
    await alice.expect("8")
    await alice.expect("4", (36, 4))
    alice.next_in = 7
    await alice.expect_nothing()


async def test_garbled_messages_are_ignored_and_the_gap_is_requested_once(node: Node) -> None:
    alice = await Peer.trader(node)
    lost = alice.message("D", *alice.order_fields("a"))
    too_short = alice.message("0").replace(b"\x019=", b"\x019=0", 1).replace(b"\x0135=0", b"\x0135=0\x0158=more")
    await alice.stream.send_all(
        lost.replace(b"44=7", b"44=6") + b"noise" + too_short + alice.message("0") + alice.message("0")
    )
    await alice.expect("2", (7, 2), (16, 0))
    await alice.send("D", *alice.order_fields("a"), header={34: 2, **RESENT})
    await alice.send("4", (123, "Y"), (36, 6), header={34: 3, **RESENT})
    await alice.expect("8", (150, 0), (44, 70_000))
    await alice.send("D", *alice.order_fields("late"), header={34: 2, **RESENT})  # a duplicate is ignored
    await alice.expect_nothing()
    await alice.send("0", header={34: 2})
    await alice.expect_logout("MsgSeqNum too low, expecting 7 but received 2")


async def test_a_sequence_reset_may_only_raise_the_number(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.send("4", (36, 50), header={34: 0})
    alice.next_out = 50
    await alice.expect_nothing()
    await alice.send("4", (36, 10), header={34: 0})
    await alice.expect("3", (373, 5), (371, 36))
    await alice.send("4", (123, "Y"), (36, 51))
    await alice.expect("3", (373, 5), (45, 51))
    await alice.expect_nothing()


async def test_invalid_messages_are_rejected_and_use_their_sequence_number(node: Node) -> None:
    alice = await Peer.trader(node)
    good = alice.order_fields("a")
    cases: list[tuple[str, list[Any], dict[int, object], int, int | None]] = [
        ("D", good[1:], {}, 1, 11),
        ("D", good, {52: None}, 1, 52),
        ("D", good, {43: "Y"}, 1, 122),
        ("D", [*good, (38, 1)], {}, 13, 38),
        ("D", [*good, (58, "")], {}, 4, 58),
        ("D", [*good, ("x", 1)], {}, 0, None),
        ("D", [*good, (0, 1)], {}, 0, None),
        ("D", [*good, (4_000, 1)], {}, 0, 4_000),
        ("D", [*good, (50, "desk")], {}, 14, 50),
        ("D", [*good, (453, 2), (448, "a"), (447, "D")], {}, 16, 453),
        ("D", [*good, (453, 1), (447, "D"), (448, "a")], {}, 15, 447),
        ("D", alice.order_fields("a", (54, "B")), {}, 5, 54),
        ("D", alice.order_fields("a", (38, "1.5")), {}, 5, 38),
        ("D", alice.order_fields("a", (44, "7e4")), {}, 6, 44),
        ("D", alice.order_fields("a", (60, "20261301-00:00:00")), {}, 6, 60),
        ("D", alice.order_fields("a" * 65), {}, 5, 11),
        ("2", [(7, 5), (16, 2)], {}, 5, 7),
        ("?", [], {}, 11, 35),
    ]
    for kind, body, header, reason, tag in cases:
        await alice.send(kind, *body, header=header)
        await alice.expect("3", (45, alice.next_out - 1), (372, kind), (373, reason), (371, tag))
    await alice.send("R", (131, "quote"))
    await alice.expect("j", (372, "R"), (380, 3))
    assert not node.machine.orders
    extra = [(453, 2), (448, "a"), (452, 1), (448, "b"), (452, 3), (354, 3), (355, "\x01=\x01"), (21, 1), (20_000, "x")]
    await alice.send("D", *good, *extra)
    await alice.expect("8", (150, 0))


@pytest.mark.parametrize(("header", "reason"), [({52: "20200101-00:00:00"}, 10), ({49: "other"}, 9)])
async def test_the_reject_of_an_order_that_ends_the_session_is_resent(node: Node, header, reason) -> None:
    alice = await Peer.trader(node)
    await alice.send("D", *alice.order_fields("a"), header=header)
    reject = await alice.expect("3", (45, 2), (373, reason))
    await alice.expect("5")
    assert await alice.read() is None
    await alice.drop()

    assert (await alice.ask_logon())[35] == "A"
    await alice.send("2", (7, reject[34]), (16, reject[34]))
    alice.next_in = int(reject[34])
    await alice.expect("3", (43, "Y"), (45, 2), (373, reason))
    assert not node.machine.orders


async def test_serious_violations_end_the_session(node: Node) -> None:
    user_id, _ = await node.add_trader("alice")
    stale = time.strftime("%Y%m%d-%H:%M:%S", time.gmtime(time.time() - 600))
    cases: list[tuple[dict[int, object], int | None, str]] = [
        ({52: stale}, 10, "SendingTime"),
        ({43: "Y", 122: "20990101-00:00:00"}, 10, "OrigSendingTime"),
        ({49: "other"}, 9, "tag 49"),
        ({34: None}, None, "MsgSeqNum"),
    ]
    for number, (header, reason, text) in enumerate(cases):
        alice = Peer(node, user_id, "", f"desk{number}")
        await alice.log_on()
        await alice.send("D", *alice.order_fields("a"), header=header)
        if reason:
            await alice.expect("3", (373, reason))
        await alice.expect_logout(text)
    other_version = encode([(35, 0), (34, 2), (52, now())]).replace(b"4.4", b"3.5")  # with the same checksum
    for number, (data, text) in enumerate([(b"8=FIX.4.4\x019=999999999\x0135=D", "limit"), (other_version, "FIX.4.4")]):
        alice = Peer(node, user_id, "", f"raw{number}")
        await alice.log_on()
        await alice.stream.send_all(data)
        await alice.expect_logout(text)
    assert not node.machine.orders


async def test_revoked_credentials_end_the_session(node: Node) -> None:
    alice = await Peer.trader(node)
    await node.apply(RevokeTokens(alice.user_id))
    await alice.expect_logout("revoked")


async def test_a_frozen_users_logout_says_so(node):
    alice = await Peer.trader(node)
    await node.apply(SetUserStatus(alice.user_id, int(UserStatus.FROZEN)))
    await alice.expect_logout("the user is frozen")


async def test_a_user_at_the_session_limit_loses_the_oldest_idle_session(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fix_streams, "USER_SESSIONS_MAX", 2)
    user_id, _ = await node.add_trader("alice")
    one, two, three = (Peer(node, user_id, "", name) for name in ("one", "two", "three"))
    await one.log_on()
    await two.log_on()
    refusal = await three.ask_logon()
    assert refusal is not None
    assert "limit of 2 FIX sessions" in refusal[58]
    await two.drop()
    three.next_out = 1
    await three.log_on((141, "Y"))
    assert sorted(node.hub.fix.of_user(user_id)) == ["fix:QAEXCHANGE:one", "fix:QAEXCHANGE:three"]


async def test_a_client_that_stops_reading_is_disconnected_and_affects_no_other(node: Node) -> None:
    slow, alice = await Peer.trader(node, "slow"), await Peer.trader(node)
    await slow.send("V", (262, "m"), (263, 1), (264, 0), (267, 1), (269, 0), (146, 1), (55, COPPER))
    await slow.expect("W")
    (sender,) = (one for stream, one in node.hub.fix.listeners.items() if stream.user_id == slow.user_id)
    while len(node.hub.fix.listeners) == 2:
        for _ in range(100):
            sender.send("B\x0158=" + "x" * 4_000 + "\x01")  # type: ignore[attr-defined]
        await trio.lowlevel.checkpoint()
        await alice.expect_nothing()
    await alice.order("a")
    await alice.expect("8", (150, 0))


async def test_a_client_is_told_when_reports_were_evicted(node: Node) -> None:
    node.hub.fix._kept_max = 10
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await alice.order("a", (38, 20))
    await alice.expect("8", (150, 0))
    await alice.drop()
    await node.apply(*[sell(bob)] * 20)
    node.hub.fix._kept_max = 100
    await alice.log_on()
    assert "11 reports are no longer kept" in (await alice.expect("B"))[58]
    for filled in range(12, 21):
        await alice.expect("8", (14, filled))
    await alice.send("2", (7, 2), (16, 2))
    assert (await alice.read() or {})[36] == "3"
    assert "numbered 2 to 2" in (await alice.expect("B"))[58]


async def test_a_second_logon_resets_the_sequence_numbers(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    await alice.expect("8", (150, 0))
    await alice.expect_nothing()
    alice.next_in = alice.next_out = 1
    await alice.send("A", (98, 0), (108, 30), (141, "Y"))
    await alice.expect("A", (141, "Y"))
    await alice.order("b")
    await alice.expect("8", (150, 0), (11, "b"))
    await alice.send("A", (98, 0), (108, 30))
    await alice.expect_logout("needs ResetSeqNumFlag")


async def test_a_client_whose_requests_wait_for_the_rate_limit_is_not_silent(node: Node) -> None:
    alice = await Peer.trader(node)
    (session,) = node.hub.sockets
    ticks = []

    async def cleared(_buckets: Buckets, _user_id: str) -> None:  # takes one tick of the heartbeat timer
        session._silent_ticks += 1  # type: ignore[attr-defined]
        ticks.append(session._silent_ticks)  # type: ignore[attr-defined]

    with mock.patch.object(Buckets, "cleared", cleared):
        await alice.stream.send_all(b"".join(alice.message("1", (112, number)) for number in range(20)))
        for number in range(20):
            await alice.expect("0", (112, number))
    assert min(ticks[10:]) == 1


@pytest.mark.parametrize(("later_s", "answer"), [(0, "A"), (-600, "5")])
async def test_a_logon_waits_for_the_clusters_clock_to_follow_a_jump(node: Node, later_s: int, answer: str) -> None:
    """When all clocks jump, as after a suspend, the leader keeps the old time until its peers have reported theirs."""
    alice = Peer(node, *await node.add_trader("alice"))
    await alice.connect()
    logon = alice.message("A", (98, 0), (108, 300), (554, node.token(alice.user_id)))
    node.clock.offset_ns = -600 * 10**9
    await alice.stream.send_all(logon)
    await trio.sleep(0.05)
    node.clock.offset_ns = later_s * 10**9
    reply = await alice.read()
    assert (reply[35], "SendingTime" in reply.get(58, "")) == (answer, answer == "5")


@pytest.mark.parametrize("is_gap_known", [False, True])
async def test_a_logout_during_a_gap_is_answered(node: Node, is_gap_known: bool) -> None:
    alice = await Peer.trader(node)
    await alice.order("a")
    await alice.expect("8", (150, 0))
    alice.next_out += 3
    if is_gap_known:
        await alice.send("0")
        await alice.expect("2")
    await alice.send("5")
    await alice.expect("5")
