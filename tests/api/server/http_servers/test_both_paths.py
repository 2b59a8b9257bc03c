"""The fast path and Quart read a request alike and answer it alike, and ordinary requests take the fast path."""

from __future__ import annotations

import dataclasses
import random
from urllib.parse import quote, quote_plus

import h11
import msgspec
import pytest
import trio

from api.server.http_servers import app, dispatch, fast_path, framing
from api.transport.http.head import END_OF_HEAD
from benchmarks.http_clients import KEEPING, LEAVES_FAST_PATH, URLLIB
from tests.api.exchange import COPPER, order
from tests.api.server.http_servers.test_server import opened

CLIENTS = [*KEEPING.values(), URLLIB]
# They depend on the time or on earlier requests.
VOLATILE_HEADERS = {
    "date",
    "x-applied-index",
    "x-read-level",
    "x-staleness-ms",
    "ratelimit-remaining",
    "ratelimit-reset",
}

NAMES = ["instruments", "depth", "level", "big_integers", "page_size", "instrument_id", "dry_run", "colour", "", "页"]
VALUES = [
    COPPER,
    f"{COPPER},cu",
    "1",
    "0",
    "stale",
    "text",
    "true",
    "",
    "a b",
    "a+b",
    "a&b=c",
    "100%",
    "铜",
    "\r\n",
    "\0",
]
RAW_PARTS = [
    "%",
    "%2",
    "%zz",
    "%2c",
    "%25",
    "%00",
    "%ff",
    "%e9%93",
    "%E9%93%9C",
    "+",
    ";",
    "=",
    "&",
    "?",
    "#",
    "[",
    '"',
]
HOSTS = ["n1", "127.0.0.1:8101", "[::1]:8101", "Trade.Example", "trade.example:80", "my_node:8101", ""]
OTHER_HEADERS = [
    "Connection: close", "Connection: Close", "connection: keep-alive, close", "Connection: upgrade", "Connection:",
    "Connection: close,", "Connection: X-Hop", "Upgrade: h2c", "Upgrade: H2C", "Upgrade: websocket",
    "Origin: http://n1", "Origin: http://localhost:3000", "Origin: http://trade.example", "Origin: null",
    "Origin: http://my_node:8101", "Access-Control-Request-Method: POST", "Accept:  text/html ", "Accept:",
    "Accept-Encoding: gzip", "X-Forwarded-For: 127.0.0.2, 127.0.0.3", "Cookie: a=b; c=d", "User-Agent: a\tb",
    "Content-Type: application/x-www-form-urlencoded", "Traceparent: 00-1-2-01",
]  # fmt: skip


@dataclasses.dataclass
class Seen:
    """What happened inside the node."""

    dispatched: list = dataclasses.field(default_factory=list)
    in_hypercorn: int = 0


@pytest.fixture
def seen(monkeypatch):
    seen = Seen()
    create_stream = framing.StrictProtocol._create_stream

    async def count(protocol, request):
        seen.in_hypercorn += 1
        await create_stream(protocol, request)

    async def record(services, route, path, request):
        seen.dispatched.append((route, path, dataclasses.replace(request, forwarded_for=request.forwarded_for or "")))
        return await dispatch.handle_request(services, route, path, request)

    monkeypatch.setattr(framing.StrictProtocol, "_create_stream", count)
    monkeypatch.setattr(app, "handle_request", record)
    monkeypatch.setattr(fast_path, "handle_request", record)
    return seen


def written(method, target, headers, body=b""):
    if body:
        headers = [line for line in headers if not line.startswith("Content-Length")]
        headers.append(f"Content-Length: {len(body)}")
    return "\r\n".join([f"{method} {target} HTTP/1.1", *headers, "", ""]).encode() + body


async def responses(stream, count):
    """Read responses with h11, which checks their framing. Return the status, headers and body of each."""
    found, data = [], b""
    for _ in range(count):
        reader = h11.Connection(h11.CLIENT)
        reader.send(h11.Request(method="GET", target="/", headers=[("Host", "n1")]))
        if data:
            reader.receive_data(data)
        body = b""
        while not isinstance(event := reader.next_event(), h11.EndOfMessage):
            if event is h11.NEED_DATA:
                reader.receive_data(await stream.receive_some())
            elif isinstance(event, h11.Data):
                body += event.data
            else:
                head = event
        data = reader.trailing_data[0]
        headers = [(name.decode(), value.decode()) for name, value in head.headers]
        found.append((head.status_code, sorted(pair for pair in headers if pair[0] not in VOLATILE_HEADERS), body))
    assert data == b""
    return found


async def ask(node, request):
    """Send a request on a new connection, and check that the connection ends if the response says so."""
    async with await opened(node) as stream:
        await stream.send_all(request)
        (response,) = await responses(stream, 1)
        if ("connection", "close") in response[1]:
            assert await stream.receive_some() == b""
    return response


def random_query(rng):
    fields = []
    for _ in range(rng.choice([0, 1, 1, 2, 4])):
        encode = rng.choice([quote, quote_plus])
        field = f"{encode(rng.choice(NAMES))}={encode(rng.choice(VALUES))}"
        if rng.random() < 0.3:
            cut = rng.randrange(len(field) + 1)
            field = field[:cut] + rng.choice(RAW_PARTS) + field[cut:]
        fields.append(field)
    return "?" + "&".join(fields) if fields else rng.choice(["", "?"])


def random_request(rng, account, token):
    """Return the method, target, headers and body of a request that is safe to repeat."""
    method, path, body = rng.choice(
        [
            ("GET", "/api/market/quotes", b""),
            ("GET", f"/api/market/orderbook/{COPPER}", b""),
            ("GET", f"/api/order/account/{account}", b""),
            ("GET", f"/api/order/by-client-id/{account}/first", b""),
            ("GET", "/docs", b""),
            ("GET", "/livez", b"ignored"),
            ("POST", "/api/order/submit", msgspec.json.encode(order(account, client_order_id="first"))),
            ("POST", "/api/order/submit", b"{"),
            ("OPTIONS", "/api/order/submit", b""),
        ]
    )
    headers = [f"Host: {rng.choice(HOSTS)}", "X-Request-Id: same", *rng.choice([[], [], *CLIENTS])]
    headers += rng.sample(OTHER_HEADERS, rng.randrange(4))
    if method == "OPTIONS" and rng.random() < 0.8:
        headers.append("access-control-request-method: PUT")
    if rng.random() < 0.9:
        headers.append(f"Authorization: Bearer {token}")
    rng.shuffle(headers)
    return method, path + random_query(rng), headers, body


async def test_both_paths_treat_random_requests_alike(node, seen):
    alice, account = await node.add_trader("alice")
    token = node.token(alice)
    first = msgspec.json.encode(order(account, client_order_id="first"))
    await ask(node, written("POST", "/api/order/submit", ["Host: n1", f"Authorization: Bearer {token}"], first))
    rng = random.Random(1)
    fast_statuses = []
    for _ in range(600):
        method, target, headers, body = random_request(rng, account, token)
        request = written(method, target, headers, body)
        if fast_path.read_head(request.partition(END_OF_HEAD)[0]) is None:
            continue  # only Quart serves it, so there is nothing to compare
        seen.dispatched.clear()
        seen.in_hypercorn = 0
        fast = await ask(node, request)
        if seen.in_hypercorn:
            continue
        slow = await ask(node, written(method, target, [*headers, LEAVES_FAST_PATH], body))
        assert seen.in_hypercorn == 1
        assert fast == slow, request
        if method != "OPTIONS":
            assert seen.dispatched == [seen.dispatched[0]] * 2, request
        fast_statuses.append(fast[0])
    assert len(fast_statuses) > 200
    assert {200, 204, 400, 401} <= set(fast_statuses)
    assert 500 not in fast_statuses


async def test_the_requests_of_common_clients_take_the_fast_path(node, seen):
    alice, account = await node.add_trader("alice")
    for client in CLIENTS:
        headers = ["Host: n1", f"Authorization: Bearer {node.token(alice)}", *client]
        quotes = written("GET", f"/api/market/quotes?instruments={COPPER}%2Ccu", headers)
        submit = written("POST", "/api/order/submit", headers, msgspec.json.encode(order(account)))
        preflight = written("OPTIONS", "/api/order/submit", [*headers, "Access-Control-Request-Method: POST"])
        assert [(await ask(node, request))[0] for request in (quotes, submit, preflight)] == [200, 200, 204], client
    assert seen.in_hypercorn == 0


async def test_only_the_unusual_requests_of_a_connection_leave_the_fast_path(node, seen, monkeypatch):
    """Each order is executed once, and responses keep their order, however the requests are split into writes."""
    monkeypatch.setattr(fast_path, "PARTIAL_REQUEST_S", 100)
    alice, account = await node.add_trader("alice")
    body = msgspec.json.encode(order(account))
    chunks = b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)
    rng = random.Random(2)
    kinds = []
    async with await opened(node) as stream:
        for _ in range(30):
            batch = rng.choices(["simple", "chunked", "unknown"], [3, 1, 1], k=rng.randint(1, 4))
            data = b""
            for number, kind in enumerate(batch):
                headers = ["Host: n1", f"Authorization: Bearer {node.token(alice)}", f"X-Request-Id: {number}"]
                if kind == "chunked":
                    data += written("POST", "/api/order/submit", [*headers, "Transfer-Encoding: chunked"]) + chunks
                else:
                    data += written("POST", "/api/order/submit" if kind == "simple" else "/nowhere", headers, body)
            cut = rng.randrange(1, len(data))
            await stream.send_all(data[:cut])
            await trio.sleep(0.002)
            await stream.send_all(data[cut:])
            received = await responses(stream, len(batch))
            assert [(status, dict(headers)["x-request-id"]) for status, headers, _ in received] == [
                (404 if kind == "unknown" else 200, str(number)) for number, kind in enumerate(batch)
            ]
            kinds += batch
    assert len(node.machine.orders) == len(kinds) - kinds.count("unknown")
    assert seen.in_hypercorn == len(kinds) - kinds.count("simple")


async def test_a_slow_body_is_answered_on_a_connection_that_has_left_the_fast_path(node, seen, monkeypatch):
    """The two servers must not pass it back and forth."""
    monkeypatch.setattr(fast_path, "PARTIAL_REQUEST_S", 0.01)
    async with await opened(node) as stream:
        await stream.send_all(written("GET", "/nowhere", ["Host: n1"]))
        await responses(stream, 1)
        await stream.send_all(written("GET", "/livez", ["Host: n1"], b"{}")[:-1])
        with trio.fail_after(100):
            while seen.in_hypercorn < 2:  # noqa: ASYNC110
                await trio.sleep(0.01)
        await stream.send_all(b"}")
        assert (await responses(stream, 1))[0][0] == 200


async def test_late_input_does_not_cut_off_the_last_response(node, seen):
    """If the node closed with unread input, the kernel would drop the rest of a long response."""
    request = written("GET", "/docs/swagger-ui-bundle.js", ["Host: n1", *URLLIB])
    async with await opened(node) as stream:
        await stream.send_all(request + b"\r\n" * fast_path.RECEIVE_BYTES)
        ((status, _, body),) = await responses(stream, 1)
        assert await stream.receive_some() == b""
    assert (status, seen.in_hypercorn) == (200, 0)
    assert len(body) > 1_000_000
