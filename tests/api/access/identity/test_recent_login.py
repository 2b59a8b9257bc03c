"""An administrator's old login gives no access that outlasts it."""

import pytest

from node.exchange.commands import SetFactor
from node.exchange.types import Role
from qaexchange import TrioClient
from tests.api.access.identity.test_manage_keys import send
from tests.api.exchange import PASSWORD

ELEVEN_MINUTES_NS = 11 * 60 * 10**9
NEW_ADMIN = {"username": "eve", "password": PASSWORD, "roles": ["Admin"]}
NEW_PASSWORD = {"new_password": "battery staple"}


async def send_with_old_login(node, path, body):
    """Return a function that sends the request with an old login, and returns its status and error details."""
    await node.raise_rules()
    ids = {}
    for name, role in (("root", Role.ADMIN), ("risk", Role.RISK_MANAGER), ("student", Role.TRADER)):
        ids[name], _ = await node.add_trader(name, role=role, cash=0)
    for name in ("risk", "student"):
        await node.apply(SetFactor(ids[name], "sealed", 1, [], ids[name], 1))
    token = node.token(ids["root"])
    node.clock.offset_ns = ELEVEN_MINUTES_NS

    async def attempt(**proof):
        reply = await send(node, token, "POST", path.format(**ids), body | proof)
        return reply.status_code, (reply.json()["error"] or {}).get("details")

    return attempt


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/admin/users", NEW_ADMIN),
        ("/admin/import/users", {"rows": [NEW_ADMIN | {"request_id": "row-1"}]}),
        ("/admin/users", NEW_ADMIN | {"roles": ["Settlement"]}),
        ("/admin/import/users", {"rows": [NEW_ADMIN | {"roles": ["Trader", "RiskManager"], "request_id": "row-1"}]}),
        ("/admin/users/{student}/roles", {"roles": ["Admin"]}),
        ("/admin/users/{student}/roles", {"roles": ["RiskManager"]}),
        ("/admin/users/{risk}/roles", {"roles": ["RiskManager", "Settlement"]}),
        ("/admin/users/{root}/reset-password", NEW_PASSWORD),
        ("/admin/users/{risk}/reset-password", NEW_PASSWORD),
        ("/admin/users/{risk}/end-second-factor", {}),
        ("/admin/users/{root}/issued-keys/take-over", {}),
    ],
)
async def test_lasting_access_needs_the_password(node, path, body):
    attempt = await send_with_old_login(node, path, body)
    assert await attempt() == (403, {"needs": "password"})
    assert (await attempt(own_password="a wrong guess"))[0] == 401
    assert await attempt(own_password=PASSWORD) == (200, None)


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/admin/users", NEW_ADMIN | {"roles": ["Trader"]}),
        ("/admin/users/{student}/reset-password", NEW_PASSWORD),
        ("/admin/users/{student}/end-second-factor", {}),
        ("/admin/users/{root}/roles", {"roles": ["Admin", "Settlement"]}),
        ("/admin/users/{risk}/roles", {"roles": ["RiskManager", "Trader"]}),
    ],
)
async def test_a_teacher_helps_students_without_the_password(node, path, body):
    attempt = await send_with_old_login(node, path, body)
    assert await attempt() == (200, None)


async def test_a_client_with_a_password_logs_in_again(node):
    await node.raise_rules()
    await node.add_trader("root", role=Role.ADMIN, cash=0)
    async with TrioClient([node.url]) as root:
        await root.login("root", PASSWORD)
        node.clock.offset_ns = ELEVEN_MINUTES_NS
        assert (await root.create_user("eve", PASSWORD, ["Admin"])).roles == ["Admin"]
