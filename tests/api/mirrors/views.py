"""A view maps (kind, name) to a row with REST's field names. This module reads one over REST, and compares two."""

from __future__ import annotations

import json
from decimal import Decimal

import trio

from tests.api.exchange import COPPER

MEAL = "DCE.m2701"  # has sessions and auctions
IDLE = "SHFE.al2701"  # nobody trades it, so it can be delisted
TRADED = (COPPER, "SHFE.cu2702", MEAL, "CZCE.x2612", "CFFEX.IF2701")
CONTRACTS = (*TRADED, IDLE)
CHARTED = (COPPER, MEAL)
DEPTH = 5
MINUTE_NS = 60 * 10**9
NEWEST = 12  # finished orders, trades and bars that are compared
NOT_STATE = {"log_index", "time_ns"}
BAR_PRICES = ("open", "high", "low", "close", "turnover")


class Mirror:
    """A client's copy. It keeps its `rows` while it is away."""

    kinds = frozenset()

    def __init__(self, desk):
        self.desk = desk
        self.user_id = desk.node.machine.accounts[desk.account].user.user_id
        self.rows = {}
        self.compared = set()  # the kinds of which a row has been compared

    async def listen(self):
        """Stay connected until cancelled."""
        raise NotImplementedError

    async def view(self, rest):
        """Return the copy. A client that has been told to read something again takes it from `rest`."""
        return self.rows

    def is_pushed(self, key, rest):
        """Return False for a row that the protocol does not promise."""
        return True

    def connect(self, nursery):
        self._scope, self._left = trio.CancelScope(), trio.Event()
        nursery.start_soon(self._listen_until_left)

    async def _listen_until_left(self):
        with self._scope:
            await self.listen()
        self._left.set()

    async def leave(self):
        self._scope.cancel()
        await self._left.wait()

    def read_again(self, rest, *kinds):
        self.rows = {key: row for key, row in self.rows.items() if key[0] not in kinds}
        self.rows |= {key: dict(row) for key, row in rest.items() if key[0] in kinds}

    def add_fill(self, name, is_buy, is_open, lots):
        """Keep a position by adding up fills, as FIX and CTP programs do."""
        held = self.rows.setdefault(("position", name), {"volume_long": 0, "volume_short": 0})
        side = "volume_long" if is_buy == is_open else "volume_short"
        held[side] += lots if is_open else -lots

    async def differences(self, rest):
        """Return (pushed, read) for each field that differs."""
        view, found = await self.view(rest), {}
        for key in view.keys() | rest.keys():
            if key[0] not in self.kinds or not self.is_pushed(key, rest):
                continue
            if key not in rest:
                if must_be_listed(key, view[key], rest):
                    found[key] = view[key], "missing"
            elif key not in view:
                found[key] = "missing", rest[key]
            else:
                self.compared.add(key[0])
                for field in (view[key].keys() & rest[key].keys()) - NOT_STATE:
                    pushed, read = view[key][field], rest[key][field]
                    if pushed != read and plain(pushed) != plain(read):
                        found[*key, field] = pushed, read
        return found


def must_be_listed(key, row, rest):
    """Return False for a row that is empty, or too old for `read`."""
    match key[0]:
        case "position":
            return is_held(row)
        case "order":
            return row["alive"]
        case "conditional":
            return row["status"] == "PENDING"
        case "bar":
            return key[2] > rest["chart", key[1]]["since_ns"]
        case "daily bar":
            return not row["closed"]
        case "trade":
            return False  # one too many shows in the position
    return True


def plain(value):
    if isinstance(value, Decimal | float):
        return None if value > 1e300 else round(float(value), 4)  # CTP's missing price
    return None if value == "-" else value  # DIFF's


def renamed(row, **names):
    return {ours: row[theirs] for ours, theirs in names.items()}


def levels(pairs):
    return [(plain(price), volume) for price, volume in pairs if volume][:DEPTH]


def is_held(position):
    return bool(position["volume_long"] or position["volume_short"])


def trade_key(row):
    return "trade", row["order_id"], row["trade_id"]


async def read(http, node, account_id, charts):
    """Return the view that REST gives. Closed bars are costly, so `charts` keeps them until they can have changed."""

    async def get(path, **query):
        response = await http.get(node.url + path, params=query)
        while response.status_code == 503:  # the mirrors are reading the history too
            await trio.sleep(0.2)
            response = await http.get(node.url + path, params=query)
        assert response.status_code == 200, response.text
        return json.loads(response.text, parse_float=Decimal)["data"]

    view = {("funds", ""): await get(f"/api/account/{account_id}")}
    for row in filter(is_held, (await get(f"/api/position/account/{account_id}"))["positions"]):
        view["position", row["instrument_id"]] = row
    for alive, count in ((False, NEWEST), (True, 200)):
        for row in (await get(f"/api/order/account/{account_id}", alive=alive, page_size=count))["orders"]:
            view["order", row["order_id"]] = row | {"alive": alive}
    for row in (await get(f"/api/trades/account/{account_id}", page_size=NEWEST))["trades"]:
        if not row["trade_id"].startswith("E"):  # an expiry comes as a notice, and shows in the position
            view[trade_key(row)] = {"busted": False} | row
    pending = await get("/api/order/conditional/list", account_id=account_id, status="PENDING", page_size=200)
    for row in pending["orders"]:
        view["conditional", row["conditional_order_id"]] = row
    terms = {row["instrument_id"]: row for row in (await get("/api/market/instruments"))["instruments"]}
    for quote in (await get("/api/market/quotes", instruments=",".join(CONTRACTS), depth=DEPTH))["quotes"]:
        name = quote["tick"]["instrument_id"]
        view["tick", name] = view["last_price", name] = view["status", name] = terms[name] | quote["tick"]
        view["book", name] = {
            side: levels((level["price"], level["volume"]) for level in quote[side]) for side in ("bids", "asks")
        }
    while node.applied.candles.is_behind:
        node.applied.candles.catch_up()
    for name in CHARTED:
        machine = node.machine
        key = name, machine.time_ns // MINUTE_NS, machine.trading_day, *machine.busted
        if key not in charts:
            charts[key] = await get(f"/api/market/kline/{name}", period="1m", limit=NEWEST)
        view |= bars(node, name, charts[key])
    return view


def bars(node, name, table):
    """Return a contract's newest bars. REST lacks the open one, so that is the bar which a new subscriber gets."""
    rows = [dict(zip(table["columns"], values, strict=True)) for values in table["data"]]
    view = {("chart", name): {"since_ns": rows[0]["timestamp"] if len(rows) == NEWEST else 0}}
    for row in rows:
        view["bar", name, row["timestamp"]] = row | {"period": "1m", "closed": True}
    if bar := node.applied.candles.current(name, 60):
        view["bar", name, bar.start_ns] = open_bar(bar)
    if bar := node.applied.candles.current(name, 86_400):
        view["daily bar", name] = open_bar(bar)
    return view


def open_bar(bar):
    prices = {field: Decimal(getattr(bar, field)) / 10_000 for field in BAR_PRICES}
    return prices | {"volume": bar.volume, "trades": bar.trades, "open_interest": bar.open_interest, "closed": False}
