"""What do the requests of common HTTP clients cost a node, compared with those of our own client?

    python -m benchmarks.api_server --only clients

A raw socket sends each client's default headers, one request at a time. It reads a tick and an account in turn, so the
node cannot reuse its last parsed head. A kept connection starts with an encoded query, except that of the baseline.
A new connection for each request is compared with the same through Quart. Figures are medians of alternating rounds.
"""

from __future__ import annotations

import socket
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from itertools import cycle, islice
from statistics import median
from typing import Final

import trio

from benchmarks.environment import tree_cpu_seconds
from benchmarks.report import Figure
from benchmarks.wire_load import RECEIVE_BYTES, ApiServer, connect, http_answers

# The headers of each client's GET request, apart from Host and Authorization.
OURS: Final = "our client"
KEEPING: Final = {
    OURS: ["accept: application/json"],
    "requests": [
        "User-Agent: python-requests/2.34.2",
        "Accept-Encoding: gzip, deflate",
        "Accept: */*",
        "Connection: keep-alive",
    ],
    "curl": ["User-Agent: curl/7.88.1", "Accept: */*"],
    "Node's fetch": [
        "connection: keep-alive",
        "accept: */*",
        "accept-language: *",
        "sec-fetch-mode: cors",
        "user-agent: node",
        "accept-encoding: gzip, deflate",
    ],
    "Java's HttpClient": [
        "Connection: Upgrade, HTTP2-Settings",
        "Content-Length: 0",
        "HTTP2-Settings: AAEAAEAAAAIAAAAAAAMAAAAAAAQBAAAAAAUAAEAAAAYABgAA",
        "Upgrade: h2c",
        "User-Agent: Java-http-client/17.0.15",
    ],
    "Chromium": [
        "Connection: keep-alive",
        'sec-ch-ua-platform: "Linux"',
        "User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) HeadlessChrome/156.0.0.0 "
        "Safari/537.36",
        'sec-ch-ua: "Not:A-Brand";v="8", "Chromium";v="156"',
        "sec-ch-ua-mobile: ?0",
        "Accept: */*",
        "Sec-Fetch-Site: same-origin",
        "Sec-Fetch-Mode: cors",
        "Sec-Fetch-Dest: empty",
        "Referer: http://127.0.0.1:8101/",
        "Accept-Encoding: gzip, deflate, br, zstd",
        "Accept-Language: en-US,en;q=0.9",
    ],
}
URLLIB: Final = ["Accept-Encoding: identity", "User-Agent: Python-urllib/3.11", "Connection: close"]
LEAVES_FAST_PATH: Final = "TE: trailers"

ROUNDS_PER_SECOND: Final = 8
KEPT_REQUESTS: Final = 500  # in one round
NEW_CONNECTIONS: Final = 150
PLAIN: Final = "a plain request of our client"
AFTER_QUART: Final = "our client, after a request that Quart served"
NEW: Final = "a new connection for each request"
NEW_IN_QUART: Final = "the same through Quart"


def _get(server: ApiServer, target: str, headers: Sequence[str]) -> bytes:
    lines = [f"GET {target} HTTP/1.1", f"Host: 127.0.0.1:{server.port}", f"Authorization: Bearer {server.token}"]
    return "\r\n".join([*lines, *headers, "", ""]).encode()


def _reads(server: ApiServer, headers: Sequence[str], count: int) -> list[bytes]:
    targets = ("/api/market/tick/SHFE.cu2701", f"/api/account/{server.account_id}")
    return [_get(server, target, headers) for target in islice(cycle(targets), count)]


def _ask(sock: socket.socket, request: bytes) -> None:
    sock.sendall(request)
    buffer = bytearray()
    refused: list[bytes] = []
    while not http_answers(buffer, refused):
        data = sock.recv(RECEIVE_BYTES)
        assert data, "the node closed the connection"
        buffer += data
    assert not refused, refused[0]


def _kept_us(server: ApiServer, first: bytes, headers: Sequence[str]) -> float:
    """Return the node's CPU time per request on one connection, after the request `first`."""
    requests = _reads(server, headers, KEPT_REQUESTS)
    with connect(server.port) as sock:
        _ask(sock, first)
        before = tree_cpu_seconds(server.pid)
        for request in requests:
            _ask(sock, request)
        return (tree_cpu_seconds(server.pid) - before) / len(requests) * 1e6


def _new_us(server: ApiServer, headers: Sequence[str]) -> float:
    """Return the node's CPU time per request, with opening and closing a connection for each."""
    requests = _reads(server, headers, NEW_CONNECTIONS)
    before = tree_cpu_seconds(server.pid)
    for request in requests:
        with connect(server.port) as sock:
            _ask(sock, request)
    return (tree_cpu_seconds(server.pid) - before) / len(requests) * 1e6


def _medians_us(server: ApiServer, rounds: int) -> dict[str, float]:
    ours = KEEPING[OURS]
    encoded = "/api/market/quotes?instruments=SHFE.cu2701%2Ccu"
    cases: dict[str, Callable[[], float]] = {PLAIN: partial(_kept_us, server, _get(server, "/api/time", ours), ours)}
    for name, headers in KEEPING.items():
        cases[name] = partial(_kept_us, server, _get(server, encoded, headers), headers)
    cases[AFTER_QUART] = partial(_kept_us, server, _get(server, "/api/time", [*ours, LEAVES_FAST_PATH]), ours)
    cases[NEW] = partial(_new_us, server, URLLIB)
    cases[NEW_IN_QUART] = partial(_new_us, server, [*URLLIB, LEAVES_FAST_PATH])
    for measure in cases.values():  # warm up, and load Quart
        measure()
    samples = defaultdict(list)
    for _ in range(rounds):
        for name, measure in cases.items():
            samples[name].append(measure())
    return {name: median(values) for name, values in samples.items()}


async def http_clients(server: ApiServer, seconds: float) -> list[Figure]:
    cpu_us = await trio.to_thread.run_sync(_medians_us, server, max(1, round(seconds * ROUNDS_PER_SECOND)))

    def figure(title: str, case: str, peer: str) -> Figure:
        return Figure(f"CPU per request: {title}", cpu_us[case], "µs", peer=peer, peer_value=cpu_us[peer])

    kept = [*KEEPING, AFTER_QUART]
    costliest = max(kept, key=cpu_us.__getitem__)
    return [
        *(figure(name, name, PLAIN) for name in kept),
        figure("the costliest client that keeps its connection", costliest, PLAIN),
        figure(NEW, NEW, NEW_IN_QUART),
    ]
