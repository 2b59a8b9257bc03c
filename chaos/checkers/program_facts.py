"""Collects what a user's program did: its orders as the tap saw them, and its orders and fills in the log."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import Counter
from dataclasses import dataclass, field
from decimal import Decimal

from chaos.checkers.api_values import price
from chaos.checkers.base import Checker
from chaos.checkers.own_records import FillName, code_of
from chaos.records.evidence import Step
from chaos.records.history import Answered, AnyRecord, Connected, Fault, LostCancel, Program, ProgramPhase, Sent
from node.exchange import rejects
from node.exchange.commands import PlaceOrder
from node.exchange.events import CommandRejected, Event, OrderAccepted, OrderCancelled, RequestRepeated, TradeExecuted
from node.exchange.machine import Machine
from node.exchange.types import Direction


@dataclass(frozen=True, slots=True)
class Logged:
    """One of the program's order commands in the log."""

    at_s: float
    key: str
    instrument: str
    terms: tuple[int, ...]
    order_id: int  # 0 if it was rejected, or was a repeat
    rejection: str = ""  # its name, also for the repeat of a rejected order


@dataclass(frozen=True, slots=True)
class Fill:
    at_s: float
    order_id: int
    instrument_id: str
    lots: int  # negative for a sale
    price: Decimal


@dataclass(slots=True)
class Meeting:
    """A fault, and the orders that it hit."""

    number: int  # of the fault in the run, from 0
    name: str
    at_s: float
    hit: dict[int, Sent] = field(default_factory=dict)  # by history line
    following: int = 0  # the place in `ProgramFacts.unharmed` of the first order after the fault
    waited_s: float = 0.0  # when the run stopped waiting for the program to give up on a late reply
    lost_cancel: bool = False
    label: str = ""  # its name in a scenario file


class ProgramFacts(Checker):
    name = "program"

    def __init__(self) -> None:
        super().__init__()
        self.phases: dict[ProgramPhase, Program] = {}
        self.meetings: list[Meeting] = []  # only faults that hit an order or a cancel
        self.unharmed: list[Sent] = []
        self.answered: dict[int, float] = {}  # history line of a hit order → when the program was shown its outcome
        self.connections: Counter[int] = Counter()  # new ones, by second
        self.connected_s = -math.inf  # of the newest
        self.logged: list[Logged] = []
        self.fills: dict[FillName, Fill] = {}
        self.cancelled_s: dict[int, float] = {}  # by order id
        self.live: list[int] = []  # order ids, at the end
        self._fault = Meeting(-1, "", 0.0)
        self._accounts: set[str] = set()
        self._end: Machine | None = None

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Program):
            self.phases[record.phase] = record
            if record.phase == "waited" and self.meetings:  # a node's fault may have begun since
                self.meetings[-1].waited_s = record.at_s
        elif isinstance(record, Fault) and record.phase == "injected":
            self._fault = Meeting(self._fault.number + 1, record.name, record.at_s, label=record.label)
        elif isinstance(record, Sent) and record.hit:
            self._meet()
            self._fault.hit[line] = record
        elif isinstance(record, LostCancel):
            self._meet()
            self._fault.lost_cancel = True
        elif isinstance(record, Sent):
            self.unharmed.append(record)
        elif isinstance(record, Answered):
            self.answered[record.line] = record.at_s
        elif isinstance(record, Connected):
            self.connections[int(record.at_s)] += 1
            self.connected_s = record.at_s

    def _meet(self) -> None:
        if not self.meetings or self.meetings[-1] is not self._fault:
            self.meetings.append(self._fault)
            self._fault.following = len(self.unharmed)

    def step(self, step: Step) -> None:
        start = self.phases.get("started")
        if start is None or (user := step.machine.usernames.get(start.user)) is None:
            return
        self._end = step.machine
        self._accounts.update(user.accounts)
        at_s = start.at_s + (step.entry.time_ns - start.wall_ns) / 1e9  # the nodes share this machine's clock
        for command, events in zip(step.commands, step.results, strict=True):
            if isinstance(command, PlaceOrder) and command.account_id in self._accounts:
                self.logged.append(_logged(at_s, command, events[0]))
            for event in events:
                if isinstance(event, TradeExecuted):
                    self._add_fill(at_s, event, step.machine)
                elif isinstance(event, OrderCancelled) and event.account_id in self._accounts:
                    self.cancelled_s[event.order_id] = at_s

    def _add_fill(self, at_s: float, trade: TradeExecuted, machine: Machine) -> None:
        for account_id, order_id, direction in (
            (trade.buy_account_id, trade.buy_order_id, Direction.BUY),
            (trade.sell_account_id, trade.sell_order_id, Direction.SELL),
        ):
            if account_id in self._accounts:
                paid = price(trade.price_ticks, machine.instruments[trade.instrument_id])
                fill = Fill(at_s, order_id, trade.instrument_id, direction * trade.volume, paid)
                self.fills[code_of(trade.instrument_id), trade.trade_id] = fill

    def finish(self) -> None:
        accounts = self._end.accounts if self._end else {}
        self.live = sorted(order for one in self._accounts if one in accounts for order in accounts[one].live)

    def meeting_before(self, at_s: float) -> Meeting | None:
        place = bisect_right(self.meetings, at_s, key=lambda one: one.at_s)
        return self.meetings[place - 1] if place else None


def _logged(at_s: float, order: PlaceOrder, result: Event) -> Logged:
    key = order.client_order_id
    if key.startswith("ctp:"):  # the tap knows only the session and the serial number
        key = "".join(f"{part}:" for part in key.split(":")[:3])
    terms = (order.direction, order.offset, order.volume, order.price_type, order.price_ticks)
    order_id = result.order_id if isinstance(result, OrderAccepted) else 0
    code = result.code if isinstance(result, CommandRejected | RequestRepeated) else 0
    return Logged(at_s, key, order.instrument_id, terms, order_id, rejects.BY_CODE[code].name if code else "")
