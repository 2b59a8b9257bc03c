"""Audit records for API events that do not change the exchange's state, such as denied requests.

Commands already carry `by` and `origin` (see `node.exchange.codec`). This module logs the rest: denied permissions,
logins with unknown user names, and operator actions on a node. `/admin/audit/logs` shows all of them.
"""

from __future__ import annotations

import logging
import time
from typing import Final

from api.access.identity.redaction import redacted
from api.access.limits.rate import Buckets
from api.base.errors import PERMISSION_DENIED
from api.base.ports import Outcome, ReplicaPort
from consensus.errors import ConsensusError
from node.exchange.codec import encode_command
from node.exchange.commands import RecordAccess

log = logging.getLogger(__name__)

REFUSALS_PER_SECOND: Final = 1.0  # denials recorded per user; /metrics counts all of them
REPEAT_S: Final = 600.0  # between two records of an action that a program repeats all the time


class AuditTrail:
    """Proposes audit records without waiting for the commit, so they never delay a response."""

    def __init__(self, replica: ReplicaPort) -> None:
        self._replica = replica
        self._refusals = Buckets("denied requests per user", REFUSALS_PER_SECOND, time.monotonic)
        self._repeats = Buckets("repeated actions", 1 / REPEAT_S, time.monotonic)

    def refused(self, user_id: str, what: str, needed: str, origin: str) -> None:
        """Record a request that the user's roles do not allow. Rate-limited, so a flood cannot fill the Raft log."""
        if not self._refusals.of(user_id).take():
            self.note(RecordAccess(what, code=PERMISSION_DENIED.code, detail=needed, by=user_id, origin=origin))

    def note_repeated(self, record: RecordAccess) -> None:
        """Record an action, unless the same user's action from the same origin was recorded within `REPEAT_S`."""
        if not self._repeats.of(f"{record.action} {record.by} {record.origin}").take():
            self.note(record)

    def note(self, record: RecordAccess) -> None:
        """Propose an audit record to the Raft log. If this node cannot, for example as a follower, log a warning
        instead.
        """
        try:
            self._replica.propose([encode_command(redacted(record))], _written)
        except ConsensusError as error:
            log.warning(
                "user %s from %s: %s %s, code %d; not recorded in the audit trail: %s",
                record.by,
                record.origin,
                record.action,
                record.subject,
                record.code,
                error,
            )


def _written(outcome: Outcome) -> None:
    if isinstance(outcome, ConsensusError):
        log.warning("an audit record may have been lost: %s", outcome)
