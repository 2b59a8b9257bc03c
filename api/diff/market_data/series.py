"""Base classes for the series of bars or ticks that charts show. Each bar or tick has a sequential id, counted from the
instrument's first one.
"""

from __future__ import annotations

import logging
from bisect import bisect_left, bisect_right

import msgspec
import trio

from api.access.limits import request_cost
from api.base.errors import ApiError, Internal
from api.diff.market_data.continuous import Source
from api.diff.push_scheduler import Client, PushScheduler
from api.socket_backend.interface import Backend
from api.socket_backend.queries import Listed
from api.socket_backend.values import Contract
from api.transport.sockets.feed import FeedKey, Subscriber

log = logging.getLogger(__name__)


class Series:
    """The most recent bars or ticks of a chart series, encoded, with their ids and start times."""

    def __init__(self, first_id: int) -> None:
        self.first_id = first_id
        self._lines: list[msgspec.Raw] = []
        self._starts: list[int] = []

    @property
    def last_id(self) -> int:
        """The id of the latest bar or tick, or -1 if the series is empty."""
        return self.first_id + len(self._lines) - 1

    @property
    def newest_ns(self) -> int:
        return self._starts[-1] if self._starts else -1

    def append(self, start_ns: int, line: msgspec.Raw) -> None:
        self._lines.append(line)
        self._starts.append(start_ns)

    def trim(self, kept: int) -> None:
        """Limit memory use: once the series holds more than twice `kept` bars or ticks, drop the oldest `kept` of
        them.
        """
        if len(self._lines) > 2 * kept:
            del self._lines[:kept], self._starts[:kept]
            self.first_id += kept

    def at(self, number: int) -> msgspec.Raw | None:
        index = number - self.first_id
        return self._lines[index] if 0 <= index < len(self._lines) else None

    def start_of(self, number: int) -> int | None:
        index = number - self.first_id
        return self._starts[index] if 0 <= index < len(self._starts) else None

    def begun_until(self, moment_ns: int) -> int | None:
        """Count the bars or ticks that start at or before `moment_ns`.

        Return None if that time is earlier than the items kept in memory.
        """
        index = bisect_right(self._starts, moment_ns)
        return self.first_id + index if index or not self.first_id else None

    def begun_at(self, start_ns: int) -> int | None:
        """Return the id of the bar or tick that starts exactly at `start_ns`, or None."""
        index = bisect_left(self._starts, start_ns)
        return self.first_id + index if index < len(self._starts) and self._starts[index] == start_ns else None


class SeriesFeed:
    """A mixin for live feeds of bars or ticks that also load past ones from the history. Call `begin`, then run `load`
    in a task that no client's disconnection can cancel.
    """

    backend: Backend
    instrument_id: str
    contract: Contract
    subscribers: dict[Subscriber, None]
    key: FeedKey
    source: Source
    series: Series
    # Added to the ids that clients see. It grows by more than the rows of each pruned day, because TqSdk crashes if a
    # series comes back with lower ids after a reconnect.
    id_offset = 0

    def begin(self, contract: Contract, scheduler: PushScheduler, count: int) -> None:
        """Initialize the chart feed. `count` is the number of past bars or ticks to load from the history."""
        self.contract = contract
        self.source = contract.instrument_id
        self.scheduler = scheduler
        self.count = count
        self.ready = trio.Event()
        self.refusal: ApiError | None = None

    @property
    def instrument_ids(self) -> list[str]:
        """The instruments whose market data this chart feed listens to."""
        return [self.source] if isinstance(self.source, str) else self.source.instrument_ids

    @property
    def held(self) -> int:
        """The number of bars or ticks that this feed keeps in memory, including those still loading."""
        return max(self.count, self.series.last_id - self.series.first_id)

    async def load(self, meter: request_cost.Meter) -> None:
        """Load past bars or ticks and set the `ready` event. An error is stored in `refusal` instead of being
        raised.
        """
        try:
            with meter:
                await self.read()
        except ApiError as error:
            self.refusal = error
        except Exception:
            log.exception("could not load the history of %s", self.instrument_id)
            self.refusal = Internal()
        self.ready.set()

    def redefined(self) -> None:
        self.contract = self.backend.ask(Listed([self.instrument_id]))[self.instrument_id]

    def watchers(self) -> list[Client]:
        """Tell every subscribed client that this series of bars or ticks has changed, and return those clients."""
        clients: list[Client] = []
        for subscriber in self.subscribers:
            subscriber.left_out(self)  # type: ignore[arg-type]
            clients.append(subscriber)  # type: ignore[arg-type]
        return clients

    async def pruned_rows(self) -> int:
        """Count the rows that the history has lost since this feed numbered them. Raises ApiError.

        The count is negative if the approximation of an index's pruned days has more bars than their trades had.
        """
        start_ns = self.series.start_of(self.series.first_id)
        held = None if start_ns is None else self.series.begun_until(start_ns)
        if start_ns is None or held is None:
            return 0
        return held - await self.count_until(start_ns)

    async def read(self) -> None:
        """Load the most recent bars or ticks from the node's history into `series`. Raises ApiError."""
        raise NotImplementedError

    async def page(self, first_id: int, count: int) -> dict[int, msgspec.Raw]:
        """Load `count` older bars or ticks, starting at `first_id`, from the node's history. Return them by id. Raises
        ApiError.
        """
        raise NotImplementedError

    async def count_until(self, moment_ns: int) -> int:
        """Count the bars or ticks in the node's history that start at or before `moment_ns`. Raises ApiError."""
        raise NotImplementedError
