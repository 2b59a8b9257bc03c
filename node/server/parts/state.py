"""The exchange, and everything that is derived from its log: market views, pushes, meters, traces and history rows."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from functools import partial

from api.base.ports import QueryLimits
from api.context.monitoring.problems import INVARIANT_BROKEN, compiled_failed, report
from api.context.supervisor import Supervisor
from api.socket_backend.publishing.hub import Hub
from consensus.ports import ReplicaStatus
from node.exchange.machine import Machine
from node.history.query_pool import QueryPool
from node.history.store import DIRECTORY, History, staggered_options
from node.host.config.loader import ClusterConfig
from node.host.native import build as native_build
from node.host.runtime import huge_pages
from node.host.runtime.clock import Clock
from node.host.runtime.gc import Collector
from node.server.observability import tracing
from node.server.observability.meters import EntryMeter, OrderMeter
from node.server.observability.stats import NodeStats
from node.server.observability.tracing import SupervisedTracer, Tracer
from node.server.parts import Tasks
from node.server.state_machine import ExchangeStateMachine
from node.server.up_hooks.node_faults import SWITCH, NodeFaults
from node.views.candles import Candles
from node.views.quotes import Quotes
from node.views.tape import Tape
from qaexchange.bodies.admin.cluster import Problem


class StatePart:
    def __init__(
        self, config: ClusterConfig, name: str, clock: Clock, supervisor: Supervisor, tell: Callable[[bytes], None]
    ) -> None:
        """`tell` sends a trace's note to the other nodes."""
        self._name = name
        node = config.node(name)
        self.machine = Machine()
        self.collector = Collector()
        self.candles = Candles()
        self.quotes = Quotes()
        self.tape = Tape(self.machine)
        self.hub = Hub(self.machine, self.candles, self.quotes)
        options = staggered_options(config.nodes.index(node))
        directory = config.node_dir(name) / DIRECTORY
        self.history = History(directory, self.machine, self.candles, self.quotes, options=options)
        self.queries = QueryPool(self.machine, self.history, _query_limits(config))
        self._orders = OrderMeter(clock)
        entries = EntryMeter(clock)
        self.stats = NodeStats(self._orders, entries, self.history, config.node_dir(name), clock)
        self.spans = tracing.exporter(config.tracing.endpoint, name, config.id)
        self.tracer = None
        if self.spans is not None:
            self.spans.on_failure = partial(supervisor.count, tracing.TASK)
            self.tracer = SupervisedTracer(Tracer(config.tracing.one_in, self.spans.send, tell), supervisor)
        self.faults = None
        if os.environ.get(SWITCH):
            self.faults = NodeFaults(node, self.machine, has_workers=config.api.workers not in ("auto", 0))
        self.exchange = ExchangeStateMachine(
            self.machine,
            self.tape,
            self.hub,
            self._orders,
            entries,
            self.collector,
            self.candles,
            self.quotes,
            self.history,
            self.tracer,
            self.faults,
        )

    def tasks(self) -> Tasks:
        return {
            "huge_pages": partial(huge_pages.run, lambda: self._orders.total),
            "query_probe": self.queries.retry_starts,
            "compilation": native_build.run,
        }

    def problems(self, status: ReplicaStatus) -> Iterator[Problem]:
        if self.stats.compiled_failed:
            yield from compiled_failed(self._name, self.stats.interpreted_because)
        if self.exchange.broken_invariant:
            yield from report("invariant_broken", INVARIANT_BROKEN, self._name)
        if self.queries.cannot_start:
            text = "cannot start a query process, so charts and history queries fail; its log has the reason"
            yield from report("queries_failing", text, self._name)


def _query_limits(config: ClusterConfig) -> QueryLimits:
    history = config.history
    return QueryLimits(
        processes=history.queries_max,
        seconds=history.query_seconds,
        rows_max=history.query_rows_max,
        export_rows_max=history.export_rows_max,
        export_bytes_max=history.export_megabytes * 1024 * 1024,
        memory_bytes=history.query_megabytes * 1024 * 1024,
        threads=history.query_threads,
    )
