"""The contenders of `benchmarks.alternatives` receive the intended load, and their rejections are counted."""

from __future__ import annotations

import socket
import threading
from itertools import islice
from types import SimpleNamespace

import msgspec
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, RequestReceived, SettingsAcknowledged, StreamEnded

from benchmarks import alternatives, bare_exchange
from benchmarks.alternatives import LEAST, Trading, compared, figures_of, offered_figures, orders
from benchmarks.bare_exchange import BareExchange
from benchmarks.contender import Lone, Many, one_at_a_time
from benchmarks.etcd import cluster as etcd
from benchmarks.etcd.grpc import Puts
from benchmarks.fixed_rate import Offered

FULL = "8"  # gRPC's RESOURCE_EXHAUSTED


class Store:
    """A fake etcd HTTP/2 server that rejects every third put."""

    def __init__(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.puts: list[tuple[dict[str, str], bytes]] = []
        self.greeted = False
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()

    def _serve(self) -> None:
        connection = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
        connection.initiate_connection()
        asked: dict[int, tuple[dict[str, str], bytes]] = {}
        sock, _ = self.listener.accept()
        with sock, self.listener:
            sock.sendall(connection.data_to_send())
            while data := sock.recv(65_536):
                for event in connection.receive_data(data):
                    if isinstance(event, SettingsAcknowledged):
                        self.greeted = True
                    elif isinstance(event, RequestReceived):
                        asked[event.stream_id] = (dict(event.headers), b"")
                    elif isinstance(event, DataReceived):
                        headers, body = asked[event.stream_id]
                        asked[event.stream_id] = (headers, body + event.data)
                    elif isinstance(event, StreamEnded):
                        self.puts.append(asked[event.stream_id])
                        self._answer(connection, event.stream_id)
                sock.sendall(connection.data_to_send())

    def _answer(self, connection: H2Connection, stream: int) -> None:
        head = [(":status", "200"), ("content-type", "application/grpc")]
        if len(self.puts) % 3 == 0:
            connection.send_headers(stream, [*head, ("grpc-status", FULL)], end_stream=True)
            return
        connection.send_headers(stream, head)
        connection.send_data(stream, bytes(5))
        connection.send_headers(stream, [("grpc-status", "0")], end_stream=True)

    def join(self) -> None:
        self._thread.join(10)


def test_puts_are_valid_grpc_and_rejections_are_counted() -> None:
    store = Store()
    value = b"v" * 200  # needs a two-byte length
    wire = Puts(store.port, (value, b"short"))
    buffer, refused, ended = bytearray(), list[bytes](), 0
    with wire.connect(7) as sock:
        sock.sendall(b"".join(islice(wire.messages(7), 6)))
        while ended < 6:
            buffer += sock.recv(100)  # frames come in pieces
            ended += wire.answers(buffer, refused)
    store.join()
    assert len(refused) == 2 and not buffer and store.greeted
    assert {headers[":path"] for headers, _ in store.puts} == {"/etcdserverpb.KV/Put"}
    _, body = store.puts[0]
    assert body[:5] == b"\0" + (len(body) - 5).to_bytes(4, "big")
    assert body[5:] == b"\x0a\x10" + b"0007-00000000001" + b"\x12\xc8\x01" + value
    assert len({body[7:23] for _, body in store.puts}) == 6  # keys


class Engine:
    def __init__(self) -> None:
        self.calls: list[tuple[object, ...]] = []

    def add(self, *order: object) -> int:
        self.calls.append(("add", *order))
        return 0

    def take(self, *order: object) -> int:
        self.calls.append(("take", *order))
        return 2


def test_bare_exchange_accepts_the_clusters_orders() -> None:
    engine = Engine()
    exchange = BareExchange(engine)
    buys, sells = orders(1, "A"), orders(0, "A")
    resting, passing = (msgspec.json.decode(exchange.submit(made)) for made in (buys[0], sells[1]))
    sent = msgspec.json.decode(sells[1])
    volume = msgspec.json.decode(buys[0])["volume"]
    assert engine.calls == [
        ("add", 1, 1, 57_774, volume),
        ("take", 2, -1, round(sent["price"] * 100), sent["volume"]),
    ]
    assert resting["success"] and passing["data"] == {"order_id": 2, "fills": 2} and passing["id"] == 1


def test_both_sides_leave_the_same_volume_in_the_book() -> None:
    def left(number: int) -> int:
        made = map(msgspec.json.decode, orders(number, "A"))
        return sum(order["volume"] for order in made if order["time_condition"] == "GFD")

    assert left(0) == left(1) > 0


def test_sequential_load_also_times_an_append_and_a_round_trip(tmp_path) -> None:
    class Immediate(Trading):
        """Two sockets whose other ends answer each frame at once."""

        __slots__ = ()

        def connect(self, _number: int) -> socket.socket:
            near, far = socket.socketpair()

            def answer() -> None:
                with far:
                    while far.recv(65_536):
                        reply = b'{"type":"order_response","id":1,"success":true}'
                        far.sendall(bytes([0x81, len(reply)]) + reply)

            threading.Thread(target=answer, daemon=True).start()
            return near

    lone = one_at_a_time(Immediate(0, (("", "A"), ("", "B"))), tmp_path, 0.2)
    assert len(lone.requests_s) == len(lone.syncs_s) == len(lone.trips_s) > 0 == lone.refused
    assert list(tmp_path.iterdir()) == []


def test_others_are_compared_with_the_cluster_and_its_lone_request_with_etcds() -> None:
    def lone(median_s: float) -> Lone:
        return Lone([0.009, 0.001, median_s], [0.0005] * 3, [0.0003, 0.0005, 0.0004], 0)

    many = Many(1_000.0, [0.01, 0.02], 0.0005, 0)
    ours = figures_of("cluster", "durable", [(many, lone(median_s)) for median_s in (0.002, 0.008, 0.003)])
    other = figures_of("etcd", "no accounts", [(Many(500.0, [0.02, 0.04], 0.001, 3), lone(0.002))])
    by_name = {figure.name: figure for figure in compared(ours + other)}
    p50 = by_name["cluster: one at a time p50"]
    assert (p50.beside, p50.note) == ("1.5 × etcd", f"{LEAST}: 0.9 ms")
    assert by_name["etcd: throughput"].beside == "0.5 × cluster"
    assert by_name["etcd: throughput"].note == "no accounts; 3 REFUSED"
    assert by_name["etcd: CPU of all its processes"].beside == "2 × cluster"
    assert not any(figure.beside for figure in compared(other))


def test_a_fixed_rate_gives_the_median_of_each_percentile_over_the_rounds() -> None:
    rounds = [Offered([number * scale / 1_000 for number in range(1, 1_001)], 2) for scale in (9, 1, 2)]
    figures = list(offered_figures("etcd", 2_000, rounds))
    assert {figure.name: round(figure.value) for figure in figures} == {
        "etcd: 2,000 per second offered p50": 1_000,
        "etcd: 2,000 per second offered p99": 1_980,
        "etcd: 2,000 per second offered p99.9": 1_998,
    }
    assert {figure.note for figure in figures} == {"6 REFUSED"}


def test_missing_contenders_are_reported(monkeypatch) -> None:
    monkeypatch.setattr(etcd, "found", lambda: None)
    monkeypatch.setattr(bare_exchange, "find_spec", lambda module: None)
    lacking = alternatives.absent()
    assert "PATH" in lacking["etcd"] and "pyorderbook" in lacking["engine"]
    monkeypatch.setattr(bare_exchange, "find_spec", lambda module: SimpleNamespace() if module == "fastlob" else None)
    assert "engine" not in alternatives.absent() and bare_exchange.installed()[0] == "fastlob"
