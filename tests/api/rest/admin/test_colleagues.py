"""Two administrators neither undo nor repeat each other's changes."""

# ruff: noqa: F811 (fixtures)

from __future__ import annotations

from decimal import Decimal
from itertools import product

import pytest
import trio

from node.exchange.commands import Deposit, SetCalendar
from node.exchange.types import FreezeKind, Phase, Role
from tests.api.exchange import COPPER, YUAN, client
from tests.api.rest.admin.test_previews import data
from tests.api.rest.admin.test_trade_corrections import node, office  # noqa: F401 (fixtures)
from tests.node.cli.test_client_commands import typed  # noqa: F401 (a fixture)


@pytest.fixture
async def second(node):
    admin, _ = await node.add_trader("second", role=Role.ADMIN, cash=0)
    async with client(node, admin) as http:
        http.user_id = admin
        yield http


@pytest.fixture
def at_once(node, office, second, monkeypatch):
    """Return a function that sends one request for each administrator, while commits are slow."""
    submit = node.replica.submit

    async def slowly(commands):
        await trio.sleep(0.05)
        return await submit(commands)

    async def send(method, path, *bodies):
        answers = []

        async def ask(http, body):
            answers.append(await data(http.request(method, path, json=body)))

        async with trio.open_nursery() as nursery:
            for http, body in zip((office, second), bodies, strict=True):
                nursery.start_soon(ask, http, body)
        return answers

    monkeypatch.setattr(node.replica, "submit", slowly)
    return send


async def test_simultaneous_changes_of_different_fields_both_survive(node, office, at_once):
    machine = node.machine
    await at_once("PUT", "/admin/risk/parameters", {"elevated_percent": 41}, {"orders_alive_max": 501})
    assert (machine.risk.elevated_percent, machine.risk.orders_alive_max) == (41, 501)

    for lots, path in enumerate((f"/admin/instrument/{COPPER}", "/admin/products/cu"), 77):
        await at_once("PUT", path, {"volume_max": lots}, {"position_limit": lots})
        terms = machine.instruments[COPPER].terms
        assert terms.volume_max == terms.position_limit == lots

    await at_once("PUT", "/admin/generator/profile/cu", {"spread": 3}, {"volatility": 0.007})
    profile = (await data(office.get("/admin/generator")))["products"][0]["profile"]
    assert (profile["spread"], profile["volatility"]) == (3, Decimal("0.007"))

    contest = (await data(office.post("/admin/contests", json={"name": "cup", "capital": 1_000})))["contest_id"]
    await at_once("PUT", f"/admin/contests/{contest}", {"name": "final"}, {"instruments": [COPPER]})
    (shown,) = (await data(office.get("/api/contests")))["contests"]
    assert (shown["name"], shown["instruments"]) == ("final", [COPPER])

    await node.apply(SetCalendar("day", "SHFE", [(9 * 3_600, 15 * 3_600, Phase.CONTINUOUS)], []))
    await at_once("POST", "/admin/holidays", {"holidays": ["2027-03-01"]}, {"holidays": ["2027-11-01"]})
    assert list(machine.calendars["day"].holidays) == [20270301, 20271101]


async def test_a_colleagues_key_is_rejected_on_the_same_account(node, office, second):
    cases = [
        ("/admin/deposit", {}, True),
        ("/admin/deposit", {"remark": "other words"}, True),
        ("/api/account/deposit", {}, True),
        ("/admin/corrections/cash", {"reason": "missing", "dry_run": True}, True),
        ("/admin/deposit", {"amount": 501}, True),
        ("/admin/deposit", {"account_id": office.his}, False),
        ("/admin/deposit", {"request_id": "another"}, False),
        ("/admin/withdraw", {}, True),
    ]
    for number, (path, changes, is_duplicate) in enumerate(cases):
        key = f"slip-{number}"
        await node.apply(Deposit(office.hers, 500 * YUAN, key, by=second.user_id))  # as if on an earlier leader
        body = {"account_id": office.hers, "amount": 500, "request_id": key}
        reply = await office.post(path, json=body | changes)
        assert reply.status_code == (409 if is_duplicate else 200), (path, changes)
        assert (await data(second.post("/admin/deposit", json=body)))["repeated"]


async def test_the_sender_may_preview_a_retry(office):
    body = {"account_id": office.hers, "amount": 300, "reason": "typo", "request_id": "slip-3"}
    await data(office.post("/admin/corrections/cash", json=body))
    assert (await office.post("/admin/corrections/cash", json=body | {"dry_run": True})).status_code == 200


async def test_simultaneous_copies_move_the_money_once(node, office, second):
    body = {"account_id": office.hers, "amount": -9, "reason": "in error", "request_id": "undo-7"}
    account, statuses = node.machine.accounts[office.hers], []
    before = account.balance()

    async def book(http):
        statuses.append((await http.post("/admin/corrections/cash", json=body)).status_code)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(book, office)
        nursery.start_soon(book, second)
    assert (sorted(statuses), account.balance()) == ([200, 409], before - 9 * YUAN)


async def test_undoing_one_mistake_twice_gets_a_warning(office, second):
    async def warning(http, key, corrects, **more):
        body = {"account_id": office.hers, "amount": -9, "reason": key, "request_id": key, "corrects": corrects, **more}
        return (await data(http.post("/admin/corrections/cash", json=body))).get("warning")

    assert await warning(office, "first", 2) is None
    assert "recently adjusted by -9 yuan" in await warning(second, "other", None, dry_run=True)
    assert await warning(second, "other", 3) is None
    for dry_run in (True, False):
        assert "already adjusted by -9 yuan for log entry 2" in await warning(second, "copy", 2, dry_run=dry_run)
    assert await warning(office, "first", 2) is None  # a retry


async def test_a_freeze_never_loosens_an_earlier_one(node, office):
    path, account = f"/admin/accounts/{office.hers}", node.machine.accounts[office.hers]
    blocks = {"trading": {"open"}, "withdraw": {"withdraw"}, "full": {"open", "withdraw", "deposit"}}
    freezes = [(kind, allow_close) for kind in blocks for allow_close in (True, False, None)]

    def blocked(kind, allow_close):
        return blocks[kind] | ({"close"} if allow_close is False and "open" in blocks[kind] else set())

    async def freeze(kind, allow_close):
        body = {"freeze_type": kind, "allow_close": allow_close, "reason": "court order"}
        return await office.post(f"{path}/freeze", json=body)

    for first, (kind, allow_close) in product(freezes, freezes):
        await data(office.post(f"{path}/unfreeze", json={}))
        await data(freeze(*first))
        before = blocked(*first)
        wanted = blocked(kind, "close" not in before if allow_close is None else allow_close)
        assert (await freeze(kind, allow_close)).is_success == (wanted >= before)
        after = blocked(FreezeKind(account.freeze).name.lower(), account.allow_close)
        assert after == (wanted if wanted >= before else before)


async def test_omitted_limits_stay(office, at_once):
    path = f"/admin/accounts/{office.hers}/limits"
    await at_once("PUT", path, {"order_turnover": 900}, {"order_volume": 6})
    no_rules = dict.fromkeys(("daily_loss", "total_lots", "allowed_products"))
    changed = await data(office.put(path, json={"orders_alive": 3}))
    assert changed["limits"] == {"orders_alive": 3, "order_turnover": 900, "order_volume": 6} | no_rules
    changed = await data(office.put(path, json={"order_turnover": 0, "order_volume": 0}))
    assert changed["limits"] == {"orders_alive": 3, "order_turnover": None, "order_volume": None} | no_rules
    assert (await data(office.get(f"/admin/accounts/{office.hers}")))["account_info"]["limits"] == changed["limits"]


async def test_omitted_holidays_and_night_sessions_stay(office):
    async def calendar(**more):
        day = [{"start": 9 * 3_600, "end": 15 * 3_600, "phase": "continuous"}]
        await data(office.post("/admin/calendar", json={"calendar_id": "own", "exchange": "SHFE", "day": day, **more}))
        (shown,) = (await data(office.get("/admin/calendar")))["calendars"]
        return shown["night"], shown["holidays"]

    night, holidays = [{"start": 21 * 3_600, "end": 23 * 3_600, "phase": "continuous"}], ["2031-10-01"]
    assert await calendar(night=night, holidays=holidays) == (night, holidays)
    assert await calendar() == (night, holidays)
    assert await calendar(night=[]) == ([], holidays)
    assert await calendar(holidays=[]) == ([], [])


async def test_the_command_line_names_the_first_booking(node, office, second, typed, monkeypatch):
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(second.user_id))
    await data(office.post("/admin/deposit", json={"account_id": office.hers, "amount": 5, "request_id": "slip"}))
    line = f"correct cash {office.hers} --amount 5 --reason missing --id slip"
    await typed(line, status=1, says="already booked")
    await typed(f"account deposit 5 --for {office.hers} --id slip", status=1, says="already booked")


async def test_the_command_line_shows_the_kind_of_freeze(node, office, second, typed, monkeypatch):
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(second.user_id))
    await typed(f"account freeze {office.hers} --what withdraw --reason audit", says="has a withdraw freeze")
    await typed(f"account freeze {office.hers} --reason call", status=1, says="unfreeze")
