"""Login policy: delays by address, session lifetimes, and permissions lost during a request."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import trio
from websockets.trio.client import connect

from api.access.identity import forwarded, passwords
from node.exchange.commands import RecordAttempt, RevokeTokens, SetRoles
from node.exchange.types import Role
from tests.api.access.identity.test_passwords import Hashes, hashes  # noqa: F401 (a fixture)
from tests.api.diff.client import Client
from tests.api.exchange import KEYS, PASSWORD, Node, client, exchange
from tests.api.sockets import Trader

LOGIN = "/api/auth/login"
HOME, ELSEWHERE = "127.0.0.1", "127.0.0.2"
DAY_NS = 24 * 3_600 * 10**9


async def register(node: Node, name: str = "alice", **more: Any) -> str:
    async with client(node) as http:
        answer = await http.post("/api/auth/register", json={"username": name, "password": PASSWORD, **more})
    assert answer.status_code == 200, answer.text
    return str(answer.json()["data"]["user_id"])


async def log_in(node: Node, name: str, password: str = PASSWORD, address: str = HOME, **headers: str) -> Any:
    async with client(node, address=address) as http:
        return await http.post(LOGIN, json={"username": name, "password": password}, headers=headers)


async def guess_until_delayed(node: Node, name: str, address: str = HOME) -> list[Any]:
    """Send wrong passwords until one is delayed, and return the responses. The delay doubles, so slow machines reach
    it.
    """
    answers = []
    while not answers or answers[-1].status_code != 429:
        assert len(answers) < 15
        answers.append(await log_in(node, name, "wrong horse", address))
    return answers


# --- delays -----------------------------------------------------------------------------------------------------------


@pytest.mark.integration
async def test_failures_elsewhere_do_not_delay_a_known_address(node: Node) -> None:
    await node.raise_rules()
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    alice = await register(node)
    assert (await log_in(node, "alice")).status_code == 200
    failed = len(await guess_until_delayed(node, "alice", ELSEWHERE)) - 1 + 6
    await node.apply(*[RecordAttempt(alice, False, ELSEWHERE)] * 6)  # so that the delay outlasts this test
    assert (await log_in(node, "alice")).status_code == 200
    assert (await log_in(node, "alice", address=ELSEWHERE)).status_code == 429
    async with client(node, root) as office:
        row = (await office.get(f"/admin/users/{alice}")).json()["data"]
        assert row["login_failures"] == failed and row["blocked_until_ns"]
        assert (await office.post(f"/admin/users/{alice}/lift-delays")).status_code == 200
    assert (await log_in(node, "alice", address=ELSEWHERE)).status_code == 200


@pytest.mark.integration
async def test_an_earlier_token_bypasses_failures_from_the_same_address(node: Node) -> None:
    await node.raise_rules()
    alice = await register(node)
    await register(node, "bob")
    token = (await log_in(node, "alice")).json()["data"]["token"]
    other = (await log_in(node, "bob")).json()["data"]["token"]
    await node.apply(*[RecordAttempt(alice, False, HOME)] * 20)
    assert (await log_in(node, "alice")).status_code == 429
    for shown in (other, token[:-3], "rubbish", node.token(alice)):
        assert (await log_in(node, "alice", Authorization=f"Bearer {shown}")).status_code == 429
    assert (await log_in(node, "alice", Authorization=f"Bearer {token}")).status_code == 200
    await node.apply(RevokeTokens(alice))  # a thief may have it
    assert (await log_in(node, "alice", Authorization=f"Bearer {token}")).status_code == 429


@pytest.mark.integration
async def test_a_delay_does_not_reveal_which_names_exist(node: Node) -> None:
    await node.raise_rules()
    await register(node)
    for name in ("alice", "nobody"):
        *failed, delayed = await guess_until_delayed(node, name)
        assert {one.status_code for one in failed} == {401} and len(failed) > 4, name
        assert delayed.json()["error"]["message"].startswith(f"{len(failed)} logins in a row have failed"), name


@pytest.mark.integration
async def test_a_forged_header_does_not_change_the_client_address(node: Node) -> None:
    await node.raise_rules()
    alice = await register(node)
    forged = {
        "X-Forwarded-For": "10.0.0.{}",
        "Forwarded": "for=10.0.0.{}",
        "X-Real-IP": "10.0.0.{}",
    }
    unsigned = await log_in(node, "alice", "wrong horse", ELSEWHERE, **{forwarded.HEADER: "10.0.0.1"})
    assert unsigned.status_code == 503
    for number in range(7):
        headers = {name: text.format(number) for name, text in forged.items()}
        await log_in(node, "alice", "wrong horse", ELSEWHERE, **headers)
    assert {name for name in node.machine.users[alice].places if name} == {ELSEWHERE}


async def test_a_trusted_proxy_sets_the_client_address(tmp_path: Path) -> None:
    async with exchange(tmp_path, trusted_proxies=("127.0.0.2",)) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        alice = await register(node)
        for address, header in ((ELSEWHERE, "1.1.1.1, 203.0.113.7"), (HOME, "203.0.113.8"), (ELSEWHERE, "rubbish")):
            await log_in(node, "alice", "wrong horse", address, **{"X-Forwarded-For": header})
        assert {name for name in node.machine.users[alice].places if name} == {"203.0.113.7", HOME, ELSEWHERE}


def test_only_a_member_can_set_a_forwarded_client_address() -> None:
    head = b"GET /ws/diff HTTP/1.1\r\nHost: n1\r\n\r\n"
    marked = forwarded.marked(head, KEYS, cluster="test", address="203.0.113.7", now_s=100.0)
    first, header, rest = marked.decode().split("\r\n", 2)
    assert (first + "\r\n" + rest).encode() == head
    token = header.partition(": ")[2]
    for headers, cluster, now_s, found in (
        (["forged", token], "test", 100.0, "203.0.113.7"),
        ([token], "other", 100.0, None),
        ([token], "test", 300.0, None),
        ([token[:-2]], "test", 100.0, None),
        (["x" * 5_000], "test", 100.0, None),
    ):
        assert forwarded.address_in(headers, KEYS, cluster=cluster, now_s=now_s) == found


async def test_unknown_clients_leave_queue_slots_for_known_users(
    node: Node,
    hashes: Hashes,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(passwords, "WAITING_MAX", 12)
    monkeypatch.setattr(passwords, "UNAUTHENTICATED_MAX", 8)
    await node.raise_rules()
    await register(node)
    assert (await log_in(node, "alice")).status_code == 200
    hashes.gate.clear()
    outcomes: list[int] = []

    async def outsider(number: int) -> None:
        body = {"username": f"unknown{number}", "password": PASSWORD}
        outcomes.append((await http.post("/api/auth/register", json=body)).status_code)

    async with client(node) as http, trio.open_nursery() as nursery:
        for number in range(12):
            nursery.start_soon(outsider, number)
        with trio.fail_after(30):
            while len(outcomes) < 4:  # noqa: ASYNC110 (no event tells it)
                await trio.sleep(0.01)
        assert set(outcomes) == {503}
        wrong: list[Any] = []

        async def owner() -> None:
            wrong.append(await log_in(node, "alice", "wrong horse"))

        nursery.start_soon(owner)
        await trio.sleep(0.2)
        assert not wrong  # it is still queued, not rejected
        hashes.gate.set()
    assert wrong[0].status_code == 401
    assert outcomes.count(503) == 4


# --- checks repeated after a wait ---


async def test_only_one_of_two_concurrent_password_changes_succeeds(node: Node) -> None:
    await node.raise_rules()
    alice = await register(node)
    answers: dict[str, int] = {}

    async def change(new: str) -> None:
        async with client(node, alice) as http:
            body = {"old_password": PASSWORD, "new_password": new}
            answers[new] = (await http.post("/api/auth/password", json=body)).status_code

    async with trio.open_nursery() as nursery:
        for new in ("her new horse", "his new horse"):
            nursery.start_soon(change, new)
    assert sorted(answers.values()) == [200, 401]
    for new, status in answers.items():
        assert (await log_in(node, "alice", new)).status_code == status


@pytest.mark.parametrize("level", [1, 4])
async def test_losing_permissions_during_hashing_cancels_the_request(
    node: Node,
    hashes: Hashes,  # noqa: F811
    level: int,
) -> None:
    if level > 1:
        await node.raise_rules()
    await node.add_trader("root", role=Role.ADMIN, cash=0)
    other, _ = await node.add_trader("other", role=Role.ADMIN, cash=0)
    alice = await register(node)
    before = node.machine.users[alice].password_hash
    hashes.gate.clear()
    statuses: list[int] = []

    async def ask(path: str, body: dict[str, Any]) -> None:
        statuses.append((await office.post(path, json=body)).status_code)

    async with client(node, other) as office, trio.open_nursery() as nursery:
        nursery.start_soon(ask, "/admin/users", {"username": "mole", "password": PASSWORD, "roles": ["Admin"]})
        nursery.start_soon(ask, f"/admin/users/{alice}/reset-password", {"new_password": "his new horse"})
        await trio.to_thread.run_sync(hashes.began.wait, 30)
        await trio.sleep(0.1)
        await node.apply(SetRoles(other, int(Role.TRADER)))
        hashes.gate.set()
    assert statuses == [401, 401]
    assert "mole" not in node.machine.usernames
    assert node.machine.users[alice].password_hash == before


async def test_a_registration_retried_with_another_password_is_rejected(node: Node) -> None:
    await node.raise_rules()
    alice = await register(node, request_id="1")
    assert await register(node, request_id="1") == alice
    async with client(node) as http:
        body = {"username": "alice", "password": "another horse", "request_id": "1"}
        answer = await http.post("/api/auth/register", json=body)
    assert (answer.status_code, answer.json()["error"]["name"]) == (409, "REQUEST_ID_REUSED")
    assert alice not in answer.text


async def test_concurrent_registrations_with_one_id_reveal_which_password_won(node: Node) -> None:
    await node.raise_rules()
    answers: dict[str, Any] = {}

    async def one(password: str) -> None:
        async with client(node) as http:
            body = {"username": "alice", "password": password, "request_id": "1"}
            answers[password] = (await http.post("/api/auth/register", json=body)).status_code

    async with trio.open_nursery() as nursery:
        for password in ("her own horse", "his own horse"):
            nursery.start_soon(one, password)
    assert sorted(answers.values()) == [200, 409]
    for password, status in answers.items():
        assert (await log_in(node, "alice", password)).status_code == {200: 200, 409: 401}[status]


async def test_registration_does_not_reveal_who_owns_a_contact(node: Node) -> None:
    await node.raise_rules()
    await register(node, phone="13800000000", email="alice@example.org")
    await register(node, "bob", phone="13800000000", email="alice@example.org")


# --- session lifetime ---


async def test_a_session_expires_even_if_its_token_is_refreshed(tmp_path: Path) -> None:
    async with exchange(tmp_path, login_days=3) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        await register(node)
        token = (await log_in(node, "alice")).json()["data"]["token"]
        async with client(node) as http:
            refreshed = 0
            for _ in range(8):
                http.headers["Authorization"] = f"Bearer {token}"
                answer = await http.post("/api/auth/refresh")
                if answer.status_code != 200:
                    break
                refreshed += 1
                token = answer.json()["data"]["token"]
                node.clock.offset_ns += DAY_NS // 2
        assert (refreshed, answer.status_code) == (6, 401)


async def test_an_idle_session_expires(tmp_path: Path) -> None:
    async with exchange(tmp_path, idle_minutes=10) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        await register(node)
        data = (await log_in(node, "alice")).json()["data"]
        async with client(node) as http:
            http.headers["Authorization"] = f"Bearer {data['token']}"
            statuses = []
            for minutes in (9, 9, 9, 11):
                node.clock.offset_ns += minutes * 60 * 10**9
                statuses.append((await http.get("/api/auth/me")).status_code)
        assert statuses == [200, 200, 200, 401]


@pytest.mark.integration
async def test_a_forwarded_connection_counts_against_the_clients_address(tmp_path: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        await leader.raise_rules()
        alice, _ = await leader.add_trader("alice")
        (follower, *_) = await cluster.followers()
        stream = await trio.open_tcp_stream("127.0.0.1", follower.port, local_address=ELSEWHERE)
        forged = {"X-Forwarded-For": "10.0.0.1", forwarded.HEADER: "10.0.0.1"}
        async with connect(
            f"{follower.ws_url}/diff", stream=stream, proxy=None, compression=None, additional_headers=forged
        ) as connection:
            client = Client(connection)
            await client.log_in("alice", "wrong horse")
            await client.notified("登录失败")
        assert {name for name in leader.machine.users[alice].places if name} == {ELSEWHERE}


# --- new addresses ----------------------------------------------------------------------------------------------------


async def test_a_login_from_a_new_address_notifies_the_user_who_can_revoke_it(node: Node) -> None:
    await node.raise_rules()
    alice = await register(node)
    assert (await log_in(node, "alice")).status_code == 200
    async with Trader.connect(node, alice) as hers, client(node, alice) as http:
        await hers.ask(type="subscribe", channels=["logins"])
        assert (await log_in(node, "alice")).status_code == 200  # a known address causes no notification
        stolen = (await log_in(node, "alice", address=ELSEWHERE, **{"User-Agent": "curl/8"})).json()["data"]["token"]
        told = await hers.hear("login")
        assert (told["address"], told["client"]) == (ELSEWHERE, "curl/8")
        sessions = (await http.get("/api/auth/sessions")).json()["data"]["sessions"]
        assert [(one["session_id"] == told["session_id"], one["new_address"]) for one in sessions] == [
            (True, True), (False, False), (False, False),
        ]  # fmt: skip
        assert (await http.delete(f"/api/auth/sessions/{told['session_id']}")).status_code == 200
        async with client(node) as thief:
            refused = await thief.get("/api/auth/me", headers={"Authorization": f"Bearer {stolen}"})
        assert refused.json()["error"]["name"] == "TOKEN_REVOKED"


async def test_an_administrator_creates_users_where_registration_is_closed(tmp_path: Path) -> None:
    async with exchange(tmp_path, open_registration=False) as cluster:
        node = await cluster.leader()
        admin, _ = await node.add_trader("root", role=Role.ADMIN)
        body = {"username": "alice", "password": PASSWORD}
        async with client(node, admin) as http:
            assert (await http.post("/api/auth/register", json=body)).status_code == 403
            assert (await http.post("/admin/users", json=body | {"roles": ["Trader"]})).is_success
        assert (await log_in(node, "alice")).is_success
