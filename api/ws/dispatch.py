"""The code that runs for every message of an authenticated `/ws` socket: incoming requests and private events.

This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from api.base.frame_encoding import Update
from api.socket_backend.values import PrivateEvents
from api.transport.sockets.connection import BaseConnection
from api.ws import requests as rq
from api.ws.codec import JSON, Codec, Payload
from api.ws.json_events import IS_COMPILED, to_json_array
from api.ws.pipeline import Pipeline
from api.ws.private_events import to_broadcast, to_packed_broadcast
from api.ws.reading import read

_AUTH: Final[Any] = rq.Auth


class Dispatcher:
    """Passes a socket's requests to its pipeline, and sends it the user's private events."""

    def __init__(self, connection: BaseConnection[Codec], pipeline: Pipeline) -> None:
        self._connection = connection
        self._codec = connection.codec
        self._pipeline = pipeline

    @property
    def keeps_up(self) -> bool:
        return self._pipeline.keeps_up

    async def caught_up(self) -> None:
        await self._pipeline.caught_up()

    def take(self, payloads: Sequence[Payload]) -> int:
        """Execute requests up to the next `auth` message. Return the number executed.

        Requests that a client sent before it closed are still executed.
        """
        connection, pipeline = self._connection, self._pipeline
        position, count = 0, len(payloads)
        while position < count and not connection.refusing:
            if refused := pipeline.shed_orders(payloads, position):
                position += refused
                continue
            message = read(self._codec, payloads[position])
            if type(message) is _AUTH:
                break
            position += 1
            pipeline.take(message)
        if not connection.refusing:
            pipeline.advance()
        return position

    def private(self, update: Update[PrivateEvents]) -> None:
        """Send the user's trade, order and account events to the client.

        A client that sends its requests in arrays gets the events of each log entry in one array.
        """
        codec, pipeline = self._codec, self._pipeline
        if pipeline.uses_packing:
            broadcast = update.to_broadcast(to_packed_broadcast)
        elif pipeline.uses_arrays and codec is JSON and IS_COMPILED:
            broadcast = update.to_broadcast(to_json_array)
        else:
            broadcast = update.to_broadcast(to_broadcast)
        self._connection.send_frame(broadcast.array(codec) if pipeline.uses_arrays else broadcast.frames(codec))
