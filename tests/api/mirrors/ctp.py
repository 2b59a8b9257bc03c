"""A mirror of CTP, through the real library. It asks for its positions on each new day, and after a notice."""

from __future__ import annotations

from itertools import count

import trio

from tests.api.exchange import PASSWORD
from tests.api.mirrors.views import CONTRACTS, DEPTH, Mirror, levels, renamed

LOGIN = {"UserID": "ada", "Password": PASSWORD}


def contract_of(row):
    return f"{row['ExchangeID']}.{row['InstrumentID']}"


def order_of(row):
    return f"O{int(row['OrderSysID']):010}"


class CtpMirror(Mirror):
    """The program stays away because its front is stopped."""

    kinds = frozenset(("position", "order", "trade", "book", "tick"))

    def __init__(self, desk):
        super().__init__(desk)
        self.trader, self.market = desk.connect("Trader"), desk.connect("Md")
        self.numbers = count(1)
        self.has_front = True
        self.trading_day = ""
        self.open_query = 0
        self.positions = []  # of a reply that has not ended
        self.refused = set()  # the codes of contracts that were not listed

    async def listen(self):
        if not self.has_front:
            await self.desk.start_front()
        await trio.sleep_forever()

    async def leave(self):
        await super().leave()
        await self.desk.stop_front()
        self.has_front = False

    def is_pushed(self, key, rest):
        if key[0] in ("book", "tick"):
            return rest["tick", key[1]]["status"] not in ("expired", "delisted")
        return not rest.get(key, {}).get("busted")

    async def view(self, rest):
        for client, take in ((self.trader, self.take_private), (self.market, self.take_public)):
            while client.received:
                callback = client.received.pop(0)
                if callback.name == "OnFrontConnected":
                    client.call("ReqUserLogin", LOGIN | {"BrokerID": self.desk.account[-8:]}, next(self.numbers))
                else:
                    take(callback)
        for name in CONTRACTS:
            code = name.partition(".")[2]
            if code in self.refused and self.is_pushed(("tick", name), rest):
                self.refused.remove(code)
                self.market.call("SubscribeMarketData", [code])
        return {} if self.open_query else self.rows

    def ask_positions(self):
        self.open_query = next(self.numbers)
        self.positions = []
        self.trader.call("ReqQryInvestorPosition", {}, self.open_query)

    def take_private(self, callback):
        row = callback.row
        if callback.name == "OnRspUserLogin":
            assert not callback.error, callback
            if self.open_query or row["TradingDay"] != self.trading_day:
                self.trading_day = row["TradingDay"]
                self.ask_positions()
        elif callback.name == "OnRtnTradingNotice":
            self.ask_positions()
        elif callback.name == "OnRspQryInvestorPosition" and callback.number == self.open_query:
            self.take_position(callback)
        elif callback.name == "OnRtnTrade":
            key = "trade", order_of(row), f"T{int(row['TradeID'][:-1]):010}"
            assert key not in self.rows, "a trade was reported twice"
            self.rows[key] = renamed(row, price="Price", volume="Volume")
            self.add_fill(contract_of(row), row["Direction"] == "0", row["OffsetFlag"] == "0", row["Volume"])
        elif callback.name == "OnRtnOrder" and row["OrderSysID"].strip().isdigit():
            order = renamed(row, volume="VolumeTotalOriginal", volume_left="VolumeTotal", filled_volume="VolumeTraded")
            order["instrument_id"] = contract_of(row)
            if row["LimitPrice"]:
                order["price"] = row["LimitPrice"]
            self.rows["order", order_of(row)] = order | {"alive": row["OrderStatus"] in "13"}

    def take_position(self, callback):
        if callback.error:
            return self.ask_positions()
        if callback.row:
            self.positions.append(callback.row)
        if callback.is_last:
            self.open_query = 0
            self.read_again({}, "position")
            for row in self.positions:
                self.add_fill(contract_of(row), row["PosiDirection"] == "2", True, row["Position"])

    def take_public(self, callback):
        row = callback.row
        if callback.name == "OnRspUserLogin":
            self.market.call("SubscribeMarketData", [name.partition(".")[2] for name in CONTRACTS])
        elif callback.name == "OnRspSubMarketData" and callback.error:
            self.refused.add(row["InstrumentID"])
        elif callback.name == "OnRtnDepthMarketData":
            self.rows["book", contract_of(row)] = {
                ours: levels((row[f"{side}Price{n}"], row[f"{side}Volume{n}"]) for n in range(1, DEPTH + 1))
                for ours, side in (("bids", "Bid"), ("asks", "Ask"))
            }
            tick = self.rows["tick", contract_of(row)] = renamed(
                row, last_price="LastPrice", volume="Volume", open="OpenPrice", high="HighestPrice", low="LowestPrice",
                open_interest="OpenInterest", pre_open_interest="PreOpenInterest", pre_close="PreClosePrice",
                settlement="SettlementPrice", pre_settlement="PreSettlementPrice", upper_limit="UpperLimitPrice",
                lower_limit="LowerLimitPrice",
            )  # fmt: skip
            if row["ExchangeID"] != "CZCE":  # Zhengzhou's lacks the multiplier
                tick["turnover"] = row["Turnover"]
