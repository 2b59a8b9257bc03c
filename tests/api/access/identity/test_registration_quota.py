"""One address cannot register all user names, and the last ones are reserved for administrators."""

from __future__ import annotations

import pytest

from api.services import registration_quota
from node.exchange.commands import RegisterUser
from node.exchange.identity import user_admin
from node.exchange.types import Role
from tests.api.access.identity.test_login_policy import ELSEWHERE, HOME
from tests.api.access.identity.test_passwords import Hashes, hashes  # noqa: F401 (a fixture)
from tests.api.exchange import PASSWORD, PASSWORD_HASH, Node, client

pytestmark = pytest.mark.integration


WHOLE = 200


async def test_the_registration_quota_shrinks_as_names_are_taken(
    node: Node,
    hashes: Hashes,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(user_admin, "USERS_MAX", WHOLE)
    monkeypatch.setattr(registration_quota, "NAMES", registration_quota.NAMES._replace(whole=WHOLE, fair=3))
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    users = node.machine.users

    async def taken(count: int) -> None:
        await node.apply(*(RegisterUser(f"old{number}", PASSWORD_HASH) for number in range(len(users), count)))

    async def register(address: str, count: int = 1, name: str = "") -> list[int]:
        async with client(node, address=address) as http:
            statuses = []
            for _ in range(count):
                body = {"username": name or f"new{len(users)}", "password": PASSWORD, "request_id": "1"}
                statuses.append((await http.post("/api/auth/register", json=body)).status_code)
            return statuses

    assert await register(HOME, 5) == [200] * 5
    await taken(100)
    assert await register(HOME, 5) == [200] * 3 + [429] * 2
    assert hashes.begun == 8  # a rejected registration costs no hash
    assert await register(HOME, name="new102") == [200]  # a retry does not count
    assert await register(ELSEWHERE) == [200]
    await taken(180)
    assert await register("127.0.0.3", 2) == [200, 429]
    await taken(198)
    assert await register("127.0.0.4") == [422]
    async with client(node, root) as office:
        for name, status in (("ada", 200), ("bob", 200), ("eve", 422)):
            body = {"username": name, "password": PASSWORD, "roles": ["Trader"]}
            assert (await office.post("/admin/users", json=body)).status_code == status
