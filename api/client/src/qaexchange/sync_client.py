"""The blocking REST client. It imports neither trio nor the socket code, so that scripts and commands start quickly."""

from __future__ import annotations

import time
from types import TracebackType
from typing import TypeVar

import httpx

from qaexchange import attempts
from qaexchange.base_client import BaseClient
from qaexchange.failover import blocking
from qaexchange.retry import Flow, Outcome, Pause, Send

T = TypeVar("T")


class SyncClient(BaseClient[httpx.Client]):
    """A blocking REST client for scripts. It has the calls and arguments of `TrioClient`, and runs one call at a time.

    with SyncClient(["127.0.0.1:8101"]) as client:
        print(client.cluster())
    """

    _clock = time.monotonic
    _http_class = httpx.Client
    _transport_class = blocking.WatchedTransport

    def __enter__(self) -> SyncClient:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections."""
        self._http.close()

    def carry_out(self, flow: Flow[T]) -> T:
        """Send the requests of one call, and return its result. Every call uses this method."""
        outcome: Outcome = None
        while True:
            try:
                step = flow.send(outcome)
            except StopIteration as done:
                result: T = done.value
                return result
            if isinstance(step, Pause):
                outcome = None
                time.sleep(step.seconds)
            else:
                outcome = self._attempt(step)

    def _attempt(self, step: Send) -> Outcome:
        with blocking.watching(self.route, step.target, self._new_http):
            return attempts.send_blocking(self._http, step)
