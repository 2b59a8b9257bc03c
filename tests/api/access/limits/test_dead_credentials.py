"""A program with a dead key keeps no neighbour out, on any protocol, and guessing gets no cheaper."""

from __future__ import annotations

import random
from contextlib import suppress

import pytest
from websockets.exceptions import InvalidStatus
from websockets.trio.client import connect

from api.access.identity import api_keys
from api.access.limits.defaults import BURST_S
from api.access.limits.rate import Rates
from api.server import app
from tests.api.diff.client import Client
from tests.api.exchange import PASSWORD, client, exchange
from tests.api.fix.peer import Peer
from tests.api.sockets import Trader

RATE = 3
BURST = int(RATE * BURST_S)


@pytest.fixture
async def node(tmp_path, monkeypatch):
    """A node whose rate limits never refill."""
    monkeypatch.setattr("tests.api.exchange.FIX", True)
    monkeypatch.setattr(app, "Rates", lambda **rates: Rates(**rates | {"now_s": lambda: 0.0}))
    async with exchange(tmp_path, address_requests_per_second=RATE) as cluster:
        leader = await cluster.leader()
        await leader.raise_rules()
        await leader.add_trader("bob")
        yield leader


def dead_key(seed):
    return api_keys.make("U00000001", random.Random(seed).randbytes).text


async def rest(node, key):
    async with client(node) as http:
        return (await http.get("/api/auth/me", headers={"Authorization": f"Bearer {key}"})).status_code


async def login(node, password):
    async with client(node) as http:
        return (await http.post("/api/auth/login", json={"username": "bob", "password": password})).status_code


async def handshake(node, key):
    with suppress(InvalidStatus):
        async with connect(node.ws_url, proxy=None, additional_headers={"Authorization": f"Bearer {key}"}):
            pytest.fail("the key was accepted")


async def socket(node, key):
    async with connect(node.ws_url, proxy=None) as connection:
        trader = Trader(connection)
        await trader.send({"type": "auth", "token": key})
        await trader.closed()


async def diff(node, key):
    async with Client.connect(node, "/td") as terminal:
        await terminal.peek()  # as TqSdk does; a rate-limited login closes the socket right after its notice
        await terminal.log_in("bob", key)
        await terminal.notified("登录失败")


async def fix(node, key):
    peer = Peer(node, "U00000001", "")
    await peer.ask_logon((554, key))
    await peer.stream.aclose()


@pytest.mark.parametrize("send", [rest, login, handshake, socket, diff, fix])
async def test_repeats_are_apart_from_logins_but_guesses_are_not(node, send):
    index = node.machine.index
    for _ in range(3 * BURST):
        await send(node, dead_key(0))
    assert node.machine.index - index <= BURST + 1  # audit records
    assert await rest(node, "an expired token") == 401  # a 429 would keep its client from logging in again
    assert await login(node, PASSWORD) == 200
    for seed in range(1, BURST - 2):
        await send(node, dead_key(seed))
    assert await rest(node, dead_key(99)) == 429
