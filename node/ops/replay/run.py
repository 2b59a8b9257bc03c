"""The replay driver: sends a recorded day through the public client and checks the responses.

**Ordering.** The day is one sequence, but its orders belong to several users (`accounts`), and frames on different
sockets are unordered. Only one frame is therefore in flight at a time. A frame is the longest run of one user's
commands, up to `batch`, in which no command refers to an order from the same frame, whose id is not known yet. A leader
change affects at most one frame; its unacknowledged commands are resent in order with the same ids.

**Books.** The order book stream publishes once per log entry, so a client cannot see the book after each command. The
replay instead rebuilds every intermediate book in log order, from order responses, makers' trade events and cancels,
and compares it with the recorded ten levels. It also compares every published book with the rebuilt book at the same
log index, and verifies its sequence number and checksum. This shows that the rebuilt book is the exchange's book
wherever that is visible.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from math import ceil
from typing import Any, Final

import trio

from node.ops.lobster import BUY, SELL, Cancel, CheckBook, Place, Reduce, Step
from node.ops.replay.accounts import AccountAllocator, UserAccount
from node.ops.replay.book_stream import BookStream
from node.ops.replay.checker import Hit, ReplayChecker, Tally
from node.ops.replay.errors import ReplayError
from node.ops.replay.instrument import INSTRUMENT_ID
from node.ops.replay.published_books import PublishedBookChecker
from node.ops.replay.sessions import SessionGroup
from qaexchange import Cancel as CancelRequest
from qaexchange import ClientError, Modify, NewOrder, NotFound, OrderResult, Rejected

TICK: Final = Decimal("0.01")
FRAME_TIMEOUT_S: Final = 60.0  # includes retries, because a failover takes seconds
FRAMES_UNJUDGED_MAX: Final = 200
DIFFERENCES_STOP: Final = 1_000  # stop here; further differences would only be consequences
LAST_BOOK_TIMEOUT_S: Final = 10.0
STREAM_END_S: Final = 0.5

Action = Place | Reduce | Cancel


@dataclass(slots=True)
class Frame:
    """Replayed orders and cancels of one user that are sent in one WebSocket frame, with the order book checks between
    them.
    """

    player: int
    steps: list[Step] = field(default_factory=list)
    actions: list[Action] = field(default_factory=list)
    accounts: list[int] = field(default_factory=list)  # account number of each action


def frames(steps: Iterator[Step], allocator: AccountAllocator, batch: int) -> Iterator[Frame]:
    """Split the day's steps into WebSocket frames, each with up to `batch` consecutive commands of one user.

    No command refers to an order placed in the same frame. Raises NoAccountError or LobsterError.
    """
    owners: dict[int, UserAccount] = {}
    frame = Frame(-1)
    entered: set[int] = set()  # orders placed in this frame
    for step in steps:
        if isinstance(step, CheckBook):
            frame.steps.append(step)
            continue
        if isinstance(step, Place):
            owner = owners[step.order] = allocator.assign(step)
            refers = False
        else:
            owner = owners[step.order]
            refers = step.order in entered
        if owner.player != frame.player or refers or len(frame.actions) >= batch:
            if frame.steps:
                yield frame
            frame = Frame(owner.player)
            entered = set()
        frame.steps.append(step)
        frame.actions.append(step)
        frame.accounts.append(owner.account)
        if isinstance(step, Place):
            entered.add(step.order)
    if frame.steps:
        yield frame


@dataclass(slots=True)
class Outcome:
    """The results and measurements from replaying a recorded trading day. Times are in seconds."""

    tally: Tally
    rows: int = 0
    accounts: int = 0
    users: int = 0
    elapsed_s: float = 0.0
    frames: int = 0
    latencies_s: array[float] = field(default_factory=lambda: array("d"))  # per command, measured by the client
    reconnects: int = 0
    book_messages: int = 0
    book_breaks: int = 0

    @property
    def commands(self) -> int:
        return len(self.latencies_s)

    def latency_ms(self, percent: float) -> float | None:
        """Return a latency percentile by nearest rank, or None if nothing was acknowledged."""
        if not self.latencies_s:
            return None
        ordered = sorted(self.latencies_s)
        return round(ordered[max(0, ceil(len(ordered) * percent / 100) - 1)] * 1_000, 3)

    def per_second(self, count: int) -> float | None:
        return round(count / self.elapsed_s, 1) if self.elapsed_s else None

    @property
    def zero(self) -> bool:
        """Return True if the replay compared at least one order book and found no differences from the recording."""
        tally = self.tally
        return tally.different == 0 and self.book_breaks == 0 and tally.books == tally.books_equal > 0

    def as_dict(self) -> dict[str, Any]:
        return {
            "zero_differences": self.zero,
            "rows": self.rows,
            "accounts": self.accounts,
            "users": self.users,
            "elapsed_s": round(self.elapsed_s, 3),
            "frames": self.frames,
            "commands": self.commands,
            "commands_per_s": self.per_second(self.commands),
            "orders_per_s": self.per_second(self.tally.orders),
            "acknowledgement_p50_ms": self.latency_ms(50),
            "acknowledgement_p99_ms": self.latency_ms(99),
            "reconnects": self.reconnects,
            "book_messages": self.book_messages,
            "book_breaks": self.book_breaks,
            **self.tally.as_dict(),
        }


class Replay:
    """Replays a recorded trading day through users' open WebSockets. It calls `progress(row)` as the recording's rows
    are checked.
    """

    def __init__(
        self, sessions: SessionGroup, allocator: AccountAllocator, batch: int, progress: Callable[[int], None]
    ) -> None:
        self._sessions = sessions
        self._allocator = allocator
        self._batch = batch
        self._progress = progress
        self._checker = ReplayChecker()
        self._published = PublishedBookChecker(self._checker.tally)
        self._ids: dict[int, str] = {}  # recorded order number -> exchange order id
        self._last_index = 0
        self.outcome = Outcome(self._checker.tally, accounts=allocator.accounts, users=len(allocator.players))

    async def run(self, steps: Iterator[Step]) -> Outcome:
        """Send all recorded orders and cancels, and check the responses. Raises LobsterError, or ReplayError if a
        command's outcome stays unknown.
        """
        sessions = self._sessions
        watch = BookStream(sessions.sessions[0].client, INSTRUMENT_ID, TICK, self._published.published)
        async with trio.open_nursery() as nursery:
            for session in sessions.sessions:
                if session.player.rests:
                    nursery.start_soon(sessions.listen, session)
            await nursery.start(watch.run)
            send, receive = trio.open_memory_channel[tuple[Frame, list[Any]]](FRAMES_UNJUDGED_MAX)
            async with trio.open_nursery() as work:
                work.start_soon(self._send, steps, send)
                work.start_soon(self._check_all, receive)
            await self._last_book(watch)
            nursery.cancel_scope.cancel()
        self._published.finish()
        self.outcome.reconnects = sessions.reconnects + watch.reconnects
        self.outcome.book_messages = watch.messages
        self.outcome.book_breaks = watch.breaks
        return self.outcome

    # Sending

    async def _send(self, steps: Iterator[Step], to_check: trio.MemorySendChannel[tuple[Frame, list[Any]]]) -> None:
        outcome = self.outcome
        began = trio.current_time()
        async with to_check:
            for frame in frames(steps, self._allocator, self._batch):
                results = await self._exchange(frame)
                outcome.frames += 1
                outcome.elapsed_s = trio.current_time() - began
                await to_check.send((frame, results))
                if self._checker.tally.different >= DIFFERENCES_STOP:
                    return

    async def _exchange(self, frame: Frame) -> list[Any]:
        """Send a batch of commands in one WebSocket frame, and return one OrderResult or ClientError for each."""
        requests = []
        sent = []
        results: list[Any] = [None] * len(frame.actions)
        for index, (action, number) in enumerate(zip(frame.actions, frame.accounts, strict=True)):
            request = self._request(action, self._sessions.account(number))
            if request is None:
                results[index] = NotFound("the exchange never accepted this order", asked=repr(action))
            else:
                requests.append(request)
                sent.append(index)
        if requests:
            socket = self._sessions.sessions[frame.player].socket
            ticket = await socket.begin(requests, timeout_s=FRAME_TIMEOUT_S)
            for index, result in zip(sent, await ticket.wait(), strict=True):
                results[index] = result
                action = frame.actions[index]
                if isinstance(action, Place) and isinstance(result, OrderResult):
                    self._ids[action.order] = result.order_id
            assert ticket.latency_s is not None
            self.outcome.latencies_s.extend([ticket.latency_s] * len(requests))
        return results

    def _request(self, action: Action, account_id: str) -> NewOrder | CancelRequest | Modify | None:
        if isinstance(action, Place):
            return NewOrder(
                account_id,
                INSTRUMENT_ID,
                "BUY" if action.direction == BUY else "SELL",
                "OPEN",
                action.volume,
                price=action.price_ticks * TICK,
                time_condition="IOC" if action.immediate else "GFD",
                client_order_id=f"lobster-{action.order}",
            )
        order_id = self._ids.get(action.order)
        if order_id is None:
            return None
        if isinstance(action, Cancel):
            return CancelRequest(account_id, order_id)
        return Modify(account_id, order_id, volume=action.volume)

    # Checking

    async def _check_all(self, to_check: trio.MemoryReceiveChannel[tuple[Frame, list[Any]]]) -> None:
        checker = self._checker
        async for frame, results in to_check:
            answers = iter(results)
            at: int | None = None
            for step in frame.steps:
                if isinstance(step, CheckBook):
                    checker.check(step)
                    self.outcome.rows += 1
                    continue
                result = next(answers)
                if not isinstance(result, OrderResult):
                    self._refused(step, result)
                    continue
                index = result.receipt.log_index if result.receipt is not None else None
                if at is not None and index != at:
                    self._published.rebuilt(at, self._sides())
                await self._answered(step, result)
                if index is None:
                    self._published.rebuilt(None, self._sides())
                at = index
            if at is not None:
                self._published.rebuilt(at, self._sides())
                self._last_index = at
            self._progress(frame.steps[-1].row)

    async def _answered(self, step: Action, result: OrderResult) -> None:
        checker = self._checker
        if isinstance(step, Cancel):
            checker.cancelled(step, result.volume_left)
        elif isinstance(step, Reduce):
            checker.reduced(step, result.volume_left)
        else:
            hits = [
                Hit(await self._sessions.maker(fill.trade_id), int(fill.price / TICK), fill.volume)
                for fill in result.trades
            ]
            resting = result.volume_left if result.status in ("Accepted", "PartiallyFilled") else 0
            checker.placed(step, result.order_id, hits, resting)

    def _refused(self, step: Action, error: ClientError) -> None:
        if not isinstance(error, Rejected | NotFound):
            raise ReplayError(
                f"row {step.row}: the replay cannot continue, because the outcome of a command is unknown: {error}"
            )
        self._checker.refused(step, str(error))

    def _sides(self) -> tuple[Any, Any]:
        return self._checker.book.levels(SELL), self._checker.book.levels(BUY)

    async def _last_book(self, watch: BookStream) -> None:
        """Fetch the order book at the end of the replay, and wait for the order book subscription to catch up with
        it.
        """
        with trio.move_on_after(LAST_BOOK_TIMEOUT_S):
            while True:
                book = await self._sessions.sessions[0].client.orderbook(INSTRUMENT_ID, depth=10)
                if book.log_index >= self._last_index:
                    break
                await trio.sleep(0.02)
            self._published.published(book.log_index, (watch.levels(book.asks), watch.levels(book.bids)))
            # The stream skips an entry that changes no visible level, so this wait may time out.
            with trio.move_on_after(STREAM_END_S):
                while watch.log_index < self._last_index:  # noqa: ASYNC110 (a view of another task, once)
                    await trio.sleep(0.02)
            return
        self._checker.tally.differ(f"the exchange shows no book as of log index {self._last_index}")
