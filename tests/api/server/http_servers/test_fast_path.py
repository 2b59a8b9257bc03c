"""The fast path's responses are indistinguishable from those of Hypercorn and Quart."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trio

from api import rest
from api.rest.route import Call, Result, Route, about_node
from api.server.app import services_for
from api.server.http_servers.dispatch import HttpRequest, handle_request
from api.server.http_servers.fast_path import Head, Router, fast_routes, read_head
from node.exchange.types import Role
from tests.api.exchange import COPPER, Node, exchange, order

BYPASS_FAST_PATH = "TE: trailers\r\n"  # sends the request to Hypercorn and Quart, which ignore this header

VOLATILE_PATHS = ("/metrics", "/api/cluster", "/api/time", "/admin/monitoring")  # these change between requests
TIMED_PATH = "/get-grant/tq"  # contains an expiry time relative to now


class Raw:
    """An HTTP connection without a client library."""

    def __init__(self, port: int) -> None:
        self.sock = socket.create_connection(("127.0.0.1", port), timeout=100)

    def ask(self, method: str, target: str, body: bytes = b"", more: str = "") -> tuple[bytes, dict[str, str], Any]:
        """Send a request, and return the status line, headers and body."""
        head = (
            f"{method} {target} HTTP/1.1\r\nHost: n1\r\nX-Request-Id: same\r\nContent-Length: {len(body)}\r\n{more}\r\n"
        )
        self.sock.sendall(head.encode() + body)
        return self.answer()

    def answer(self) -> tuple[bytes, dict[str, str], Any]:
        file = self.sock.makefile("rb")
        status = file.readline()
        headers = {}
        while line := file.readline().strip():
            name, _, value = line.decode().partition(": ")
            assert name not in headers
            headers[name] = value
        body = file.read(int(headers["content-length"]))
        return status, headers, msgspec.json.decode(body) if headers["content-type"] == "application/json" else body


def repeatable_requests(node: Node, account: str) -> list[tuple[str, str, bytes]]:
    """Return requests that are safe to repeat: every GET, and every kind of rejection."""
    ids = {"account_id": account, "instrument_id": COPPER, "user_id": "U00000001", "exchange": "SHFE"}
    asked = []
    for route in fast_routes(rest.ROUTES):
        if route.method == "GET" and not route.path.startswith(VOLATILE_PATHS):
            path = "/".join(
                ids.get(part[1:-1], "O0000000001") if part[:1] == "<" else part for part in route.path.split("/")
            )
            asked.append(("GET", path, b""))
    known = msgspec.json.encode(order(account, client_order_id="first"))
    submit = "/api/order/submit"
    return [
        *asked,
        ("POST", submit, known),  # a repeat returns the first result
        ("POST", submit, known.replace(b"70000", b"70010")),  # the same id with different content
        ("POST", submit, b"{"),
        ("POST", submit, b""),
        ("POST", submit, known.replace(b"volume", b"volumes")),
        ("POST", submit, known.replace(account.encode(), b"ACC_99999999")),
        ("POST", f"{submit}?dry_run=true", known),
        ("POST", f"{submit}?dry_run=maybe", known),
        ("POST", "/api/order/cancel", b'{"account_id":"%b","order_id":"O0000000099"}' % account.encode()),
        ("GET", f"/api/order/account/{account}?page=0", b""),
        ("GET", f"/api/order/account/{account}?page=1&page=0&alive=", b""),
        ("GET", f"/api/order/account/{account}?colour=red", b""),
        ("GET", "/api/order/nothing/of/the/kind", b""),
        ("GET", "/api/order/submit", b""),
        ("DELETE", submit, b""),
        ("POST", "/admin/users", b"{}"),
    ]


def ask_both(node: Node, account: str, authorization: str) -> int:
    quick_way, careful_way = Raw(node.port), Raw(node.port)
    compared = 0
    for method, target, sent in repeatable_requests(node, account):
        while True:
            second = node.context.clock.wall_ns() // 10**9
            plain = quick_way.ask(method, target, sent, authorization)
            careful = careful_way.ask(method, target, sent, authorization + BYPASS_FAST_PATH)
            if not target.endswith(TIMED_PATH) or second == node.context.clock.wall_ns() // 10**9:
                break
        for _, headers, body in (plain, careful):
            assert headers.pop("date")
            if (
                isinstance(body, dict)
                and isinstance(body.get("data"), dict)
                and body["data"].pop("elapsed_ms", None) is not None
            ):
                headers.pop("content-length")
            headers.pop("x-applied-index")  # a denied permission adds a log entry
            headers.pop("x-read-level", None)  # lease or barrier, depending on timing
            headers.pop("ratelimit-remaining", None)
            headers.pop("ratelimit-reset", None)
        assert plain == careful, (method, target, sent)
        assert b" 500 " not in plain[0], plain
        compared += 1
    return compared


@pytest.mark.integration
@pytest.mark.parametrize("who", ["admin", "trader", "nobody", "forged"])
async def test_both_servers_give_identical_responses(node: Node, who: str) -> None:
    user, account = await node.add_trader("alice", role=Role.ADMIN if who == "admin" else Role.TRADER)
    token = {"nobody": "", "forged": "Authorization: Bearer x.y.z\r\n"}.get(
        who, f"Authorization: Bearer {node.token(user)}\r\n"
    )
    sure = f"Authorization: Bearer {node.token(user)}\r\n"
    body = msgspec.json.encode(order(account, client_order_id="first"))
    await trio.to_thread.run_sync(lambda: Raw(node.port).ask("POST", "/api/order/submit", body, sure))
    assert await trio.to_thread.run_sync(ask_both, node, account, token) > 60


@pytest.mark.integration
async def test_both_servers_give_identical_responses_on_a_follower(tmp_path: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        follower = (await cluster.followers())[0]
        assert await trio.to_thread.run_sync(ask_both, follower, "ACC_00000001", "") > 60


async def test_simple_and_other_requests_share_a_connection(node: Node) -> None:
    def talk() -> None:
        raw = Raw(node.port)
        for more in ("", "", BYPASS_FAST_PATH, "", BYPASS_FAST_PATH):
            status, _, answer = raw.ask("GET", "/livez", more=more)
            assert status.startswith(b"HTTP/1.1 200") and answer["data"]["status"] == "alive"
        raw = Raw(node.port)
        raw.sock.sendall(b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n" * 3)  # pipelined
        answers = b""
        while answers.count(b'"alive"') < 3:
            answers += raw.sock.recv(65_536)

    await trio.to_thread.run_sync(talk)


@pytest.mark.integration
async def test_a_request_that_comes_in_pieces_is_answered(node: Node) -> None:
    def talk() -> None:
        for pause in (0.01, 0.4):  # the fast path waits out a short pause, and Hypercorn handles a long one
            raw = Raw(node.port)
            for piece in (b"POST /api/auth/lo", b"gin HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n", b"{", b"}"):
                raw.sock.sendall(piece)
                trio.from_thread.run(trio.sleep, pause)
            status, _, answer = raw.answer()
            assert status.startswith(b"HTTP/1.1 400") and "username" in answer["error"]["message"]

    await trio.to_thread.run_sync(talk)


async def test_a_history_query_is_cancelled_when_its_client_disconnects(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, account = await node.add_trader("alice")
    asked, ended = trio.Event(), trio.Event()

    async def ask(*args: Any) -> None:
        asked.set()
        try:
            await trio.sleep_forever()
        finally:
            ended.set()

    monkeypatch.setattr(node.context.history.queries, "ask", ask)
    raw = Raw(node.port)
    head = (
        f"GET /api/order/account/{account}?past=true HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {node.token(alice)}"
    )
    raw.sock.sendall(head.encode() + b"\r\n\r\n")
    with trio.fail_after(100):
        await asked.wait()
        raw.sock.close()
        await ended.wait()


async def test_an_unencodable_response_is_an_internal_error(node: Node) -> None:
    """The fast path has no error handler beyond the dispatcher."""

    async def fail(call: Call) -> Result:
        return Result({"text": object()})

    asked = HttpRequest("GET", "/livez", "", {}, None, "mine", "127.0.0.1", b"")
    answered = await handle_request(services_for(node.context), about_node("/livez", fail), {}, asked)
    assert answered.status == 500 and isinstance(answered.body, bytes)
    assert msgspec.json.decode(answered.body)["request_id"] == "mine"


async def test_shutdown_closes_idle_connections(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        raw = Raw(node.port)
        await trio.to_thread.run_sync(raw.ask, "GET", "/livez")
        with trio.fail_after(100):
            await cluster.stop(node.name)
        assert raw.sock.recv(1) == b""


@pytest.mark.parametrize(
    "head",
    [
        b"GET /livez HTTP/1.0\r\nHost: a",
        b"GET /livez HTTP/1.1",
        b"GET  /livez HTTP/1.1\r\nHost: a",
        b"GET http://a/livez HTTP/1.1\r\nHost: a",
        b"GET /li%76ez HTTP/1.1\r\nHost: a",
        b"GET /livez?a=%ff HTTP/1.1\r\nHost: a",
        b"GET /livez HTTP/1.1\r\nHost: a\r\nHost: b",
        b"GET /livez HTTP/1.1\r\nHost: a\r\n folded",
        b"GET /livez HTTP/1.1\r\nHost: a\r\nX: b\nContent-Length: 3",
        b"GET /livez HTTP/1.1\r\nHost: a\r\nContent-Length : 3",
        b"POST /livez HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\ncontent-length: 4",
        b"POST /livez HTTP/1.1\r\nHost: a\r\nContent-Length: +3",
        b"POST /livez HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nTransfer-Encoding: chunked",
        b"POST /livez HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nExpect: 100-continue",
        b"GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close, X-Hop",
        b"GET /livez HTTP/1.1\r\nHost: a\r\nUpgrade: websocket",
        "GET /livez HTTP/1.1\r\nHost: ä".encode(),
        b"\x16\x03\x01",
    ],
)
def test_unusual_requests_are_left_to_hypercorn(head: bytes) -> None:
    assert read_head(head) is None


def test_a_simple_head_is_parsed() -> None:
    head = read_head(b"POST /api/order/submit?dry_run=true HTTP/1.1\r\nhost: a\r\nContent-Length:  12 \r\nX-A:")
    headers = {"host": "a", "content-length": "12", "x-a": ""}
    assert head == Head("POST", "/api/order/submit", "dry_run=true", headers, 12, {"dry_run": "true"})


def test_the_router_finds_the_same_routes_as_quart() -> None:
    router = Router(fast_routes(rest.ROUTES))
    for route in fast_routes(rest.ROUTES):
        path = route.path.replace("<", "").replace(">", "")
        found = router.find(route.method, path)
        assert found is not None and _same(found[0], route), path
        assert found[1] == {name[1:-1]: name[1:-1] for name in route.path.split("/") if name.startswith("<")}
    assert router.find("GET", "/api/account/") is None
    assert router.find("GET", "/api/data/export") is None  # it may be large, and is streamed


def _same(one: Route, other: Route) -> bool:
    return (one.method, one.path) == (other.method, other.path)
