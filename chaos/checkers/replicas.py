"""Replica checker: all nodes have the same state at the same index, and each term has at most one leader.

Each reported state hash is compared with those of other nodes, with client receipts and with a replay of the log,
including after restarts, snapshot installs and a restore from a backup. No node's compiled code may fail.
"""

from __future__ import annotations

from chaos.checkers.base import Checker
from chaos.records.evidence import Step
from chaos.records.history import AnyRecord, Done, Restored, Seen, Setup


class Replicas(Checker):
    name = "replicas"
    needs = ("Seen",)

    def __init__(self) -> None:
        super().__init__()
        self._first: dict[int, tuple[str, str, int]] = {}  # index → state hash, reporting node, line
        self._leaders: dict[int, tuple[str, int]] = {}  # term → leader, line
        self._restored: dict[int, tuple[str, int]] = {}  # index → state hash and line, until the replay reaches it
        self._replayed = False
        self._is_attached = False
        self._latest: dict[str, tuple[Seen, int]] = {}  # node → its last report, line

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Seen) and record.state_hash:
            self._compare(record.applied_index, record.state_hash, record.node, line)
            self._check_build(record, line)
            if record.role == "leader":
                leader, before = self._leaders.setdefault(record.term, (record.node, line))
                if leader != record.node:
                    self.report(f"{leader} and {record.node} both led in term {record.term}", before, line)
        elif isinstance(record, Done) and record.state_hash and record.log_index in self._first:
            self._compare(record.log_index, record.state_hash, record.node, line)
        elif isinstance(record, Restored):
            self._restored[record.applied_index] = record.state_hash, line
        elif isinstance(record, Setup):
            self._is_attached = record.is_attached

    def _check_build(self, seen: Seen, line: int) -> None:
        at_start = seen if self._is_attached else Seen(0, seen.node)  # a deployed node may have failed before the run
        before, since = self._latest.get(seen.node, (at_start, line))
        self._latest[seen.node] = seen, line
        if seen.compiled_failed is None:  # an older run, which did not record the reason
            failed = bool(before.compiled) and seen.compiled is False
        else:
            failed = seen.compiled_failed and not before.compiled_failed
        if failed:
            self.report(f"the compiled code of {seen.node} failed, and it restarted interpreted", since, line)

    def _compare(self, index: int, state_hash: str, node: str, line: int) -> None:
        first, who, before = self._first.setdefault(index, (state_hash, node, line))
        if first != state_hash:
            self.report(
                f"the state hashes differ at log index {index}: {who} has {first[:16]}, {node} has {state_hash[:16]}",
                before,
                line,
            )

    def step(self, step: Step) -> None:
        self._replayed = True
        restored, line = self._restored.pop(step.entry.index, (step.state_hash, 0))
        if restored != step.state_hash:
            self.report(
                f"a node restored to log index {step.entry.index} has the state hash {restored[:16]}, but replaying "
                f"the log gives {step.state_hash[:16]}",
                line,
            )
        for line, seen in step.seen:
            if seen.state_hash and seen.state_hash != step.state_hash:
                expected = step.state_hash[:16]
                self.report(
                    f"at log index {step.entry.index}, {seen.node} has the state hash {seen.state_hash[:16]}, but "
                    f"replaying the log gives {expected}",
                    line,
                )

    def finish(self) -> None:
        for index, (_, line) in self._restored.items() if self._replayed else ():
            self.report(f"a node was restored to log index {index}, which the log does not have", line)
