"""Submits orders from WebSockets to the backend, and traces them if tracing is enabled."""

from __future__ import annotations

import logging
import time
from collections.abc import Collection, Sequence
from functools import partial

import trio

from api.base.errors import ErrorBody
from api.base.ports import Trace, TracerPort
from api.socket_backend.interface import Backend, Done
from api.socket_backend.replies import OrderResponse
from api.socket_backend.requests import Order
from api.socket_backend.values import Caller

log = logging.getLogger(__name__)


def submit(
    backend: Backend, tracer: TracerPort | None, caller: Caller, orders: Sequence[Order], done: Done, came_at: float
) -> dict[int, OrderResponse]:
    """Call `Backend.submit` and trace the orders. `came_at` is their arrival time on trio's clock."""
    if tracer is None:
        return backend.submit(caller, orders, done)
    traced = _Traced(tracer, orders, trio.current_time() - came_at)
    refusals = backend.submit(caller, orders, partial(traced.answered, done))
    traced.refused(refusals)
    return refusals


class _Traced:
    """The traces of one batch of orders. An order that was not sampled for tracing has None instead."""

    def __init__(self, tracer: TracerPort, orders: Sequence[Order], age_s: float) -> None:
        """Start a trace for each sampled order. `age_s` is the time in seconds since the orders arrived."""
        self._tracer = tracer
        self._traces: list[Trace | None] = [
            tracer.begin(str(order.__struct_config__.tag), order.traceparent, age_s) for order in orders
        ]
        for trace in filter(None, self._traces):
            trace.submits()

    def refused(self, places: Collection[int]) -> None:
        """End the traces of the orders that were rejected before reaching the Raft log, given their indexes in the
        batch.
        """
        for place in places:
            if (trace := self._traces[place]) is not None:
                self._tracer.end(trace, 0, failed=False)
        self._traces = [trace for place, trace in enumerate(self._traces) if place not in places]

    def answered(self, done: Done, replies: Sequence[OrderResponse] | None) -> None:
        """Pass the orders' results to the callback `done`, then end their traces. Must not raise: an exception in a
        commit callback stops the node.
        """
        committed_ns = time.time_ns()
        done(replies)
        try:
            self._end(replies, committed_ns)
        except Exception:
            log.exception("failed to finish the trace of an order")

    def _end(self, replies: Sequence[OrderResponse] | None, committed_ns: int) -> None:
        for index, trace in enumerate(self._traces):
            if trace is None:
                continue
            status = 0
            if replies is not None:
                reply = replies[index]
                if reply.receipt is not None:
                    trace.index, trace.committed_ns = reply.receipt.log_index, committed_ns
                if isinstance(reply.error, ErrorBody):
                    status = reply.error.code
            self._tracer.end(trace, status, failed=replies is None)
