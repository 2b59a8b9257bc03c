"""HTTP request boundaries (RFC 9112). A server that gets them wrong responds to the wrong request.

The tests use raw sockets, because no client library sends such requests.
"""

from __future__ import annotations

import httpx
import msgspec
import pytest
import trio
import trio.testing
from quart_trio import QuartTrio

from api.access.limits.defaults import HEAD_BYTES_MAX
from api.server.http_servers.app import SafeHTTPConnection
from tests.api.exchange import Node, order
from tests.api.server.http_servers.test_server import answer, opened

HOST = b"Host: a\r\n"
GET = b"GET /livez HTTP/1.1\r\n" + HOST + b"\r\n"
SUBMIT = b"POST /api/order/submit HTTP/1.1\r\n" + HOST
BYPASS_FAST_PATH = b"TE: trailers\r\n"  # sends a request to Hypercorn


async def answers(node: Node, sent: bytes, count: int) -> tuple[list[int], list[dict[str, object]], bool]:
    """Send one write. Return the statuses and bodies of `count` responses, and whether the connection then closed."""
    data, statuses, bodies = b"", [], []
    async with await opened(node) as stream:
        await stream.send_all(sent)
        with trio.fail_after(100):
            while len(statuses) < count:
                head, end, rest = data.partition(b"\r\n\r\n")
                fields = dict(line.lower().split(b": ", 1) for line in head.split(b"\r\n")[1:]) if end else {}
                length = int(fields.get(b"content-length", b"0"))
                if not end or len(rest) < length:
                    data += (part := await stream.receive_some())
                    assert part, f"the connection ended after {statuses}, with {data!r}"
                    continue
                statuses.append(int(head.split(b" ")[1]))
                bodies.append(msgspec.json.decode(rest[:length]))
                data = rest[length:]
            last = fields.get(b"connection") == b"close"
            if last:
                assert await stream.receive_some() == b""
    return statuses, bodies, last


def chunked(body: bytes) -> bytes:
    return b"Transfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)


async def test_a_request_with_two_body_lengths_is_answered_and_closed(node: Node) -> None:
    """The chunked encoding applies, as RFC 9112 says. Any following request may be smuggled."""
    alice, account = await node.add_trader("alice")
    body = msgspec.json.encode(order(account))
    token = b"Authorization: Bearer %b\r\n" % node.token(alice).encode()
    sent = SUBMIT + token + b"Content-Length: 5\r\n" + chunked(body)
    statuses, bodies, last = await answers(node, sent + GET, 1)
    assert (statuses, last) == ([200], True) and bodies[0]["success"]
    assert len(node.machine.orders) == 1


async def test_input_after_the_last_request_does_not_change_its_response(node: Node) -> None:
    """Such input must not turn an executed order into a 400 with `not_executed`."""
    alice, account = await node.add_trader("alice")
    body = msgspec.json.encode(order(account))
    token = b"Authorization: Bearer %b\r\n" % node.token(alice).encode()
    for count, more in enumerate((b"\r\n", GET), 1):
        sent = SUBMIT + token + b"Connection: close\r\nContent-Length: %d\r\n\r\n" % len(body) + body + more
        statuses, _, last = await answers(node, sent, 1)
        assert (statuses, last) == ([200], True)
        assert len(node.machine.orders) == count


@pytest.mark.parametrize("more", [b"", BYPASS_FAST_PATH])
async def test_an_empty_line_before_a_request_is_ignored(node: Node, more: bytes) -> None:
    request = b"POST /api/auth/login HTTP/1.1\r\n" + HOST + more + b"Content-Length: 2\r\n\r\n{}"
    statuses, _, last = await answers(node, b"\r\n" + request, 1)
    assert (statuses, last) == ([400], False)
    if not more:
        assert (await answers(node, (request + b"\r\n") * 2 + GET, 3))[0] == [400, 400, 200]


async def test_a_head_is_limited_to_16_kib(node: Node) -> None:
    """The limit holds however the head arrives, although h11 checks only incomplete heads."""
    websocket = b"GET /ws HTTP/1.1\r\n" + HOST
    for start, status in ((GET[:-2], 200), (GET[:-2] + BYPASS_FAST_PATH, 200), (websocket, 426)):
        room = HEAD_BYTES_MAX - len(start) - len(b"X1: \r\n" * 3 + b"\r\n")
        lengths = [room // 3, room // 3, room - 2 * (room // 3)]
        for excess in (0, 1, 60_000):
            lengths[0] += excess
            fields = b"".join(b"X%d: %b\r\n" % (n, b"x" * length) for n, length in enumerate(lengths))
            if status == 426 and not excess:
                continue  # the library writes that response's text
            statuses, bodies, last = await answers(node, start + fields + b"\r\n", 1)
            assert (statuses, last) == (([431], True) if excess else ([status], False)), (start, excess)
            if excess:
                assert "exceed the limit of 16384 bytes" in str(bodies[0]["error"])


@pytest.mark.integration
async def test_an_http2_head_has_the_same_limit(node: Node) -> None:
    async with httpx.AsyncClient(base_url=node.url, http1=False, http2=True, trust_env=False, timeout=60) as http:
        assert (await http.get("/livez", headers={"X": "x" * (HEAD_BYTES_MAX - 1_000)})).http_version == "HTTP/2"
        with pytest.raises(httpx.RemoteProtocolError):
            await http.get("/livez", headers={"X": "x" * HEAD_BYTES_MAX})


async def test_parse_errors_use_the_json_envelope(node: Node) -> None:
    for status, sent, reported in (
        (400, SUBMIT + b"Content-Length: 5\r\nContent-Length: 6\r\n\r\n", "conflicting Content-Length"),
        (400, SUBMIT + b"Content-Length : 5\r\n\r\n", "illegal header line: 'Content-Length : 5'"),
        (400, b"GET /livez HTTP/1.1\r\n\r\n", "Host"),
        (501, SUBMIT + b"Transfer-Encoding: gzip\r\n\r\n", "chunked"),
        (400, b"GET /ws nonsense\r\n\r\n", "GET /ws nonsense"),
    ):
        statuses, bodies, last = await answers(node, sent + GET, 1)
        assert (statuses, last) == ([status], True)
        error = bodies[0]["error"]
        assert isinstance(error, dict) and reported in error["message"] and error["outcome"] == "not_executed"


@pytest.mark.integration
@pytest.mark.parametrize(("length", "status"), [(2, b"100"), (9_000_000, b"413")])
async def test_100_continue_is_sent_only_for_a_body_within_the_limit(node: Node, length: int, status: bytes) -> None:
    async with await opened(node) as stream:
        await stream.send_all(SUBMIT + b"Expect: 100-continue\r\nContent-Length: %d\r\n\r\n" % length)
        assert (await stream.receive_some()).split(b" ")[1] == status


@pytest.mark.integration
@pytest.mark.parametrize("rest", [b"1.0\r\n", b"1.1\r\n" + HOST, b"1.1\r\n" + HOST + BYPASS_FAST_PATH])
async def test_a_client_that_closes_its_sending_side_gets_the_response(node: Node, rest: bytes) -> None:
    async with await opened(node) as stream:
        await stream.send_all(b"GET /api/time HTTP/" + rest + b"\r\n")
        await stream.send_eof()
        assert (await answer(stream)).startswith(b"HTTP/1.1 200")
        assert await stream.receive_some() == b""


async def test_allow_lists_head_with_get(node: Node) -> None:
    async with await opened(node) as stream:
        await stream.send_all(b"PATCH /api/time HTTP/1.1\r\n" + HOST + b"\r\n")
        assert b"\r\nallow: GET, HEAD\r\n" in await answer(stream)


async def test_a_chunked_body_is_refused_before_it_ends(node: Node) -> None:
    size = node.context.settings.body_bytes_max + 1
    unfinished = b"Transfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n" % (size, b" " * size)
    statuses, _, _ = await answers(node, SUBMIT + unfinished, 1)
    assert statuses == [413]


async def test_a_client_that_leaves_before_the_response_causes_no_error() -> None:
    app = QuartTrio("test")
    app.asgi_http_class = SafeHTTPConnection
    has_left, answered = trio.Event(), []

    @app.get("/")
    async def answer_late() -> str:
        with trio.CancelScope(shield=True):
            await has_left.wait()
        answered.append(True)
        return "late"

    async def receive() -> dict[str, str]:
        await trio.testing.wait_all_tasks_blocked()
        has_left.set()
        return {"type": "http.disconnect"}

    async def send(message: object) -> None:
        await trio.lowlevel.checkpoint()

    target = {"method": "GET", "scheme": "http", "path": "/", "raw_path": b"/", "query_string": b""}
    await app({"type": "http", "http_version": "1.1", "headers": [(b"host", b"a")], **target}, receive, send)
    assert answered
