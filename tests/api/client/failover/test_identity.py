"""Terms and event numbers count only on the exchange that they came from."""

import pytest
import trio
from msgspec.structs import replace

from node.backup import identity
from node.exchange.commands import PlaceOrder
from qaexchange import Reset, TrioClient
from qaexchange.retry import Target
from tests.api.client.failover.test_inquiry import SILENT, SUCCESSOR, run
from tests.api.client.flow_harness import success
from tests.api.client.real import until
from tests.api.client.websocket.test_socket import buy, socket
from tests.api.exchange import COPPER


@pytest.mark.parametrize(
    ("known", "reported", "successor"),
    [("a", "b", None), ("a", "a", SUCCESSOR), ("a", None, SUCCESSOR), ("", "b", SUCCESSOR)],
)
def test_only_a_witness_of_another_exchange_is_ignored(known, reported, successor):
    answer = {"term": 9, "leader": "n1", "url": SUCCESSOR, "follower_urls": [SILENT], "age_ms": 0}
    if reported:
        answer["exchange_identity"] = reported
    inquiry, _, _ = run(Target(SILENT, 7, True, known), lambda *_: success(answer))
    assert inquiry.successor == successor


async def test_rest_reports_the_identity_of_backups_and_warns_once_of_a_change(node, caplog):
    await node.add_trader("alice")
    async with TrioClient([node.url], timeout_s=100) as client:
        await client.time()
        identity.renew(node.machine)
        await client.time()
        answer = await client.leader()
        assert answer.exchange_identity == client.exchange_identity == identity.exchange_of(node.machine).id
    assert caplog.text.count("or is another exchange") == 1


@pytest.mark.parametrize("packed", [False, True])
async def test_a_new_identity_gives_one_reset_although_the_numbers_fit(node, packed):
    alice, account = await node.add_trader("alice")
    async with socket(node, alice, packed=packed) as opened:
        saved = {"resume_from": opened.events.seq, "resume_identity": opened.events.exchange_identity}
        identity.renew(node.machine)
        for _ in range(2):
            for session in list(node.hub.sockets):
                session.broken()
            await opened.wait_disconnected()
            await opened.submit(buy(account))
        assert "identity changed" in (await anext(opened.events)).reason
        assert opened.events.resets == 1
    async with socket(node, alice, **saved) as resumed:
        with trio.fail_after(30):
            reset = await anext(resumed.events)
        assert isinstance(reset, Reset)
        assert reset.orders_total == 2
        assert reset.positions == await resumed.query_position(account)


@pytest.mark.integration
async def test_bars_go_on_after_a_restore_to_an_earlier_day(node):
    alice, ours = await node.add_trader("alice")
    _, theirs = await node.add_trader("bob")
    await node.apply(PlaceOrder(ours, COPPER, 1, 0, 1, 0, 7_000), PlaceOrder(theirs, COPPER, -1, 0, 1, 0, 7_000))
    async with socket(node, alice) as opened:
        feed = await opened.subscribe("kline", COPPER, period="1d")
        today = await anext(feed)
        for lost in (replace(today, closed=True), replace(today, start_ns=today.start_ns + 86_400 * 10**9)):
            opened._subscriptions.deliver(lost)
        identity.renew(node.machine)
        for session in list(node.hub.sockets):
            session.broken()
        await until(lambda: feed.dropped)
        await node.apply(PlaceOrder(ours, COPPER, 1, 0, 1, 0, 7_000), PlaceOrder(theirs, COPPER, -1, 0, 1, 0, 7_000))
        with trio.fail_after(60):
            while (await anext(feed)).volume != 2:
                pass
