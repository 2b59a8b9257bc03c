"""Previews an upgrade of the trading rules: replays a stored log under the original and the newest rules, and reports
the differences.

The replay under the original rules must reproduce the recorded state hashes. The other replay uses the newest rules
from the start. If one accepts an order that the other rejects, all later order ids differ, so the ids in cancellations
and modifications are translated for the second replay.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec

from api.operations.responses import objects as render
from api.operations.responses.issued_keys import to_be_suspended
from consensus.log import entry
from node.backup.rebuild import Step, replay
from node.backup.sources import Source
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import CancelConditional, CancelOrder, Command, ModifyConditional, ModifyOrder, RaiseRules
from node.exchange.events import CommandRejected, ConditionalPlaced, Event, OrderAccepted, TradeExecuted
from node.exchange.funds.ledger import Account
from node.exchange.levels import rules_upgrade
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.queries import account_figures
from node.exchange.rejects import BY_CODE
from qaexchange.bodies.logins import SuspendedKey

NO_ORDER_ID: Final = 2**62  # an id that no order has
SHOWN_MAX: Final = 1_000  # differences listed per kind; the rest are only counted
FIGURES: Final = ("balance", "available", "margin", "commission", "close_profit")


class Difference(msgspec.Struct, frozen=True):
    """A logged request whose outcome would have been different under the newest version of the exchange's rules."""

    index: int  # log index of the request
    command: str
    account_id: str
    was: str
    would_be: str


class AccountDifference(msgspec.Struct, frozen=True):
    """An account whose final balance, margin or other amounts would differ under the newest version of the exchange's
    rules.

    `figures` maps the name of each amount to (actual, under the newest rules), in currency units.
    """

    account_id: str
    figures: dict[str, tuple[render.Number, render.Number]]


class Rehearsal(msgspec.Struct):
    """The differences found by replaying a log under the newest version of the exchange's rules.

    All differences are counted, but at most `SHOWN_MAX` of each kind are listed.
    """

    cluster_id: str
    first: int  # range of replayed entries
    last: int
    level: int  # the rules level in force at the end
    newest: int
    corrects: list[str]
    requests_differ: int = 0
    requests: list[Difference] = []
    orders_differ: int = 0  # orders that ended differently, or exist in only one machine
    accounts_differ: int = 0
    accounts: list[AccountDifference] = []
    suspended_keys: int = 0  # the customers' keys that the switch will suspend
    first_suspended_keys: list[SuspendedKey] = []

    @property
    def same(self) -> bool:
        return not (self.requests_differ or self.orders_differ or self.accounts_differ or self.suspended_keys)


class _IdMap:
    """A map from the order ids of the original run to those of the rerun under the newest rules.

    It covers conditional orders too.
    """

    def __init__(self) -> None:
        self.orders: dict[int, int] = {}
        self.conditionals: dict[int, int] = {}

    def learn(self, was: Sequence[Event], would_be: Sequence[Event]) -> None:
        for known, kind, field in (
            (self.orders, OrderAccepted, "order_id"),
            (self.conditionals, ConditionalPlaced, "conditional_id"),
        ):
            before = [getattr(event, field) for event in was if type(event) is kind]
            after = [getattr(event, field) for event in would_be if type(event) is kind]
            after += [NO_ORDER_ID] * (len(before) - len(after))
            known.update((one, other) for one, other in zip(before, after, strict=False) if one != other)

    def translated(self, command: Command) -> Command:
        if isinstance(command, CancelOrder | ModifyOrder) and command.order_id in self.orders:
            return msgspec.structs.replace(command, order_id=self.orders[command.order_id])
        if isinstance(command, CancelConditional | ModifyConditional) and command.conditional_id in self.conditionals:
            return msgspec.structs.replace(command, conditional_id=self.conditionals[command.conditional_id])
        return command


def rehearse(source: Source) -> Rehearsal:
    """Replay a backup or data directory under both the original and the newest rules, and return the differences.

    Blocks. Raises BackupError.
    """
    steps = replay(source, source.last, whole=True)
    machine = next(steps).rebuilt.machine
    second = Machine.restore(machine.snapshot())
    found = Rehearsal(source.cluster, machine.index, source.last, machine.rules.level, NEWEST.level, [])
    numbers = _IdMap()
    for step in steps:
        if second.rules is not NEWEST and second.settlements.running is None:
            rules_upgrade.follow(second, NEWEST)
        if step.entry is not None and step.results:
            _apply(step, second, numbers, found)
            # The newest rules may reject an account. Later ones must still get the ids that the log's commands use.
            second.account_count = max(second.account_count, machine.account_count)
    found.level = machine.rules.level
    found.corrects = [text for rules in second.levels[found.level :] for text in rules.corrects]
    suspended = to_be_suspended(machine, machine.rules, NEWEST)
    found.suspended_keys, found.first_suspended_keys = len(suspended), suspended[:SHOWN_MAX]
    _compare_orders(machine, second, numbers, found)
    _compare_accounts(machine, second, found)
    return found


def _apply(step: Step, second: Machine, numbers: _IdMap, found: Rehearsal) -> None:
    assert step.entry is not None
    time_ns, raws = entry.decode(step.entry.command)
    commands = [decode_command(raw) for raw in raws]
    changed = [numbers.translated(command) for command in commands]
    entered = [
        raw if now is before else encode_command(now) for raw, before, now in zip(raws, commands, changed, strict=True)
    ]
    results = second.apply(step.entry.index, time_ns, entered)
    for command, was, would_be in zip(commands, step.results, results, strict=True):
        numbers.learn(was, would_be)
        if isinstance(command, RaiseRules):
            continue
        before, after = _outcome(was), _outcome(would_be)
        if before != after:
            found.requests_differ += 1
            if len(found.requests) < SHOWN_MAX:
                account_id = getattr(command, "account_id", "")
                found.requests.append(Difference(step.entry.index, type(command).__name__, account_id, before, after))


def _outcome(events: Sequence[Event]) -> str:
    """Summarize a command's outcome as text for comparing two replays: the rejection, or the lots traded and the
    fees.
    """
    answer = events[0]
    if isinstance(answer, CommandRejected):
        return f"refused, {BY_CODE[answer.code].name}"
    trades = [event for event in events if type(event) is TradeExecuted]
    if not trades:
        return "done"
    lots = sum(trade.volume for trade in trades)
    fees = sum(trade.buy_fee_units + trade.sell_fee_units for trade in trades)
    return f"traded {lots} lots, fees {render.money(fees)}"


def _compare_orders(machine: Machine, second: Machine, numbers: _IdMap, found: Rehearsal) -> None:
    for number, order in machine.orders.items():
        other = second.orders.get(numbers.orders.get(number, number))
        if other is None or (other.state, other.left) != (order.state, order.left):
            found.orders_differ += 1
    found.orders_differ += max(0, len(second.orders) - len(machine.orders))


def _compare_accounts(machine: Machine, second: Machine, found: Rehearsal) -> None:
    for account_id, account in machine.accounts.items():
        differing = {
            name: (render.money(was), render.money(would_be))
            for name, was, would_be in _figures(account, second.accounts.get(account_id))
            if was != would_be
        }
        if differing:
            found.accounts_differ += 1
            if len(found.accounts) < SHOWN_MAX:
                found.accounts.append(AccountDifference(account_id, differing))


def _figures(account: Account, other: Account | None) -> Iterator[tuple[str, Any, Any]]:
    was, would_be = account_figures(account), None if other is None else account_figures(other)
    for name in FIGURES:
        yield name, getattr(was, name), 0 if would_be is None else getattr(would_be, name)
