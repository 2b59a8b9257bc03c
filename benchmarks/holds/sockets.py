"""The requests of `/ws` and DIFF, and the FIX Logon, by a user with a thousand orders."""

from __future__ import annotations

import json
import re
import time
from contextlib import suppress
from socket import create_connection
from typing import Any, Final

from websockets.exceptions import ConnectionClosed
from websockets.sync.client import ClientConnection, connect

from api.fix.messages import timestamp
from api.ws.requests import CHANNELS
from benchmarks.holds.driver import Driver, require
from benchmarks.holds.exchange import COPPER, HELD, PASSWORD
from chaos.workload.fix_initiator import encode

WAIT_S: Final = 60.0
NEW_PASSWORD: Final = "another password"
FAILURE: Final = re.compile(r'"level":"(WARNING|ERROR)","code":[1-9]')  # in a notification of DIFF
STAFF_CHANNELS: Final = ("orders", "risk")
BID: Final = {"direction": "BUY", "offset": "OPEN", "volume": 1}


def _connect(driver: Driver, path: str) -> ClientConnection:
    url = driver.config.nodes[0].api_url.replace("http", "ws")
    return connect(url + path, max_size=None, max_queue=None, proxy=None)


def use_ws(driver: Driver) -> None:
    account = {"account_id": driver.ids["account_id"]}
    own_channels = [channel for channel in CHANNELS if channel not in STAFF_CHANNELS]
    with _connect(driver, "/ws") as socket:
        _ask(driver, socket, "auth", token=driver.tokens["trader"], resume_from=0)
        _ask(driver, socket, "subscribe", channels=own_channels, instruments=HELD)
        placed = _ask(driver, socket, "submit_order", **account, **BID, instrument_id=COPPER, price=69_000)
        order = account | {"order_id": placed["data"]["order_id"]}
        _ask(driver, socket, "modify_order", **order, price=69_010)
        _ask(driver, socket, "query_order", **order)
        _ask(driver, socket, "cancel_order", **order)
        _ask(driver, socket, "query_account", **account)
        _ask(driver, socket, "query_position", **account)
        _ask(driver, socket, "query_orders", **account, page_size=200)
        _ask(driver, socket, "query_trades", **account, page_size=200)
        _ask(driver, socket, "packed_orders", rows=[["O", account["account_id"], COPPER, "BUY", "OPEN", 1, 69_000]])
        _ask(driver, socket, "cancel_all", **account, instrument_id=COPPER)
        _ask(driver, socket, "unsubscribe", channels=own_channels)
        _ask(driver, socket, "ping")
    with _connect(driver, "/ws") as socket:
        _ask(driver, socket, "auth", token=driver.tokens["admin"])
        _ask(driver, socket, "subscribe", channels=STAFF_CHANNELS)


def _ask(driver: Driver, socket: ClientConnection, kind: str, **fields: Any) -> Any:
    with driver.step(f"/ws {kind}"):
        socket.send(json.dumps({"type": kind, "id": 1, **fields}))
        reply = None
        while reply is None:
            frame = json.loads(socket.recv(WAIT_S))
            messages = frame if isinstance(frame, list) else [frame]
            reply = next((message for message in messages if message.get("id") == 1), None)
    require(reply.get("success", True), f"/ws {kind} failed: {reply}")
    return reply


def log_on_to_fix(driver: Driver) -> None:
    host, _, port = (driver.config.nodes[0].fix or "").rpartition(":")
    header = (35, "A"), (49, "DESK1"), (56, "QAEXCHANGE"), (34, 1), (52, timestamp(time.time_ns()))
    with driver.step("FIX Logon"), create_connection((host, int(port)), WAIT_S) as socket:
        socket.sendall(encode((*header, (98, 0), (108, 30), (141, "Y"), (554, driver.tokens["trader"]))))
        reply = socket.recv(4_096)
    require(b"\x0135=A\x01" in reply, f"the FIX Logon failed: {reply!r}")


def use_diff(driver: Driver) -> None:
    exchange_id, _, code = COPPER.partition(".")
    copper = {"exchange_id": exchange_id, "instrument_id": code}
    order = copper | BID | {"limit_price": 69_000}
    condition = copper | {"contingent_type": "price", "contingent_price": 75_000, "price_relation": "GE"}
    conditional = {"order_id": "stop1", "condition_list": [condition], "order_list": [order]}
    chart = {"chart_id": "chart1", "ins_list": COPPER, "duration": 60 * 10**9, "view_width": 2_000}
    day = driver.ids["trading_day"].replace("-", "")
    query = "{ multi_symbol_info { ... on basic { instrument_id } } }"
    with _connect(driver, "/ws/diff") as socket:
        _tell(driver, socket, "req_login", '"accounts"', user_name="trader", password=PASSWORD)
        _tell(driver, socket, "subscribe_quote", '"last_price"', ins_list=",".join(HELD))
        _tell(driver, socket, "set_chart", '"klines"', **chart)
        _tell(driver, socket, "ins_query", '"multi_symbol_info"', query_id="q", query=query)
        _tell(driver, socket, "pre_insert_order", '"pre1"', order_id="pre1", **order)
        _tell(driver, socket, "insert_order", '"ALIVE"', order_id="order1", **order)
        _tell(driver, socket, "cancel_order", '"FINISHED"', order_id="order1")
        _tell(driver, socket, "insert_condition_order", '"stop1"', **conditional, time_condition_type="GTC")
        _tell(driver, socket, "qry_condition_order", '"stop1"')
        _tell(driver, socket, "cancel_condition_order", '"stop1"', order_id="stop1")
        _tell(driver, socket, "req_transfer", '"transfers"', bank_id="icbc", amount=1_000)
        _tell(driver, socket, "qry_settlement_info", day, trading_day=day)
        with driver.step("DIFF change_password"), suppress(ConnectionClosed):  # the new password revokes the login
            socket.send(json.dumps({"aid": "change_password", "old_password": PASSWORD, "new_password": NEW_PASSWORD}))
            while True:
                socket.recv(WAIT_S)
    driver.log_in("trader", NEW_PASSWORD)


def _tell(driver: Driver, socket: ClientConnection, aid: str, expected: str, **fields: Any) -> None:
    """Send a DIFF request, and wait for a patch that contains `expected`."""
    with driver.step(f"DIFF {aid}"):
        socket.send(json.dumps({"aid": aid, **fields}))
        patch = ""
        while expected not in patch:
            socket.send('{"aid": "peek_message"}')
            patch = str(socket.recv(WAIT_S))
            require(not FAILURE.search(patch), f"DIFF {aid} failed: {patch[-500:]}")
