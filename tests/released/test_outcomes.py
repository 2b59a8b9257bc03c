"""A client says that a write was not executed only if that is certain, however its socket ends.

Orders, cancels and batches are in flight while the node closes the socket with each code that PROTOCOL.md lists. A
replay of the log then shows what was executed. `QAEXCHANGE_SEEDS=1..20` runs more seeds.
"""

import json
import os
import random
import re
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from unittest import mock

import pytest
import trio

from api.base.errors import NO_QUORUM, Unauthenticated, Unavailable
from api.socket_backend.local import LocalBackend
from api.socket_backend.queries import Arm, OtherSessionCount
from api.ws import pipeline
from api.ws.document import PATH as PROTOCOL
from api.ws.messages import ErrorMessage
from api.ws.session import Session
from chaos.lab import released
from consensus.errors import NotLeader
from consensus.ports import EntryCallback
from node.exchange.commands import PlaceOrder, RevokeTokens
from node.exchange.events import OrderAccepted, OrderCancelled
from node.exchange.machine import Machine
from tests.api.exchange import COPPER, PASSWORD, exchange, order
from tests.api.sockets import Trader
from tests.api.ws.test_close_codes import BINARY, CLOSE, TEXT, frame
from tests.node.exchange.driver import BUY, OPEN

TRADER = Path(__file__).with_name("behaviour") / "outcome_trader.py"
FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..1").split(".."))
FRAME_BYTES_MAX = 3_000


class Round:
    """One socket with requests in flight. Each `end_` method makes the node close it in one way."""

    def __init__(self, node, rng, name):
        self.node = node
        self.rng = rng
        self.name = name
        self.sessions = []  # the node's side of each connection
        self.patches = ExitStack()
        self.later_frames = []
        self.commits_first = False  # the held requests reach the log before the socket ends
        self._count = 0

    async def plan(self, frames):
        self.user_id, self.account_id = await self.node.add_trader(self.name, 10**9)
        sizes = [self.rng.choice([1, 1, 2, 6]) for _ in range(frames)]
        self.frames = [[await self._request() for _ in range(size)] for size in sizes]
        return {
            "username": self.name,
            "password": self.rng.choice([PASSWORD, ""]),  # with one, the client logs in again by itself
            "token": self.node.token(self.user_id),
            "packed": self.rng.random() < 0.5,
            "session": self.name,
            "frames": self.frames,
        }

    async def _request(self):
        if self.rng.random() < 0.3:
            ((resting, *_),) = await self.node.apply(PlaceOrder(self.account_id, COPPER, BUY, OPEN, 1, 0, 6_900))
            return {"account_id": self.account_id, "order_id": f"O{resting.order_id:010}"}
        return self._order(price=self.rng.choice([69_000, 69_010, 69_020, 10]))  # the last is outside the day's limits

    def _order(self, price=69_000):
        self._count += 1
        return order(self.account_id, price=price, client_order_id=f"{self.name}-{self._count}")

    @property
    def session(self):
        return next(session for session in self.sessions if session._name == self.name)

    @property
    def connection(self):
        return self.session._connection

    async def _receive(self, message):
        await self.session._take_burst([self.connection.codec.encode(message)])

    def _receive_bytes(self, data):
        self.connection._read(data)
        self.connection._stop_reading()

    async def end_1001(self):
        self.session.going_away()

    async def end_1002(self):
        self._receive_bytes(frame(3, b""))

    async def end_1003(self):
        self._receive_bytes(frame(TEXT + BINARY - self.connection.codec.opcode, b"{}"))

    async def end_1007(self):
        self._receive_bytes(frame(CLOSE, b"\x03\xe8\xff"))

    async def end_1009(self):
        self.later_frames = [[self._order() for _ in range(200)]]

    async def end_1011(self):
        self.session.broken()

    async def end_1013_no_quorum(self):
        do = LocalBackend.do

        async def without_quorum(backend, work, *queries):
            if isinstance(work, Arm):
                raise Unavailable(NO_QUORUM)
            return await do(backend, work, *queries)

        with mock.patch.object(LocalBackend, "do", without_quorum):
            await self._receive({"type": "auth", "id": 10**6, "token": self.node.token(self.user_id)})

    async def end_1013_overloaded(self):
        await self._receive([{"type": "ping"}] * pipeline.REPLIES_WAITING_MAX)

    async def end_4400(self):
        await self._receive({"type": "auth", "token": self.node.token(self.user_id), "resume_from": 0})

    async def end_4401(self):
        self.node.clock.offset_ns += 3_700 * 10**9
        self.session._timer.cancel()  # the next line stands in for its last beat
        self.session._beat()

    async def end_4401_after_the_last_replies(self):
        self.patches.enter_context(mock.patch("api.ws.session.LAST_REPLIES_S", 100.0, create=True))
        self.commits_first = True
        self.later_frames = [[self._order()] for _ in range(self.rng.randrange(3))]
        await self.end_4401()

    async def end_4401_as_older_nodes_do(self):
        self.session._send(pipeline.failed(ErrorMessage, None, Unauthenticated("the token has expired")))
        await self.end_4401()

    async def end_4403(self):
        await self.node.apply(RevokeTokens(self.user_id))

    async def end_4408(self):
        self.connection._overflow()

    async def end_4409(self):
        async with Trader.connect(self.node, self.user_id, session=self.name):
            pass

    async def end_4410(self):
        with mock.patch.object(type(self.connection), "waits_for_client", True):
            for _ in range(3):
                self.session._beat()

    async def end_4421(self):
        self.session.leadership_lost()

    async def end_4429(self):
        ask = LocalBackend.ask

        def with_many_sockets(backend, query):
            return 10**6 if isinstance(query, OtherSessionCount) else ask(backend, query)

        self.patches.enter_context(mock.patch.object(LocalBackend, "ask", with_many_sockets))
        self.session.going_away()  # the limit applies to the next connection


ENDINGS = [name for name in vars(Round) if name.startswith("end_")]


async def until(condition):
    with trio.fail_after(100):
        while not condition():  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.002)


async def tell(program, message):
    await program.stdin.send_all(json.dumps(message).encode() + b"\n")


async def hear(program):
    line = b""
    while not line.endswith(b"\n"):
        received = await program.stdout.receive_some()
        assert received, "the trading program has ended"
        line += received
    return json.loads(line)


async def play(round_, program, ending, frames):
    """Hold back a socket's requests on their way to the log, end the socket, and return the client's report."""
    node, rng = round_.node, round_.rng
    held = []
    propose, run = node.replica.propose, Session.run

    def hold(commands, done, **options):
        if isinstance(done, EntryCallback) and not round_.connection.closing:
            held.append((commands, done))
        else:
            propose(commands, done, **options)

    async def noted_run(session):
        round_.sessions.append(session)
        await run(session)

    def release():
        for commands, done in held:
            if rng.random() < 0.8:
                propose(commands, done)
            else:
                done(NotLeader(None, 1))
        held.clear()

    with round_.patches as patches:
        patches.enter_context(mock.patch.object(node.replica, "propose", hold))
        patches.enter_context(mock.patch.object(pipeline, "STALE_S", 100.0))  # the node keeps reading meanwhile
        patches.enter_context(mock.patch("api.ws.session.LAST_REPLIES_S", 0.0, create=True))
        patches.enter_context(mock.patch.object(Session, "run", noted_run))
        await tell(program, await round_.plan(frames))
        await until(lambda: held)
        await getattr(round_, ending)()
        if round_.later_frames:
            await tell(program, round_.later_frames)
        if round_.commits_first:
            release()
        await until(lambda: round_.connection.closing)
        if not round_.later_frames:  # only now, or a program that has all its replies would close before the node
            await tell(program, [])
        if rng.random() < 0.5:  # otherwise the client's repeats overtake the first copies
            release()
        report = await hear(program)
        release()
    closes = [session._connection._protocol.close_sent for session in round_.sessions]
    assert int(ending[4:8]) in [close.code for close in closes if close]
    return report


def replayed(node):
    """Count how often the log has placed each order, by its client order id, and cancelled each, by its id."""
    machine, executed = Machine(), Counter()
    for index in range(1, node.machine.index + 1):
        entry = node.replica.entry(index)
        if entry is None or not entry.commands:
            continue
        for events in machine.apply(index, entry.time_ns, entry.commands):
            if isinstance(events[0], OrderAccepted):
                executed[events[0].client_order_id] += 1
            elif isinstance(events[0], OrderCancelled):
                executed[f"O{events[0].order_id:010}"] += 1
    assert machine.digest() == node.machine.digest()
    return executed


@pytest.fixture(scope="module", params=["this client", "the last release's client"])
def older_release(request, tmp_path_factory):
    if request.param == "this client":
        return None
    if missing := released.why_not():
        pytest.skip(missing)
    return released.unpack(released.versions()[-1], tmp_path_factory.mktemp("release"))


def test_every_listed_close_code_has_an_ending():
    listed = re.findall(r"(?m)^\| (\d{4}) \|", PROTOCOL.read_text("utf-8").partition("## Close codes")[2])
    assert Counter(name[4:8] for name in ENDINGS) >= Counter(listed) != Counter()


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
async def test_the_client_and_the_log_agree_on_what_was_executed(older_release, tmp_path, seed):
    rng = random.Random(seed)
    endings = [name for name in ENDINGS if not (older_release and "older_nodes" in name)]
    rounds = [(ending, frames) for ending in endings for frames in (1, 1, rng.randint(2, 5))]
    rng.shuffle(rounds)
    environment = os.environ | (released.environ(older_release) if older_release else {})
    said = {}
    settings = {"token_hours": 1, "heartbeat_seconds": 60, "frame_bytes_max": FRAME_BYTES_MAX}
    async with exchange(tmp_path, **settings) as cluster, trio.open_nursery() as nursery:
        node = await cluster.leader()
        await node.raise_rules()
        command = [sys.executable, "-P", TRADER, node.url]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        program = await nursery.start(partial(trio.run_process, command, env=environment, **pipes))
        for number, (ending, frames) in enumerate(rounds):
            report = await play(Round(node, rng, f"user{number}"), program, ending, frames)
            said |= {name: (ending, verdict) for name, verdict in report["verdicts"].items()}
        await program.stdin.aclose()
        await node.add_trader("last", 0)  # everything that was proposed is now applied
        executed = replayed(node)
    assert not older_release or Path(report["client"]).is_relative_to(older_release)
    allowed = {"executed": {1}, "unknown": {0, 1}, "not executed": {0}}
    kinds = {name: verdict.partition(":")[0] for name, (_, verdict) in said.items()}
    assert {name: said[name] for name, kind in kinds.items() if executed[name] not in allowed[kind]} == {}
    assert set(kinds.values()) == set(allowed)
