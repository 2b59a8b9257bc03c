"""The same `Idempotency-Key` header with the same request runs once, and a repeat returns the first result."""

from __future__ import annotations

from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from api.base.errors import Refused
from api.base.schemas.encoding import encode
from api.base.schemas.trading import read_query
from api.base.settings import Bank
from api.rest import ROUTES
from api.rest.idempotency_header import key_of_header, key_of_request, own_keys, takes_header, with_key
from api.server.spec.examples import example_of
from consensus.errors import NotLeader
from node.exchange import rejects
from node.exchange.commands import PlaceOrder, RaiseRules
from node.exchange.levels.rules import LEVELS, NEWEST
from node.exchange.types import Role
from tests.api.exchange import COPPER, PASSWORD, YUAN, client, conditional, exchange, order
from tests.node.exchange.driver import BUY, OPEN, SELL, copper

SAME = {"Idempotency-Key": "8e03978e-40d5-43e8-bc93-6894a57f9324"}
MACHINE = SimpleNamespace(rules=NEWEST, users={})
KEYED = [route for route in ROUTES if takes_header(route)]


def writes(account):
    """Return requests that are valid in this order, for an administrator who holds three lots."""
    mine = {"account_id": account}
    resting = order(account, price=69_000)
    terms = {name: value for name, value in resting.items() if name != "account_id"}
    return [
        ("POST", "/api/auth/register", {"username": "eve", "password": PASSWORD}),
        ("POST", "/admin/users", {"username": "grace", "password": PASSWORD, "roles": ["Trader"]}),
        ("POST", "/api/account/open", {"account_name": "second", "init_cash": 500}),
        ("POST", "/api/account/deposit", mine | {"amount": 100}),
        ("POST", "/api/account/withdraw", mine | {"amount": 100}),
        ("POST", "/api/account/transfer", mine | {"bank_id": "icbc", "amount": 100}),
        ("POST", "/admin/deposit", mine | {"amount": 100}),
        ("POST", "/admin/withdraw", mine | {"amount": 100}),
        ("POST", "/admin/corrections/cash", mine | {"amount": 100, "reason": "a fee"}),
        ("POST", "/admin/announcements", {"title": "Fees", "content": "They rise."}),
        ("POST", "/admin/contests", {"name": "Cup", "capital": 1_000}),
        ("POST", "/api/order/submit", resting),
        ("POST", "/api/order/batch", mine | {"orders": [terms, terms, terms]}),
        ("PUT", "/api/order/modify/O0000000003", mine | {"price": 69_010}),
        ("POST", "/api/order/cancel", mine | {"order_id": 3}),
        ("POST", "/api/order/batch-cancel", mine | {"order_ids": [4, 5]}),
        ("POST", "/api/order/conditional", conditional(account)),
        ("PUT", "/api/order/conditional/C0000000001", {"volume": 2}),
        ("DELETE", "/api/order/conditional/C0000000001", None),
        ("POST", "/api/order/bracket", resting | {"stop_loss": 68_000}),
        ("POST", "/api/order/bracket/attach", mine | {"instrument_id": "cu", "side": "LONG", "stop_loss": 68_000}),
        ("POST", "/admin/corrections/cancel", {"order_id": "O0000000006", "reason": "a runaway program"}),
        ("POST", "/admin/corrections/bust", {"instrument_id": COPPER, "trade_id": "T0000000001", "reason": "a typo"}),
    ]


async def holder(node, level=NEWEST.level):
    for rules in LEVELS[node.machine.rules.level : level]:
        await node.apply(RaiseRules(rules.level))
    root, account = await node.add_trader("root", role=Role.ADMIN | Role.TRADER)
    _, other = await node.add_trader("other")
    await node.apply(PlaceOrder(other, COPPER, SELL, OPEN, 3, 0, 7_000))
    await node.apply(PlaceOrder(account, COPPER, BUY, OPEN, 3, 0, 7_000))
    return root, account


def open_exchange(folder, count=1, **settings):
    return exchange(folder, count, banks=(Bank(id="icbc", name="ICBC"),), **settings)


@pytest.mark.usefixtures("server")
@pytest.mark.parametrize("level", [14, NEWEST.level])
async def test_a_repeat_gets_the_receipt_of_the_first_request_also_after_an_upgrade(tmp_path, level):
    async with open_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        root, account = await holder(node, level)
        receipts = []
        async with client(node, root) as http:
            for number, (method, path, body) in enumerate(writes(account)):
                headers = {"Idempotency-Key": str(number)}
                first = await http.request(method, path, json=body, headers=headers)
                assert first.status_code == 200 and '"repeated":true' not in first.text, (path, first.text)
                receipts.append(first.json()["receipt"])
            if level < NEWEST.level:
                await node.raise_rules()
            for number, (method, path, body) in enumerate(writes(account)):
                headers = {"Idempotency-Key": str(number)}
                reordered = body and dict(reversed(body.items()))
                again = await http.request(method, f"{path}?redirect=true", json=reordered, headers=headers)
                assert again.json().get("receipt") == receipts[number], (path, again.text)
    assert node.machine.order_count == 2 + 5
    assert len(node.machine.users[root].accounts) == 2


@pytest.mark.integration
@pytest.mark.parametrize("level", [1, 4, 6, 7])
async def test_the_header_makes_no_request_fail_at_an_earlier_rules_level(tmp_path, level):
    statuses = []
    for headers in ({}, SAME):
        async with open_exchange(tmp_path / str(len(headers))) as cluster:
            node = await cluster.leader()
            root, account = await holder(node, level)
            async with client(node, root) as http:
                sent = [await http.request(*write[:2], json=write[2], headers=headers) for write in writes(account)]
        statuses.append({(one.request.method, one.url.path): one.status_code for one in sent})
    assert statuses[0] == statuses[1]


async def test_another_header_or_key_runs_again_and_a_dry_run_uses_up_nothing(node):
    root, account = await holder(node)
    body = {"account_id": account, "amount": 1, "reason": "a fee"}
    before = node.machine.accounts[account].marked_balance()
    requests = [
        (body | {"dry_run": True}, SAME),
        (body, SAME),
        (body, {"Idempotency-Key": "another"}),
        (body, {}),
        (body | {"request_id": "own"}, SAME),
        (body | {"request_id": "own"}, {"Idempotency-Key": "a third"}),
        (body | {"amount": 1.0, "dry_run": False}, SAME),
    ]
    booked = []
    async with client(node, root) as http:
        for sent, headers in requests:
            assert (await http.post("/admin/corrections/cash", json=sent, headers=headers)).status_code == 200
            booked.append((node.machine.accounts[account].marked_balance() - before) // YUAN)
    assert booked == [0, 1, 2, 3, 4, 4, 4]


@pytest.mark.parametrize("field", ["user_id", "account_id"])
@pytest.mark.parametrize("path", ["/api/account/deposit", "/admin/deposit", "/api/order/submit"])
async def test_a_users_id_and_her_only_accounts_id_make_the_same_request(node, path, field):
    root, account = await holder(node)
    terms = order(account, price=69_000) if "order" in path else {"amount": 77}
    terms.pop("account_id", None)
    async with client(node, root) as http:
        first = (await http.post(path, json=terms | {field: root}, headers=SAME)).json()
        second = (await http.post("/api/account/open", json={"account_name": "second", "init_cash": 10**6})).json()
        again = (await http.post(path, json=terms | {"account_id": account}, headers=SAME)).json()
        other = (await http.post(path, json=terms | {"account_id": second["data"]["account_id"]}, headers=SAME)).json()
    assert again["receipt"] == first["receipt"] != other["receipt"]
    assert other["success"]


async def test_a_repeat_after_a_roll_stays_with_its_contract(node):
    await node.apply(replace(copper(), instrument_id="SHFE.cu2702"))
    root, account = await node.add_trader("root")
    _, other = await node.add_trader("other")
    body = order(account, instrument_id="cu", price=69_000)
    async with client(node, root) as http:
        first = (await http.post("/api/order/submit", json=body, headers=SAME)).json()["data"]
        await node.apply(PlaceOrder(other, "SHFE.cu2702", SELL, OPEN, 1, 0, 7_000))
        await node.apply(PlaceOrder(account, "SHFE.cu2702", BUY, OPEN, 1, 0, 7_000))
        again = (await http.post("/api/order/submit", json=body, headers=SAME)).json()["data"]
        unkeyed = (await http.post("/api/order/submit", json=body)).json()["data"]
    assert (again["order_id"], again["client_order_id"]) == (first["order_id"], first["client_order_id"])
    assert [one["instrument_id"] for one in (first, again, unkeyed)] == [COPPER, COPPER, "SHFE.cu2702"]


@pytest.mark.integration
async def test_a_repeat_through_a_follower_after_a_failover_runs_nothing(tmp_path):
    async with open_exchange(tmp_path, 3, forward_to_leader=True) as cluster:
        old = await cluster.leader()
        root, account = await holder(old)
        body = order(account, price=69_000)
        async with client(old, root) as http:
            first = (await http.post("/api/order/submit", json=body, headers=SAME)).json()
        await cluster.stop(old.name)
        (follower,) = await cluster.followers()
        async with client(follower, root) as http:
            again = (await http.post("/api/order/submit", json=body, headers=SAME)).json()
    assert (again["receipt"], again["data"]["repeated"]) == (first["receipt"], True)


@pytest.mark.parametrize("error", [NotLeader(None, 1), Refused(rejects.SETTLEMENT_IN_PROGRESS)])
async def test_an_opened_account_is_not_denied_if_its_deposit_fails(node, monkeypatch, error):
    root, _ = await holder(node)
    submit, failures = node.replica.submit, [error, None]

    async def fail_second(commands):
        if failures and (failure := failures.pop()):
            raise failure
        return await submit(commands)

    monkeypatch.setattr(node.replica, "submit", fail_second)
    body = {"account_name": "second", "init_cash": 500}
    async with client(node, root) as http:
        response = await http.post("/api/account/open", json=body, headers=SAME)
        failed = response.json()["error"]
        assert response.status_code == 504 and "Retry-After" not in response.headers
        assert (failed["outcome"], failed["retry"]) == ("unknown", "same_id")
        opened = (await http.post("/api/account/open", json=body, headers=SAME)).json()["data"]
    assert len(node.machine.users[root].accounts) == 2
    assert node.machine.accounts[opened["account_id"]].marked_balance() == 500 * YUAN


def batch(account, *prices):
    orders = [order(account, price=price) for price in prices]
    return {"account_id": account, "orders": [{k: v for k, v in one.items() if k != "account_id"} for one in orders]}


def orders_at(account, prices):
    if len(prices) == 1:
        return "/api/order/submit", order(account, price=prices[0])
    return "/api/order/batch", batch(account, *prices)


@pytest.mark.parametrize(
    ("first", "second"),
    [([0], [1]), ([0], [0, 1]), ([0, 1], [0]), ([0, 1], [0, 2]), ([0, 1], [0, 1, 2]), ([0, 1, 2], [0, 1])],
)
async def test_other_orders_with_the_same_header_get_422_and_none_is_placed(node, first, second):
    root, account = await holder(node)
    responses = []
    async with client(node, root) as http:
        for steps in (first, second):
            path, body = orders_at(account, [69_000 + 10 * step for step in steps])
            responses.append(await http.post(path, json=body, headers=SAME))
    error = responses[1].json()["error"]
    assert [one.status_code for one in responses] == [200, 422]
    assert (error["name"], error["outcome"]) == ("REQUEST_ID_REUSED", "unknown")
    assert len(node.machine.accounts[account].live) == len(first)


@pytest.mark.parametrize(
    ("path", "first", "second"),
    [
        ("/api/account/deposit", {"amount": 5}, {"amount": 50}),
        ("/api/account/open", {"account_name": "b"}, {"account_name": "b", "init_cash": 5}),
        ("/api/account/open", {"account_name": "b", "init_cash": 5}, {"account_name": "b"}),
        ("/api/account/open", {"account_name": "b", "init_cash": 5}, {"account_name": "b", "init_cash": 6}),
        ("/api/order/batch-cancel", {"order_ids": [3, 4]}, {"order_ids": [3, 5]}),
        ("/api/order/batch-cancel", {"order_ids": [3, 4]}, {"order_ids": [3, 4, 5]}),
    ],
)
async def test_another_request_with_the_same_header_gets_422_and_changes_nothing(node, path, first, second):
    root, account = await holder(node)
    named = {} if path.endswith("open") else {"account_id": account}

    def state():
        return [(one.marked_balance(), len(one.live)) for one in node.machine.users[root].accounts.values()]

    async with client(node, root) as http:
        await http.post("/api/order/batch", json=batch(account, 69_000, 69_010, 69_020))
        assert (await http.post(path, json=named | first, headers=SAME)).status_code == 200
        before = state()
        assert (await http.post(path, json=named | second, headers=SAME)).status_code == 422
    assert state() == before


async def test_a_reused_key_in_the_body_gets_409_even_beside_a_header(node):
    root, account = await holder(node)
    bodies = [{"account_id": account, "amount": amount, "request_id": "own"} for amount in (5, 50)]
    async with client(node, root) as http:
        responses = [await http.post("/api/account/deposit", json=body, headers=SAME) for body in bodies]
    assert [one.status_code for one in responses] == [200, 409]


@pytest.mark.parametrize("level", [14, NEWEST.level])
@pytest.mark.parametrize("path", ["/api/order/cancel-all", "/admin/corrections/cancel"])
async def test_a_reused_header_never_swallows_a_cancel_of_all_orders(node, path, level):
    root, account = await holder(node, level)
    body = {"account_id": account} | ({"reason": "a runaway program"} if "admin" in path else {})
    async with client(node, root) as http:
        for _ in range(2):
            assert (await http.post("/api/order/submit", json=order(account, price=69_000))).status_code == 200
            assert (await http.post(path, json=body, headers=SAME)).status_code == 200
            assert not node.machine.accounts[account].live


def keys_of(route, sent):
    body = route.read_body(encode(sent)) if route.read_body else None
    key = key_of_request("one", route, {}, body, MACHINE)
    return own_keys(*with_key(key, read_query(route.query, {}), body))


@pytest.mark.parametrize("route", KEYED, ids=lambda route: f"{route.method} {route.path}")
def test_every_route_gets_distinct_keys_that_reveal_no_password(route):
    sent = example_of(route.path, route.read_body.kind) if route.read_body else {}
    sent = {name: value for name, value in sent.items() if name != "dry_run"}
    keys = keys_of(route, sent)
    assert all(keys) and len(set(keys)) == len(keys)
    secrets = [name for name in route.read_body.kind.__struct_fields__ if "pass" in name] if sent else []
    assert keys_of(route, sent | dict.fromkeys(secrets, "battery staple")) == keys


def test_the_key_is_the_same_in_every_release():
    (route,) = [route for route in KEYED if route.path == "/api/order/submit"]
    assert keys_of(route, order("ACC_00000001")) == ["facd7c80bb71cb54c17503336d5a7c02"]
    assert key_of_header("one") == "hc88d4df74262143a08e9d190e3bd67f1"


def test_a_later_release_with_more_optional_fields_derives_the_same_key():
    (route,) = [route for route in KEYED if route.path == "/api/account/deposit"]
    more = [("count", int, 0), ("names", list[str], []), ("terms", dict[str, int], {})]
    later = msgspec.defstruct("Later", more, bases=(route.read_body.kind,), kw_only=True, frozen=True)
    bodies = [kind(account_id="ACC_00000001", amount=1) for kind in (route.read_body.kind, later)]
    first, second = (key_of_request("one", route, {}, body, MACHINE) for body in bodies)
    assert first == second != ""


async def test_openapi_and_cors_name_the_header(node):
    async with client(node) as http:
        paths = (await http.get("/openapi.json")).json()["paths"]
        preflight = await http.options("/api/order/submit", headers={"Origin": node.url})
    operations = [operation for methods in paths.values() for operation in methods.values()]
    with_header = [one for one in operations if "Idempotency-Key" in [each["name"] for each in one["parameters"]]]
    assert len(with_header) == len(KEYED) and paths["/api/order/batch"]["post"] in with_header
    assert "Idempotency-Key" in preflight.headers["Access-Control-Allow-Headers"]
