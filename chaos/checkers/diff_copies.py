"""Checks the local copy of an account that each DIFF protocol client keeps. Its figures must add up, and it must show
only states that the account really had.

DIFF frames carry no log index, but they are ordered. Successive frames must match successive account states, across
leader changes and reconnections.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from chaos.checkers.api_values import mismatches, money
from chaos.checkers.base import Checker
from chaos.checkers.connections import PUSH_TIMEOUT_S
from chaos.records.evidence import Begin, Step
from chaos.records.history import AnyRecord, Pushed
from chaos.workload.diff_copy import Copy
from node.exchange.funds.ledger import Account
from node.exchange.queries import account_figures

Funds = dict[str, Any]


class _Client:
    """The checker's record of one DIFF protocol client: its copy of its account, and the funds that it was shown."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.copy = Copy()
        self.begun_s = self.left_s = 0.0  # start and end of the latest connection
        self.shown: deque[tuple[int, Funds]] = deque()  # lines and funds not yet matched to a state
        self.newest: tuple[int, Funds] = 0, {}
        self.behind_s = 0.0  # when the client's copy became out of date, or 0

    def funds(self) -> Funds:
        """Return the funds shown in this client's local copy of its account. The result is empty until the server has
        sent the account's initial state.
        """
        for trade in self.copy.data.get("trade", {}).values():
            return dict(trade.get("accounts", {}).get("CNY", {}))
        return {}


class DiffCopies(Checker):
    name = "copies"
    needs = ("log", "rtn_data")

    def __init__(self) -> None:
        super().__init__()
        self._clients: dict[str, _Client] = {}
        self._accounts: dict[str, list[_Client]] = {}
        self._replayed = False

    # ------------------------------------------------------------ the history: balance

    def record(self, line: int, record: AnyRecord) -> None:
        if not isinstance(record, Pushed):
            return
        message = record.message
        if message["type"] == "diff_login":
            client = self._clients.get(record.client)
            if client is None:
                client = self._clients[record.client] = _Client(record.client)
                self._accounts.setdefault(message["account_id"], []).append(client)
            client.copy = Copy()
            client.begun_s = client.left_s = record.at_s
        elif message["type"] == "diff_left":
            self._clients[record.client].left_s = record.at_s
        elif message["type"] == "rtn_data":
            client = self._clients[record.client]
            for problem in client.copy.take(message["data"]):
                self.report(f"the account data that {record.client} received does not balance: {problem}", line)
            funds = client.funds()
            if funds and funds != client.newest[1]:
                client.newest = line, funds
                client.shown.append(client.newest)

    # ------------------------------------------------------------ the log: correctness

    def begin(self, begin: Begin) -> None:
        self._replayed = True
        for account_id in self._accounts.keys() & begin.machine.accounts.keys():
            del self._accounts[account_id]  # the log lacks this account's earlier states

    def step(self, step: Step) -> None:
        for account_id, clients in self._accounts.items() if step.commands else ():
            if account_id not in step.machine.accounts:
                continue
            expected = _funds(step.machine.accounts[account_id])
            for client in clients:
                while client.shown and not mismatches(client.shown[0][1], expected):
                    client.shown.popleft()
                if client.shown or not mismatches(client.newest[1], expected):
                    client.behind_s = 0.0
                else:
                    client.behind_s = client.behind_s or step.observed_s

    def finish(self) -> None:
        for client in (one for clients in self._accounts.values() for one in clients if self._replayed):
            if client.shown:
                line, funds = client.shown[0]
                what = f"{client.name} was shown a balance of {funds['balance']} and {funds['available']} available"
                self.report(f"{what}, which matches no state of the account since the previous frame", line)
            elif client.behind_s and client.left_s - max(client.begun_s, client.behind_s) > PUSH_TIMEOUT_S:
                what = f"{client.name} received no update within {PUSH_TIMEOUT_S:g} s of an account change"
                self.report(what, client.newest[0])


def _funds(account: Account) -> Funds:
    figures = account_figures(account)._asdict()
    del figures["withdraw_quota"]  # not part of DIFF
    return {name: money(value) for name, value in figures.items()}
