"""A connection's orders and cancels take effect in the order in which they were sent, in every protocol."""

import json
import random
import shutil
from contextlib import asynccontextmanager

import pytest
import trio
from websockets.trio.client import connect

from consensus.errors import Overloaded
from node.exchange.commands import AdvanceClock, PlaceOrder, SettleDay
from node.exchange.events import OrderAccepted, OrderCancelled
from node.exchange.types import TimeCondition
from node.server.tasks.market.held_orders import HoldingReplica
from tests.api.client.real import until
from tests.api.ctp.desk import open_desk
from tests.api.diff.client import Client
from tests.api.exchange import COPPER, Applied, order
from tests.api.fix.peer import Peer
from tests.node.exchange.driver import BUY, OPEN

pytestmark = pytest.mark.integration

RESTING = 6  # orders that exist before the sequence. Each order's volume is its number.


@pytest.fixture
async def desk(tmp_path, monkeypatch, nursery):
    def replica(config, applied, **options):
        holding = HoldingReplica(config, applied, applied.machine, **options)
        holding._timeout_s = 120
        nursery.start_soon(holding.release)
        return holding

    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    monkeypatch.setattr("tests.api.exchange.FIX", True)
    monkeypatch.setattr("tests.api.exchange.Replica", replica)
    monkeypatch.setattr("api.ctp.front.market.Market.follow", staticmethod(trio.sleep_forever))  # it stays connected
    async with open_desk(tmp_path) as opened:
        opened.user_id = opened.node.machine.accounts[opened.account].user.user_id
        yield opened


@asynccontextmanager
async def settlement(node, held):
    """Keep a settlement running until the block has ended and the leader holds that many proposals."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 0)
        await node.apply(SettleDay(node.machine.trading_day))
        yield
        await until(lambda: len(node.replica._held) >= held)
    await node.apply(AdvanceClock())


# Each protocol yields a function that sends one request without waiting.


@asynccontextmanager
async def ws(desk):
    async with connect(desk.node.ws_url, proxy=None, max_queue=None) as socket:
        await socket.send(json.dumps({"type": "auth", "token": desk.node.token(desk.user_id)}))
        await socket.recv()

        async def send(kind, number):
            request = {"type": "cancel_order", "account_id": desk.account, "order_id": number}
            if kind is OrderAccepted:
                request = order(desk.account, type="submit_order", volume=number)
            await socket.send(json.dumps(request))

        yield send


@asynccontextmanager
async def diff(desk):
    async with Client.trader(desk.node, "ada") as client:

        async def send(kind, number):
            if kind is OrderAccepted:
                await client.insert(f"n{number}", volume=number)
            else:
                await client.cancel(f"n{number}")

        yield send


@asynccontextmanager
async def fix(desk):
    peer = Peer(desk.node, desk.user_id, desk.account)
    await peer.log_on()

    async def send(kind, number):
        if kind is OrderAccepted:
            await peer.order(f"n{number}", (38, number))
        else:
            await peer.order(f"c{number}", (41, f"n{number}"), (38, number), kind="F")

    async with peer.stream:
        yield send


@asynccontextmanager
async def ctp(desk):
    if shutil.which("cc") is None:
        pytest.skip("the CTP library needs a C compiler")
    client = await desk.logged_in()

    async def send(kind, number):
        if kind is OrderAccepted:
            client.insert(OrderRef=str(number), VolumeTotalOriginal=number)
        else:
            client.cancel(OrderRef=str(number), OrderSysID=str(number) if number <= RESTING else "")

    yield send


def random_requests():
    rng = random.Random(1)
    live = list(range(1, RESTING + 1))
    for number in range(RESTING + 1, 30):
        live.append(number)
        yield OrderAccepted, number
        while live and rng.random() < 0.5:
            yield OrderCancelled, live.pop(rng.choice((0, -1)))


@pytest.mark.parametrize("settles", [False, True], ids=["trading", "settlement"])
@pytest.mark.parametrize("protocol", [ws, diff, fix, ctp])
async def test_requests_take_effect_in_their_order(desk, protocol, settles, monkeypatch):
    node, requests, effects = desk.node, list(random_requests()), []
    if protocol is ws:  # it cancels only by the exchange's id, which a client learns from the reply
        requests = [(kind, number) for kind, number in requests if kind is OrderAccepted or number <= RESTING]
    for number in range(1, RESTING + 1):
        terms = BUY, OPEN, number, 0, 6_900, TimeCondition.GTC
        await node.apply(PlaceOrder(desk.account, COPPER, *terms, client_order_id=f"n{number}"))
    apply = Applied.apply

    def observe(*entry):
        results = apply(*entry)
        for event, *_ in results:
            if isinstance(event, OrderAccepted | OrderCancelled):
                effects.append((type(event), node.machine.orders[event.order_id].volume))
        return results

    monkeypatch.setattr(Applied, "apply", observe)
    async with protocol(desk) as send:
        if settles:
            async with settlement(node, held=1):
                for request in requests[:20]:
                    await send(*request)
        for request in requests[20 * settles :]:
            await send(*request)
        await until(lambda: len(effects) >= len(requests))
    assert effects == requests


async def test_ctp_retries_no_request_behind_a_later_one(desk, monkeypatch):
    machine, rng = desk.node.machine, random.Random(1)
    for _ in range(RESTING):
        await desk.node.apply(PlaceOrder(desk.account, COPPER, BUY, OPEN, 1, 0, 6_900))
    requests = [(OrderAccepted, number) for number in range(RESTING + 1, 30)]
    for number in range(1, RESTING + 1):
        requests.insert(4 * number, (OrderCancelled, number))
    effects, apply = [], Applied.apply

    def observe(*entry):
        results = apply(*entry)
        for event, *_ in results:
            if isinstance(event, OrderAccepted):
                effects.append((OrderAccepted, machine.orders[event.order_id].volume))
            elif isinstance(event, OrderCancelled):
                effects.append((OrderCancelled, event.order_id))
        return results

    def check_admission(count=1, *, relief=False, insists=False):
        return Overloaded(500, 64, 20) if not relief and rng.random() < 0.4 else None

    async with ctp(desk) as send:
        (client,) = desk.clients
        monkeypatch.setattr(Applied, "apply", observe)
        monkeypatch.setattr(desk.node.replica, "check_admission", check_admission)
        for request in requests:
            await send(*request)
            await trio.sleep(0.003)
        await client.until(lambda: len(effects) + len(client.all("OnRspOrderInsert")) >= len(requests))
    rejections = client.all("OnRspOrderInsert")
    rejected = [(OrderAccepted, one.row["VolumeTotalOriginal"]) for one in rejections]
    assert effects == [request for request in requests if request not in rejected]
    assert all(one.error == 78 for one in rejections)
    assert requests[-1] in effects


async def test_a_cancel_from_another_connection_reaches_a_held_order(desk):
    async with Client.trader(desk.node, "ada") as first, Client.trader(desk.node, "ada") as second:
        async with settlement(desk.node, held=2):
            await first.insert("held")
            await until(lambda: desk.node.replica._held)
            await second.cancel("held")
        assert (await second.order("held"))["exchange_order_id"]
        assert not desk.node.machine.orders[1].alive


async def test_an_order_that_arrives_after_it_was_reported_as_cancelled_is_rejected(desk):
    async with Client.trader(desk.node, "ada") as first, Client.trader(desk.node, "ada") as second:
        await second.cancel("late")
        assert "已撤单" in (await second.order("late"))["last_msg"]
        await first.insert("late")
        await first.order("late")
        assert not desk.node.machine.orders


async def test_a_cancel_does_not_reach_a_later_order_of_its_connection(desk):
    async with Client.trader(desk.node, "ada") as client:
        async with settlement(desk.node, held=2):
            await client.cancel("next")
            await client.insert("next")
        await client.notified("撤单失败")
        await client.order("next", "ALIVE")
