"""The interface between sockets and the exchange. See `api.socket_backend` for the design."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Protocol, TypeVar

from api.socket_backend.queries import Operation, Query, Topic
from api.socket_backend.replies import OrderResponse
from api.socket_backend.requests import Order
from api.socket_backend.values import Caller

T = TypeVar("T")
L = TypeVar("L")

# Receives the replies to a submission. None means that they were lost, and the client must reconnect.
Done = Callable[[Sequence[OrderResponse] | None], None]


class Backend(Protocol):
    """The interface through which WebSocket sessions use the exchange. A rejected request raises ApiError, whose `body`
    can be serialized.
    """

    @property
    def takes_rows(self) -> bool:
        """True if `submit` also accepts packed orders: the rows of a `packed_orders` message, and the records
        of a `packed_records` message.

        The reply to a packed order has no message id, and may be a `RawOutcome`.
        """
        ...

    def submit(self, caller: Caller, orders: Sequence[Order], done: Done) -> dict[int, OrderResponse]:
        """Propose order requests to the Raft log as one batch.

        Returns the requests that were rejected immediately, keyed by their index in `orders`. `done` is called later
        with the replies to the others.
        """
        ...

    def ask(self, query: Query[T]) -> T: ...

    async def do(self, operation: Operation[T], *following: Query[Any]) -> T:
        """Run an asynchronous request, such as a login or a transfer, and return its result.

        `following` lists the queries that the caller will make next, so that a backend in another process can prefetch
        their results.
        """
        ...

    def listen(self, topic: Topic[L], listener: L) -> None:
        """Subscribe to a topic. Subscribing twice is harmless."""
        ...

    def leave(self, topic: Topic[L], listener: L) -> None:
        """Unsubscribe from a topic. Does nothing if the listener is not subscribed."""
        ...
