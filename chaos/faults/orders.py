"""Faults that hit one order of a user's program, which `chaos.program.tap` is holding back when they begin."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final

import trio

from chaos.faults import Fault, NotInjected
from chaos.lab.harness import Harness
from chaos.program.tap import Tap
from chaos.records.history import THE_PROGRAM

REPLY_WAIT_S: Final = 10.0


@dataclass(slots=True)
class _OnOrder:
    tap: Tap
    target: str = field(default=THE_PROGRAM, init=False)
    _evidence: str = field(default="", init=False)

    @property
    def affected(self) -> tuple[str, ...]:
        return ()

    async def verify(self, harness: Harness) -> str:
        if not self._evidence:
            raise NotInjected("the fault has not been injected")
        return self._evidence

    async def heal(self, harness: Harness) -> None:
        pass


@dataclass(slots=True)
class DropRequest(_OnOrder):
    """A fault that resets the program's connections before the order reaches the exchange."""

    name: str = field(default="lost request", init=False)

    async def inject(self, harness: Harness) -> None:
        self._evidence = f"dropped an order, and reset the program's connections ({self.tap.reset()})"


@dataclass(slots=True)
class DropCancel(_OnOrder):
    """A fault that resets the program's connections before its cancel reaches the exchange."""

    name: str = field(default="lost cancel", init=False)

    async def inject(self, harness: Harness) -> None:
        self._evidence = f"dropped a cancel, and reset the program's connections ({self.tap.reset()})"


@dataclass(slots=True)
class DropReply(_OnOrder):
    """A fault that lets the order commit, and resets the program's connections before anything comes back.

    `committed` returns once the exchange has committed what it received before the call.
    """

    committed: Callable[[], Awaitable[None]]
    name: str = field(default="lost reply", init=False)

    async def inject(self, harness: Harness) -> None:
        await self.commit()
        self._evidence = f"delivered an order, dropped the reply, and reset the connections ({self.tap.reset()})"

    async def commit(self) -> None:
        self.tap.drops_replies = True
        self.tap.release()
        with trio.move_on_after(REPLY_WAIT_S):  # not every reply can be recognised
            await self.tap.replied.wait()
        await self.committed()


@dataclass(slots=True)
class InsteadOfReply:
    """A fault that comes after the order has committed, and before the program has any reply."""

    lost: DropReply
    fault: Fault

    @property
    def name(self) -> str:
        return self.fault.name

    @property
    def target(self) -> str:
        return self.fault.target

    @property
    def affected(self) -> tuple[str, ...]:
        return self.fault.affected

    async def inject(self, harness: Harness) -> None:
        await self.lost.commit()
        await self.fault.inject(harness)
        self.lost.tap.reset()

    async def verify(self, harness: Harness) -> str:
        return f"{await self.fault.verify(harness)}, before its reply reached the program"

    async def heal(self, harness: Harness) -> None:
        await self.fault.heal(harness)


@dataclass(slots=True)
class DelayReply(_OnOrder):
    """A fault that delivers the order, and holds back everything that the exchange sends on its connection."""

    name: str = field(default="late reply", init=False)

    async def inject(self, harness: Harness) -> None:
        self.tap.caught.replies.change(held=True)
        self._evidence = "delivered an order, and held back the reply"

    async def heal(self, harness: Harness) -> None:
        self.tap.caught.replies.change()


@dataclass(slots=True)
class Silence(_OnOrder):
    """A fault that swallows the order and all that follows on its connection, as a firewall does that has forgotten the
    connection. That connection never recovers, but new ones work.
    """

    name: str = field(default="silent connection", init=False)

    async def inject(self, harness: Harness) -> None:
        self.tap.caught.upstream.cancel()
        self._evidence = "dropped an order, and left its connection open"
