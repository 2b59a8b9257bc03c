"""Expired contracts and closed accounts still list their trades, although most of those have left memory."""

from __future__ import annotations

import pytest
import trio

from node.exchange.commands import CloseAccount, OpenAccount, PlaceOrder, SettleDay, Withdraw
from node.exchange.types import Role
from qaexchange import NotFound, SyncClient
from qaexchange.strategy import Strategy
from qaexchange.strategy.live import Live
from tests.api.exchange import client, copper, order
from tests.api.rest.admin.test_settlement import data_of
from tests.api.rest.admin.test_trade_corrections import BUST, newest_exchange

LAST = "SHFE.cu2612"


@pytest.mark.integration
async def test_the_lists_are_the_same_after_expiry_and_closing(tmp_path):
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
        alice, hers = await node.add_trader("alice")
        _, his = await node.add_trader("bob")
        await node.apply(copper(instrument_id=LAST, expiry_day=node.machine.trading_day))
        for ticks in range(7_000, 7_015):
            sell = PlaceOrder(his, LAST, -1, 0, 1, 0, ticks)
            buy = PlaceOrder(hers, LAST, 1, 0, 1, 0, ticks)
            await node.apply(sell, buy, buy, sell, sell, buy)
        async with client(node, alice) as http, client(node, admin) as office:
            for trade_id in (3, 44):
                busted = await office.post(BUST, json={"instrument_id": LAST, "trade_id": trade_id, "reason": "typo"})
                assert busted.status_code == 200, busted.text
            paths = [f"/api/market/trades/{LAST}?limit={limit}" for limit in (5, 20, 21, 30, 1_000)]
            before = [await data_of(http, path) for path in paths]
            assert before[-1]["total"] == 45
            await node.apply(SettleDay(node.machine.trading_day))
            assert len(node.context.tape.public(LAST, 1_000)) == 20
            assert [await data_of(http, path) for path in paths] == before
            assert [await data_of(http, path.replace("SHFE.", "")) for path in paths] == before

            own = await data_of(http, f"/api/trades/account/{hers}")
            await node.apply(Withdraw(hers, node.machine.accounts[hers].pre_balance), CloseAccount(hers))
            await node.apply(SettleDay(node.machine.trading_day))
            assert len(node.context.tape.fills(hers)) == 20
            stored = await data_of(http, f"/api/trades/account/{hers}")
            assert stored["total"] == own["total"] == 46
            for trade, earlier in zip(stored["trades"], own["trades"], strict=True):
                assert trade == trade | earlier
            await node.apply(OpenAccount(alice, "next round", 0))
            assert (await data_of(http, f"/api/trades/user/{alice}"))["total"] == 46


async def test_a_code_names_an_expired_contract_unless_a_live_one_has_it(tmp_path):
    code = LAST.partition(".")[2]
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, account = await node.add_trader("alice")
        day = node.machine.trading_day
        await node.apply(copper(instrument_id=LAST, expiry_day=day), SettleDay(day))
        async with client(node, alice) as http:
            assert (await data_of(http, f"/api/market/instrument/{code}"))["instrument_id"] == LAST
            assert (await http.post("/api/order/submit", json=order(account, instrument_id=code))).status_code == 404
            strategy = Strategy()
            strategy.instruments = [code]
            with SyncClient([node.url]) as program:
                program.use_token(node.token(alice))
                with pytest.raises(NotFound, match="is expired"):
                    await trio.to_thread.run_sync(Live, strategy, program, account)
            await node.apply(copper(instrument_id=f"INE.{code}", expiry_day=0))
            assert (await data_of(http, f"/api/market/instrument/{code}"))["instrument_id"] == f"INE.{code}"


async def test_a_retry_by_an_expired_contracts_code_returns_the_first_result(tmp_path):
    code = LAST.partition(".")[2]
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, account = await node.add_trader("alice")
        day = node.machine.trading_day
        await node.apply(copper(instrument_id=LAST, expiry_day=day))
        requests = {
            "/api/order/submit": order(account, instrument_id=code, client_order_id="first"),
            "/api/order/cancel-all": {"account_id": account, "instrument_id": code, "request_id": "all"},
        }
        async with client(node, alice) as http:
            firsts = [(await http.post(path, json=body)).json()["data"] for path, body in requests.items()]
            await node.apply(SettleDay(day))
            placed, cancelled = [(await http.post(path, json=body)).json()["data"] for path, body in requests.items()]
            assert placed and placed["repeated"] and placed["order_id"] == firsts[0]["order_id"]
            assert cancelled["repeated"] and cancelled["count"] == firsts[1]["count"] == 1
            for key in ("first", "second"):
                changed = order(account, instrument_id=code, client_order_id=key, volume=7)
                assert (await http.post("/api/order/submit", json=changed)).status_code == 404
