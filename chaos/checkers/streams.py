"""Checks each user's private event stream. Events must match the Raft log and arrive only once, and a `reset` message
must announce every gap.

`event_seq` has no gaps across reconnections and leader changes, and the log alone determines each event. An entry
yields the user's trades first, then the affected orders, then the affected accounts.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from chaos.checkers import reads
from chaos.checkers.api_values import number
from chaos.checkers.base import Checker
from chaos.checkers.connections import PUSH_TIMEOUT_S, Connections
from chaos.checkers.privacy import UNAUTHORIZED_ACTIONS
from chaos.records.evidence import Begin, Step
from chaos.records.history import AnyRecord, Invoke, Pushed
from node.exchange.events import (
    AccountBound,
    AccountClosed,
    AccountFrozen,
    AccountOpened,
    AccountSettled,
    FillReversed,
    FundsMoved,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    PositionExpired,
    StatementCorrected,
    TradeExecuted,
)
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.levels.rules import THIRTEEN
from node.exchange.types import MARKET_ACCOUNT

_OF_ORDERS = (OrderAccepted, OrderCancelled, OrderModified)
_OF_ACCOUNTS = (
    AccountOpened, AccountClosed, AccountBound, AccountFrozen, FundsMoved, AccountSettled, PositionExpired,
    FillReversed, StatementCorrected,
)  # fmt: skip
_ORDERS_IN_A_RESET = 500  # a reset lists at most this many live orders, the newest

_Subject = tuple[TradeExecuted, int] | Order | Account  # the subject of a private event; a trade includes its side


class Streams(Checker):
    name = "streams"
    needs = ("log", "order_status")

    def __init__(self) -> None:
        super().__init__()
        self._newest: dict[str, tuple[int, int]] = {}  # client → latest event_seq and its line
        self._numbers: dict[str, int] = {}  # user → number of events in the log so far
        self._start = 0  # the number of a user without events
        self._connections = Connections()
        self._accounts: dict[str, str] = {}  # client → an account of its user
        self._behind: dict[str, float] = {}  # client → when it began waiting for an event

    # ------------------------------------------------------------ sequence numbers

    def record(self, line: int, record: AnyRecord) -> None:
        self._connections.record(line, record)
        if isinstance(record, Invoke) and record.action not in UNAUTHORIZED_ACTIONS:
            self._accounts[record.client] = record.arguments.get("account_id", "")
        if not isinstance(record, Pushed):
            return
        message = record.message
        if message["type"] == "connected":
            seq, before = self._newest.get(record.client, (None, 0))
            wanted = message.get("resume_from")
            if seq is not None and wanted != seq:
                self.report(f"{record.client} resumed from event {wanted}, but its last event was {seq}", before, line)
            self._newest[record.client] = (wanted if wanted is not None else message["event_seq"], line)
        elif message["type"] == "reset":
            seq, before = self._newest.get(record.client, (0, line))
            if record.event_seq < seq:
                self.report(
                    f"{record.client} had received event {seq}, but a later reset named {record.event_seq} as "
                    "the newest event",
                    before,
                    line,
                )
            self._newest[record.client] = (record.event_seq, line)
        elif record.event_seq:
            seq, before = self._newest.get(record.client, (record.prev_seq, line))
            if (record.prev_seq, record.event_seq) != (seq, seq + 1):
                what = "again" if record.event_seq <= seq else f"with prev_seq {record.prev_seq}"
                self.report(
                    f"{record.client} was sent event {record.event_seq} {what}, but its last event was {seq}",
                    before,
                    line,
                )
            self._newest[record.client] = (record.event_seq, line)

    # ------------------------------------------------------------ content

    def begin(self, begin: Begin) -> None:
        self._numbers = dict(begin.event_seqs)
        self._start = begin.start_event_seq

    def step(self, step: Step) -> None:
        expected = self._expected_events(step) if step.commands else {}
        for line, pushed in step.pushed:
            kind = pushed.message["type"]
            if kind == "reset":
                self._check_reset(line, pushed, step)
            elif kind in ("trade", "order_status", "account_update"):
                self._check_event(line, pushed, step, expected)
        for client, (seq, _) in self._newest.items() if expected and step.observed_s else ():
            account = step.machine.accounts.get(self._accounts.get(client, ""))
            if account is not None and self._numbers.get(account.user.user_id, self._start) > seq:
                self._behind.setdefault(client, step.observed_s)

    def _expected_events(self, step: Step) -> dict[str, list[_Subject]]:
        """Return the private events that each user should receive for a log entry, in order, and advance their sequence
        numbers.
        """
        subjects: list[tuple[str, _Subject]] = []  # with their accounts; the trades come first
        orders: dict[int, str] = {}  # order → account
        accounts: dict[str, None] = {}
        for events in step.results:
            for event in events:
                if isinstance(event, TradeExecuted):
                    for direction, order_id, account_id in (
                        (1, event.buy_order_id, event.buy_account_id),
                        (-1, event.sell_order_id, event.sell_account_id),
                    ):
                        if account_id == MARKET_ACCOUNT:
                            continue  # it has no user
                        subjects.append((account_id, (event, direction)))
                        orders[order_id] = account_id
                        accounts[account_id] = None
                elif isinstance(event, _OF_ORDERS):
                    orders[event.order_id] = event.account_id
                    accounts[event.account_id] = None
                elif isinstance(event, _OF_ACCOUNTS):
                    accounts[event.account_id] = None
        machine = step.machine
        if machine.rules.level >= THIRTEEN.level:
            changed = sorted(account.account_id for account in machine.sums.changes.accounts)
            accounts |= {account_id: None for account_id in changed if account_id in machine.accounts}
        subjects += [
            (account_id, machine.orders[order_id])
            for order_id, account_id in orders.items()
            if order_id in machine.orders  # otherwise it finished and was evicted at once
        ]
        subjects += [(account_id, machine.accounts[account_id]) for account_id in accounts]
        expected: dict[str, list[_Subject]] = {}
        for account_id, subject in subjects:
            expected.setdefault(machine.accounts[account_id].user.user_id, []).append(subject)
        for user_id, observation in expected.items():
            self._numbers[user_id] = self._numbers.get(user_id, self._start) + len(observation)
        return expected

    def _check_event(self, line: int, pushed: Pushed, step: Step, expected: Mapping[str, list[_Subject]]) -> None:
        message, machine, index = pushed.message, step.machine, step.entry.index
        user_id = machine.accounts[message["account_id"]].user.user_id
        subjects, last = expected.get(user_id, []), self._numbers.get(user_id, self._start)
        first = last - len(subjects) + 1
        if not first <= pushed.event_seq <= last:
            self.report(
                f"{pushed.client} was sent event {pushed.event_seq} for log entry {index}, which produced only events "
                f"{first} to {last}",
                line,
            )
            return
        wrong = _event_mismatch(message, subjects[pushed.event_seq - first], step)
        if wrong:
            self.report(f"{pushed.client} received a wrong event for entry {index}: {wrong}", line)

    def _check_reset(self, line: int, pushed: Pushed, step: Step) -> None:
        message = pushed.message
        if not message.get("accounts"):
            return  # generated by the Python client when its own buffer overflowed
        user = step.machine.accounts[message["accounts"][0]["account_id"]].user
        newest = self._numbers.get(user.user_id, self._start)
        alive = {order.order_id: order for account in user.accounts.values() for order in account.live.values()}
        shown = {number(order["order_id"]) for order in message["orders"]}
        wrong = [reads.of_account(account, user.accounts[account["account_id"]]) for account in message["accounts"]]
        wrong += [reads.of_order(order, step.machine.orders[number(order["order_id"])]) for order in message["orders"]]
        if pushed.event_seq != newest:
            wrong.append(f"event {pushed.event_seq} as the newest, not {newest}")
        if len(message["accounts"]) != len(user.accounts):
            wrong.append(f"{len(message['accounts'])} accounts, not {len(user.accounts)}")
        if not shown <= alive.keys() or len(shown) < min(len(alive), _ORDERS_IN_A_RESET):
            wrong.append(f"{len(shown)} live orders of {len(alive)}")
        if any(wrong):
            details = "; ".join(filter(None, wrong))
            self.report(f"{pushed.client} received a reset at log index {step.entry.index} with {details}", line)

    def finish(self) -> None:
        for client, since_s in self._behind.items():
            if self._connections.timed_out(client, since_s):
                seq, line = self._newest[client]
                self.report(f"{client} was not sent event {seq + 1} within {PUSH_TIMEOUT_S:g} s", line)


def _event_mismatch(message: Mapping[str, Any], subject: _Subject, step: Step) -> str:
    """Describe how a pushed trade, order or account event differs from the expected one, or return an empty string."""
    if isinstance(subject, Order):
        due, wrong = "order_status", reads.of_order(message, subject)
    elif isinstance(subject, Account):
        due, wrong = "account_update", reads.of_account(message, subject) or _position_mismatch(message, subject, step)
    else:
        trade, direction = subject
        instrument = step.machine.instruments[trade.instrument_id]
        due, wrong = "trade", reads.of_trade(message, trade, direction, instrument, step.time_ns)
    return wrong if message["type"] == due else f"{message['type']}, not {due}"


def _position_mismatch(message: Mapping[str, Any], account: Account, step: Step) -> str:
    """Describe how the positions in a pushed account update differ from the expected ones, for the instruments that
    just traded. Extra positions are allowed.
    """
    traded = {
        event.instrument_id
        for events in step.results
        for event in events
        if isinstance(event, TradeExecuted) and account.account_id in (event.buy_account_id, event.sell_account_id)
    }
    shown = {position["instrument_id"]: position for position in message["positions"]}
    if not traded <= shown.keys():
        return f"positions in {sorted(shown)}, but the account traded {sorted(traded)}"
    return "; ".join(filter(None, (reads.of_position(shown[name], account, name) for name in sorted(traded))))
