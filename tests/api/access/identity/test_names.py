"""Normalization of names and passwords, rejection of lookalike names, and logins of users from earlier releases."""

from __future__ import annotations

import doctest
from collections.abc import AsyncIterator
from typing import Any
from unicodedata import normalize

import bcrypt
import httpx
import pytest
from precis_i18n import get_profile

from api.access.identity import lookalikes, names, normalization
from node.exchange.commands import RegisterUser
from node.exchange.types import Role
from tests.api.exchange import PASSWORD, PASSWORD_HASH, Node, client

EVA = "\u00c9va"  # a precomposed É
ACCENTED = "caf\u00e9 au lait"


@pytest.fixture
async def http(node: Node) -> AsyncIterator[httpx.AsyncClient]:
    async with client(node) as http:
        yield http


async def register(http: httpx.AsyncClient, name: str, password: str = PASSWORD, **more: str) -> Any:
    """Register, and return the user id or the error."""
    body = (await http.post("/api/auth/register", json={"username": name, "password": password} | more)).json()
    return body["data"]["user_id"] if body["success"] else body["error"]


async def login(http: httpx.AsyncClient, name: str, password: str = PASSWORD) -> str | None:
    """Log in, and return the user id, or None on failure."""
    body = (await http.post("/api/auth/login", json={"username": name, "password": password})).json()
    return body["data"]["user_id"] if body["success"] else None


@pytest.mark.parametrize("module", [lookalikes, normalization])
def test_the_doctests_pass(module: Any) -> None:
    assert doctest.testmod(module).attempted
    assert doctest.testmod(module).failed == 0


@pytest.mark.parametrize("name", ["Ada", EVA, "李雷88", "ＡＤＡ", "ΟΔΥΣΣΕΥΣ", "ひらがな", "Straße", "ada.l-2@desk"])
def test_names_are_compared_by_the_precis_profile(name: str) -> None:
    for spelled in (name, normalize("NFD", name), name.upper(), name.lower()):
        assert normalization.canonical_name(spelled) == get_profile("UsernameCaseMapped").enforce(spelled)


async def test_names_and_passwords_match_in_any_unicode_form(http: httpx.AsyncClient) -> None:
    eva = await register(http, normalize("NFD", EVA), ACCENTED)
    for name in (EVA, normalize("NFD", EVA), EVA.lower(), EVA.upper(), f"{EVA} "):
        for password in (ACCENTED, normalize("NFD", ACCENTED), ACCENTED.replace(" ", "\u00a0")):
            assert await login(http, name, password) == eva, (name, password)
    assert await login(http, "Eva", ACCENTED) is None
    assert await login(http, EVA, ACCENTED.upper()) is None


@pytest.mark.integration
@pytest.mark.parametrize(
    "name", ["老李Lee88", "王小明", "ada lovelace", "さくらサクラ桜", "김철수kim", "o'neil+bot#7", "Ёлка", "U1"]
)
async def test_names_in_compatible_scripts_are_accepted(http: httpx.AsyncClient, node: Node, name: str) -> None:
    user_id = await register(http, name)
    assert node.machine.users[user_id].username == name


async def test_middle_dot_variants_in_a_chinese_name_are_equal(http: httpx.AsyncClient) -> None:
    hers = await register(http, "阿依\u00b7古丽")
    assert [await login(http, f"阿依{dot}古丽") for dot in "\u00b7\u2022\u2027\u30fb\uff65"] == [hers] * 5
    assert await login(http, "阿依古丽") is None


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("p\u0430ypal", "the name mixes the scripts CYRILLIC, LATIN"),
        ("李\u0416", "the name mixes the scripts CYRILLIC, HAN"),
        ("ada★", "the name contains '★' (U+2605)"),
        ("ada\u200b", "the name contains '\\u200b' (U+200B)"),
        ("U00000002", "the name looks like a user id or an account id"),
    ],
)
async def test_a_deceptive_name_is_rejected_with_the_reason(http: httpx.AsyncClient, name: str, why: str) -> None:
    error = await register(http, name)
    assert error["name"] == "BAD_USER_PARAMETERS" and why in error["message"]


async def test_lookalike_names_are_rejected(http: httpx.AsyncClient, node: Node) -> None:
    for name in ("Ian", "modern", "ace", "王土"):
        await register(http, name)
    for name in ("ian", "lan", "IAN ", "modem", "\u0430\u0441\u0435", "ACE", "王士"):
        assert (await register(http, name))["name"] == "USERNAME_TAKEN", name
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    async with client(node, root) as office:
        body = {"username": "1an", "password": PASSWORD, "roles": ["Trader"]}
        assert (await office.post("/admin/users", json=body)).json()["error"]["name"] == "USERNAME_TAKEN"
    assert isinstance(await register(http, "modern2"), str)


async def test_a_retried_registration_matches_in_any_spelling(http: httpx.AsyncClient) -> None:
    first = await register(http, EVA, request_id="r-1")
    assert await register(http, normalize("NFD", EVA), request_id="r-1") == first
    assert (await register(http, EVA, request_id="r-2"))["name"] == "USERNAME_TAKEN"


async def test_users_from_earlier_releases_can_still_log_in(
    http: httpx.AsyncClient, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Earlier releases stored names and hashed passwords exactly as typed."""
    monkeypatch.setattr(names, "SLICE", 2)  # forces several batches

    async def stored(name: str, password: str = PASSWORD) -> str:
        hashed = bcrypt.hashpw(password.encode(), bcrypt.gensalt(4)).decode()
        ((event, *_),) = await node.apply(RegisterUser(name, hashed))
        user_id: str = event.user_id  # type: ignore[attr-defined]
        return user_id

    apart = normalize("NFD", EVA)
    users = {name: await stored(name) for name in (EVA, apart, "Bob", "bob", "p\u0430ypal", "★ trader ★", "U00000001")}
    for name, user_id in users.items():
        assert await login(http, name) == user_id, name
    assert await login(http, "BOB") is None  # it could be either
    assert await login(http, "★ TRADER ★") == users["★ trader ★"]
    typed = normalize("NFD", ACCENTED)
    hers = await stored("carol", typed)
    assert [await login(http, "carol", password) for password in (typed, ACCENTED)] == [hers, hers]
    his = await stored("dave", "heart \u2764\ufe0f heart")
    assert await login(http, "dave", "heart \u2764\ufe0f heart") == his
    assert (await register(http, "b\u043eb"))["name"] == "BAD_USER_PARAMETERS"
    assert (await register(http, "BOB"))["name"] == "USERNAME_TAKEN"


def test_the_test_hash_matches_the_test_password() -> None:
    assert bcrypt.checkpw(PASSWORD.encode(), PASSWORD_HASH.encode())
