"""Runs the exchange's own checks in a route, before a command is logged or for a preview."""

from collections.abc import Iterator
from contextlib import contextmanager

from api.base.errors import Refused
from node.exchange import rejects
from node.exchange.commands import Command
from node.exchange.contracts import term_changes
from node.exchange.machine import Machine
from node.exchange.trading_day import settlement


@contextmanager
def exchange_checks(machine: Machine) -> Iterator[None]:
    """Convert a rejection raised during a preview into the API error that the real command would return."""
    try:
        yield
    except rejects.Refused as refused:
        raise Refused(refused.reject, machine.rules.words.record(refused.message)) from None


def check_not_busy(machine: Machine, command: Command) -> None:
    """Raise the exchange's Refused if a settlement or a change has reached only some accounts."""
    if machine.settlements.running is not None:
        settlement.check_halted(machine, command)
    elif machine.change is not None:
        term_changes.check_waiting(machine, command)
