"""Password hashing with bcrypt, in worker threads.

A hash takes 0.4 s of a core at cost 12, and a node may have only two cores. The queue is bounded and fair to users and
addresses (`api.access.identity.hash_queue`), and jobs of disconnected clients are dropped (`api.base.cancellation`).

A correct or newly set password is cached for a minute. A hash is therefore not wasted if its client times out: the
retry succeeds at once, however impatient clients are.
"""

from __future__ import annotations

import hmac
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, Final
from weakref import WeakValueDictionary

import bcrypt
import trio
from cachetools import TTLCache

from api.access.identity.hash_queue import HashQueue, Priority, Requester, choose_eviction
from api.access.identity.normalization import normalize_password, password_spellings
from api.base.cancellation import while_connected
from api.base.errors import OVERLOADED, Malformed, Unavailable

PASSWORD_BYTES_MIN: Final = 8
PASSWORD_BYTES_MAX: Final = 72  # bcrypt reads no more
WAITING_MAX: Final = 256  # half the limit of concurrent requests; beyond it, the heaviest user gets 503
UNAUTHENTICATED_MAX: Final = 224  # slots for registrations and for logins from new addresses
HASH_MS: Final = 400
KNOWN_S: Final = 60.0  # how long a correct password is cached
KNOWN_MAX: Final = 10_000


class Passwords:
    def __init__(
        self,
        cost: int,
        random_bytes: Callable[[int], bytes],
        now_s: Callable[[], float] = time.monotonic,
        *,
        threads: int = 1,
    ) -> None:
        self._cost = cost
        self._dummy_hash = (
            f"$2b${cost:02}$" + "." * 53
        )  # a well-formed hash that matches no password, for unknown users
        self._hashing = HashQueue(threads)
        self._threads = threads
        self._waiting: dict[trio.CancelScope, Requester] = {}  # jobs waiting for a lock or a hash, oldest first
        self._served: set[trio.CancelScope] = set()  # the jobs being hashed
        self._turns: WeakValueDictionary[str, trio.Lock] = (
            WeakValueDictionary()
        )  # one lock per failure counter, while it is in use
        self._key = random_bytes(32)
        # by hash: a keyed digest of the password
        self._known: TTLCache[str, bytes] = TTLCache(KNOWN_MAX, KNOWN_S, timer=now_s)

    @property
    def waiting(self) -> int:
        return len(self._waiting)

    @asynccontextmanager
    async def turn(self, counted: str, requester: Requester) -> AsyncIterator[None]:
        """Run login attempts one at a time if they count toward the same failed-login counter (`counted`), so that
        parallel password guesses cannot evade the login delay.

        Hold this context from reading the counter until it is updated. Raises Unavailable if the queue is full or the
        client disconnects.
        """
        lock = self._turns.setdefault(counted, trio.Lock())
        with self._wait(requester):
            await while_connected(lock.acquire)
        try:
            yield
        finally:
            lock.release()

    async def hash(self, password: str, requester: Requester) -> str:
        """Hash a new password. Raises Malformed if it is too short or too long, and Unavailable if the queue is
        full.
        """
        data = password_bytes(password)
        made: str = (await self._run(requester, bcrypt.hashpw, data, bcrypt.gensalt(self._cost))).decode("ascii")
        self._remember(made, data)
        return made

    async def matches(self, password: str, password_hash: str | None, requester: Requester) -> bool:
        """Return True if the password, in any of its Unicode normalization forms, matches the hash.

        Without a hash (an unknown user, or one without a password), take the same time and return False. Raises
        Unavailable if the queue is full.
        """
        password_hash = password_hash or None
        spellings = [data for data in password_spellings(password) if len(data) <= PASSWORD_BYTES_MAX and 0 not in data]
        if password_hash is not None and any(self._knows(password_hash, data) for data in spellings):
            return True
        # A client that disconnects before its password is hashed is not counted as a failed login. Drop the cache
        # entry, so that an attacker who watches for an instant reply gets at most one free guess.
        self._known.pop(password_hash or "", None)
        if not spellings:
            spellings, password_hash = [b"\xff"], None
        for data in spellings:
            fits = await self._run(requester, bcrypt.checkpw, data, (password_hash or self._dummy_hash).encode("ascii"))
            if fits and password_hash is not None:
                self._remember(password_hash, data)
                return True
        return False

    async def _run(self, requester: Requester, work: Callable[..., Any], *args: bytes) -> Any:
        async def in_turn() -> Any:
            async with self._hashing.turn(requester):
                self._served.add(slot)
                with trio.CancelScope(shield=True):  # a thread cannot be cancelled, so keep its result
                    return await trio.to_thread.run_sync(work, *args)

        with self._wait(requester) as slot:
            return await while_connected(in_turn)

    @contextmanager
    def _wait(self, requester: Requester) -> Iterator[trio.CancelScope]:
        """Wait in the password hashing queue. Raises Unavailable if the queue is full, or if this job is evicted from
        it.
        """
        slot = trio.CancelScope()
        self._waiting[slot] = requester
        try:
            self._make_room()
            if slot.cancel_called:
                raise self._overloaded()
            with slot:
                yield slot
            if slot.cancelled_caught:
                raise self._overloaded()
        finally:
            self._waiting.pop(slot, None)
            self._served.discard(slot)

    def _make_room(self) -> None:
        unauthenticated = [slot for slot, one in self._waiting.items() if one.priority is Priority.UNAUTHENTICATED]
        if len(unauthenticated) <= UNAUTHENTICATED_MAX and self.waiting <= WAITING_MAX:
            return
        too_many = unauthenticated if len(unauthenticated) > UNAUTHENTICATED_MAX else self._waiting
        slots = [slot for slot in too_many if slot not in self._served]
        lost = slots[choose_eviction([self._waiting[slot] for slot in slots])]
        del self._waiting[lost]
        lost.cancel()

    def _overloaded(self) -> Unavailable:
        return Unavailable(
            OVERLOADED,
            f"the node is busy: {self.waiting} logins and registrations are waiting",
            retry="after_ms",
            retry_after_ms=self.waiting * HASH_MS // self._threads,
        )

    def _knows(self, password_hash: str, data: bytes) -> bool:
        return hmac.compare_digest(self._known.get(password_hash, b""), self._digest(data))

    def _remember(self, password_hash: str, data: bytes) -> None:
        """Cache a correct password as a keyed digest, which is useless outside this process."""
        self._known[password_hash] = self._digest(data)

    def _digest(self, data: bytes) -> bytes:
        return hmac.digest(self._key, data, "sha256")


def password_bytes(password: str) -> bytes:
    """Validate a new password and return the bytes to hash. Raises Malformed."""
    data = normalize_password(password).encode()
    if not PASSWORD_BYTES_MIN <= len(data) <= PASSWORD_BYTES_MAX:
        raise Malformed(
            f"password: must be {PASSWORD_BYTES_MIN} to {PASSWORD_BYTES_MAX} bytes long, not {len(data)}",
            zh=f"密码须为 {PASSWORD_BYTES_MIN} 至 {PASSWORD_BYTES_MAX} 字节，实际为 {len(data)} 字节",
        )
    if 0 in data:
        raise Malformed("password: a zero byte is not allowed", zh="密码不能包含空字节")
    return data
