"""Trade busts and settlement corrections through the API, with the real history."""

from __future__ import annotations

from unittest import mock

import msgspec
import pytest

from api.access.limits import chunking
from api.base.ports import QueryRefused
from api.base.schemas.trade_corrections import BustTrade as BustBody
from api.operations.queries import flow_values, history_lists
from api.rest.admin import trade_corrections
from node.exchange import invariants
from node.exchange.commands import AdvanceClock, CoverDebt, Deposit, PlaceOrder, SetFund, SettleDay
from node.exchange.types import Role
from node.history.query_pool import QueryPool
from tests.api.diff.client import Client
from tests.api.diff.market import newest_exchange
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER, YUAN, client
from tests.api.rest.admin.test_previews import data
from tests.api.sockets import Trader
from tests.node.exchange.driver import copper

BUST = "/admin/corrections/bust"
SETTLEMENT = "/admin/corrections/settlement"


@pytest.fixture
async def node(tmp_path):
    async with newest_exchange(tmp_path) as cluster:
        yield await cluster.leader()


@pytest.fixture
async def office(node):
    """An administrator's client, with the ids of alice and bob and of their accounts."""
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    async with client(node, admin) as http:
        http.alice, http.hers = await node.add_trader("alice")
        http.bob, http.his = await node.add_trader("bob")
        yield http
    invariants.check(node.machine)


async def trade(node, buyer, seller, lots, ticks, offset=0):
    orders = (PlaceOrder(who, COPPER, side, offset, lots, 0, ticks) for who, side in ((seller, -1), (buyer, 1)))
    return f"T{(await node.apply(*orders))[1][-1].trade_id:010d}"


def bust(trade_id, **more):
    return {"instrument_id": COPPER, "trade_id": trade_id, "reason": "fat finger", **more}


async def sql(http, query):
    return (await data(http.post("/api/data/query", json={"query_type": {"Sql": {"query": query}}})))["data"]


def test_a_bust_accepts_the_number_that_the_history_shows():
    assert msgspec.convert(bust(42), BustBody).trade_id == 42


@pytest.mark.parametrize(("kind", "setting"), [("too_long", "query_seconds"), ("too_much", "query_megabytes")])
async def test_a_query_over_its_limit_is_retryable_unless_the_user_chose_its_size(node, office, kind, setting):
    wrong = await trade(node, office.hers, office.his, 1, 7_000)
    with mock.patch.object(QueryPool, "ask", side_effect=QueryRefused(kind, "request less data", ended=True)):
        error = (await office.post(BUST, json=bust(wrong))).json()["error"]
        assert (error["name"], error["retry"]) == ("SERVICE_UNAVAILABLE", "after_ms")
        assert f"history.{setting}" in error["message"] and "less data" not in error["message"]
        chosen = await office.post("/api/data/query", json={"query_type": {"Sql": {"query": "SELECT * FROM fills"}}})
        assert chosen.json()["error"]["name"] == "BAD_REQUEST"


@pytest.mark.integration
async def test_bust_matches_its_preview_and_reaches_every_client(node, office):
    await trade(node, office.hers, office.his, 1, 7_000)
    await trade(node, office.hers, office.his, 1, 7_002)
    wrong = await trade(node, office.hers, office.his, 3, 7_600)
    async with Client.trader(node, "alice") as diff, Trader.connect(node, office.bob) as socket:
        await socket.ask(type="subscribe", channels=["notices", "account"])
        await diff.until(lambda: diff.mine("positions", COPPER, "pos_long_today") == 5)
        index = node.machine.index
        preview = await data(office.post(BUST, json=bust(wrong, dry_run=True, request_id="one")))
        assert node.machine.index == index
        done = await data(office.post(BUST, json=bust(wrong, request_id="one")))
        del preview["consequences"]
        assert preview | {"dry_run": False} == done
        assert (done["last_price"], done["open_interest"]) == (70_020, 2)
        assert [(one["balance"], one["margin"]) for one in done["accounts"]] == [
            (10_000_000 + 100 - 35, 70_000),
            (10_000_000 - 100 - 35, 70_000),
        ]
        await diff.until(lambda: diff.mine("positions", COPPER, "pos_long_today") == 2)
        assert diff.mine("accounts", "CNY", "balance") == 10_000_000 + 100 - 35
        notice, (update,) = await socket.hear("notice"), await socket.events(1)
        assert notice["kind"] == "trade_busted" and wrong in notice["message"] and "fat finger" in notice["message"]
        assert (update["balance"], update["positions"][0]["volume_short"]) == (10_000_000 - 100 - 35, 2)

    assert (await data(office.post(BUST, json=bust(wrong, request_id="one"))))["repeated"]
    again = await office.post(BUST, json=bust(wrong))
    assert (again.status_code, again.json()["error"]["code"]) == (409, 6031)
    bar = node.context.hub.market.candles.current(COPPER, 86_400)
    assert (bar.high, bar.close, bar.volume, bar.open_interest) == (700_200_000, 700_200_000, 2, 2)
    async with client(node, office.alice) as own:
        assert len(await sql(own, "SELECT * FROM fills")) == 3
        (row,) = await sql(own, "SELECT account_id, trade_id, fee_change, remark FROM corrections")
        assert row == [office.hers, 3, -52.5, "fat finger"]
        for path in (
            f"/api/trades/account/{office.hers}",
            f"/api/trades/account/{office.hers}?past=true",
            f"/api/market/trades/{COPPER}",
            "/admin/market/trades",
        ):
            listed = (await data((office if "admin" in path else own).get(path)))["trades"]
            assert [one.get("busted") for one in listed] == [True, None, None], path
        counted = await data(own.get("/api/data/statistics/trades"))
        assert counted["total_volume"] == 2
        assert (await own.post(BUST, json=bust("T0000000001"))).status_code == 403
    assert await sql(office, "SELECT code FROM audit WHERE action = 'BustTrade'") == [[0]]
    assert (await data(office.post(BUST, json=bust("2"))))["last_price"] == 70_000  # ignores the busted third trade


@pytest.mark.integration
async def test_bust_of_a_close_restores_the_history_lots(node, office):
    settled = await trade(node, office.hers, office.his, 3, 7_000)
    await settle(node, 7_010)
    before = await data(office.get(f"/admin/accounts/{office.hers}"))
    await data(office.post(BUST, json=bust(await trade(node, office.his, office.hers, 2, 6_500, offset=1))))
    after = await data(office.get(f"/admin/accounts/{office.hers}"))
    assert after["positions"] == before["positions"] and after["positions"][0]["volume_long_his"] == 3
    for trade_id, status in ((settled, 404), ("T0000000099", 404), ("yesterday", 400)):
        assert (await office.post(BUST, json=bust(trade_id))).status_code == status


@pytest.mark.integration
async def test_preview_names_the_cash_adjustments_if_the_lots_were_closed(node, office):
    wrong = await trade(node, office.hers, office.his, 1, 7_600)
    await trade(node, office.his, office.hers, 1, 7_000, offset=2)
    reply = await office.post(BUST, json=bust(wrong, dry_run=True))
    assert reply.status_code == 409
    assert f"30017.5 yuan for {office.hers} and -29982.5 yuan for {office.his}" in reply.text


@pytest.mark.integration
async def test_settlement_correction_matches_its_preview_and_reaches_every_client(node, office, monkeypatch):
    _, thin = await node.add_trader("thin", cash=80_000)
    await trade(node, thin, office.his, 2, 7_000)
    await settle(node, 6_370)
    await node.apply(AdvanceClock())
    assert node.machine.accounts[thin].liquidating
    asked = {"prices": [{"instrument_id": COPPER, "settlement_price": 70_010}], "reason": "a typo", "request_id": "one"}
    async with Client.trader(node, "thin") as diff, Trader.connect(node, office.bob) as socket:
        await socket.ask(type="subscribe", channels=["notices", "account"])
        await diff.until(lambda: diff.mine("accounts", "CNY", "balance") == 16_965)
        preview = await data(office.post(SETTLEMENT, json={**asked, "dry_run": True}))
        assert node.machine.accounts[thin].liquidating
        done = await data(office.post(SETTLEMENT, json=asked))
        del preview["consequences"]
        assert preview | {"dry_run": False} == done
        assert (done["prices"][0]["lower_limit"], done["prices"][0]["upper_limit"]) == (63_000, 77_010)
        assert [(one["account_id"], one["balance"], one["liquidation"]) for one in done["accounts"]] == [
            (thin, 80_065, "called_off"),
            (office.his, 10_000_000 - 135, None),
        ]
        await diff.until(lambda: diff.mine("accounts", "CNY", "pre_balance") == 80_065)
        assert diff.mine("positions", COPPER, "position_price_long") == 70_010
        notice, (update,) = await socket.hear("notice"), await socket.events(1)
        assert notice["kind"] == "settlement_corrected" and "from 63700 to 70010" in notice["message"]
        assert update["balance"] == 10_000_000 - 135
    assert not node.machine.accounts[thin].liquidating
    assert (await data(office.post(SETTLEMENT, json=asked)))["repeated"]
    assert await sql(office, "SELECT old_price, price FROM market_corrections") == [[63_700, 70_010]]
    assert await sql(office, f"SELECT balance FROM statements WHERE account_id = '{thin}'") == [[16_965]]
    profit = await data(office.get("/api/data/statistics/pnl", params={"account_id": thin}))
    assert profit["daily_pnl"][0]["net_pnl"] == 65, profit

    settled_ns = (await sql(office, "SELECT MAX(timestamp) FROM statements"))[0][0]
    for times in ({}, {"end_ns": settled_ns}):  # a correction counts on the day that it corrects
        best = (await data(office.get("/api/data/statistics/rankings", params=times)))["rankings"][0]
        assert (best["account_id"], best["pnl"]) == (thin, 65)
        assert float(best["pnl_ratio"]) == round(65 / 80_000, 4)

    account, day = node.machine.accounts[thin], int(done["trading_day"].replace("-", ""))
    corrected = await history_lists.statement(node.context, account, day)
    await settle(node, 7_000)
    monkeypatch.setattr(history_lists, "RECENT_STATEMENTS_KEPT", 1)
    account.statements.popleft()
    assert await history_lists.statement(node.context, account, day) == corrected
    assert corrected.balance == 80_065 * YUAN


async def test_a_corrections_preview_pauses_and_notices_a_trade_meanwhile(node, office, monkeypatch):
    await trade(node, office.hers, office.his, 1, 7_000)
    await settle(node, 6_900)
    asked = {"prices": [{"instrument_id": COPPER, "settlement_price": 70_010}], "reason": "a typo", "dry_run": True}
    whole = await data(office.post(SETTLEMENT, json=asked))
    monkeypatch.setattr(chunking, "CHUNK_SIZE", 1)
    assert await data(office.post(SETTLEMENT, json=asked)) == whole
    monkeypatch.setattr(trade_corrections, "pause_after", lambda _: trade(node, office.hers, office.his, 1, 7_000))
    assert (await office.post(SETTLEMENT, json=asked)).json()["error"]["name"] == "SETTLEMENT_FINAL"


async def test_quotes_follow_corrections(node, office):
    await trade(node, office.hers, office.his, 1, 7_000)
    wrong = await trade(node, office.hers, office.his, 2, 7_600)
    async with Client.trader(node, "alice") as diff:

        async def shows(**fields):
            await diff.until(lambda: fields.items() <= (diff.at("quotes", COPPER) or {}).items())

        await diff.send("subscribe_quote", ins_list=COPPER)
        await shows(last_price=76_000, volume=3)
        await data(office.post(BUST, json=bust(wrong)))
        await shows(last_price=70_000, highest=70_000, volume=1, open_interest=1)
        await settle(node, 6_370)
        await shows(pre_settlement=63_700)
        prices = [{"instrument_id": COPPER, "settlement_price": 70_000}]
        await data(office.post(SETTLEMENT, json={"prices": prices, "reason": "a typo"}))
        await shows(pre_settlement=70_000, upper_limit=77_000)


@pytest.mark.integration
async def test_diff_marks_a_busted_trade_and_qifi_lists_only_those_that_count_today(node, office):
    def trades(diff):
        return [(one["volume"], one.get("busted")) for one in (diff.mine("trades") or {}).values()]

    async def in_qifi():
        return [
            one["volume"] for one in (await data(office.get(f"/api/account/{office.hers}/qifi")))["trades"].values()
        ]

    await trade(node, office.hers, office.his, 2, 7_000)
    wrong = await trade(node, office.hers, office.his, 3, 7_600)
    others = await trade(node, (await node.add_trader("cy"))[1], office.his, 4, 7_600)
    async with Client.trader(node, "alice") as connected:
        await connected.until(lambda: trades(connected) == [(2, None), (3, None)])
        for number in (others, wrong):
            await data(office.post(BUST, json=bust(number)))
        await connected.until(lambda: trades(connected) == [(2, None), (3, True)])
    async with Client.trader(node, "alice") as later:
        await later.until(lambda: trades(later) == [(2, None), (3, True)])
    assert await in_qifi() == [2]
    await settle(node, 7_000)
    await trade(node, office.hers, office.his, 1, 7_000)
    assert await in_qifi() == [1]


@pytest.mark.integration
async def test_a_query_notes_the_corrections_of_its_tables_and_days(node, office):
    async def noted(source):
        body = {"query_type": {"Sql": {"query": f"SELECT * FROM {source}"}}}
        return [note.partition(":")[0] for note in (await data(office.post("/api/data/query", json=body)))["notes"]]

    await trade(node, office.hers, office.his, 1, 7_000)
    day = node.machine.trading_day
    await node.apply(SettleDay(day))
    await data(office.post(BUST, json=bust(await trade(node, office.hers, office.his, 1, 7_100))))
    assert await noted("fills") == ["fills"]
    assert await noted(f"fills WHERE trading_day = {day}") == await noted("statements") == await noted("ticks") == []
    prices = [{"instrument_id": COPPER, "settlement_price": 70_100}]
    await data(office.post(SETTLEMENT, json={"prices": prices, "reason": "a typo"}))
    assert await noted("statements") == ["statements"]
    assert "busted" in (await office.get("/api/data/export?table=trades")).headers["X-Notes"]
    assert (await data(office.get(f"/api/data/statistics/pnl?account_id={office.hers}")))["notes"] == []


@pytest.mark.integration
async def test_a_bust_warns_that_a_debtor_keeps_the_funds_payment(node, office):
    _, debtor = await node.add_trader("eve", cash=40_000)
    await trade(node, debtor, office.his, 1, 7_600)
    wrong = await trade(node, office.his, debtor, 1, 6_400, offset=2)
    assert (await data(office.post(BUST, json=bust(wrong, dry_run=True))))["warning"] is None
    await node.apply(SetFund(100_000 * YUAN), CoverDebt(debtor))
    for dry_run in (True, False):
        assert "keeps the 20035 yuan" in (await data(office.post(BUST, json=bust(wrong, dry_run=dry_run))))["warning"]


@pytest.mark.integration
async def test_a_return_ignores_a_busted_price_after_the_trades_are_pruned(node, office):
    await trade(node, office.hers, office.his, 100, 7_000)
    wrong = await trade(node, office.hers, office.his, 1, 6_300)
    await node.apply(Deposit(office.hers, 10_000_000 * YUAN))
    await data(office.post(BUST, json=bust(wrong)))
    day = node.machine.trading_day
    await node.apply(SettleDay(day))
    node.applied.history.archive.prune([("trades", day)])
    assert await sql(office, "SELECT * FROM trades") == []
    curve = await data(office.get(f"/api/account/{office.hers}/equity-curve"))
    assert str(curve["statistics"]["total_profit_rate"]) == "-0.0002"  # fees of 1,750 on 10,000,000


@pytest.mark.integration
async def test_the_newest_transactions_outlive_a_pruned_history(node, office):
    await node.apply(*(Deposit(office.hers, amount * YUAN) for amount in range(1, 201)))
    day = node.machine.trading_day
    await node.apply(SettleDay(day))
    node.applied.history.archive.prune([("funds", day)])
    response = await office.get(f"/api/account/{office.hers}/transactions?page_size=200")
    assert [one["amount"] for one in response.json()["data"]["records"]] == list(range(200, 0, -1))
    assert "funds" in response.headers["X-Pruned"]


async def test_a_correction_names_the_months_that_keep_a_wrong_price(node, office):
    traded = "SHFE.cu2703"
    await node.apply(copper("SHFE.cu2702"), copper(traded))
    await trade(node, office.hers, office.his, 1, 6_500)
    await node.apply(SettleDay(node.machine.trading_day))
    await node.apply(PlaceOrder(office.hers, traded, 1, 0, 1, 0, 6_500))
    await node.apply(PlaceOrder(office.his, traded, -1, 0, 1, 0, 6_500))
    await node.apply(copper("SHFE.cu2801", pre_settlement_ticks=6_500))
    body = {"prices": [{"instrument_id": "cu2701", "settlement_price": 70_100}], "reason": "a typo"}
    for dry_run in (True, False):
        warning = (await data(office.post(SETTLEMENT, json=body | {"dry_run": dry_run})))["warning"]
        assert f"{traded} keeps the price 65000 that was derived from {COPPER}, instead of 70100" in warning
        assert "SHFE.cu2801 is new, and keeps its reference price 65000" in warning
        assert "cu2702" not in warning


@pytest.mark.integration
async def test_a_day_is_revalued_once_while_a_gap_stays_and_again_once_it_is_filled(node, office):
    wrong = await trade(node, office.hers, office.his, 1, 6_300)
    await node.apply(Deposit(office.hers, YUAN))
    await data(office.post(BUST, json=bust(wrong)))
    with mock.patch.object(flow_values, "_of_day", return_value={}) as revalue:
        for gaps, count in (([(1, 2)], 1), ([(1, 2)], 1), ([], 2)):
            object.__setattr__(node.context.history, "gaps", gaps.copy)
            await data(office.get(f"/api/account/{office.hers}/equity-curve"))
            assert revalue.call_count == count
