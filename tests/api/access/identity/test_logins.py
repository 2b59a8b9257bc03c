"""Failed logins, password changes and frozen users, over real sockets."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest
import trio

from node.exchange.commands import RecordLogin
from node.exchange.identity.users import LOGIN_FAILURES_FREE
from node.exchange.types import Role
from tests.api.exchange import PASSWORD, Node, client, exchange

LOGIN = "/api/auth/login"
ALICE = {"username": "alice", "password": "correct horse"}


@pytest.fixture
async def alice(node: Node) -> str:
    """Register alice and return her user id."""
    async with client(node) as http:
        reply = await http.post(
            "/api/auth/register", json=ALICE | {"email": "alice@example.org", "phone": "13800000000"}
        )
        assert reply.status_code == 200, reply.text
        user_id: str = reply.json()["data"]["user_id"]
        return user_id


@pytest.fixture
async def admin(node: Node) -> str:
    user_id, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    return user_id


async def guess(http: httpx.AsyncClient, password: str = "wrong horse") -> httpx.Response:
    return await http.post(LOGIN, json={"username": "alice", "password": password})


async def test_consecutive_failures_delay_logins_and_success_resets_them(node: Node, alice: str) -> None:
    async with client(node) as http:
        for _ in range(LOGIN_FAILURES_FREE + 1):
            assert (await guess(http)).status_code == 401
        delayed = await guess(http, "correct horse")
        assert (delayed.status_code, delayed.json()["error"]["name"]) == (429, "LOGIN_DELAYED")
        assert 1 <= int(delayed.headers["Retry-After"]) <= 2
        node.clock.offset_ns = 2 * 10**9
        assert (await guess(http, "correct horse")).status_code == 200
        assert node.machine.users[alice].login_failures == 0


async def test_concurrent_guesses_do_not_bypass_the_delay(node: Node, alice: str) -> None:
    outcomes: list[int] = []

    async def one(password: str) -> None:
        async with client(node) as http:
            outcomes.append((await guess(http, password)).status_code)

    for _ in range(LOGIN_FAILURES_FREE + 6):
        await node.apply(RecordLogin(alice, False))
    node.clock.offset_ns = 60 * 10**9  # the delay has passed: one more guess is checked, and the next delay is a minute
    async with trio.open_nursery() as nursery:
        for number in range(4):
            nursery.start_soon(one, f"wrong horse {number}")
    assert sorted(outcomes) == [401, 429, 429, 429]


@pytest.mark.integration
async def test_the_delay_survives_a_failover(tmp_path: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        async with client(leader) as http:
            await http.post("/api/auth/register", json=ALICE)
            for _ in range(LOGIN_FAILURES_FREE + 3):
                await guess(http)
                user = leader.machine.usernames["alice"]
                if user.login_failures > LOGIN_FAILURES_FREE:
                    leader.clock.offset_ns += 10 * 10**9  # skip the delay caused by this failure
            assert user.login_failures == LOGIN_FAILURES_FREE + 3
        await cluster.stop(leader.name)
        other = await cluster.leader()
        other.clock.offset_ns = leader.clock.offset_ns - 10 * 10**9
        async with client(other) as http:
            assert (await guess(http, "correct horse")).status_code == 429


async def test_an_unknown_user_gets_the_same_error_as_a_wrong_password(node: Node, alice: str) -> None:
    async with client(node) as http:
        wrong = await guess(http)
        unknown = await http.post(LOGIN, json={"username": "nobody", "password": "wrong horse"})
        assert wrong.status_code == unknown.status_code == 401
        assert wrong.json()["error"] == unknown.json()["error"]


async def test_a_login_during_bootstrap_gets_503_not_wrong_password(node: Node) -> None:
    """The administrator logs in before the cluster has created that user."""
    body = {"username": "admin", "password": PASSWORD}
    async with client(node) as http:
        object.__setattr__(node.context.market, "is_bootstrapped", lambda: False)  # the dataclass is frozen
        reply = await http.post("/api/auth/login", json=body)
        error = reply.json()["error"]
        assert (reply.status_code, error["retry"], error["outcome"]) == (503, "after_ms", "not_executed")
        assert "administrator" in error["message"]
        object.__setattr__(node.context.market, "is_bootstrapped", lambda: True)
        assert (await http.post("/api/auth/login", json=body)).status_code == 401


async def test_a_password_change_revokes_all_tokens_and_returns_a_new_one(node: Node, alice: str) -> None:
    async with client(node, alice) as http:
        change = {"old_password": "correct horse", "new_password": "battery staple"}
        wrong = await http.post("/api/auth/password", json=change | {"old_password": "incorrect"})
        assert (wrong.status_code, wrong.json()["error"]["code"]) == (401, 9001)
        short = await http.post("/api/auth/password", json=change | {"new_password": "short"})
        assert (short.status_code, short.json()["error"]["code"]) == (400, 9003)
        for common in ("QWERTYuiop", "password1", "12345678"):
            refused = await http.post("/api/auth/password", json=change | {"new_password": common})
            assert (refused.status_code, "most common" in refused.text) == (400, True), common
        changed = await http.post("/api/auth/password", json=change)
        assert changed.status_code == 200 and changed.json()["receipt"]["log_index"] > 0
        assert (await http.get("/api/auth/me")).json()["error"]["name"] == "TOKEN_REVOKED"
        http.headers["Authorization"] = f"Bearer {changed.json()['data']['token']}"
        assert (await http.get("/api/auth/me")).status_code == 200
        assert (await guess(http, "correct horse")).status_code == 401
        assert (await guess(http, "battery staple")).status_code == 200


async def test_a_refreshed_token_works_beside_the_old_one(node: Node, alice: str) -> None:
    async with client(node, alice) as http:
        fresh = (await http.post("/api/auth/refresh")).json()["data"]["token"]
        assert (await http.get("/api/auth/me")).status_code == 200
        http.headers["Authorization"] = f"Bearer {fresh}"
        assert (await http.get("/api/auth/me")).json()["data"]["user_id"] == alice


async def test_a_frozen_user_neither_logs_in_nor_keeps_a_token(node: Node, alice: str, admin: str) -> None:
    async with client(node, alice) as http, client(node, admin) as office:
        assert (await office.post(f"/admin/users/{alice}/freeze", json={"reason": "under review"})).status_code == 200
        assert (await http.get("/api/auth/me")).status_code == 401
        refused = await guess(http, "correct horse")
        assert (refused.status_code, refused.json()["error"]["name"]) == (422, "USER_FROZEN")
        assert (await guess(http)).status_code == 401  # a wrong password does not reveal the freeze
        row = (await office.get(f"/admin/users/{alice}")).json()["data"]
        assert (row["status"], row["status_reason"], row["email"]) == ("frozen", "under review", "alice@example.org")
        assert (await office.post(f"/admin/users/{alice}/unfreeze", json={})).status_code == 200
        assert (await guess(http, "correct horse")).status_code == 200


async def test_a_forgotten_password_is_reset_and_roles_take_effect_at_once(node: Node, alice: str, admin: str) -> None:
    async with client(node, admin) as office, client(node, alice) as http:
        assert (await http.get("/admin/users")).status_code == 403
        reset = await office.post(f"/admin/users/{alice}/reset-password", json={"new_password": "new horse"})
        assert reset.status_code == 200
        assert (await guess(http, "new horse")).status_code == 200
        changed = await office.post(f"/admin/users/{alice}/roles", json={"roles": ["RiskManager", "Trader"]})
        assert changed.json()["data"]["roles"] == ["RiskManager", "Trader"]
        token = (await guess(http, "new horse")).json()["data"]["token"]
        http.headers["Authorization"] = f"Bearer {token}"
        assert (await http.get("/admin/risk/margin-summary")).status_code == 200
        unknown = await office.post(f"/admin/users/{alice}/roles", json={"roles": ["Root"]})
        assert (unknown.status_code, "Root" in unknown.json()["error"]["message"]) == (400, True)


async def test_the_last_administrator_cannot_be_removed(node: Node, admin: str) -> None:
    async with client(node, admin) as office:
        for reply in (
            await office.post(f"/admin/users/{admin}/roles", json={"roles": ["Trader"]}),
            await office.post(f"/admin/users/{admin}/freeze", json={}),
            await office.delete(f"/admin/users/{admin}"),
        ):
            assert reply.status_code == 422 and "last active administrator" in reply.json()["error"]["message"]


async def test_deleting_a_user_is_permanent_and_frees_their_contacts(node: Node, alice: str, admin: str) -> None:
    async with client(node, admin) as office, client(node) as http:
        assert (await office.delete(f"/admin/users/{alice}")).json()["data"]["status"] == "deleted"
        assert (await office.post(f"/admin/users/{alice}/unfreeze", json={})).status_code == 422
        assert (await guess(http, "correct horse")).status_code == 422
        again = {"username": "alice2", "password": "correct horse", "email": "alice@example.org"}
        assert (await http.post("/api/auth/register", json=again)).status_code == 200
        taken = await http.post("/api/auth/register", json=again | {"username": "alice3"})
        assert (taken.status_code, taken.json()["error"]["name"]) == (409, "CONTACT_TAKEN")


async def test_creating_a_user_is_idempotent(node: Node, admin: str) -> None:
    async with client(node, admin) as office:
        body = {"username": "clerk", "password": "a long word", "roles": ["Settlement"], "request_id": "u-1"}
        first = (await office.post("/admin/users", json=body)).json()
        again = (await office.post("/admin/users", json=body)).json()
        assert first["data"]["user_id"] == again["data"]["user_id"] and again["data"]["repeated"]
        listed = (await office.get("/admin/users?page_size=1&page=2")).json()["data"]
        assert (listed["total"], listed["users"][0]["roles"]) == (2, ["Settlement"])


async def test_passwords_are_hashed_at_the_configured_cost(tmp_path: Path) -> None:
    async with exchange(tmp_path, password_cost=5) as cluster:
        node = await cluster.leader()
        async with client(node) as http:
            answer = await http.post("/api/auth/register", json={"username": "alice", "password": PASSWORD})
        assert answer.status_code == 200, answer.text
        assert node.machine.usernames["alice"].password_hash.startswith("$2b$05$")


async def test_common_passwords_are_rejected_at_registration(tmp_path: Path) -> None:
    common = ALICE | {"password": "password1"}
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        office_id, _ = await node.add_trader("office", role=Role.ADMIN, cash=0)
        async with client(node) as http, client(node, office_id) as office:
            for at, by in (("/api/auth/register", http), ("/admin/users", office)):
                roles = {"roles": ["Trader"]} if by is office else {}
                refused = await by.post(at, json=common | roles)
                assert (refused.status_code, "password: this is one of" in refused.text) == (400, True)
            assert "alice" not in node.machine.usernames
            for _ in range(2):  # a retry gets the original result
                made = await http.post("/api/auth/register", json=ALICE | {"request_id": "alice"})
                assert made.status_code == 200, made.text
