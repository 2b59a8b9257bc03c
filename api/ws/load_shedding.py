"""Rejects orders under overload, at a fortieth of the cost of parsing and executing them.

A node that is offered many times its capacity must not spend its time on rejections. Only an order's id is decoded, and
it is inserted into a pre-encoded reply.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache

import msgspec

from api.base.errors import for_socket, from_consensus
from api.socket_backend.requests import MessageId
from api.ws import messages as ms
from api.ws.codec import Codec, Payload
from consensus.errors import Overloaded


class _Refusal(dict[int, bytes]):
    """A pre-encoded reply that rejects an order because of overload, split where the request id is inserted.

    It maps the length of the id to the bytes before the id, because the frame header depends on that length.
    """

    def __init__(self, codec: Codec, refusal: Overloaded) -> None:
        super().__init__()
        self._frame = codec.frame
        # The id is the first nullable field.
        self._before, _, self.behind = codec.encode(refused(codec, None, refusal)).partition(codec.encode(None))

    def __missing__(self, length: int) -> bytes:
        whole = self._frame(self._before + bytes(length) + self.behind)
        before = self[length] = whole[: -length - len(self.behind)]
        return before


def refuse(codec: Codec, payloads: Iterable[Payload], refusal: Overloaded) -> tuple[int, bytes]:
    """Reject the leading messages in `payloads` with an overload error, stopping at the first that is not a single
    order.

    Return the number rejected and their encoded reply frames.
    """
    read, encode, before = codec.read_order_summary, codec.encode, _refusal(codec, refusal)
    count, behind, parts = 0, before.behind, []
    try:
        for payload in payloads:
            message_id = encode(read(payload).id)
            parts += before[len(message_id)], message_id, behind
            count += 1
    except msgspec.DecodeError:
        pass
    return count, b"".join(parts)


def refused(codec: Codec, message_id: MessageId, refusal: Overloaded) -> ms.OrderResponse:
    """Build the reply that rejects one order request because the node is overloaded."""
    return ms.OrderResponse(id=message_id, success=False, error=_encoded_error(codec, refusal))  # type: ignore[arg-type]


@lru_cache(maxsize=8)
def _encoded_error(codec: Codec, refusal: Overloaded) -> msgspec.Raw:
    """Encode the overload error. The result is cached, because all clients get the same error until the node next runs
    its Raft loop.
    """
    return msgspec.Raw(codec.encode(for_socket(from_consensus(refusal, None).body)))


@lru_cache(maxsize=8)
def _refusal(codec: Codec, refusal: Overloaded) -> _Refusal:
    return _Refusal(codec, refusal)
