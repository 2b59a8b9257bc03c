"""Availability checker: no request hangs, and the cluster recovers after faults are healed.

A request whose client gives up has ended, with an unknown outcome. That is counted, and is no violation.

Outage length is reported as a metric; only a failure to recover is a violation. `chaos.results.timeline` computes the
outage per fault.
"""

from __future__ import annotations

from math import inf

from chaos.checkers.base import Checker
from chaos.checkers.privacy import UNAUTHORIZED_ACTIONS
from chaos.records.history import (
    RUN_ENDED,
    AnyRecord,
    Done,
    Fault,
    Invoke,
    LoadEnded,
    acknowledged,
    has_idempotency_key,
    is_exchange_result,
)

BACK_WITHIN_S = 30.0  # recovery deadline after the last fault is healed


class Availability(Checker):
    name = "availability"
    needs = ("Done",)

    def __init__(self) -> None:
        super().__init__()
        self.longest_s = 0.0  # longest gap between acknowledgements, while the load ran
        self.acknowledged = 0  # number of acknowledged commands
        self.refused = 0  # rejected by the exchange
        self.failed = 0  # failed or unknown after all retries
        self.doubtful = 0  # failed or unknown, and unsafe to retry
        self.latencies_us: list[int] = []  # acknowledged writes only
        self._open: dict[int, tuple[int, Invoke]] = {}
        self._last_s = -1.0  # time of the latest acknowledgement
        # History line and time at which the last fault was healed; cleared by the next acknowledgement.
        self._healed: tuple[int, float] | None = None
        self._active: set[int] = set()  # the numbers of the faults that are not healed yet
        self._asked_s = 0.0
        self._load_end_s = inf

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Invoke):
            self._open[record.op] = (line, record)
            self._asked_s = record.at_s
        elif isinstance(record, Done):
            self._answer(record)
        elif isinstance(record, Fault) and record.phase == "injected" and record.number:
            self._active.add(record.number)
            self._healed = None
        elif isinstance(record, Fault) and record.phase == "healed":
            self._active.discard(record.number)
            self._healed = None if self._active else (line, record.at_s)
        elif isinstance(record, LoadEnded):
            self._load_end_s = record.at_s

    def _answer(self, done: Done) -> None:
        _, invoke = self._open.pop(done.op)
        if invoke.action.startswith("read_") or invoke.action in UNAUTHORIZED_ACTIONS:
            return
        if acknowledged(done):
            self._acknowledge(invoke, done)
        elif is_exchange_result(done):
            self.refused += 1
        elif done.error != RUN_ENDED:
            if has_idempotency_key(invoke.arguments):
                self.failed += 1
            else:
                self.doubtful += 1

    def _acknowledge(self, invoke: Invoke, done: Done) -> None:
        self.acknowledged += acknowledged(done)
        self.latencies_us.append(round((done.at_s - invoke.at_s) * 1e6))
        if self._last_s >= 0:
            silence_s = min(done.at_s, self._load_end_s) - self._last_s
            self.longest_s = max(self.longest_s, silence_s)
        self._last_s = done.at_s
        self._healed = None

    def finish(self) -> None:
        for op, (line, invoke) in self._open.items():
            self.report(f"{invoke.client} never got a result for request {op} ({invoke.action})", line)
        if self._healed is not None and self._asked_s - self._healed[1] > BACK_WITHIN_S:
            self.report(
                f"nothing was acknowledged within {BACK_WITHIN_S:g} s after the last fault was healed", self._healed[0]
            )
