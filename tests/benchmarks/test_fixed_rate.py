"""The open-loop load keeps its schedule, and charges a stall to every request that it delays."""

from contextlib import nullcontext
from itertools import repeat
from types import SimpleNamespace

import pytest

from benchmarks import fixed_rate

SERVICE_S = 0.003


class Server:
    """A wire to a server on a virtual clock, which answers each request after `SERVICE_S`."""

    def __init__(self, client_stall=(0, 0), server_stall=(0, 0)):
        self.now = 0.0
        self.sent_at = []
        self._client_stall = client_stall
        self._server_stall = server_stall

    def connect(self, _number):
        return nullcontext(Connection(self))

    def messages(self, _number):
        return repeat(b"order")

    def answers(self, buffer, refused):
        count = len(buffer)
        refused.extend([b"no"] * buffer.count(b"n"))
        buffer.clear()
        return count

    def select(self, socks, _writers, _others, wait_s):
        next_answer = min((sock.due[0] for sock in socks if sock.due), default=float("inf"))
        self.now = after(self._client_stall, min(self.now + wait_s + 1e-9, max(self.now, next_answer)))
        return [sock for sock in socks if sock.due and sock.due[0] <= self.now], [], []

    def accept(self):
        self.sent_at.append(self.now)
        return after(self._server_stall, self.now) + SERVICE_S


class Connection:
    def __init__(self, server):
        self._server = server
        self.due = []

    def sendall(self, _message):
        self.due.append(self._server.accept())

    def recv(self, _size):
        count = sum(due <= self._server.now for due in self.due)
        del self.due[:count]
        return b"y" * count


def after(stall, moment):
    began, ended = stall
    return ended if began <= moment < ended else moment


def offer(server, monkeypatch):
    monkeypatch.setattr(fixed_rate, "perf_counter", lambda: server.now)
    monkeypatch.setattr(fixed_rate, "select", SimpleNamespace(select=server.select))
    return fixed_rate.offer(server, 100, 2.0)


def test_a_stall_of_the_server_does_not_slow_the_load(monkeypatch):
    server = Server(server_stall=(1.495, 2.0))
    offer(server, monkeypatch)
    assert server.sent_at == pytest.approx([number / 100 for number in range(300)], abs=1e-6)


@pytest.mark.parametrize("who", ["server_stall", "client_stall"])
def test_latency_counts_from_the_time_that_a_request_was_due(monkeypatch, who):
    offered = offer(Server(**{who: (1.495, 2.0)}), monkeypatch)
    delays_s = [0.0] * 150 + [number / 100 for number in range(1, 51)]
    assert offered.latencies_s == pytest.approx([delay_s + SERVICE_S for delay_s in delays_s], abs=1e-6)


def test_the_warm_up_is_not_measured(monkeypatch):
    offered = offer(Server(server_stall=(0.1, 0.9)), monkeypatch)
    assert offered.latencies_s == pytest.approx([SERVICE_S] * 200, abs=1e-6)


def test_rejections_are_counted(monkeypatch):
    receive = Connection.recv
    monkeypatch.setattr(Connection, "recv", lambda self, size: receive(self, size).replace(b"y", b"n"))
    assert offer(Server(), monkeypatch).refused == 300


def test_a_server_that_never_answers_fails_the_run(monkeypatch):
    with pytest.raises(AssertionError, match="150 answers did not come"):
        offer(Server(server_stall=(1.495, 1e9)), monkeypatch)
