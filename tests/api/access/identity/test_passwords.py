"""Password hashes and history queries are dropped when their client disconnects."""

from __future__ import annotations

import re
import socket
from collections.abc import Awaitable, Callable
from dataclasses import replace
from threading import Event
from typing import Any

import bcrypt
import httpx
import msgspec
import pytest
import trio
from bcrypt import gensalt, hashpw

from node.exchange.commands import RegisterUser, SetPassword
from node.exchange.types import Role
from node.history.query_pool import QueryPool
from tests.api.exchange import PASSWORD, PASSWORD_HASH, Node, client
from tests.api.server.http_servers.test_fast_path import BYPASS_FAST_PATH

LOGIN = "/api/auth/login"


class Hashes:
    """A counter of this process's bcrypt calls, with a gate that can block them."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.begun = 0
        self.began = Event()
        self.gate = Event()
        self.gate.set()
        for name in ("checkpw", "hashpw"):
            monkeypatch.setattr(bcrypt, name, self._held(getattr(bcrypt, name)))

    def _held(self, work: Callable[..., Any]) -> Callable[..., Any]:
        def held(*args: bytes) -> Any:
            self.begun += 1
            self.began.set()
            assert self.gate.wait(60)
            return work(*args)

        return held


@pytest.fixture
def hashes(monkeypatch: pytest.MonkeyPatch) -> Hashes:
    return Hashes(monkeypatch)


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    with trio.fail_after(30):
        while not await condition():  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.005)


def request(method: str, target: str, body: Any = None, more: str = "") -> bytes:
    data = b"" if body is None else msgspec.json.encode(body)
    return f"{method} {target} HTTP/1.1\r\nHost: n1\r\nContent-Length: {len(data)}\r\n{more}\r\n".encode() + data


def login_of(name: str, more: str = "") -> bytes:
    return request("POST", LOGIN, {"username": name, "password": PASSWORD}, more)


def send(node: Node, data: bytes) -> socket.socket:
    """Send a request without reading its response."""
    sock = socket.create_connection(("127.0.0.1", node.port), timeout=30)
    sock.sendall(data)
    return sock


async def queue_length(http: httpx.AsyncClient) -> int:
    """Wait until the node reports this many logins and registrations queued or in progress."""
    found = re.search(r'queue\{queue="passwords"\} (\d+)', (await http.get("/metrics")).text)
    assert found
    return int(found[1])


async def wait_for_queue(node: Node, length: int) -> None:
    async def so_long() -> bool:
        return await queue_length(http) == length

    async with client(node) as http:
        await until(so_long)


async def add_users(node: Node, count: int) -> list[str]:
    names = [f"trader{number}" for number in range(count)]
    await node.apply(*(RegisterUser(name, hashpw(PASSWORD.encode(), gensalt(4)).decode()) for name in names))
    return names


@pytest.mark.integration
@pytest.mark.parametrize("more", ["", BYPASS_FAST_PATH], ids=["fast path", "Hypercorn"])
@pytest.mark.parametrize("senders", ["one user", "many users"])
async def test_no_hash_runs_for_a_disconnected_client(node: Node, hashes: Hashes, senders: str, more: str) -> None:
    names = await add_users(node, 10)
    hashes.gate.clear()
    left = [send(node, login_of(names[0] if senders == "one user" else name, more)) for name in names]
    await wait_for_queue(node, len(names))
    for sock in left:
        sock.close()
    await wait_for_queue(node, 1)  # a running hash cannot be cancelled
    hashes.gate.set()
    async with client(node) as http:
        assert (await http.post(LOGIN, json={"username": names[9], "password": PASSWORD})).status_code == 200
    assert hashes.begun <= 2


async def test_an_abandoned_hash_is_reused_by_the_retry(node: Node, hashes: Hashes) -> None:
    (name,) = await add_users(node, 1)
    hashes.gate.clear()
    impatient = send(node, login_of(name))
    await trio.to_thread.run_sync(hashes.began.wait, 30)
    impatient.close()
    hashes.gate.set()
    await wait_for_queue(node, 0)
    async with client(node) as http:
        assert (await http.post(LOGIN, json={"username": name, "password": PASSWORD})).status_code == 200
        assert hashes.begun == 1
        assert (await http.post(LOGIN, json={"username": name, "password": PASSWORD + "!"})).status_code == 401
        assert hashes.begun == 2


async def test_after_a_registration_the_login_costs_no_hash_until_the_password_changes(
    node: Node, hashes: Hashes
) -> None:
    body = {"username": "carol", "password": PASSWORD, "request_id": "r-1"}
    async with client(node) as http:
        for _ in range(2):  # the second is a retry
            assert (await http.post("/api/auth/register", json=body)).status_code == 200
        login = await http.post(LOGIN, json={"username": "carol", "password": PASSWORD})
        assert (login.status_code, hashes.begun) == (200, 1)
        http.headers["Authorization"] = f"Bearer {login.json()['data']['token']}"
        change = {"old_password": PASSWORD, "new_password": "battery staple"}
        assert (await http.post("/api/auth/password", json=change)).status_code == 200
        assert (await http.post(LOGIN, json={"username": "carol", "password": PASSWORD})).status_code == 401
        assert (await http.post(LOGIN, json={"username": "carol", "password": "battery staple"})).status_code == 200


@pytest.mark.integration
async def test_two_hundred_users_log_in_concurrently(node: Node) -> None:
    names = await add_users(node, 200)
    statuses: list[int] = []

    async def one(name: str) -> None:
        statuses.append((await http.post(LOGIN, json={"username": name, "password": PASSWORD})).status_code)

    async with client(node) as http, trio.open_nursery() as nursery:
        for name in names:
            nursery.start_soon(one, name)
    assert statuses == [200] * len(names)


async def test_the_old_password_fails_if_changed_during_the_check(node: Node, hashes: Hashes) -> None:
    (name,) = await add_users(node, 1)
    user = node.machine.usernames[name]
    hashes.gate.clear()
    late = send(node, login_of(name))
    await trio.to_thread.run_sync(hashes.began.wait, 30)
    await node.apply(SetPassword(user.user_id, PASSWORD_HASH[:-1] + "f"))
    hashes.gate.set()
    answer = await trio.to_thread.run_sync(late.recv, 65_536)
    assert answer.startswith(b"HTTP/1.1 401 ") and b"LOGIN_FAILED" in answer


@pytest.mark.integration
@pytest.mark.parametrize("more", ["", BYPASS_FAST_PATH], ids=["fast path", "Hypercorn"])
async def test_an_export_is_cancelled_when_its_client_disconnects(
    node: Node, monkeypatch: pytest.MonkeyPatch, more: str
) -> None:
    """The history has two query slots for all users."""
    user_id, _ = await node.add_trader("ann", role=Role.ADMIN)
    pool = node.context.history.queries
    monkeypatch.setattr(pool, "limits", replace(pool.limits, seconds=3_600))  # so that only the disconnect cancels
    target = "/api/data/export?table=trades"
    begun, ended = trio.Event(), trio.Event()

    async def endless(*_: object) -> None:
        begun.set()
        try:
            await trio.sleep_forever()
        finally:
            ended.set()

    monkeypatch.setattr(QueryPool, "_answer", endless)
    sock = send(node, request("GET", target, more=f"Authorization: Bearer {node.token(user_id)}\r\n{more}"))
    with trio.fail_after(30):
        await begun.wait()
        sock.close()
        await ended.wait()
