"""Runs a node as a process: handles signals, rebuilds the node when it asks for that, and chooses the exit status."""

from __future__ import annotations

import logging
import signal
from collections.abc import AsyncIterator, Callable
from types import UnionType
from typing import Final, Protocol

import trio

from consensus.errors import Fatal
from node.exchange.machine import Machine
from node.host.errors import IdentityError, SecretsError
from node.host.native import fallback
from node.host.runtime import sd_notify
from node.host.runtime.gc import free_garbage
from node.host.runtime.logs import fields
from node.host.runtime.loop_clock import LoopClock
from storage.errors import StorageError

log = logging.getLogger(__name__)

EXIT_FATAL: Final = 70  # EX_SOFTWARE: continuing could lose or fork acknowledged data; the log gives the remedy


class Runnable(Protocol):
    """The part of `node.server.app.Node` that its process uses."""

    machine: Machine

    async def run(self, stop: trio.Event) -> bool: ...


def run(build: Callable[[], Runnable]) -> int:
    """Build a node, run it until SIGTERM or SIGINT, and return the exit status. Raises SecretsError, IdentityError.

    If compiled code fails while `node.host.native.fallback` watches this process, the process starts again interpreted.
    """
    received: list[int] = []

    def to_restart() -> bool:
        return set(received) == {fallback.SIGNAL} or (not received and fallback.has_failed())

    try:
        trio.run(_until_signalled, build, received, clock=LoopClock())
    except BaseException as error:
        fallback.report(error, fatal=True)
        if to_restart():
            log.exception("stopping after an exception")
            fallback.restart()
        unusable = first_error(error, SecretsError) or first_error(error, IdentityError)
        if unusable is not None:
            raise unusable from None
        failure = first_error(error, Fatal) or first_error(error, OSError)
        if failure is None:
            raise
        if failure.__cause__ is not None and first_error(failure.__cause__, StorageError | OSError) is None:
            log.exception("a bug stops this node", exc_info=failure.__cause__)
        log.critical("stopping after a fatal error", extra=fields(why=failure))
        sd_notify.stopping(f"stopped: {failure}")
        return EXIT_FATAL if isinstance(failure, Fatal) else 1
    if to_restart():
        fallback.restart()
    log.info("stopped")
    return 0


async def _until_signalled(build: Callable[[], Runnable], received: list[int]) -> None:
    stop = trio.Event()
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT, fallback.SIGNAL) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_note_signals, signals, received, stop)
            await _run_with_restarts(build, stop)
            nursery.cancel_scope.cancel()


async def _run_with_restarts(build: Callable[[], Runnable], stop: trio.Event) -> None:
    """Run the node, and rebuild it from disk each time it asks for a restart."""
    while await (node := build()).run(stop):
        # Free the old state before loading the new one, or memory use would double.
        node.machine.discard()
        del node
        free_garbage()


async def _note_signals(signals: AsyncIterator[int], received: list[int], stop: trio.Event) -> None:
    async for number in signals:
        if number != fallback.SIGNAL:  # systemd must not take a restart for a shutdown
            log.info("received a stop signal", extra=fields(signal=signal.Signals(number).name))
            sd_notify.stopping("shutting down")
        received.append(number)
        stop.set()


def first_error(error: BaseException, kind: type[BaseException] | UnionType) -> BaseException | None:
    """Return the first error of type `kind` in nested exception groups."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            found = first_error(inner, kind)
            if found is not None:
                return found
        return None
    return error if isinstance(error, kind) else None
