"""The FIX checker notices lost, repeated and invented execution reports."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from chaos.checkers.fix_reports import FixReports
from chaos.records.evidence import Begin
from chaos.records.history import Fault, Pushed, Setup
from node.exchange.events import FillReversed, OrderAccepted, OrderCancelled
from node.exchange.machine import Machine

FIRST, SECOND, THIRD = ({"35": "8", "150": "0", "1": "A", "37": f"O{n:010d}", "151": "1"} for n in (1, 2, 3))
CANCELLED = FIRST | {"150": "4", "151": "0"}
REJECTED = {"35": "8", "150": "8", "11": "x"}


@pytest.mark.parametrize(
    ("received", "violations"),
    [
        ([FIRST, REJECTED, SECOND, CANCELLED], 0),
        ([FIRST, CANCELLED], 1),
        ([FIRST, FIRST, SECOND], 1),
        ([FIRST, SECOND, CANCELLED, THIRD], 1),
        ([REJECTED, REJECTED], 1),
    ],
)
def test_reports_must_match_the_log(received: list[dict[str, str]], violations: int) -> None:
    checker = FixReports()
    for line, fields in enumerate(received, 1):
        checker.record(line, Pushed(0.0, "trader", {"type": "fix", "fields": fields}))
    checker.begin(Begin(Machine(), {}))
    events = [*(OrderAccepted(n, "A", "X", "", 1, 0, 0, 1, 1, 0, 0) for n in (1, 2)), OrderCancelled(1, "A", "X", 1, 1)]
    step: Any = SimpleNamespace(results=[events], entry=SimpleNamespace(index=9))
    checker.step(step)
    checker.finish()
    assert checker.count == violations


@pytest.mark.parametrize(("lots", "violations"), [(["2"], 0), (["1"], 1), (["2", "2"], 1)])
def test_a_bust_is_reported_once_with_its_lots(lots: list[str], violations: int) -> None:
    checker = FixReports()
    for line, one in enumerate(lots, 1):
        fields = {"35": "8", "150": "H", "1": "A", "32": one, "31": "7"}
        checker.record(line, Pushed(0.0, "trader", {"type": "fix", "fields": fields}))
    checker.begin(Begin(Machine(), {}))
    events = [
        OrderAccepted(1, "A", "X", "", 1, 0, 0, 1, 1, 0, 0),
        FillReversed("A", "X", 1, 1, 0, 70_000, 2, *[0] * 6, ""),
    ]
    step: Any = SimpleNamespace(results=[events], entry=SimpleNamespace(index=9))
    checker.step(step)
    checker.finish()
    assert checker.count == violations


@pytest.mark.parametrize(("at_s", "violations"), [(5, 1), (15, 0), (22, 0), (60, 1)])
def test_a_clock_fault_excuses_a_time_reject_only_until_soon_after_its_end(at_s, violations):
    reject = Pushed(at_s, "trader", {"type": "fix", "fields": {"35": "3", "373": "10"}})
    records = [Fault(10, "clock +3600 s", "n1", "injected"), Fault(20, "clock +3600 s", "n1", "healed"), reject]
    checker = FixReports()
    checker.record(1, Setup(0, {}))
    for line, record in enumerate(sorted(records, key=lambda record: record.at_s), 2):
        checker.record(line, record)
    assert checker.count == violations
