"""Lets a blocking request give up on a node that has been replaced.

httpx cannot be interrupted, so its connections here wait in short slices. After a short silence, a thread asks another
node who leads. The request itself is always sent and read by the calling thread.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from ssl import SSLContext
from typing import Any, Final

import httpcore
import httpx

from qaexchange import attempts
from qaexchange.failover.inquiry import Inquiry
from qaexchange.retry import Outcome, Pause, Target
from qaexchange.route import Route
from qaexchange.tls_errors import clear_openssl_errors

SLICE_S: Final = 0.02


class _Watch:
    """Watches over one attempt at a request."""

    def __init__(self, route: Route, target: Target, new_http: Callable[[], httpx.Client]) -> None:
        self.is_over = False
        self._route = route
        self._target = target
        self._new_http = new_http
        self._ask_at = time.monotonic() + route.short_silence_s
        self._inquiry: Inquiry | None = None

    def check(self, error: type[Exception]) -> None:
        """Move the route and raise `error` if the node has been replaced."""
        if self._inquiry is None:
            if time.monotonic() >= self._ask_at:
                self._inquiry = Inquiry(self._route, self._target, time.monotonic)
                _start_thread(partial(self._ask, self._inquiry))
        elif self._inquiry.successor is not None:
            self._inquiry.move()
            raise error(self._inquiry.reason)

    def _ask(self, inquiry: Inquiry) -> None:
        _watch.set(None)  # some builds of Python copy the context to a new thread
        questions = inquiry.questions()
        outcome: Outcome = None
        with self._new_http() as http, suppress(StopIteration):
            while not self.is_over:
                step = questions.send(outcome)
                if isinstance(step, Pause):
                    outcome = None
                    time.sleep(step.seconds)
                else:
                    outcome = attempts.send_blocking(http, step)


_watch: Final[ContextVar[_Watch | None]] = ContextVar("qaexchange.failover", default=None)


@contextmanager
def watching(route: Route, target: Target | None, new_http: Callable[[], httpx.Client]) -> Iterator[None]:
    """Make the block's request on a `WatchedTransport` time out as soon as the target has been replaced."""
    if target is None:
        yield
        return
    watch = _Watch(route, target, new_http)
    token = _watch.set(watch)
    try:
        yield
    finally:
        watch.is_over = True
        _watch.reset(token)


class WatchedTransport(httpx.HTTPTransport):
    """httpx has no argument for httpcore's network backend, so this replaces a private attribute.

    With a version that is built differently, it is httpx's own transport, and only the timeouts apply.
    """

    def __init__(
        self, context: SSLContext, *, limits: httpx.Limits, trust_env: bool, local_address: str | None
    ) -> None:
        super().__init__(context, limits=limits, trust_env=trust_env, local_address=local_address)
        pool: Any = getattr(self, "_pool", None)
        if type(getattr(pool, "_network_backend", None)) is httpcore.SyncBackend:
            pool._network_backend = _Backend()


class _Backend(httpcore.SyncBackend):
    def connect_tcp(self, *args: Any, **kwargs: Any) -> httpcore.NetworkStream:
        return _Stream(_open(partial(super().connect_tcp, *args, **kwargs)))


class _Stream(httpcore.NetworkStream):
    def __init__(self, stream: httpcore.NetworkStream) -> None:
        self._stream = stream

    def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        watch = _watch.get()
        if watch is None:
            return self._stream.read(max_bytes, timeout)
        timeout_s = math.inf if timeout is None else timeout
        deadline = time.monotonic() + timeout_s
        while True:
            try:
                return self._stream.read(max_bytes, min(SLICE_S, timeout_s))
            except httpcore.ReadTimeout:
                timeout_s = deadline - time.monotonic()
                if timeout_s <= 0:
                    raise
            watch.check(httpcore.ReadTimeout)

    def write(self, buffer: bytes, timeout: float | None = None) -> None:
        try:
            self._stream.write(buffer, timeout)
        except httpcore.WriteError:
            clear_openssl_errors()
            raise

    def close(self) -> None:
        self._stream.close()

    def start_tls(self, *args: Any, **kwargs: Any) -> httpcore.NetworkStream:
        return _Stream(_open(partial(self._stream.start_tls, *args, **kwargs)))

    def get_extra_info(self, info: str) -> Any:
        return self._stream.get_extra_info(info)


def _open(handshake: Callable[[], httpcore.NetworkStream]) -> httpcore.NetworkStream:
    """Run a TCP or TLS handshake in a thread, because it cannot continue after a slice's timeout."""
    watch = _watch.get()
    opened: Future[httpcore.NetworkStream] = Future()

    def run() -> None:
        try:
            opened.set_result(handshake())
        except Exception as error:
            opened.set_exception(error)

    if watch is None or not _start_thread(run):
        return handshake()
    try:
        while not wait([opened], SLICE_S).done:
            watch.check(httpcore.ConnectTimeout)
    except BaseException:
        opened.add_done_callback(_close)
        raise
    return opened.result()


def _close(opened: Future[httpcore.NetworkStream]) -> None:
    if opened.exception() is None:
        opened.result().close()


def _start_thread(run: Callable[[], None]) -> bool:
    """Return False if Python refuses, as it may in an `atexit` function. Only the timeouts apply then."""
    try:
        threading.Thread(target=run, name="qaexchange failover", daemon=True).start()
    except RuntimeError:
        return False
    return True
