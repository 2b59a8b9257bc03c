"""Privacy checker: no user can read or change another user's objects, under any fault.

Clients deliberately try to read and withdraw from other users' accounts. Every private event must belong to the user
who receives it.
"""

from __future__ import annotations

from typing import Final

from chaos.checkers.base import Checker
from chaos.records.history import AnyRecord, Done, Held, Invoke, Pushed

UNAUTHORIZED_ACTIONS: Final = frozenset(("spy", "steal"))


class Privacy(Checker):
    name = "privacy"

    def __init__(self) -> None:
        super().__init__()
        self._open: dict[int, tuple[int, Invoke]] = {}
        self._users: dict[str, tuple[str, int]] = {}  # client → user of its first event, and that line

        self._accounts: dict[str, str] = {}  # client → an account of its own
        self._owners: dict[str, str] = {}  # account → user, as the cluster shows it at the end
        self._tried = False  # a request for another user's account was answered

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Invoke):
            if record.action in UNAUTHORIZED_ACTIONS:
                self._open[record.op] = (line, record)
            elif "account_id" in record.arguments:
                self._accounts[record.client] = record.arguments["account_id"]
        elif isinstance(record, Done) and record.op in self._open:
            asked, invoke = self._open.pop(record.op)
            self._tried = True
            if record.outcome == "ok":
                what = "saw" if invoke.action == "spy" else "took money from"
                self.report(
                    f"{invoke.client} {what} {invoke.arguments['account_id']}, which belongs to another user",
                    asked,
                    line,
                )
        elif isinstance(record, Pushed) and "user_id" in record.message:
            user_id = record.message["user_id"]
            own, since = self._users.setdefault(record.client, (user_id, line))
            if own != user_id:
                self.report(f"{record.client}, logged in as {own}, was sent an event of user {user_id}", since, line)
        elif isinstance(record, Held) and record.what == "account":
            self._owners[record.account_id] = record.items[0]["user_id"]

    def finish(self) -> None:
        for client, (user_id, since) in self._users.items():
            own = self._owners.get(self._accounts.get(client, ""), user_id)
            if own != user_id:
                self.report(f"{client}, logged in as {own}, was sent the events of user {user_id}", since)

    def ran(self, evidence: set[str]) -> bool:
        return self._tried or bool(self._users)
