"""The state machine without a cluster around it."""

from __future__ import annotations

from node.exchange.codec import encode_command
from node.exchange.commands import Command, Deposit, OpenAccount, RaiseRules, RegisterUser
from node.exchange.events import CommandRejected, Event
from node.exchange.funds.ledger import Account
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.host.errors import OperatorError
from node.views.messages.render import english


class LocalExchange:
    """An exchange whose log is the sequence of calls to `apply`. Its real time starts at `now_ns`."""

    def __init__(self, now_ns: int = 0, level: int = NEWEST.level) -> None:
        self.machine = Machine()
        self._now_ns = now_ns
        for number in range(2, level + 1):
            self.require(RaiseRules(number))

    def apply(self, command: Command) -> list[Event]:
        """Apply a command as one log entry, a millisecond after the last one, and return its events."""
        self._now_ns += 10**6
        return self.machine.apply(self.machine.index + 1, self._now_ns, [encode_command(command)])[0]

    def require(self, command: Command) -> list[Event]:
        """Apply a command, and raise OperatorError if it is rejected."""
        events = self.apply(command)
        if isinstance(events[0], CommandRejected):
            raise OperatorError(f"the exchange rejected {type(command).__name__}: {english(events[0].detail)}")
        return events

    def open_account(self, cash_units: int) -> Account:
        """Register a trader with one account."""
        self.require(RegisterUser("trader", "no password"))
        user = self.machine.usernames["trader"]
        self.require(OpenAccount(user.user_id, "main", 0))
        (account,) = user.accounts.values()
        self.require(Deposit(account.account_id, cash_units))
        return account
