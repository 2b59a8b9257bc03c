"""The audit trail answers an administrator's ordinary questions, and keeps no entrant's name."""

import pytest

from node.exchange.commands import AddEntrant, OpenAccount, RecordAttempt, SettleDay
from node.exchange.types import Role
from tests.api.exchange import PASSWORD, client, order
from tests.api.rest.trading.test_contests import BOARD, CUP, ask, open_cup
from tests.api.sockets import Trader

pytestmark = pytest.mark.integration


async def records(node, admin, query):
    return (await ask(node, admin, "GET", f"/admin/audit/logs?{query}"))["logs"]


async def test_filters_find_wrong_passwords_denials_and_account_changes(node):
    await node.raise_rules()
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    ada, hers = await node.add_trader("ada")
    await node.apply(*(OpenAccount(ada, f"more {number}", 0) for number in range(20)))
    watch = await ask(node, ada, "POST", "/api/auth/keys", name='"success":false', scopes=["read"])
    office = await ask(node, admin, "POST", "/api/auth/keys", name="office", scopes=["withdraw"])
    async with Trader.connect(node, ada, token=watch["key"]) as socket:
        await socket.ask(type="submit_order", **order(hers))
    async with client(node) as http:
        for password in PASSWORD, "a wrong one":
            await http.post("/api/auth/login", json={"username": "ada", "password": password})
        headers = {"Authorization": f"Bearer {office['key']}"}
        await http.post("/admin/withdraw", json={"account_id": hers, "amount": 7}, headers=headers)

    login, denial = await records(node, admin, "user_id=ada&result=FAILED")
    assert (login["values"]["success"], login["result"], login["key_id"]) == (False, "FAILED", None)
    assert (denial["action"], denial["ip_address"], denial["key_id"]) == (
        "/ws submit_order",
        "127.0.0.1",
        watch["key_id"],
    )
    (login,) = await records(node, admin, "action=AttemptLogin&result=SUCCESS")
    assert login["values"]["success"]
    (debit,) = await records(node, admin, "user_id=ada&action=Withdraw")
    assert (debit["user_id"], debit["ip_address"], debit["key_id"]) == (admin, "127.0.0.1", office["key_id"])


async def test_a_login_with_a_key_names_the_key_and_its_session_keeps_a_plain_address(node):
    await node.raise_rules()
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    ada, _ = await node.add_trader("ada")
    await node.apply(RecordAttempt(ada, True, "192.0.2.1"))  # so that the next address is a new one
    key = await ask(node, ada, "POST", "/api/auth/keys", name="desk")
    async with Trader.connect(node, ada) as socket, client(node) as http:
        await socket.ask(type="subscribe", channels=["logins"])
        await http.post("/api/auth/login", json={"username": "ada", "password": key["key"]})
        assert (await socket.hear("login"))["address"] == "127.0.0.1"
    (session,) = (await ask(node, ada, "GET", "/api/auth/sessions"))["sessions"]
    assert session["address"] == "127.0.0.1"
    login, _ = await records(node, admin, "action=AttemptLogin")
    assert (login["ip_address"], login["key_id"]) == ("127.0.0.1", key["key_id"])

    await ask(node, ada, "DELETE", "/api/auth/keys/desk")
    async with client(node) as http:
        await http.post("/api/auth/login", json={"username": "ada", "password": key["key"]})
    (failed,) = await records(node, admin, "user_id=ada&result=FAILED")
    assert (failed["user_id"], failed["subject"], failed["key_id"]) == (None, ada, key["key_id"])


async def test_a_deleted_entrant_keeps_her_ranks_without_her_name(node):
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    ada, bo, _ = await open_cup(node, admin)
    await node.apply(AddEntrant(1, bo["user_id"], "Bo", "007"))  # rejected, because the number is Ada's
    day = node.machine.trading_day
    await node.apply(SettleDay(day))
    await ask(node, admin, "POST", f"{CUP}/finish")
    tables = {BOARD: "standings", f"{BOARD}?day={day}": "standings", "/api/contests/K1/totals": "totals"}
    before = {path: (await ask(node, admin, "GET", path))[field] for path, field in tables.items()}

    await ask(node, admin, "DELETE", f"/admin/users/{ada['user_id']}")
    for path, field in tables.items():
        hers, *others = before[path]
        erased = hers | {"name": "—", "student_number": "", "username": None}
        assert (await ask(node, admin, "GET", path))[field] == [erased, *others]
    assert len((await ask(node, admin, "GET", f"{CUP}/entrants"))["entrants"]) == 2
    assert "Ada" not in str(await records(node, admin, "page_size=200"))
    entered = await records(node, admin, "action=AddEntrant")
    assert len(entered) == 4
    assert "'007'" not in str(entered)
