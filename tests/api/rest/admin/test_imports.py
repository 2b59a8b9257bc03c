"""The routes that import many rows at once do what the single routes would, row by row, and nothing twice."""

# ruff: noqa: F811 (fixtures)

import random

import pytest
import trio

from api.rest.admin import import_batches
from node.exchange.admin import contest_admin
from node.exchange.commands import BindAccount, Deposit
from node.exchange.types import FUNDS_FLOWS_KEPT, Role
from tests.api.exchange import YUAN
from tests.api.rest.trading.test_contests import CUP, PASSWORD, ask, client, root  # noqa: F401 (a fixture)

CHECK = "/admin/import/check"
USERS = "/admin/import/users"
ACCOUNTS = "/admin/import/accounts"
ENTRANTS = f"{CUP}/import-entrants"


def person(username, **fields):
    return {"username": username, "password": PASSWORD, "request_id": f"key of {username}", **fields}


def balances(node, user_id):
    return [
        (account.account_name, account.balance() // YUAN) for account in node.machine.users[user_id].accounts.values()
    ]


@pytest.fixture
async def cup(node, root):
    await node.raise_rules()
    await ask(node, root, "POST", "/admin/contests", name="cup", capital=100_000)
    return node.machine.contests.by_id[1]


@pytest.fixture(autouse=True)
def _no_time_limit(monkeypatch):
    monkeypatch.setattr(import_batches, "PREPARE_S", 1e6)


@pytest.mark.parametrize("seed", range(4))
async def test_random_accounts_are_funded_once(node, root, seed):
    """The model: the first amount for an account is paid, and any other amount is rejected."""
    rng = random.Random(seed)
    if seed % 2:
        await node.raise_rules()
    admins = [root, (await node.add_trader("colleague", role=Role.ADMIN, cash=0))[0]]
    users = (await ask(node, root, "POST", USERS, rows=[person(name) for name in ("ada", "eve", "kim")]))["rows"]
    amounts = {(user["user_id"], name): rng.randint(1, 9) for user in users for name in ("a", "b", "c")}
    expected = {}
    for _ in range(8):
        rows = []
        for user_id, name in rng.choices(list(amounts), k=rng.randint(1, 5)):
            amount = rng.choice([None, amounts[user_id, name]])
            expected[user_id, name] = expected.get((user_id, name)) or amount or 0
            rows.append({"user_id": user_id, "account_name": name, "first_deposit": amount})
        done = (await ask(node, rng.choice(admins), "POST", ACCOUNTS, rows=rows))["rows"]
        accounts = [node.machine.accounts[row["account_id"]] for row in done]
        assert [(account.user.user_id, account.account_name) for account in accounts] == [
            (row["user_id"], row["account_name"]) for row in rows
        ]
        held = [((user["user_id"], name), yuan) for user in users for name, yuan in balances(node, user["user_id"])]
        assert sorted(held) == sorted(expected.items())
    (user_id, name), paid = max(expected.items(), key=lambda item: item[1])
    other = {"user_id": user_id, "account_name": name, "first_deposit": paid + 1}
    async with client(node, root) as http:
        assert (await http.post(ACCOUNTS, json={"rows": [other]})).json()["error"]["name"] == "REQUEST_ID_REUSED"
    assert (name, paid) in balances(node, user_id)


async def test_two_administrators_at_once_open_and_fund_one_account(node, root):
    colleague, _ = await node.add_trader("colleague", role=Role.ADMIN, cash=0)
    (ada,) = (await ask(node, root, "POST", USERS, rows=[person("ada")]))["rows"]

    async def send(admin):
        row = {"user_id": ada["user_id"], "account_name": "main", "first_deposit": 5}
        await ask(node, admin, "POST", ACCOUNTS, rows=[row])

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send, root)
        nursery.start_soon(send, colleague)
    assert balances(node, ada["user_id"]) == [("main", 5)]


async def test_an_account_whose_first_transactions_are_evicted_is_not_funded(node, root):
    user_id, account_id = await node.add_trader("ada", cash=0)
    await node.apply(*[Deposit(account_id, YUAN)] * FUNDS_FLOWS_KEPT)
    row = {"user_id": user_id, "account_name": "ada's account", "first_deposit": 5}
    (done,) = (await ask(node, root, "POST", ACCOUNTS, rows=[row]))["rows"]
    assert balances(node, user_id) == [("ada's account", FUNDS_FLOWS_KEPT)]
    assert "nothing was deposited" in done["warning"]


@pytest.mark.parametrize("second", ["ADA", "\u0430d\u0430", "root"])
async def test_users_stop_before_a_name_that_is_taken_or_looks_like_an_earlier_row(node, root, second):
    rows = [person("ada"), person(second), person("eve")]
    assert [row["username"] for row in (await ask(node, root, "POST", USERS, rows=rows))["rows"]] == ["ada"]
    async with client(node, root) as http:
        assert not (await http.post(USERS, json={"rows": rows[1:]})).json()["success"]
    assert list(node.machine.usernames) == ["root", "ada"]


async def test_a_row_that_the_exchange_rejects_is_not_reported_as_done(node, root):
    rows = [person("ada"), person("eve", phone="none"), person("kim")]
    assert len((await ask(node, root, "POST", USERS, rows=rows))["rows"]) == 1
    async with client(node, root) as http:
        assert "phone" in (await http.post(USERS, json={"rows": rows[1:]})).json()["error"]["message"]
    assert len((await ask(node, root, "POST", USERS, rows=rows[2:]))["rows"]) == 1
    assert list(node.machine.usernames) == ["root", "ada", "kim"]


async def test_entrants_share_two_log_entries_and_a_repeat_changes_nothing(node, root, cup):
    await node.add_trader("old")
    rows = [person(f"s{number}", name=f"Student {number}", student_number=str(number)) for number in range(5)]
    rows.append(person("old", name="Old", password=None, group="B"))
    first = (await ask(node, root, "POST", ENTRANTS, rows=rows))["rows"]
    assert [(row["username"], row["name"]) for row in first] == [(row["username"], row["name"]) for row in rows]
    assert len({node.machine.usernames[f"s{number}"].created_index for number in range(5)}) == 1
    assert (await ask(node, root, "POST", ENTRANTS, rows=rows))["rows"] == first
    assert [entrant.account.balance() // YUAN for entrant in cup.entrants.values()] == [100_000] * 6
    assert first[-1]["group"] == "B"


@pytest.mark.parametrize(("places", "numbers"), [(2, "123"), (9, "121")])
async def test_no_user_is_created_for_a_row_that_cannot_enter(node, root, cup, monkeypatch, places, numbers):
    monkeypatch.setattr(contest_admin, "ENTRANTS_MAX", places)
    rows = [person(name, name=name, student_number=number) for name, number in zip("abc", numbers, strict=True)]
    assert len((await ask(node, root, "POST", ENTRANTS, rows=rows))["rows"]) == 2
    async with client(node, root) as http:
        assert (await http.post(ENTRANTS, json={"rows": rows[2:]})).json()["error"]["name"] == "CONTEST_CONFLICT"
    assert list(node.machine.usernames) == ["root", "a", "b"]


async def test_a_second_account_with_the_same_name_gets_no_second_first_deposit(node, root):
    (ada,) = (await ask(node, root, "POST", USERS, rows=[person("ada")]))["rows"]
    row = {"user_id": ada["user_id"], "account_name": "main", "first_deposit": 5}
    (first,) = (await ask(node, root, "POST", ACCOUNTS, rows=[row]))["rows"]
    await ask(node, ada["user_id"], "POST", "/api/account/open", account_name="main")
    (checked,) = (await ask(node, root, "POST", CHECK, rows=[{"username": "ada", "account_name": "main"}]))["rows"]
    await ask(node, root, "POST", ACCOUNTS, rows=[row])
    assert balances(node, ada["user_id"]) == [("main", 5), ("main", 0)]
    assert (checked["account_id"], checked["first_deposit"]) == (first["account_id"], 5)


async def test_an_account_that_was_given_to_another_user_is_not_funded(node, root):
    await node.raise_rules()
    ada, eve = (await ask(node, root, "POST", USERS, rows=[person("ada"), person("eve")]))["rows"]
    row = {"user_id": ada["user_id"], "account_name": "main"}
    (opened,) = (await ask(node, root, "POST", ACCOUNTS, rows=[row]))["rows"]
    await node.apply(BindAccount(opened["account_id"], eve["user_id"], by=root))
    (again,) = (await ask(node, root, "POST", ACCOUNTS, rows=[row | {"first_deposit": 5}]))["rows"]
    assert balances(node, eve["user_id"]) == [("main", 0)]
    assert "no longer belongs to ada" in again["warning"]
