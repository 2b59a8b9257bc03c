"""The idle timeout of logins (`[api] idle_minutes`).

Only the leader sees every use of a login, so it decides which ones are idle. A new leader counts from its election.
Whenever a login ends that way, the leader records this in the log: "all logins before this time have ended, except
these". That also covers the logins that it has never seen, and takes no memory for the ended ones.

The rule applies only to access tokens. TqSdk's tickets and connections with a password are never checked against it.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from node.exchange.commands import EndIdleLogins
from node.exchange.identity.credentials import ACTIVE_LOGINS_MAX, LOGINS_PER_COMMAND_MAX
from node.exchange.snapshots.rows.section import blocks
from node.exchange.state import State


class IdleLogins:
    """Tracks the last use of each login. An `idle_s` of 0 ends no further login."""

    def __init__(self, idle_s: int, now_s: Callable[[], float], state: State | None) -> None:
        self._idle_s = idle_s
        self._now_s = now_s
        self._state = state
        self._leads_since_s: float | None = None  # None unless this node enforces the timeout
        self._last_used: OrderedDict[str, float] = OrderedDict()  # by login id, least recent first
        self.is_recorded = False  # the log has every end that this leader has found

    def enforce(self, leads: bool) -> None:
        self._last_used.clear()
        self._leads_since_s = self._now_s() if leads and self._idle_s else None
        self.is_recorded = False

    def use(self, login_id: str) -> None:
        if not login_id or self._leads_since_s is None:
            return
        self._last_used[login_id] = self._now_s()
        self._last_used.move_to_end(login_id)
        if len(self._last_used) > ACTIVE_LOGINS_MAX:
            self._forget_oldest()

    def has_ended(self, login_id: str, since_s: int) -> bool:
        """Return True if the login, which began at `since_s`, has been idle for too long under any leader."""
        if not login_id:
            return False
        state = self._state
        # A recorded time in the future came from a wrong clock, and would end every new login.
        if state is not None and since_s < state.idle_before_s <= self._now_s() and login_id not in state.active_logins:
            return True
        if self._leads_since_s is None:
            return False
        used_s = max(self._leads_since_s, since_s, self._last_used.get(login_id, 0.0))
        return self._now_s() - used_s > self._idle_s

    def take_commands(self) -> list[EndIdleLogins]:
        """Return the commands that record the new ends, in order. If one fails, reset `is_recorded`."""
        state = self._state
        before_s = self._now_s() - self._idle_s
        if state is None or self._leads_since_s is None or self._leads_since_s >= before_s:
            return []
        while self._last_used and next(iter(self._last_used.values())) < before_s:
            self._forget_oldest()
        if self.is_recorded or not state.rules.ends_idle_logins:
            return []
        self.is_recorded = True
        ended = [login_id for login_id in state.active_logins if login_id not in self._last_used]
        active = [login_id for login_id in self._last_used if login_id not in state.active_logins]
        # The time moves last, so that a failover between two commands ends no active login.
        return [
            *(EndIdleLogins(state.idle_before_s, [], ids) for ids in blocks(ended, LOGINS_PER_COMMAND_MAX)),
            *(EndIdleLogins(state.idle_before_s, ids, []) for ids in blocks(active, LOGINS_PER_COMMAND_MAX)),
            EndIdleLogins(int(before_s) + 1, [], []),
        ]

    def _forget_oldest(self) -> None:
        self._last_used.popitem(last=False)
        self.is_recorded = False
