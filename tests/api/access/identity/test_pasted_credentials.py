"""Pasted keys, tokens and codes work with white space around them, and no error message repeats a key."""

from __future__ import annotations

import pyotp
import pytest

from qaexchange import TrioClient, errors
from tests.api.exchange import PASSWORD, Node, client
from tests.api.sockets import Trader

FULL_WIDTH = str.maketrans("0123456789", "０１２３４５６７８９")


@pytest.fixture
async def key(node: Node) -> str:
    await node.raise_rules()
    alice, _ = await node.add_trader("alice")
    async with client(node, alice) as http:
        created = (await http.post("/api/auth/keys", json={"name": "desk"})).json()["data"]
    return next(value for value in created.values() if str(value).startswith("qxk_"))


async def test_a_node_trims_keys_and_tokens_but_not_passwords(node: Node, key: str) -> None:
    async with client(node) as http:
        login = await http.post("/api/auth/login", json={"username": "alice", "password": f"\ufeff {key}\r\n"})
        wrong = await http.post("/api/auth/login", json={"username": "alice", "password": PASSWORD + " "})
    assert (login.status_code, wrong.status_code) == (200, 401)
    for secret in (key, login.json()["data"]["token"]):
        async with Trader.connect(node, "", token=f" {secret}\n") as trader:
            assert trader.welcome["user_id"] == login.json()["data"]["user_id"]


async def test_the_client_trims_a_key_and_does_not_print_a_broken_one(node: Node, key: str) -> None:
    async with TrioClient([node.url]) as program:
        program.use_token(key + "\r")
        assert (await program.me()).username == "alice"
        with pytest.raises(errors.Unauthenticated) as broken:
            program.use_token(f"{key[:40]}\n{key[40:]}")
        with pytest.raises(errors.Unauthenticated) as swapped:
            await program.login(key, "alice")
    assert key[-16:] not in f"{broken.value} {swapped.value}"


async def test_a_key_in_the_wrong_field_is_not_echoed(node: Node, key: str) -> None:
    async with client(node) as http:
        responses = [
            await http.post("/api/auth/login", json={"username": key, "password": key}),
            await http.get(f"/api/account/{key}", headers={"Authorization": f"Bearer {key}"}),
        ]
    assert all("qxk_[redacted]" in one.text and key[-16:] not in one.text for one in responses)


async def test_a_code_may_have_full_width_digits_and_spaces(node: Node) -> None:
    await node.raise_rules()
    alice, _ = await node.add_trader("alice")
    async with client(node, alice) as http:
        made = (await http.post("/api/auth/second-factor", json={"password": PASSWORD})).json()["data"]

        def typed(steps_ahead: int) -> str:
            code = pyotp.TOTP(made["secret"]).at(node.clock.wall_ns() // 10**9 + 30 * steps_ahead).translate(FULL_WIDTH)
            return f"{code[:3]}\u00a0{code[3:]}\n"

        confirmed = await http.post("/api/auth/second-factor/confirm", json={"setup": made["setup"], "code": typed(0)})
        login = await http.post("/api/auth/login", json={"username": "alice", "password": PASSWORD, "code": typed(1)})
    assert (confirmed.status_code, login.status_code) == (200, 200)
