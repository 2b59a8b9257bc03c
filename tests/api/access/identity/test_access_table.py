"""Every kind of caller sends every request of every protocol, and is denied exactly where the manual says so.

docs/roles.md says who may do each action, and access_table.txt lists each action's requests. A route or message type
without a line there fails the test. Every denial must also reach the audit trail.
"""

import re
import shutil
from pathlib import Path
from typing import NamedTuple, get_args

import pytest
from websockets.trio.client import connect

from api import rest
from api.access.audit.trail import AuditTrail
from api.access.identity.permissions import ROLE_NAMES
from api.base.settings import Bank
from api.ctp.front.trader import TraderSession
from api.ctp.interface.abi import abi_of
from api.diff.session import Session as DiffSession
from api.fix.order_entry import ORDER_TYPES
from api.fix.session import Session as FixSession
from api.socket_backend.fix.streams import Scope
from api.socket_backend.requests import AnyRow
from api.ws.requests import CHANNELS, AnyRequest
from chaos.workload.fix_initiator import now
from node.exchange.commands import SetRoles
from tests.api.ctp.desk import open_desk
from tests.api.diff.client import Client as DiffClient
from tests.api.diff.market import newest_exchange
from tests.api.diff.test_accounts import conditional as diff_conditional
from tests.api.exchange import COPPER, PASSWORD, client, conditional, order
from tests.api.fix.peer import Peer
from tests.api.sockets import Trader
from tests.api.ws.test_records import message_of

DENIED = 9006
CTP_DENIED = 9
PUBLIC = "Needs no login"
NODES = "Only for nodes"
STOP_ID = "ctp:1:1:231016:1:9999:"  # CTP shows only the conditional orders that it has placed
BANKS = (Bank(id="1", name="bank"),)
ROLES = {name: role for role, name in ROLE_NAMES.items()}
KINDS = [  # a role, and the scope of the caller's key if it uses one
    *((role, "") for role in ROLES),
    *(("Trader", scope) for scope in ("read", "trade", "withdraw")),
    ("ReadOnly", "trade"),
    ("Admin", "read"),
    ("Admin", "withdraw"),
    ("Admin", "manage"),
    ("RiskManager", "manage"),
]


def read_manual():
    """Return the cells of the manual's table, by action and column."""
    lines = (Path(__file__).parents[4] / "docs/roles.md").read_text(encoding="utf-8").splitlines()
    head, *rows = ([cell.strip(" `") for cell in line.split("|")[1:-1]] for line in lines if line.startswith("| "))
    return {row[0]: dict(zip(head, row, strict=True)) for row in rows}


def read_table():
    """Return each request's action, by protocol and request."""
    table = {}
    action = ""
    for line in Path(__file__).with_name("access_table.txt").read_text(encoding="utf-8").splitlines()[1:]:
        if line.startswith("["):
            action = line.strip("[]")
        elif line:
            protocol, _, request = line.partition(" ")
            table.setdefault(protocol, {})[request] = action
    return table


MANUAL = read_manual()
TABLE = read_table()


class Caller(NamedTuple):
    name: str
    role: str
    scope: str
    user_id: str
    account_id: str
    key: str
    token: str  # the key, or else an access token

    def may(self, action):
        row = MANUAL[action]
        return bool(row[self.role]) and (not self.scope or row["key scope"] in ("read", self.scope))


async def add_callers(node):
    """Create one user of each kind, with an account and a pending conditional order."""
    callers = []
    for role, scope in KINDS:
        name = f"{role[:6]}{scope}"
        user_id, account_id = await node.add_trader(name)
        key = ""
        async with client(node, user_id) as http:
            stop = await http.post("/api/order/conditional", json=conditional(account_id, client_order_id=STOP_ID))
            assert stop.status_code == 200, stop.text
        await node.apply(SetRoles(user_id, int(ROLES[role])))
        if scope:
            async with client(node, user_id) as http:
                key = (await http.post("/api/auth/keys", json={"name": "k", "scopes": [scope]})).json()["data"]["key"]
        callers.append(Caller(name, role, scope, user_id, account_id, key, key or node.token(user_id)))
    return callers


class Answers:
    """Collects the answers that differ from the manual, and the denials that the audit trail misses."""

    def __init__(self):
        self.wrong = []
        self.audited = []

    def check(self, protocol, caller, request, is_denied):
        if is_denied == caller.may(TABLE[protocol][request]):
            self.wrong.append(f"{caller.name}: {request} is {'denied' if is_denied else 'allowed'}")
        elif is_denied != (caller.user_id in self.audited):
            self.wrong.append(f"{caller.name}: {request} is audited wrongly")
        self.audited.clear()


@pytest.fixture
def answers(monkeypatch):
    found = Answers()
    monkeypatch.setattr(AuditTrail, "refused", lambda _, user_id, *rest: found.audited.append(user_id))
    return found


@pytest.fixture
async def node(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.api.exchange.FIX", True)
    async with newest_exchange(tmp_path, banks=BANKS) as cluster:
        yield await cluster.leader()


def instances_of(kind, monkeypatch):
    """Return a list that collects the server's sessions, which know the message types that they handle."""
    instances = []
    create = kind.__init__

    def collect(self, *args, **kwargs):
        create(self, *args, **kwargs)
        instances.append(self)

    monkeypatch.setattr(kind, "__init__", collect)
    return instances


def types_in(protocol):
    return {request.split()[0] for request in TABLE[protocol]}


def tags_of(union):
    return {kind.__struct_config__.tag for kind in get_args(union)}


def test_every_route_and_websocket_message_has_a_row():
    assert set(TABLE["REST"]) == {f"{route.method} {route.path}" for route in rest.ROUTES}
    assert set(TABLE["REST"].values()) == {*MANUAL, PUBLIC, NODES}
    assert types_in("/ws") == tags_of(AnyRequest)
    assert {f"subscribe {channel}" for channel in CHANNELS} <= set(TABLE["/ws"])
    assert {f"packed_orders {tag}" for tag in tags_of(AnyRow)} <= set(TABLE["/ws"])


# These routes reject a key only after they have read the body.
BODIES = {
    "POST /api/account/open": {"account_name": "more"},
    "POST /api/auth/password": {"old_password": PASSWORD, "new_password": "another horse"},
    "POST /api/auth/keys": {"name": "more"},
    "POST /api/auth/second-factor": {"password": PASSWORD},
    "POST /api/auth/second-factor/confirm": {"setup": "x", "code": "123456"},
    "POST /api/auth/second-factor/end": {"password": PASSWORD},
    "PUT /api/auth/email": {"password": PASSWORD, "email": "ada@example.com"},
}


@pytest.mark.integration
async def test_rest(node, answers):
    callers = await add_callers(node)
    async with client(node) as http:
        http.event_hooks = {}

        async def status(request, token="", *, is_dry=False):
            """A dry request has an invalid query, which the node reports after it has checked the permission."""
            method, path = re.sub("[<>]", "", request).split()
            headers = {"Authorization": f"Bearer {token}"} if token else {}
            query = {"big_integers": "neither"} if is_dry else {}
            reply = await http.request(method, path, params=query, headers=headers, json=BODIES.get(request))
            return reply.status_code

        about_node = {f"{route.method} {route.path}" for route in rest.ROUTES if route.access.name == "NODE"}
        for request, action in TABLE["REST"].items():
            can_be_dry = request not in about_node  # those routes read their query first
            if action == PUBLIC:
                assert await status(request, is_dry=can_be_dry) not in (401, 403), request
                continue
            assert await status(request) == 401, request
            for caller in callers:
                if action == NODES:
                    assert await status(request, caller.token) == 401, request
                    continue
                found = await status(request, caller.token, is_dry=can_be_dry and caller.may(action))
                assert found in (200, 400, 403, 404), (caller.name, request)
                answers.check("REST", caller, request, found == 403)
    assert not answers.wrong, "\n".join(answers.wrong)


def websocket_message(request, caller):
    kind, _, variant = request.partition(" ")
    account_id = caller.account_id
    about_order = {"account_id": account_id, "order_id": "O0000009999"}
    rows = {"O": [COPPER, "BUY", "OPEN", 1, 70_000], "C": [9999], "M": [9999, 70_000]}
    if kind == "packed_orders":
        return {"type": kind, "id": 1, "rows": [[variant, account_id, *rows[variant]]]}
    if kind == "packed_records":
        return message_of(account_id, {"O": (0, 1, 700_000_000), "C": (1, 0, 9999)}[variant])
    fields = {
        "auth": {"token": caller.token},
        "ping": {},
        "subscribe": {"channels": [variant], "instruments": [COPPER]},
        "unsubscribe": {"channels": ["tick"]},
        "submit_order": order(account_id),
        "cancel_order": about_order,
        "modify_order": about_order | {"volume": 2},
        "query_order": about_order,
    }
    return {"type": kind} | fields.get(kind, {"account_id": account_id})


async def websocket_replies(socket, request, caller):
    await socket.send(websocket_message(request, caller))
    await socket.send({"type": "ping", "id": "last"})
    received = ""
    while '"id":"last"' not in received:
        received += await socket.connection.recv(decode=True)
    return received


@pytest.mark.integration
async def test_websocket(node, answers):
    for caller in await add_callers(node):
        async with Trader.connect(node, caller.user_id, token=caller.token) as socket:
            for request in TABLE["/ws"]:
                received = await websocket_replies(socket, request, caller)
                assert "BAD_REQUEST" not in received, request
                answers.check("/ws", caller, request, f'"code":{DENIED}' in received)
    assert not answers.wrong, "\n".join(answers.wrong)


@pytest.mark.integration
async def test_the_public_socket_serves_only_its_rows(tmp_path):
    served = set()
    async with newest_exchange(tmp_path, public_market_data=True) as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("ada")
        caller = Caller("ada", "Trader", "", user_id, account_id, "", node.token(user_id))
        async with connect(f"{node.ws_url}/public", proxy=None) as connection:
            for request in TABLE["/ws"]:
                if '"success":false' not in await websocket_replies(Trader(connection), request, caller):
                    served.add(request)
    assert dict.fromkeys(served, PUBLIC) == TABLE["/ws/public"]


def diff_fields(aid, caller):
    new_order = {"order_id": "o", "exchange_id": "SHFE", "instrument_id": "cu2701", "direction": "BUY"}
    new_order |= {"offset": "OPEN", "volume": 1, "price_type": "LIMIT", "limit_price": 70_000}
    return {
        "req_login": {"bid": "qaexchange", "user_name": caller.name, "password": caller.token},
        "insert_order": new_order,
        "pre_insert_order": new_order,
        "cancel_order": {"order_id": "o"},
        "insert_condition_order": diff_conditional(),
        "cancel_condition_order": {"order_id": STOP_ID},
        "qry_condition_order": {},
        "qry_settlement_info": {"trading_day": 0},
        "req_transfer": {"bank_id": "1", "amount": -1},
        "change_password": {"old_password": "a wrong one", "new_password": "another horse"},
        "subscribe_quote": {"ins_list": COPPER},
        "set_chart": {"chart_id": "c", "ins_list": "", "duration": 0, "view_width": 1},
        "ins_query": {"query_id": "q", "query": "{multi_symbol_info{... on basic{instrument_id}}}"},
    }[aid]


@pytest.mark.integration
async def test_diff(node, answers, monkeypatch):
    sessions = instances_of(DiffSession, monkeypatch)
    for caller in await add_callers(node):
        async with DiffClient.trader(node, caller.name, password=caller.key or PASSWORD) as terminal:
            assert types_in("DIFF") == {"req_login", "peek_message", *sessions[-1]._handlers}
            for aid in TABLE["DIFF"]:
                earlier = set(terminal.at("notify"))
                if aid == "peek_message":
                    await terminal.peek()
                else:
                    await terminal.send(aid, **diff_fields(aid, caller))
                for _ in range(2):  # DIFF has no ping, and the request may start only after the first of these
                    await terminal.send("qry_settlement_info", trading_day="never")
                    await terminal.notified("never")
                codes = [notice["code"] for key, notice in terminal.at("notify").items() if key not in earlier]
                answers.check("DIFF", caller, aid, DENIED in codes)
    assert not answers.wrong, "\n".join(answers.wrong)


def fix_fields(kind, peer):
    return {
        "D": peer.order_fields("d"),
        "F": peer.order_fields("f", (41, "d"), (40, None), (44, None)),
        "G": peer.order_fields("g", (41, "d")),
        "q": [(11, "q"), (530, 7), (60, now())],
        "H": [(11, "d"), (55, COPPER), (54, 1)],
        "AF": [(584, "a"), (585, 7)],
        "AN": [(710, "p"), (724, 0), (1, peer.account_id)],
        "V": [(262, "v"), (263, 0), (264, 1), (267, 1), (269, 0), (146, 1), (55, COPPER)],
        "x": [(320, "x"), (559, 4)],
        "e": [(324, "e"), (55, COPPER), (263, 0)],
    }[kind]


@pytest.mark.integration
async def test_fix(node, answers, monkeypatch):
    sessions = instances_of(FixSession, monkeypatch)
    targets = {"EXCHANGE": "QAEXCHANGE-COPY-ALL", "USER": "QAEXCHANGE-COPY", "OWN": "QAEXCHANGE"}
    assert set(targets) == set(Scope.__members__)
    for caller in await add_callers(node):
        peers = {scope: Peer(node, caller.user_id, caller.account_id, target=name) for scope, name in targets.items()}
        for scope, peer in peers.items():
            reply = await peer.ask_logon((554, caller.token))
            answers.check("FIX", caller, f"A {scope}", reply[35] != "A")
        assert types_in("FIX") == {"A", *ORDER_TYPES, *sessions[-1]._queries}
        peer = peers["OWN"]
        for kind in sorted(types_in("FIX") - {"A"}):
            await peer.send(kind, *fix_fields(kind, peer))
            await peer.send("1", (112, "last"))
            texts = ""
            while (reply := await peer.read()).get(112) != "last":
                assert reply[35] != "3", reply
                texts += reply.get(58, "")
            answers.check("FIX", caller, kind, "permission" in texts)
        for peer in peers.values():
            await peer.stream.aclose()
    assert not answers.wrong, "\n".join(answers.wrong)


async def ctp_log_in(program, caller):
    """Return True if the login succeeds."""
    await program.take("OnFrontConnected")
    await program.ask("ReqAuthenticate", AppID=caller.key[:-40])
    program.call("ReqUserLogin", {"UserID": caller.name, "Password": caller.key[-40:] or PASSWORD}, 0)
    await program.until(lambda: program.all("OnRspUserLogin") or program.all("OnFrontDisconnected"))
    for reply in program.all("OnRspUserLogin"):
        program.login = reply.row
        return not reply.error
    return False


async def ctp_errors(program, request, stop):
    """Send a request, and return the error codes of its answers."""
    name, _, is_conditional = request.partition(" ")
    program.received.clear()
    if name == "ReqOrderInsert":
        reference = program.insert(ContingentCondition="5" if is_conditional else "1", StopPrice=70_100.0)
        await program.until(lambda: any(one.row.get("OrderRef") == reference for one in program.received))
        return [one.error for one in program.received if one.row.get("OrderRef") == reference]
    if name == "ReqOrderAction":
        order_id = stop["OrderSysID"] if is_conditional else "9999"
        program.cancel(OrderSysID=order_id)
        await program.until(lambda: any(one.row.get("OrderSysID") == order_id for one in program.received))
        return [one.error for one in program.received if one.row.get("OrderSysID") == order_id]
    fields = {}
    if name.startswith("ReqFrom"):
        fields = {"BankID": "1", "TradeAmount": 1.0}
    elif name == "ReqUserPasswordUpdate":
        fields = {"OldPassword": "a wrong one", "NewPassword": "another horse"}
    elif name == "ReqQueryMaxOrderVolume":
        name = "ReqQryMaxOrderVolume"  # its name in this version of the library
    return [reply.error for reply in await program.ask(name, **fields)]


@pytest.fixture
def ctp_library(tmp_path, monkeypatch):
    if shutil.which("cc") is None:
        pytest.skip("the CTP library needs a C compiler")
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    monkeypatch.delenv("QAEXCHANGE_CTP_FRONT", raising=False)


@pytest.mark.integration
async def test_ctp(tmp_path, ctp_library, answers, monkeypatch):
    sessions = instances_of(TraderSession, monkeypatch)
    async with open_desk(tmp_path, banks=BANKS) as desk:
        for caller in await add_callers(desk.node):
            program = desk.connect()
            is_logged_in = await ctp_log_in(program, caller)
            answers.check("CTP", caller, "ReqUserLogin", not is_logged_in)
            if not is_logged_in:
                continue
            (stop,) = await program.query("Order")
            assert types_in("CTP") == {name for session in sessions for name in session.handlers}
            for request in sorted(TABLE["CTP"], key="ReqUserLogout".__eq__):
                answers.check("CTP", caller, request, CTP_DENIED in await ctp_errors(program, request, stop))
    assert not answers.wrong, "\n".join(answers.wrong)


@pytest.mark.integration
async def test_ctp_market_data_serves_only_its_rows_and_needs_no_password(tmp_path, ctp_library):
    methods = [name for name, _ in abi_of("6.7.11", "Md").requests if re.match("Req|(Un)?Subscribe", name)]
    served = set()
    async with open_desk(tmp_path) as desk:
        program = desk.connect("Md")
        await program.take("OnFrontConnected")
        for name in sorted(methods, key=lambda name: (name != "ReqUserLogin", name == "ReqUserLogout")):
            if "Subscribe" in name:
                program.call(name, ["cu2701"])
                (reply,) = await program.take("OnRsp" + name.replace("Subscribe", "Sub"))
            else:
                (reply,) = await program.ask(name)
            if not reply.error:
                served.add(name)
    assert dict.fromkeys(served, PUBLIC) == TABLE["CTP-MD"]
