"""Bank transfers, fees, dry runs and the auction view, on real sockets."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from api.base.settings import Bank
from node.exchange.commands import SetInstrumentStatus
from node.exchange.types import InstrumentStatus
from tests.api.exchange import COPPER, client, exchange, order

BANKS = (Bank(id="icbc", name="工商银行"), Bank(id="ccb", name="建设银行"))
TRANSFER = "/api/account/transfer"


async def test_money_is_transferred_from_a_bank_and_back(tmp_path: Path) -> None:
    async with exchange(tmp_path, banks=BANKS) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice", cash=0)
        async with client(node, alice) as http:
            shown = (await http.get(f"/api/account/{hers}/banks")).json()["data"]
            assert shown["banks"][0] == {"id": "icbc", "name": "工商银行"}
            body: dict[str, Any] = {"account_id": hers, "bank_id": "icbc", "amount": 100, "bank_password": "123456"}
            paid = await http.post(TRANSFER, json=body | {"request_id": "t-1"})
            assert (paid.status_code, paid.json()["data"]["kind"]) == (200, "bank_in")
            again = await http.post(TRANSFER, json=body | {"request_id": "t-1"})
            assert again.json()["data"]["repeated"]
            back = await http.post(TRANSFER, json=body | {"amount": -40.5})
            assert (back.json()["data"]["kind"], back.json()["data"]["balance"]) == ("bank_out", 59.5)
            for wrong, told in (({"bank_id": "none"}, "icbc, ccb"), ({"amount": 0}, "amount"), ({"amount": -99}, "59")):
                refused = await http.post(TRANSFER, json=body | wrong)
                assert refused.status_code in (400, 422) and told in refused.json()["error"]["message"], refused.text
            records = (await http.get(f"/api/account/{hers}/transfers")).json()["data"]["records"]
            assert [(record["transaction_type"], record["amount"]) for record in records] == [
                ("bank_out", 40.5),
                ("bank_in", 100),
            ]


async def test_a_bank_deposit_needs_self_service_funding(tmp_path: Path) -> None:
    async with exchange(tmp_path, banks=BANKS, self_service_funding=False) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice", cash=10)
        async with client(node, alice) as http:
            body = {"account_id": hers, "bank_id": "ccb", "amount": 5}
            assert (await http.post(TRANSFER, json=body)).status_code == 403
            assert (await http.post(TRANSFER, json=body | {"amount": -5})).status_code == 200


async def test_a_dry_run_reports_the_required_funds_and_logs_nothing(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice", cash=100_000)
        path = "/api/order/submit?dry_run=true"
        async with client(node, alice) as http:
            before = node.machine.digest()
            reported = (await http.post(path, json=order(hers, volume=2))).json()
            assert reported["data"]["dry_run"] and reported["receipt"] is None
            poor = await http.post(path, json=order(hers, volume=200))
            assert (poor.status_code, poor.json()["error"]["name"]) == (422, "INSUFFICIENT_FUNDS")
            off = await http.post(path, json=order(hers, price=70_001))
            assert (off.status_code, off.json()["error"]["name"]) == (422, "PRICE_OFF_TICK")
            assert node.machine.digest() == before and not node.machine.orders
            await http.post("/api/order/submit", json=order(hers, volume=2))
            funds = (await http.get(f"/api/account/{hers}")).json()["data"]
            assert funds["frozen_margin"] == reported["data"]["margin"]
            assert funds["frozen_commission"] == reported["data"]["commission"]


async def test_fees_are_shown_with_their_rates(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        bob, his = await node.add_trader("bob")
        async with client(node, alice) as http, client(node, bob) as other:
            await http.post("/api/order/submit", json=order(hers))
            await other.post("/api/order/submit", json=order(his, direction="SELL"))
            shown = (await http.get(f"/api/account/{hers}/commission")).json()["data"]
            assert shown["today_commission"] == (await http.get(f"/api/account/{hers}")).json()["data"]["commission"]
            listed = (await http.get(f"/api/market/instrument/{COPPER}")).json()["data"]
            (rates,) = (row for row in shown["rates"] if row["instrument_id"] == COPPER)
            assert all(listed[key] == value for key, value in rates.items())


async def test_an_auction_shows_its_indicative_price(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        bob, his = await node.add_trader("bob")
        path = f"/api/market/auction/{COPPER}"
        async with client(node, alice) as http, client(node, bob) as other:
            idle = (await http.get(path)).json()["data"]
            assert (idle["phase"], idle["auction_price"]) == ("continuous", None)
            await node.apply(SetInstrumentStatus(COPPER, int(InstrumentStatus.AUCTION)))
            await http.post("/api/order/submit", json=order(hers, price=70_020, volume=3))
            await other.post("/api/order/submit", json=order(his, direction="SELL", price=69_980, volume=2))
            shown = (await http.get(path)).json()["data"]
            assert (shown["matched_volume"], shown["surplus"]) == (2, 1)
            assert 69_980 <= shown["auction_price"] <= 70_020
