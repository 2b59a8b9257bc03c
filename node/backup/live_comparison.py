"""Compares the history that a drill restores with that of the running cluster.

A backup can be intact and still belong to an abandoned history. The nodes show some state hashes in their public
status, so the comparison needs no login. Only a proven conflict is an error.
"""

from __future__ import annotations

from collections.abc import Sequence

from node.backup.archive import BackupError
from node.backup.rebuild import Rebuilt
from node.host.status.cluster_status import NodeView


class LiveComparison:
    """Observes a replay. `views` must have been polled after its last entry was downloaded."""

    def __init__(self, views: Sequence[NodeView], exchange: str) -> None:
        self._members = [view for view in views if not view.removed]
        self._exchange = exchange
        self._wanted = {index for view in self._members for index in _hashes(view)}
        self._replayed: dict[int, str] = {}

    def observe(self, rebuilt: Rebuilt) -> None:
        if rebuilt.index in self._wanted:
            self._replayed[rebuilt.index] = rebuilt.state_hash

    def conclude(self, restored: Rebuilt) -> str:
        """Return why the restored state could not be compared, or an empty string if the running cluster has had it.

        Raises BackupError if the same exchange is running with another history.
        """
        same = [view for view in self._members if _exchange(view) == self._exchange]
        for view in same:
            for index, state_hash in _hashes(view).items():
                if self._replayed.get(index, state_hash) != state_hash:
                    raise _conflict(f"at entry {index}, {view.node} has another state hash than the restored exchange")
        committed = max((view.commit_index for view in same), default=0)
        if committed < restored.index and any(view.can_commit for view in same):
            raise _conflict(f"it reaches entry {restored.index}, but the cluster has committed only {committed}")
        others = sorted({_exchange(view) for view in self._members} - {"", self._exchange})
        if others:
            return f"exchange {', '.join(others)} is running, and this backup is of {self._exchange}"
        if any(restored.state_hash in _hashes(view).values() for view in self._members):
            return ""
        if not self._members:
            return "no member responds"
        return f"no node shows its state hash at entry {restored.index}"


def _exchange(view: NodeView) -> str:
    return "" if view.backups is None else view.backups.exchange


def _hashes(view: NodeView) -> dict[int, str]:
    hashes = {view.applied_index: view.state_hash}
    if view.backups is not None:
        hashes.update((one.log_index, one.state_hash) for one in view.backups.hashes)
    return hashes


def _conflict(proof: str) -> BackupError:
    return BackupError(
        f"the store holds another history than the running exchange: {proof}. A restore would return that other "
        "history; see chaos/runbooks/rollback.md"
    )
