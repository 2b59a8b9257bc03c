"""Durability checker: acknowledged commands survive crashes and power loss.

Every acknowledged command is in the logs of a majority. The final state shows every acknowledged order, and every
unacknowledged one that the log holds. Releases before 0.20.0 listed only an account's newest finished orders.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from itertools import chain

from chaos.checkers import reads
from chaos.checkers.api_values import number
from chaos.checkers.base import Checker
from chaos.records.evidence import Begin, Step
from chaos.records.history import AnyRecord, Done, Held, Invoke, parts
from node.exchange.events import OrderAccepted
from node.exchange.machine import Machine
from node.exchange.types import FINISHED_ORDERS_MAX, FINISHED_ORDERS_PER_ACCOUNT_MAX


class _Shown:
    """The orders that the API listed for one account at the end of the run."""

    def __init__(self) -> None:
        self.numbers: set[int] = set()
        self.finished = 0
        self.line = 0  # history line that lists them


class Durability(Checker):
    name = "durability"

    def __init__(self) -> None:
        super().__init__()
        self._open: dict[int, tuple[int, Invoke]] = {}
        self._orders: dict[str, array[int]] = {}  # account → alternating order number and history line
        self._count = 0
        self._orders_before = 0  # the last order number before the replayed part of the log
        self._held: list[tuple[int, Held]] = []
        self._logged: dict[str, array[int]] = {}  # account whose orders were listed at the end → its order numbers
        self._shown: dict[str, _Shown] = {}
        self._end: Machine | None = None

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Invoke) and record.action in ("submit", "submit_many"):
            self._open[record.op] = (line, record)
        elif isinstance(record, Done) and record.op in self._open:
            _, invoke = self._open.pop(record.op)
            for one, done in parts(invoke, record):
                if done.outcome == "ok":
                    self._count += 1
                    known = self._orders.setdefault(one.arguments["account_id"], array("Q"))
                    known.extend((number(done.result["order_id"]), line))
        elif isinstance(record, Held) and record.what == "orders":
            self._held.append((line, record))
            self._logged[record.account_id] = array("Q")

    def begin(self, begin: Begin) -> None:
        self._orders_before = begin.machine.order_count

    def step(self, step: Step) -> None:
        self._end = step.machine
        for event in chain.from_iterable(step.results):
            if isinstance(event, OrderAccepted) and event.account_id in self._logged:
                self._logged[event.account_id].append(event.order_id)
        if len(step.entry.nodes) + step.entry.unseen >= step.entry.quorum:
            return
        for observation in step.told:
            if observation.done.outcome == "ok" and observation.done.log_index:
                holding = ", ".join(step.entry.nodes)
                self.report(
                    f"entry {step.entry.index} was acknowledged, but no majority has it: it is only in the "
                    f"log of {holding}",
                    *observation.lines,
                )

    def ran(self, evidence: set[str]) -> bool:
        return "log" in evidence or bool(self._orders and self._shown)

    def finish(self) -> None:
        for line, held in self._held:
            self._show(line, held)
        if not self._shown:
            return  # the final state was not read
        for account_id, known in self._orders.items():
            shown = self._shown.get(account_id, _Shown())
            full = shown.finished >= FINISHED_ORDERS_PER_ACCOUNT_MAX or self._count > FINISHED_ORDERS_MAX
            for at in range(0, len(known), 2):
                displaced = full and (self._end is None or self._may_be_unlisted(known[at], self._end))
                if known[at] not in shown.numbers and not displaced:
                    self.report(
                        f"order {known[at]} of {account_id} was acknowledged but is missing from the final order list",
                        known[at + 1],
                    )

        if self._end is None:
            return  # there was no log
        for account_id, shown in self._shown.items():
            acknowledged = self._orders.get(account_id, array("Q"))[::2]
            for order_id in self._end.accounts[account_id].orders.keys() - shown.numbers - set(acknowledged):
                self.report(
                    f"order {order_id} of {account_id} is in the log but is missing from the final order list",
                    shown.line,
                )

    def _may_be_unlisted(self, order_id: int, end: Machine) -> bool:
        return order_id not in end.orders and not end.rules.tracks_every_eviction

    def _has_left_memory(self, account_id: str, order_id: int, end: Machine) -> bool:
        """Return True if an order that the log gives to an account is only in the history."""
        logged = self._logged[account_id]
        place = bisect_left(logged, order_id)
        is_logged = place < len(logged) and logged[place] == order_id
        return order_id not in end.orders and (is_logged or order_id <= self._orders_before)

    def _show(self, line: int, held: Held) -> None:
        shown = self._shown.setdefault(held.account_id, _Shown())
        shown.line = line
        for order in held.items:
            order_id = number(order["order_id"])
            if order_id in shown.numbers:
                self.report(f"order {order_id} of {held.account_id} is shown twice", line)
            shown.numbers.add(order_id)
            shown.finished += order["qifi_status"] == "FINISHED"
            if self._end is None or self._has_left_memory(held.account_id, order_id, self._end):
                continue
            expected = self._end.accounts[held.account_id].orders.get(order_id)
            wrong = (
                reads.of_order(order, expected) if expected is not None else "an order id that this account never had"
            )
            if wrong:
                self.report(f"order {order_id} of {held.account_id} is shown with {wrong}", line)
