"""The first election of a cluster, which needs an answer from every configured node.

Nodes that lost their disks look like the members of a new cluster, and a majority of them could elect a leader beside
a survivor. So a node without history campaigns only with the pre-vote of every initial member. A member grants that
only if its log is no newer, so the pre-vote is its answer that it has no history either. Every release answers so, and
nothing is stored: the rule ends with the first entry that a leader writes.

A node that joins later may be the only survivor, but has no vote in the first election. It answers with the membership
version in its handshake (`Links._ask_for_history`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Final

from consensus.log.journal import Journal
from consensus.members.membership import MEMBERS_MAX

log = logging.getLogger(__name__)

REMINDER_S: Final = 30.0


class Formation:
    """Decides whether this node may help to form a cluster. `awaited` is `ReplicaConfig.awaited`, and `later` has
    the names in `ReplicaConfig.awaited_later`.
    """

    def __init__(
        self,
        awaited: Iterable[str] | None,
        journal: Journal,
        is_linked: Callable[[str], bool],
        later: Iterable[str] = (),
    ) -> None:
        self.joins_later = False  # this node is not an initial member, so it is expected to start without history
        self._unanswered = set(later)
        self._awaited = None if awaited is None else frozenset(awaited)
        self._journal = journal
        self._is_linked = is_linked
        self._with_history: set[str] = set()
        self._logged: tuple[str, float] = ("", 0.0)

    def required(self) -> frozenset[str]:
        """Return the members without whose pre-votes this node must not campaign."""
        return self._awaited if self._awaited and self._is_pending() else frozenset()

    def _is_pending(self) -> bool:
        """Return True if the log is as an installation or a restore left it."""
        journal = self._journal
        return journal.membership is None and (journal.last_term == 0 or journal.last_index == journal.base.index)

    def awaits(self, name: str) -> bool:
        """Return True while this node needs to hear that `name`, which joins later, has no history."""
        return self._is_pending() and name in self._unanswered

    def heard(self, name: str, version: int) -> None:
        """Record the membership version in a peer's handshake, whether or not the link was accepted."""
        if not version:
            self._with_history.discard(name)
            self._unanswered.discard(name)
        elif len(self._with_history) < MEMBERS_MAX:
            self._with_history.add(name)

    def obstacle(self) -> str | None:
        """Return why this node neither campaigns nor supports another node without history, or None if it may."""
        if self._awaited is None or not self._is_pending():
            return None
        if self._with_history and self.joins_later:
            return (
                f"waits to join the cluster of {', '.join(sorted(self._with_history))}; `qaexchange node add`, "
                "`node replace` or `node recover` admits it"
            )
        if self._with_history:
            advice = "If no other node has its data, see chaos/runbooks/lost-quorum.md"
            if len(self._with_history) > 1:
                advice = "If this node lost its disk, see chaos/runbooks/dead-node.md, or lost-quorum.md if none leads"
            return (
                f"has no history, but the cluster already exists on {', '.join(sorted(self._with_history))}. {advice}"
            )
        if missing := sorted(self._unanswered | {name for name in self._awaited if not self._is_linked(name)}):
            options = " ".join(f"--form-without {name}" for name in missing)
            return (
                f"waits for {', '.join(missing)}, because a cluster forms only when every node has answered "
                "that it has no history. If disks were lost, see chaos/runbooks/lost-quorum.md. "
                f"If this cluster has never run, `qaexchange serve {options}` skips the wait"
            )
        return None

    def report(self, now: float) -> None:
        """Log the obstacle when it changes, and repeat it at intervals."""
        text, (last, logged_at) = self.obstacle(), self._logged
        if text is not None and (text != last or now - logged_at >= REMINDER_S):
            self._logged = (text, now)
            log.log(logging.INFO if self.joins_later else logging.WARNING, "this node %s", text)
