"""Fuzzed request bodies: every decoder returns a value or a clean error, and no route crashes."""

from __future__ import annotations

import random
import re
from urllib.parse import urlencode

import msgspec
import pytest
import trio

from api import rest
from api.base.errors import ApiError
from api.rest.route import JSON, Route
from node.exchange.types import Role
from tests.api.exchange import COPPER, Node
from tests.api.rest.identity.test_authorization import required, victim
from tests.api.server.http_servers.test_server import answer, opened

pytestmark = pytest.mark.integration


READING = [route for route in rest.ROUTES if route.read_body is not None and not route.allow.nodes]
HASHING = re.compile(r"/auth/|/admin/users|/admin/import/users")  # a valid body costs 0.4 s of bcrypt
WORDS = (
    b"null", b"true", b"-1", b"0", b"1e400", b"1e-400", b"NaN", b"-0.0", b"9223372036854775808", b"0.00001", b'""',
    b'"\\ud800"',    b'"\\u0000"', b'"' + b"x" * 300 + b'"', b"[]", b"{}",
    b"[[[[[[[[", b'{"a":', b"\xff", b"\x00", b'"BUY"', b",", b":", b"}",
    b'"2026-02-30"', b'"SHFE.cu2701"', b"1" * 400,
)  # fmt: skip
NOWHERE = {"user_id": "U1", "account_id": "ACC_1", "order_id": "O1", "order_ids": ["O1"], "client_order_id": "c"}


def spoiled(rng: random.Random, body: bytes) -> bytes:
    """Apply one to three random mutations to bytes, slices, values or words."""
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(len(body) + 1)
        kind = rng.randrange(5)
        if kind == 0:
            body = body[:at] + bytes([rng.randrange(256)]) + body[at + 1 :]
        elif kind == 1:
            body = body[:at] + body[at + rng.randint(1, 8) :]
        elif kind == 2:
            body = body[:at] + rng.choice(WORDS) + body[at:]
        elif kind == 3:
            values = list(re.finditer(rb'(?<=:)("[^"]*"|[^,}\]]+)', body))
            if values:
                value = rng.choice(values)
                body = body[: value.start()] + rng.choice(WORDS) + body[value.end() :]
        else:
            body = body[:at] + body[rng.randrange(len(body) + 1) :]
    return body


def seeds(route: Route, ids: dict[str, object]) -> bytes:
    assert route.read_body is not None
    body = required(route.read_body.kind, ids)
    return msgspec.json.encode(body) if route.read_body.media == JSON else urlencode(body).encode()


def test_no_body_breaks_its_reader() -> None:
    """Decode a hundred thousand mutated bodies."""
    rng = random.Random(1)
    taken = 0
    for route in READING:
        read, seed = route.read_body, seeds(route, NOWHERE)
        assert read is not None
        read(seed)
        for _ in range(100_000 // len(READING) + 1):
            try:
                read(spoiled(rng, seed))
                taken += 1
            except ApiError as error:
                assert error.status == 400 and str(error)
    assert taken > 1_000, "a fuzz whose bodies are all refused proves little"


async def test_no_body_breaks_a_route(node: Node, request: pytest.FixtureRequest) -> None:
    """Send a few thousand mutated bodies over a real socket, as an administrator."""
    rng = random.Random(2)
    ids = await victim(node)
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    apart = re.compile(rf"{HASHING.pattern}|/cluster/|/export")  # an export is a stream without a length
    routes = [route for route in READING if not apart.search(route.path)]
    seeded = [(route, seeds(route, ids)) for route in routes]
    token = node.headers(root)["Authorization"]
    statuses: dict[int, int] = {}
    stream = await opened(node)
    for _ in range(20_000 if request.config.getoption("--slow") else 2_000):
        route, seed = rng.choice(seeded)
        path = re.sub(
            r"<(\w+)>", lambda name: str(ids.get(name[1], {"instrument_id": COPPER}.get(name[1], "x"))), route.path
        )
        body = spoiled(rng, seed)
        head = (
            f"{route.method} {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: {token}\r\n"
            f"Content-Length: {len(body)}\r\n\r\n"
        )
        with trio.fail_after(100):
            await stream.send_all(head.encode() + body)
            reported = await answer(stream)
        status = int(reported.split(b" ")[1])
        statuses[status] = statuses.get(status, 0) + 1
        assert status < 500 or b"SETTLEMENT_IN_PROGRESS" in reported, (head, body, reported)
    await stream.aclose()
    assert statuses[400] > 100 and statuses[200] > 20, statuses
