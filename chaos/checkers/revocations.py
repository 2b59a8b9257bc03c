"""Revocation checker: no write is executed if it was sent after the revocation of its key or login was acknowledged.

Either the response or the log can prove a violation. The log also shows a write whose response was lost or an error.
"""

from typing import Final

from chaos.checkers.base import Checker
from chaos.checkers.requests import executed
from chaos.records.evidence import Step
from chaos.records.history import AnyRecord, LateWrite, LateWriteAccepted, Revoked
from node.exchange.commands import CancelAll

_LATE: Final = "although it was sent after the revocation was acknowledged"


class Revocations(Checker):
    name = "revocations"
    needs = ("LateWrite",)

    def __init__(self) -> None:
        super().__init__()
        self._revoked: dict[str, int] = {}  # credential → the history line of the acknowledgement
        self._writes: dict[str, tuple[int, LateWrite]] = {}  # by request id, with their lines

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Revoked):
            self._revoked[record.credential] = line
        elif isinstance(record, LateWrite) and record.credential in self._revoked:
            self._writes[record.request_id] = (line, record)
        elif isinstance(record, LateWriteAccepted) and record.request_id in self._writes:
            self._report(record.request_id, "was accepted", line)

    def step(self, step: Step) -> None:
        for command, events in zip(step.commands, step.results, strict=True):
            if not isinstance(command, CancelAll) or command.request_id not in self._writes:
                continue
            _, write = self._writes[command.request_id]
            if command.account_id == write.account_id and executed(events):
                self._report(command.request_id, f"was executed at log index {step.entry.index}")

    def _report(self, request_id: str, outcome: str, *more_lines: int) -> None:
        line, write = self._writes.pop(request_id)
        message = f"a write with the revoked {write.credential} {outcome}, {_LATE}"
        self.report(message, self._revoked[write.credential], line, *more_lines)
