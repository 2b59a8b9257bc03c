"""The requests. Each scene gets three new accounts and an empty book, and yields the responses with their names.

A response that the last release should reject has "rejected" in its name. Scenes wait for results, so the machine's
speed changes none. Those that read the day's statistics come first, because any changed trade would show there.
"""

import time
from copy import deepcopy

from tests.released.behaviour.clients import COPPER, TIMEOUT_S, Diff, Fix, WebSocket, terms
from tests.released.behaviour.compare import stable

DAY = "2026-11-17"
OTHERS = {"CFFEX.IF2612": 3_800, "DCE.m2701": 3_000, "CZCE.TA701": 5_200, "INE.sc2701": 520}
CONDITIONALS = "/api/order/conditional/list?account_id={}"
ORDERS = {
    "resting": terms("BUY", 2, 69_000, client_order_id="first"),
    "repeated": terms("BUY", 2, 69_000, client_order_id="first"),
    "key reused, rejected": terms("BUY", 3, 69_000, client_order_id="first"),
    "two levels": terms("BUY", 3, 70_020),
    "IOC": terms("BUY", 5, 70_020, time_condition="IOC"),
    "fill or kill": terms("BUY", 5, 70_030, time_condition="IOC", volume_condition="ALL"),
    "minimum volume": terms("BUY", 5, 70_030, time_condition="IOC", volume_condition="MIN", min_volume=2),
    "market": terms(price_type="MARKET", time_condition="IOC"),
    "best": terms(price_type="BEST"),
    "five levels": terms(volume=3, price_type="FIVELEVEL", time_condition="IOC"),
    "GTC": terms(price=68_000, time_condition="GTC"),
    "GTD": terms(price=68_000, time_condition="GTD", gtd_day="2026-12-01"),
    "GFS": terms(price=68_000, time_condition="GFS"),
    "post only": terms(price=69_500, post_only=True),
    "post only that crosses": terms(price=71_000, post_only=True),
    "close today": terms("SELL", 2, 69_900, "CLOSETODAY"),
    "self-trade": terms("SELL", 1, 69_500),
    "self-trade cancels the maker": terms("SELL", 1, 69_500, self_trade="cancel_maker"),
    "no such lots, rejected": terms("BUY", 1, 69_000, "CLOSE"),
    "off the tick, rejected": terms(price=69_001),
    "beyond the limit, rejected": terms(price=90_000),
    "too large, rejected": terms("BUY", 501, 69_000),
    "no funds, rejected": terms("BUY", 500, 69_000),
    "no volume, rejected": terms("BUY", 0, 69_000),
    "no price, rejected": terms(),
    "unknown instrument, rejected": terms(price=69_000, instrument_id="SHFE.xx2701"),
    "unknown direction, rejected": terms("UP", 1, 69_000),
}


def trade(buyer, seller, lots, price, **more):
    seller.order("SELL", lots, price, **more)
    response = buyer.order("BUY", lots, price, **more)
    assert response["success"], response
    return response


def quote(maker):
    orders = [terms("BUY", 2, 69_990), *(terms("SELL", 2, price) for price in range(70_010, 70_090, 10))]
    return maker.post("/api/order/batch", orders=orders)


def holdings(user):
    yield "account", user.get("/api/account/{}")
    for name in ("position", "order", "trades"):
        yield f"{name} list", user.get(f"/api/{name}/account/{{}}")
    yield "conditional list", user.get(CONDITIONALS)


def wait(condition, seconds=TIMEOUT_S):
    deadline = time.monotonic() + seconds
    while not (met := condition()) and time.monotonic() < deadline:
        time.sleep(0.1)
    return met


def by_id(response, field="instruments"):
    """Key a list by instrument id, so that a declared difference can name its contract. `order` keeps the sequence."""
    rows = response["data"][field]
    keyed = {field: {one["instrument_id"]: one for one in rows}, "order": [one["instrument_id"] for one in rows]}
    return response | {"data": response["data"] | keyed}


def market_data(ada, bob, cy):
    quote(bob)
    ada.order("BUY", 3, 70_020)
    for name in ("instrument", "orderbook", "tick", "trades"):
        yield name, ada.get(f"/api/market/{name}/{COPPER}")
    yield "instruments", by_id(ada.get("/api/market/instruments"))
    yield "session state", ada.get("/api/market/session")
    yield "daily bars", ada.get(f"/api/market/kline/{COPPER}?period=1d")
    socket, channels = WebSocket(ada), ["orderbook", "tick", "last_price", "trades"]
    yield "ws subscribe", socket.ask("subscribe", channels=channels, instruments=[COPPER])
    yield "ws snapshots", [socket.take(kind) for kind in channels[:3]]
    cy.order("BUY", 2, 70_030)
    yield "ws updates", [socket.take(kind) for kind in ("orderbook_delta", *channels[1:])]
    fix = Fix(ada, "QUOTES")
    yield "FIX securities", fix.ask("x", "320=a 559=4")
    yield "FIX status", fix.ask("e", f"324=a 55={COPPER} 263=0")
    yield "FIX book", fix.ask("V", f"262=a 263=0 264=5 267=3 269=0 269=1 269=B 146=1 55={COPPER}")
    diff = Diff(ada)
    diff.send("subscribe_quote", ins_list=COPPER)
    yield "DIFF quote", diff.until(lambda: diff.data.get("quotes", {}).get(COPPER))


def funds(ada, bob, cy):
    for name in ("deposit", "repeated deposit"):
        yield name, ada.post("/api/account/deposit", amount=1_000.25, request_id="once")
    yield "withdrawal", ada.post("/api/account/withdraw", amount=500)
    yield "overdraft, rejected", ada.post("/api/account/withdraw", amount=10**9)
    yield "negative deposit, rejected", ada.post("/api/account/deposit", amount=-1)
    yield "transfer", ada.post("/api/account/transfer", bank_id="icbc", amount=-200)
    yield "another's account, rejected", bob.get(f"/api/account/{ada.account}")
    yield "administration, rejected", bob.get("/admin/users")
    for name in ("banks", "transfers", "transactions"):
        yield name, ada.get(f"/api/account/{{}}/{name}")
    yield from holdings(ada)


def settlement(ada, bob, cy):
    admin, prices = ada.exchange.admin, {COPPER: 70_000, **OTHERS}
    for name, price in prices.items():
        yield f"open {name}", trade(ada, bob, 3, price, instrument_id=name)
        cy.order("BUY", 2, price + 10, instrument_id=name, time_condition="GTC")
        yield f"close {name}", ada.order("SELL", 1, price - 10, "CLOSETODAY", instrument_id=name)
    trade(bob, ada, 1, 70_020)  # so that she holds both sides
    ada.order("BUY", 1, 69_000)
    ada.order("SELL", 1, 71_000, time_condition="GTC")
    ada.post("/api/account/withdraw", amount=1_000)
    for name in ("margin", "qifi"):
        yield name, ada.get(f"/api/account/{{}}/{name}")
    yield "commission", by_id(ada.get("/api/account/{}/commission"), "rates")
    yield "settle", admin.send("POST", "/admin/settlement/execute", trading_day=DAY)
    yield "statement", ada.get(f"/api/account/{{}}/statement/{DAY}")
    yield "statement text", ada.get(f"/api/account/{{}}/statement/{DAY}/text")
    diff = Diff(ada)
    diff.send("qry_settlement_info", trading_day=int(DAY.replace("-", "")))
    yield "DIFF statement", diff.until(lambda: diff.data.get("qry_settlement_info"))
    yield "today's lots, rejected", ada.order("SELL", 1, 70_010, "CLOSETODAY")
    for name, price in prices.items():
        yield f"close yesterday's {name}", ada.order("SELL", 1, price, "CLOSE", instrument_id=name)
    yield "lots", ada.get("/api/position/account/{}/lots")
    yield from holdings(ada)


def rest_orders(ada, bob, cy):
    yield "batch", quote(bob)
    yield "dry run", ada.post("/api/order/submit?dry_run=true", **terms(price=70_000))
    for name, order in ORDERS.items():
        yield name, ada.post("/api/order/submit", **order)
    yield "by client id", (first := ada.get("/api/order/by-client-id/{}/first"))
    order_id = first["data"]["order_id"]
    for name, change in (("reduce", {"volume": 1}), ("move", {"price": 69_100}), ("move, rejected", {"price": 1})):
        yield name, ada.send("PUT", f"/api/order/modify/{order_id}", account_id=ada.account, **change)
    yield "another's cancel, rejected", bob.post("/api/order/cancel", order_id=order_id)
    for name, key in (("cancel", "c"), ("repeated cancel", "c"), ("second cancel, rejected", "d")):
        yield name, ada.post("/api/order/cancel", order_id=order_id, request_id=key)
    yield "cancel all", ada.post("/api/order/cancel-all")
    trade(bob, cy, 1, 70_000)
    bob.order("SELL", 1, 69_950)
    yield "median price", ada.order("BUY", 1, 70_050)
    yield from holdings(ada)


def ws_orders(ada, bob, cy):
    quote(bob)
    socket, own = WebSocket(ada), {"account_id": ada.account}
    for name, order in ORDERS.items():
        yield name, socket.ask("submit_order", **own, **order)
    first = own | {"order_id": socket.pushed["order_response"][0]["data"]["order_id"]}
    yield "modify", socket.ask("modify_order", **first, price=69_100, volume=3)
    yield "cancel", socket.ask("cancel_order", **first)
    yield "second cancel, rejected", socket.ask("cancel_order", **first)
    yield "cancel all", socket.ask("cancel_all", **own)
    yield "order", socket.ask("query_order", **first)
    for name in ("account", "position", "orders", "trades"):
        yield name, socket.ask(f"query_{name}", **own)
    ada.post("/api/account/withdraw", amount=1)  # marks the end of the events
    accounts = []
    while not (update := socket.take("account_update"))["withdraw"]:
        accounts.append(update)
    yield "events", {"accounts": accounts, "orders": socket.pushed["order_status"], "trades": socket.pushed["trade"]}


def diff_orders(ada, bob, cy):
    quote(bob)
    diff, copper = Diff(ada), {"exchange_id": "SHFE", "instrument_id": "cu2701"}
    plain = copper | {"direction": "BUY", "offset": "OPEN", "volume": 3, "limit_price": 70_020}
    for name, change in {
        "resting": {"limit_price": 69_000},
        "filled": {},
        "FOK": {"time_condition": "IOC", "volume_condition": "ALL"},
        "IOC": {"time_condition": "IOC"},
        **{kind: {"price_type": kind, "time_condition": "IOC"} for kind in ("ANY", "BEST", "FIVELEVEL")},
        "close": {"direction": "SELL", "offset": "CLOSETODAY", "limit_price": 69_990},
        "no_lots": {"offset": "CLOSE"},
        "off_the_tick": {"limit_price": 69_001},
        "hedge": {"hedge_flag": "HEDGE"},
    }.items():
        diff.send("insert_order", order_id=name, **plain | change)
        yield name, diff.until(lambda name=name: diff.own.get("orders", {}).get(name))
    diff.send("insert_order", order_id="filled", **plain)  # a repeat
    diff.send("cancel_order", order_id="resting")
    diff.until(lambda: diff.own["orders"]["resting"]["status"] == "FINISHED")
    diff.send("req_transfer", bank_id="icbc", amount=100)
    diff.until(lambda: diff.own.get("transfers"))
    condition = copper | {"contingent_type": "price", "contingent_price": 69_000, "price_relation": "LE"}
    order = plain | {"direction": "SELL", "offset": "CLOSE", "limit_price": 68_900}
    diff.send("insert_condition_order", order_id="stop", condition_list=[condition], order_list=[order])
    yield "stop", diff.until(lambda: diff.data.get("rtn_condition_orders"))
    yield "next login", Diff(ada).tables()
    yield from holdings(ada)


def fix_orders(ada, bob, cy):
    quote(bob)
    fix, buy = Fix(ada, "MAIN"), f"55={COPPER} 54=1"
    yield "logon", fix.logon
    for name, fields in {
        "resting": "11=a 38=2 40=2 44=69000",
        "repeated": "11=a 38=2 40=2 44=69000",
        "id reused": "11=a 38=3 40=2 44=69000",
        "two levels": "11=b 38=3 40=2 44=70020",
        "FOK": "11=c 38=3 40=2 44=70020 59=4",
        "IOC": "11=d 38=3 40=2 44=70020 59=3",
        "market": "11=e 38=1 40=1 59=3",
        "best": "11=f 38=1 40=K",
        "GTD": "11=g 38=1 40=2 44=68000 59=6 432=20261201",
        "post only": "11=h 38=1 40=2 44=71000 18=6",
        "off the tick": "11=i 38=1 40=2 44=69001",
        "currency": "11=j 38=1 40=2 44=69000 15=USD",
        "stop": "11=k 38=1 40=3 99=71000",
        "no type": "11=l 38=1",
    }.items():
        yield name, fix.ask("D", f"{buy} {fields}")
    yield "close", fix.ask("D", f"11=m 55={COPPER} 54=2 38=1 40=2 44=69990 77=C 9077=T")
    yield "replace", fix.ask("G", f"11=n 41=a {buy} 38=3 40=2 44=69100")
    yield "status", fix.ask("H", f"11=n {buy}")
    yield "mass status", fix.ask("AF", "584=a 585=7")
    yield "cancel", fix.ask("F", f"11=o 41=n {buy}")
    yield "second cancel", fix.ask("F", f"11=p 41=n {buy}")
    yield "mass cancel", fix.ask("q", "11=q 530=7")
    yield "positions", fix.ask("AN", f"710=a 724=0 1={ada.account} 581=1 715=20261118")
    yield from holdings(ada)


def fix_two_sessions(ada, bob, cy):
    for name, price in (("ONE", 69_000), ("TWO", 68_000)):
        yield name, Fix(ada, name).ask("D", f"11=1 55={COPPER} 54=1 38=1 40=2 44={price}")
    yield "possible resend", Fix(ada, "THREE").ask("D", f"97=Y 11=1 55={COPPER} 54=1 38=1 40=2 44=69000")
    yield from holdings(ada)


def fix_standby(ada, bob, cy):
    main, order = Fix(ada, "MAIN"), f"55={COPPER} 54=1 38=1 40=2 44=69000"
    yield "first", main.ask("D", f"11=a {order}")
    ada.order("BUY", 1, 69_000, client_order_id="b")
    main.socket.close()
    standby = Fix(ada, "STANDBY")
    yield "repeat", standby.ask("D", f"11=a {order}")
    yield "repeat of a REST order", standby.ask("D", f"11=b {order}")


def stop(user, lots, trigger, **more):
    condition = {"condition_type": "STOP_LOSS", "trigger_price": trigger, "trigger_condition": "LE"}
    order = terms("SELL", lots, offset="CLOSEANY", order_type="MARKET")
    return user.post("/api/order/conditional", **order | condition | more)


def path_of(placed):
    return f"/api/order/conditional/{placed['data']['conditional_order_id']}"


def has_no_pending(user):
    return not user.get(CONDITIONALS + "&status=PENDING")["data"]["total"]


def fall(price, buyer, seller):
    buyer.order("BUY", 20, price)
    seller.order("SELL", 1, price)


def stops(ada, bob, cy):
    trade(ada, bob, 4, 70_000)
    yield "place", (placed := stop(ada, 2, 69_000, client_order_id="s"))
    yield "repeated", stop(ada, 2, 69_000, client_order_id="s")
    yield "move", ada.send("PUT", path_of(placed), trigger_price=69_500)
    yield "stop limit", stop(ada, 1, 69_450, order_type="LIMIT", limit_price=69_300)
    yield "entry", stop(ada, 1, 69_400, offset="OPEN", condition_type="PRICE_TOUCH")
    yield "cancel", ada.send("DELETE", path_of(stop(ada, 1, 68_000)))
    yield "no volume, rejected", stop(ada, 0, 68_000)
    fall(69_400, cy, bob)
    yield from holdings(ada)


def brackets(ada, bob, cy):
    bob.order("SELL", 3, 70_000)
    yield "place", ada.post("/api/order/bracket", **terms("BUY", 2, 70_000), stop_loss=69_500, take_profit=70_500)
    yield "wrong side, rejected", ada.post("/api/order/bracket", **terms("BUY", 1, 70_000), stop_loss=70_500)
    ada.order("BUY", 1, 70_000)
    fall(69_400, cy, bob)
    yield "attach", ada.post("/api/order/bracket/attach", instrument_id=COPPER, side="LONG", take_profit=70_200)
    cy.order("BUY", 5, 70_200)
    bob.order("SELL", 1, 70_200)
    yield from holdings(ada)


def stop_in_parts(ada, bob, cy):
    trade(ada, bob, 5, 70_000)
    stop(ada, 5, 69_500)
    cy.order("BUY", 2, 69_500)
    bob.order("SELL", 1, 69_500)
    cy.order("BUY", 20, 69_400)
    assert wait(lambda: has_no_pending(ada))
    yield "position", ada.get("/api/position/account/{}")
    yield "stop", [(one["status"], one["volume"]) for one in ada.get(CONDITIONALS)["data"]["orders"]]


def stop_moved_after_its_trigger(ada, bob, cy):
    trade(ada, bob, 2, 70_000)
    placed = stop(ada, 1, 69_500, close_all=True)
    trade(cy, bob, 1, 69_500)
    ada.send("PUT", path_of(placed), trigger_price=69_000)
    trade(ada, bob, 5, 69_600)
    fall(69_000, cy, bob)
    yield "position", ada.get("/api/position/account/{}")


def stop_and_later_lots(ada, bob, cy):
    trade(ada, bob, 2, 70_000)
    stop(ada, 2, 69_500)
    ada.order("SELL", 2, 72_000, "CLOSETODAY")
    fall(69_400, cy, bob)
    trade(cy, bob, 1, 71_000)
    cy.order("BUY", 20, 70_900)
    trade(ada, bob, 2, 71_000)
    wait(lambda: has_no_pending(ada), 5)  # it may rightly stay pending
    yield "position", ada.get("/api/position/account/{}")


def stop_by_client_id(ada, bob, cy):
    trade(ada, bob, 1, 70_000)
    stop(ada, 1, 69_000, client_order_id="s")
    found = ada.get("/api/order/by-client-id/{}/s")
    yield "pending", {"status": found["status"]}


def cancel_all_in_a_product(ada, bob, cy):
    for name in (COPPER, "SHFE.cu2702"):
        lowest = ada.get(f"/api/market/instrument/{name}")["data"]["lower_limit"]
        yield f"order in {name}", ada.order("BUY", 1, lowest, instrument_id=name)
    yield "cancel", ada.post("/api/order/cancel-all", instrument_id="cu")


def zero_in_a_fee(ada, bob, cy):
    admin, name = ada.exchange.admin, "INE.sc2701"
    yield "both parts", admin.send("PUT", f"/admin/instrument/{name}", open_rate=0.0001, open_amount=3)
    yield "zero", admin.send("PUT", f"/admin/instrument/{name}", open_amount=0)
    yield "terms", ada.get(f"/api/market/instrument/{name}")


def recorder(ada, bob, cy):
    """List all instruments, and subscribe to them in each protocol. Yield the errors, or what did not arrive."""
    names = by_id(ada.get("/api/market/instruments"))["data"]["order"]

    def missing(arrived):
        return sorted(set(names).difference(arrived))

    for channels in (["tick"], ["tick", "orderbook", "trades"]):
        socket = WebSocket(ada)
        reply = socket.ask("subscribe", channels=channels, instruments=names)
        ticks = (socket.take("tick")["instrument_id"] for _ in names)
        yield " ".join(["ws", *channels]), missing(ticks) if reply.get("success") else [reply]
    symbols = " ".join(f"55={name}" for name in names)
    books = Fix(ada, "RECORDER").ask("V", f"262=a 263=1 264=5 265=0 267=2 269=0 269=1 146={len(names)} {symbols}")
    yield "FIX", [one for one in books if one["35"] != ["W"]] or missing(one["55"][0] for one in books)
    diff = Diff(ada)

    def errors():
        return [one for one in diff.data.get("notify", {}).values() if one["level"] != "INFO"]

    diff.send("subscribe_quote", ins_list=",".join(names))
    diff.until(lambda: errors() or not missing(diff.data.get("quotes", {})))
    yield "DIFF", errors()


def product_codes(ada, bob, cy):
    yield "main contracts", by_id(ada.get("/api/market/instruments?main=true"))["data"]["order"]
    diff = Diff(ada)
    diff.send("ins_query", query_id="all", query="{multi_symbol_info(class: [FUTURE]) {... on basic {instrument_id}}}")
    futures = diff.until(lambda: diff.data.get("symbols"))["all"]["result"]["multi_symbol_info"]
    yield "TqSdk's futures", {one["instrument_id"]: True for one in futures}
    own = {"instrument_id": "DCE.i2702", "pre_settlement": 800, "volume_multiple": 10, "price_tick": 1}
    yield "own contract", ada.exchange.admin.send("POST", "/admin/instrument/create", **own)
    for name, price in (("DCE.i2702", 800), ("i", None), ("rb", None)):
        price = price or ada.get(f"/api/market/instrument/{name}")["data"]["pre_settlement"]
        yield f"trade {name}", trade(ada, bob, 1, price, instrument_id=name)
    yield from holdings(ada)


SCENES = (
    *(market_data, funds, settlement, rest_orders, ws_orders, diff_orders, fix_orders, fix_two_sessions, fix_standby),
    *(stops, brackets, stop_in_parts, stop_moved_after_its_trigger, stop_and_later_lots),
    *(stop_by_client_id, cancel_all_in_a_product, zero_in_a_fee),
    *(product_codes, recorder),  # last, because the recorder's sockets stay open
)


def play(exchange, scenes=SCENES):
    """Return the responses by scene and name."""
    responses, others = {}, [exchange.register("bob"), exchange.register("cy")]
    for scene in scenes:
        traders = [exchange.register(scene.__name__), *others]
        for trader in traders:
            trader.open_account(scene.__name__)
        trade(*others, 1, 70_000)
        responses[scene.__name__] = stable({name: deepcopy(response) for name, response in scene(*traders)})
        for pending in traders[0].get(CONDITIONALS + "&status=PENDING")["data"]["orders"]:
            traders[0].send("DELETE", path_of({"data": pending}))
        for trader in traders:
            trader.post("/api/order/cancel-all")
    return responses
