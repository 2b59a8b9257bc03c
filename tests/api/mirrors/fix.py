"""A mirror of FIX: a drop copy, incremental books, full refreshes of the statistics, and the trading status."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal

import trio

from tests.api.fix.peer import Peer
from tests.api.mirrors.views import CONTRACTS, DEPTH, Mirror, levels

STATISTICS = {
    "2": "last_price", "4": "open", "5": "pre_close", "6": "pre_settlement", "7": "high", "8": "low", "B": "volume",
    "C": "open_interest",
}  # fmt: skip
STOPPED = ("suspended", "delisted", "expired", "pending")


def entries(message, first_tag):
    parts = re.split(f"\x01(?={first_tag}=)", message[0])[1:]
    return [{int(tag): value for tag, value in re.findall(r"(\d+)=([^\x01]*)", part)} for part in parts]


class FixMirror(Mirror):
    kinds = frozenset(("position", "order", "trade", "book", "tick", "status"))

    def __init__(self, desk):
        super().__init__(desk)
        self.peer = Peer(desk.node, self.user_id, desk.account, "mirror", "QAEXCHANGE-COPY")
        self.books = {}
        self.executions = set()

    async def send(self, kind, *fields, resent_as=None):
        now = datetime.fromtimestamp(self.peer.node.clock.wall_ns() // 10**9, UTC).strftime("%Y%m%d-%H:%M:%S")
        header = {52: now}
        if resent_as:
            header |= {34: resent_as, 43: "Y", 122: now}
        await self.peer.send(kind, *fields, header=header)

    async def listen(self):
        peer = self.peer
        while True:
            peer.node = await self.desk.cluster.leader()
            with suppress(OSError, trio.BrokenResourceError):
                await peer.connect()
                async with peer.stream:
                    await self.send("A", (98, 0), (108, 300), (554, peer.node.token(self.user_id)), (789, peer.next_in))
                    while message := await peer.read():
                        await self.take(message)
            await trio.sleep(0.05)

    async def subscribe(self):
        for name in CONTRACTS:
            for purpose, update_type, types in (("book", 1, "01"), ("day", 0, STATISTICS)):
                wanted = (267, len(types)), *((269, one) for one in types), (146, 1), (55, name)
                await self.send("V", (262, purpose + name), (263, 1), (264, DEPTH), (265, update_type), *wanted)
            await self.send("e", (324, name), (55, name), (263, 1))

    async def take(self, message):
        peer, kind = self.peer, message[35]
        assert kind not in "3BYj", message[0]
        if kind == "4":
            peer.next_in = max(peer.next_in, int(message[36]))
        elif kind not in "A5" or int(message[34]) == peer.next_in:
            peer.next_in = max(peer.next_in, int(message[34]) + 1)
        if kind == "A":
            if int(message.get(789, peer.next_out)) < peer.next_out:
                await self.send("4", (123, "Y"), (36, peer.next_out), resent_as=int(message[789]))
            await self.subscribe()
        elif kind == "1":
            await self.send("0", (112, message[112]))
        elif kind == "f":
            row = {"upper_limit": Decimal(message[332]), "lower_limit": Decimal(message[333])}
            row["status" if message[58] in STOPPED else "phase"] = message[58]
            self.rows["status", message[55]] = row
        elif kind == "W" and message[262].startswith("day"):
            found = {entry[269]: Decimal(entry.get(270) or entry[271]) for entry in entries(message, 269)}
            row = self.rows["tick", message[55]] = {field: found.get(code) for code, field in STATISTICS.items()}
            if not row["volume"]:
                del row["last_price"]
        elif kind in "WX":
            self.take_book(message)
        elif kind == "8" and message[1] == self.desk.account and message[17] not in self.executions:
            self.executions.add(message[17])
            self.take_report(message)

    def take_book(self, message):
        name, is_snapshot = message[55], message[35] == "W"
        if is_snapshot:
            self.books[name] = {"0": {}, "1": {}}
        book = self.books[name]
        for entry in entries(message, 269 if is_snapshot else 279):
            book[entry[269]][Decimal(entry[270])] = int(entry.get(271, 0))
        bids, asks = sorted(book["0"].items(), reverse=True), sorted(book["1"].items())
        self.rows["book", name] = {"bids": levels(bids), "asks": levels(asks)}

    def take_report(self, report):
        is_buy, is_alive = report[54] == "1", report[39] in "01"
        common = {"instrument_id": report[55], "direction": "BUY" if is_buy else "SELL"}
        order = common | {"alive": is_alive, "volume": int(report[38]), "filled_volume": int(report[14])}
        order["average_price"] = Decimal(report[6]) or None
        if is_alive:
            order["volume_left"] = int(report[151])
        if 44 in report:
            order["price"] = Decimal(report[44])
        self.rows["order", report[37]] = order
        if report[150] in "FH":
            lots, is_bust = int(report[32]), report[150] == "H"
            self.add_fill(report[55], is_buy, report[77] == "O", -lots if is_bust else lots)
            trade = {"price": Decimal(report[31]), "volume": lots, "commission": Decimal(report[12]), "busted": is_bust}
            self.rows["trade", report[37], report[527]] = common | trade
