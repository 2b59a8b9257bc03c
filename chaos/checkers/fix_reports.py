"""FIX checker: a client receives one execution report for each change of its orders, in log order, and one answer to
each rejected request. It also receives the busts and expired positions of all its user's accounts.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from decimal import Decimal
from math import inf

from chaos.checkers.api_values import money, price
from chaos.checkers.base import Checker
from chaos.records.evidence import Begin, Step
from chaos.records.history import AnyRecord, Fault, Pushed, Setup
from node.exchange.events import (
    Event,
    ExpiryClosed,
    FillReversed,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    TradeExecuted,
)

Report = tuple[str, str, int, int, Decimal]  # what happened, order id, lots left, and a trade's lots and price
_KINDS = {"0": "accepted", "F": "traded", "5": "modified", "D": "modified", "4": "ended", "C": "ended"}  # by ExecType
CLOCK_RECOVERY_S = 10.0  # the nodes notice a corrected clock within seconds, and a Reject may then be on its way
_NOTICES = "notices of "  # before an account id: its busts and expiries, which are matched apart from its orders


class FixReports(Checker):
    name = "fix"
    needs = ("log", "fix")

    def __init__(self) -> None:
        super().__init__()
        self._received: dict[str, deque[tuple[int, Report]]] = {}  # by account, with their lines; not yet matched
        self._rejected: dict[tuple[str, str], int] = {}  # client and ClOrdID → line
        self._replayed = False
        self._wrong_clocks = 0  # the active clock faults
        self._excused_until_s = -inf
        self._recovery_s = inf  # a run from before release 0.19.0 keeps its verdict

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Setup):
            self._recovery_s = CLOCK_RECOVERY_S
        if isinstance(record, Fault) and record.name.startswith("clock "):
            self._record_clock_fault(record)
        if not isinstance(record, Pushed) or record.message["type"] != "fix":
            return
        fields = record.message["fields"]
        trade = int(fields.get("32", 0)), Decimal(fields.get("31", 0))
        if fields.get("150") == "H":
            self._received.setdefault(_NOTICES + fields["1"], deque()).append((line, ("busted", "", 0, *trade)))
        elif fields.get("150") in _KINDS:
            is_reduced = fields["150"] in "5D" and fields.get("39") == "2"  # a replace down to the filled quantity
            report = "ended" if is_reduced else _KINDS[fields["150"]], fields["37"], int(fields["151"]), *trade
            notice = _NOTICES if fields["37"].startswith("E") else ""
            self._received.setdefault(notice + fields["1"], deque()).append((line, report))
        elif fields["35"] in ("8", "9", "r"):
            first = self._rejected.setdefault((record.client, fields["11"]), line)
            if first != line:
                self.report(f"{record.client} got two answers to request {fields['11']}", first, line)
        elif self._may_have_wrong_clock(record.at_s) and (fields["35"], fields.get("373")) == ("3", "10"):
            pass  # FIX requires this Reject if the client's SendingTime is far from the exchange's clock
        else:
            self.report(f"{record.client} got an unexpected FIX message: {fields}", line)

    def _record_clock_fault(self, fault: Fault) -> None:
        if fault.phase == "injected":
            self._wrong_clocks += 1
        elif fault.phase == "healed":
            self._wrong_clocks -= 1
            self._excused_until_s = fault.at_s + self._recovery_s

    def _may_have_wrong_clock(self, at_s: float) -> bool:
        return self._wrong_clocks > 0 or at_s < self._excused_until_s

    def begin(self, begin: Begin) -> None:
        self._replayed = True
        for account_id in begin.machine.accounts:  # the log lacks their earlier orders
            self._received.pop(account_id, None)
            self._received.pop(_NOTICES + account_id, None)

    def step(self, step: Step) -> None:
        for events in step.results if self._received else ():
            for event in events:
                for account_id, expected in _reports(event, step):
                    if received := self._received.get(account_id):
                        line, report = received.popleft()
                        if report != expected:
                            self.report(
                                f"a FIX client got {report}, but the next report should be {expected}, from log index "
                                f"{step.entry.index}",
                                line,
                            )
                            received.clear()

    def finish(self) -> None:
        for received in self._received.values() if self._replayed else ():
            if received:
                self.report(f"a FIX client got {received[0][1]}, which is not in the log", received[0][0])


def _reports(event: Event, step: Step) -> Iterator[tuple[str, Report]]:
    """Yield the FIX execution reports that an exchange event must cause, each with the id of the receiving account."""
    none = 0, Decimal(0)
    if isinstance(event, OrderAccepted):
        yield event.account_id, ("accepted", f"O{event.order_id:010d}", event.volume, *none)
    elif isinstance(event, OrderModified):
        yield event.account_id, ("modified", f"O{event.order_id:010d}", event.volume_left, *none)
    elif isinstance(event, OrderCancelled):
        yield event.account_id, ("ended", f"O{event.order_id:010d}", 0, *none)
    elif isinstance(event, TradeExecuted):
        trade = event.volume, price(event.price_ticks, step.machine.instruments[event.instrument_id])
        yield event.buy_account_id, ("traded", f"O{event.buy_order_id:010d}", event.buy_left, *trade)
        yield event.sell_account_id, ("traded", f"O{event.sell_order_id:010d}", event.sell_left, *trade)
    elif isinstance(event, ExpiryClosed):
        trade = event.volume, price(event.price_ticks, step.machine.instruments[event.instrument_id])
        yield _NOTICES + event.account_id, ("traded", f"E{event.expiry_id:010d}", 0, *trade)
    elif isinstance(event, FillReversed):
        yield _NOTICES + event.account_id, ("busted", "", 0, event.volume, money(event.price_units))
