"""A mirror of DIFF. Like TqSdk, it merges a new connection's patches into the data that it already has."""

from __future__ import annotations

import json
from contextlib import suppress
from decimal import Decimal

import trio
from websockets.exceptions import WebSocketException

from chaos.workload.diff_copy import merge
from tests.api.diff.client import Client
from tests.api.mirrors.views import CHARTED, CONTRACTS, DEPTH, MINUTE_NS, Mirror, levels, renamed


class DiffMirror(Mirror):
    kinds = frozenset(("funds", "position", "order", "trade", "book", "tick", "bar"))

    def __init__(self, desk, token):
        super().__init__(desk)
        self.token = token
        self.data = {}

    async def listen(self):
        while True:
            with suppress(OSError, WebSocketException):
                async with Client.connect(await self.desk.cluster.leader(), token=self.token) as client:
                    with suppress(WebSocketException):
                        await self.follow(client)
            await trio.sleep(0.05)

    async def follow(self, client):
        await client.log_in("ada")
        await client.send("subscribe_quote", ins_list=",".join(CONTRACTS))
        for name in CHARTED:
            await client.send("set_chart", chart_id=name, ins_list=name, duration=MINUTE_NS, view_width=50)
        async for text in client.connection:
            pack = json.loads(text, parse_float=Decimal)
            if pack["aid"] == "rtn_data":
                for patch in pack["data"]:
                    merge(self.data, patch)
                await client.send("peek_message")

    async def view(self, rest):
        if "trade" not in self.data:
            return {}
        view = dict(account_rows(self.data["trade"]["ada"]))
        for name, quote in self.data.get("quotes", {}).items():
            view["tick", name] = quote | renamed(
                quote, high="highest", low="lowest", turnover="amount", average_price="average"
            )
            if not quote["volume"] and quote["close"] != "-":  # until the opening, it shows the last day's
                del view["tick", name]["settlement"]
            view["book", name] = {
                f"{side}s": levels((quote[f"{side}_price{n}"], quote[f"{side}_volume{n}"]) for n in range(1, DEPTH + 1))
                for side in ("bid", "ask")
            }
        for name, periods in self.data.get("klines", {}).items():
            for bar in periods[str(MINUTE_NS)].get("data", {}).values():
                assert ("bar", name, bar["datetime"]) not in view
                view["bar", name, bar["datetime"]] = bar | {"open_interest": bar["close_oi"]}
        return view


def account_rows(account):
    funds = dict(account["accounts"]["CNY"])
    del funds["user_id"], funds["risk_ratio"]  # the login name; a ratio that is never null
    yield ("funds", ""), funds
    assert sum(position["margin"] for position in account["positions"].values()) == funds["margin"]
    for name, position in account["positions"].items():
        row = {field: value for field, value in position.items() if "margin" not in field}  # only what is charged
        row |= {field: value or None for field, value in row.items() if "_price_" in field}
        del row["user_id"], row["instrument_id"]
        yield ("position", name), row
    for order in account["orders"].values():
        row = renamed(order, volume="volume_orign", insert_time_ns="insert_date_time")
        row |= {field: order[field] for field in ("direction", "offset", "volume_left", "time_condition")}
        if order["price_type"] == "LIMIT":
            row["price"] = order["limit_price"]
        yield ("order", order["exchange_order_id"]), row | {"alive": order["status"] == "ALIVE"}
    for trade in account["trades"].values():
        if trade["exchange_trade_id"].startswith("E"):  # an expiry has no order
            continue
        row = {field: trade[field] for field in ("direction", "offset", "price", "volume", "commission")}
        row |= {"trade_time_ns": trade["trade_date_time"], "busted": trade.get("busted", False)}
        yield ("trade", account["orders"][trade["order_id"]]["exchange_order_id"], trade["exchange_trade_id"]), row
