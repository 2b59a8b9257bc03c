"""Runs trio functions for asyncio, in one thread for the whole process.

Unlike trio's guest mode, a thread keeps answering heartbeats while a notebook's cell computes, and leaves the caller's
thread free for `trio.run`.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Final, TypeVar

import trio

from qaexchange import forks, tracing

T = TypeVar("T")


class _Call:
    def __init__(self, function: Callable[[], Awaitable[Any]]) -> None:
        self.future = asyncio.get_running_loop().create_future()
        self.scope = trio.CancelScope()
        self._function = function
        self._traceparent = tracing.current()

    async def run(self) -> None:
        tracing.inherited.set(self._traceparent)
        with self.scope:
            try:
                result = await self._function()
            except Exception as error:
                self._finish(self.future.set_exception, error)
            else:
                self._finish(self.future.set_result, result)

    def _finish(self, settle: Callable[[Any], None], value: Any) -> None:
        def unless_cancelled() -> None:
            if not self.future.done():
                settle(value)

        with suppress(RuntimeError):  # the caller's loop has closed
            self.future.get_loop().call_soon_threadsafe(unless_cancelled)


class _TrioThread:
    def __init__(self) -> None:
        self.thread = threading.Thread(target=trio.run, args=(self._main,), name="qaexchange", daemon=True)
        self._token: Future[trio.lowlevel.TrioToken] = Future()
        self._starting = threading.Lock()
        self._calls: deque[_Call] = deque()

    async def _main(self) -> None:
        self._token.set_result(trio.lowlevel.current_trio_token())
        await trio.sleep_forever()

    def soon(self, function: Callable[..., object], *arguments: object) -> None:
        with self._starting:
            if self.thread.ident is None:
                self.thread.start()
        self._token.result().run_sync_soon(function, *arguments)

    def start(self, call: _Call) -> None:
        self._calls.append(call)
        self.soon(trio.lowlevel.spawn_system_task, self._run_oldest)

    async def _run_oldest(self) -> None:
        # trio starts new tasks in any order, but orders must be sent in that of their calls.
        await self._calls.popleft().run()


_threads: Final = forks.PerProcess(_TrioThread)


async def call(function: Callable[[], Awaitable[T]]) -> T:
    """Run `function` once in the trio thread, and return its result. Cancelling the caller cancels it."""
    runner = _threads.get()
    if threading.current_thread() is runner.thread:  # a socket makes REST calls of its own
        return await function()
    started = _Call(function)
    runner.start(started)
    try:
        return await started.future
    except asyncio.CancelledError:
        runner.soon(started.scope.cancel)
        raise


def soon(function: Callable[[], object]) -> None:
    """Call `function`, which must not raise, in the trio thread."""
    _threads.get().soon(function)
