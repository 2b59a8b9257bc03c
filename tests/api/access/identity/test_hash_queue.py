"""The bcrypt queue is fair, and an administrator with a token goes first."""

# ruff: noqa: F811 (fixtures)

from __future__ import annotations

import random
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio
import trio.testing
from bcrypt import gensalt, hashpw

from api.access.identity import passwords
from api.access.identity.hash_queue import HashQueue, Priority, Requester, choose_eviction
from node.exchange.commands import RecordAttempt, RegisterUser
from node.exchange.types import Role
from tests.api.access.identity.test_login_policy import ELSEWHERE, HOME, log_in, register
from tests.api.access.identity.test_passwords import (
    LOGIN,
    Hashes,
    add_users,
    hashes,  # noqa: F401 (a fixture)
    queue_length,
    request,
    send,
    until,
    wait_for_queue,
)
from tests.api.exchange import PASSWORD, Node, client

CHANGE = "/api/auth/password"


class LoginFlood:
    """Requests sent while hashing is blocked. `answers` holds their names and statuses in order of completion."""

    def __init__(self, node: Node, nursery: trio.Nursery) -> None:
        self._node, self._nursery = node, nursery
        self.sent = 0
        self.answers: list[tuple[str, int]] = []

    async def send(self, name: str, path: str, bodies: list[Any], address: str = HOME, token: str = "") -> None:
        """Send requests, and return once each is queued or has caused an eviction."""
        for body in bodies:
            self.sent += 1
            self._nursery.start_soon(self._ask, name, path, body, address, token)

        async def settled() -> bool:
            return await queue_length(http) + len(self.answers) == self.sent

        async with client(self._node) as http:
            await until(settled)

    async def _ask(self, name: str, path: str, body: Any, address: str, token: str) -> None:
        head = f"Authorization: Bearer {token}\r\n" if token else ""
        async with await trio.open_tcp_stream("127.0.0.1", self._node.port, local_address=address) as stream:
            await stream.send_all(request("POST", path, body, head))
            self.answers.append((name, int((await stream.receive_some()).split()[1])))

    def statuses(self, name: str) -> list[int]:
        return [status for who, status in self.answers if who == name]

    def served_before(self, name: str) -> int:
        return [who for who, status in self.answers if status != 503].index(name)


@asynccontextmanager
async def held_up(node: Node, hashes: Hashes) -> AsyncIterator[LoginFlood]:
    hashes.gate.clear()
    async with trio.open_nursery() as nursery:
        try:
            yield LoginFlood(node, nursery)
        finally:
            hashes.gate.set()


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passwords, "WAITING_MAX", 24)
    monkeypatch.setattr(passwords, "UNAUTHENTICATED_MAX", 20)


def logins(names: list[str], password: str = PASSWORD) -> list[dict[str, str]]:
    return [{"username": name, "password": password} for name in names]


async def add_root(node: Node) -> str:
    await node.raise_rules()
    await node.apply(RegisterUser("root", hashpw(PASSWORD.encode(), gensalt(4)).decode(), int(Role.ADMIN)))
    return node.machine.usernames["root"].user_id


async def known_at(node: Node, names: list[str], address: str) -> None:
    await node.apply(*(RecordAttempt(node.machine.usernames[name].user_id, True, address) for name in names))


@pytest.mark.integration
@pytest.mark.parametrize("been_here", [True, False])
async def test_one_user_cannot_lock_out_an_administrator_or_a_classroom(
    node: Node,
    hashes: Hashes,
    been_here: bool,
) -> None:
    await add_root(node)
    pupils = await add_users(node, 200)
    await known_at(node, ["root"], HOME if been_here else "203.0.113.7")
    await register(node, "mallory")
    token = (await log_in(node, "mallory")).json()["data"]["token"]
    change = {"old_password": PASSWORD, "new_password": "another horse 7"}
    async with held_up(node, hashes) as flood:
        await flood.send("mallory", CHANGE, [change] * passwords.WAITING_MAX, token=token)
        await flood.send("root", LOGIN, logins(["root"]))
        await flood.send("class", LOGIN, logins(pupils), ELSEWHERE)
    assert flood.statuses("root") == [200] and flood.served_before("root") < 20
    assert flood.statuses("class") == [200] * 200


@pytest.mark.usefixtures("small")
async def test_an_address_that_fills_the_queue_alternates_with_the_next(
    node: Node,
    hashes: Hashes,
) -> None:
    await node.raise_rules()
    names = await add_users(node, 3)
    async with held_up(node, hashes) as flood:
        await flood.send("flood", "/api/auth/register", logins([f"made{number}" for number in range(20)]), ELSEWHERE)
        await flood.send("others", LOGIN, logins(names))
    assert flood.statuses("others") == [200] * 3 and flood.served_before("others") < 8
    assert sorted(flood.statuses("flood")) == [200] * 17 + [503] * 3


@pytest.mark.integration
@pytest.mark.usefixtures("small")
async def test_administrator_priority_needs_a_token_not_just_the_name(
    node: Node,
    hashes: Hashes,
) -> None:
    root = await add_root(node)
    *names, trader = await add_users(node, 25)
    await known_at(node, [*names, trader], HOME)
    earlier = (await log_in(node, "root")).json()["data"]["token"]
    async with held_up(node, hashes) as flood:
        await flood.send("burst", LOGIN, logins(names))
        await flood.send("guess", LOGIN, logins(["root", trader], "wrong horse"))
        assert flood.statuses("guess") == [503] * 2
        await flood.send("login", LOGIN, logins(["root"]), token=earlier)
        made = {"username": "clerk", "password": PASSWORD, "roles": ["Trader"]}
        await flood.send("office", "/admin/users", [made], token=node.token(root))
    assert flood.statuses("login") == flood.statuses("office") == [200]
    assert max(flood.served_before("login"), flood.served_before("office")) < 10


async def test_an_abandoned_guess_clears_the_password_cache(
    node: Node,
    hashes: Hashes,
) -> None:
    """An abandoned attempt is not counted as a failure, so the lack of an instant reply would be a free guess."""
    await register(node)
    (other,) = await add_users(node, 1)
    async with held_up(node, hashes) as flood:
        await flood.send("other", LOGIN, logins([other]))
        guess = send(node, request("POST", LOGIN, {"username": "alice", "password": "wrong horse"}))
        await wait_for_queue(node, 2)
        guess.close()
        await wait_for_queue(node, 1)
        await flood.send("right", LOGIN, logins(["alice"]))
    assert flood.statuses("right") == [200] and hashes.begun == 3  # her registration, the other one, and this login


async def in_turns(*claimants: Requester) -> list[Requester]:
    """Queue the requesters while another job runs, and return the order in which they are served."""
    lanes, order = HashQueue(), list[Requester]()

    async def one(claimant: Requester) -> None:
        async with lanes.turn(claimant):
            order.append(claimant)

    async with trio.open_nursery() as nursery, lanes.turn(Requester(Priority.UNAUTHENTICATED, "first", "there")):
        for claimant in claimants:
            nursery.start_soon(one, claimant)
            await trio.testing.wait_all_tasks_blocked()
    return order


async def test_higher_priorities_go_first_without_starving_lower_ones() -> None:
    waiting = [
        Requester(lane, "who", "here") for lane, count in zip(Priority, (13, 5, 3), strict=True) for _ in range(count)
    ]
    order = await in_turns(*reversed(waiting))
    assert "".join(one.priority.name[0] for one in order) == "AAAKAAAKAAAKAAAUAKKUU"


async def test_many_names_or_addresses_do_not_get_more_turns() -> None:
    names = [Requester(Priority.KNOWN, f"n{number}", "one address") for number in range(3)]
    addresses = [Requester(Priority.KNOWN, "a", f"address {number}") for number in range(3)]
    order = await in_turns(*names, *addresses, Requester(Priority.KNOWN, "modest", "home"))
    assert "".join(one.who[0] for one in order) == "namnana"


def test_a_user_above_the_quota_is_evicted_even_if_an_administrator() -> None:
    pupils = [Requester(Priority.UNAUTHENTICATED, f"pupil {number}", "school") for number in range(200)]
    for lane in (Priority.KNOWN, Priority.ADMINISTRATORS):
        greedy = [Requester(lane, "greedy", f"address {number}") for number in range(17)]
        assert choose_eviction([*greedy, *pupils]) == 16
        assert choose_eviction([*greedy[1:], *pupils]) == 215


async def test_a_cancelled_job_passes_on_its_turn() -> None:
    lanes, served, leaving = HashQueue(), list[str](), trio.CancelScope()

    async def one(who: str, scope: trio.CancelScope) -> None:
        with scope:
            async with lanes.turn(Requester(Priority.KNOWN, who, who)):
                served.append(who)

    with trio.fail_after(30):
        async with trio.open_nursery() as nursery, lanes.turn(Requester(Priority.KNOWN, "first", "first")):
            for who, scope in (("leaves", leaving), ("stays", trio.CancelScope())):
                nursery.start_soon(one, who, scope)
                await trio.testing.wait_all_tasks_blocked()
            leaving.cancel()
    assert served == ["stays"]


@pytest.mark.parametrize("threads", [1, 3])
async def test_cancelled_jobs_neither_lose_nor_add_a_thread(autojump_clock, threads):
    queue = HashQueue(threads)
    rng = random.Random(threads)
    running = set()

    async def job(name, counts):
        with trio.move_on_after(rng.randint(0, 12)):
            async with queue.turn(Requester(rng.choice(list(Priority)), name, "here")):
                running.add(name)
                counts.append(len(running))
                try:
                    await trio.sleep(1)
                finally:
                    running.remove(name)

    for _ in range(5):
        counts = []
        async with trio.open_nursery() as nursery:
            for number in range(40):
                nursery.start_soon(job, str(number), counts)
        assert max(counts) == threads


async def test_passwords_are_checked_in_several_threads_at_once(monkeypatch):
    together = threading.Barrier(3, timeout=30)
    places = []
    monkeypatch.setattr(passwords.bcrypt, "checkpw", lambda *_: places.append(together.wait()))
    checker = passwords.Passwords(4, bytes, threads=3)
    async with trio.open_nursery() as nursery:
        for name in "abc":
            nursery.start_soon(checker.matches, PASSWORD, None, Requester(Priority.KNOWN, name, "here"))
    assert sorted(places) == [0, 1, 2]
