"""A TqSdk program that returns with its token ends up with what it would have had if it had stayed connected."""

from __future__ import annotations

import random

import httpx
import jwt
import pytest
import trio

from api.rest.tqsdk import REALM
from api.services.tickets import program_start
from api.socket_backend import portfolios
from node.exchange.commands import Deposit, PlaceOrder, SettleDay
from tests.api.diff.client import Client
from tests.api.diff.market_data.test_continuous import FEB, MAR, Copper
from tests.api.diff.packages import PYTHON_VERSIONS, python, run
from tests.api.exchange import COPPER, PASSWORD
from tests.node.exchange.driver import copper

EXPIRING = "SHFE.cu2612"
OPEN = 0


async def token_of(node, **form):
    form = form or {"grant_type": "password", "username": "alice", "password": PASSWORD}
    async with httpx.AsyncClient(trust_env=False, timeout=60) as http:
        response = await http.post(f"{node.url}{REALM}/protocol/openid-connect/token", data=form)
    return response.json()["access_token"]


async def log_in(node, token, returning=None):
    """Log in and disconnect. Return the client, which starts with the data of `returning`."""
    async with Client.connect(node, "/td", token) as client:
        if returning is not None:
            client.data["trade"] = returning.data["trade"]
            client.at("trade", "alice")["trade_more_data"] = True
        await client.log_in("alice")
        await client.until(lambda: client.mine("trade_more_data") is False)
    return client


async def rest_order(market, name):
    await market.node.apply(PlaceOrder(market.accounts[0], name, 1, OPEN, 1, 0, 6_900))


def lots(client):
    return {name: one["volume_long"] for name, one in client.mine("positions").items()}


@pytest.mark.integration
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 12))])
async def test_a_returning_program_agrees_with_one_that_stayed(node, seed, monkeypatch):
    monkeypatch.setattr(portfolios, "FINISHED_MAX", 2)
    rng = random.Random(seed)
    market = await Copper.on(node)
    await node.apply(copper(EXPIRING, expiry_day=node.machine.trading_day))
    await market.trade((EXPIRING, 2, 70_000))
    token = await token_of(node)
    away = await log_in(node, token)
    async with Client.trader(node, "alice", "/td") as stayed:
        for step in range(20):
            name = rng.choice((COPPER, FEB, MAR))
            await rest_order(market, name)
            await stayed.until(lambda name=name: name in lots(stayed))
            if name == COPPER:
                await market.trade((name, rng.randint(1, 3), 70_000))
            if rng.random() < 0.3:
                await market.end_day()
            if rng.random() < 0.4:
                await stayed.insert(f"last {step}", time_condition="IOC")
                await stayed.order(f"last {step}")
                away = await log_in(node, token, away)
                for part in ("orders", "trades", "accounts"):
                    assert away.mine(part) == stayed.mine(part)
                assert lots(await log_in(node, token)) == lots(stayed)  # TqSdk deletes what a login omits


async def test_only_a_program_of_an_earlier_day_gets_that_days_orders_and_positions(node):
    market = await Copper.on(node)
    async with Client.trader(node, "alice", "/td") as earlier:
        await earlier.insert("before the start", time_condition="IOC")
        await earlier.order("before the start")
    node.clock.offset_ns += 5 * 10**9
    token = await token_of(node)
    await rest_order(market, FEB)
    await market.end_day()
    renewed = await token_of(node, grant_type="refresh_token", refresh_token=token)
    for sent in (token, renewed):
        client = await log_in(node, sent)
        assert [order["status"] for order in client.mine("orders").values()] == ["FINISHED"]
        assert lots(client) == {COPPER: 0, FEB: 0}
    new = await log_in(node, await token_of(node))
    assert new.mine("orders") == new.mine("positions") == {}
    node.clock.offset_ns += 31 * 86_400 * 10**9  # `TqAccount` outlives its token
    assert lots(await log_in(node, token)) == {COPPER: 0, FEB: 0}


async def test_trades_that_have_left_memory_are_not_counted_twice(node):
    market = await Copper.on(node)
    token = await token_of(node)
    await market.trade((COPPER, 1, 70_000))
    client = await log_in(node, token)
    await market.end_day()
    node.context.tape.fills(market.accounts[0]).clear()
    client = await log_in(node, token, client)
    assert len(client.mine("trades")) == 1


@pytest.mark.parametrize("claims", [{"started": "x"}, {"started": [1]}, {"grants": 1}, {"aud": "a/diff"}, {"iat": 1}])
def test_other_tokens_have_no_start(claims):
    assert program_start(jwt.encode(claims, None, "none")) is None


@pytest.mark.integration
async def test_stock_tqsdk_runs_through_settlements_and_a_reconnect(node, tqsdk_python, tmp_path):
    market = await Copper.on(node)
    _, account = await node.add_trader("carol")

    async def quote():
        bid = PlaceOrder(market.accounts[0], COPPER, 1, OPEN, 20, 0, 6_990)
        ask = PlaceOrder(market.accounts[1], COPPER, -1, OPEN, 20, 0, 7_010)
        await node.apply(bid, ask)

    async def reached(step):
        while not await trio.Path(tmp_path / "home" / step).exists():  # noqa: ASYNC110 (another process)
            await trio.sleep(0.05)

    async def run_the_exchange():
        await reached("flat")
        await node.apply(SettleDay(node.machine.trading_day))
        for _ in range(3):
            await market.trade((COPPER, 1, 70_000))
        await reached("resting")
        for socket in tuple(node.context.hub.sockets):
            socket.going_away()
        await market.end_day()
        await quote()
        await node.apply(Deposit(account, 10_000))

    await quote()
    command = python(tqsdk_python, PYTHON_VERSIONS[-1], "left_running.py", "carol", PASSWORD)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_the_exchange)
        reported = await run(*command, node.url, tmp_path / "home")
    assert reported == {"volumes": [6, 3, 4], "starts": 3}
    position = node.machine.accounts[account].positions[COPPER]
    assert (position.long.volume, position.short.volume) == (2, 0)
