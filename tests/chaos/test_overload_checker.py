"""The overload checker and its metrics."""

from __future__ import annotations

from decimal import Decimal

import pytest

from api.socket_backend.requests import SubmitOrder
from api.ws.codec import JSON
from chaos.checkers.overload import Overload
from chaos.records.evidence import Step
from chaos.records.history import Offered
from chaos.records.replicated_log import Entry
from chaos.results.verdict import _overload
from chaos.scenarios.overload import lowest_bid
from node.exchange.codec import decode_command
from node.exchange.machine import Machine
from tests.node.exchange.driver import BUY, Driver, copper

PLACED = 5


def offered(account_id: str, **changes: object) -> Offered:
    """Return a flood record for five logged orders: two closed-loop, two open-loop and one unanswered. Eight more were
    rejected.
    """
    fields: dict[str, object] = {
        "account_id": account_id, "seconds": 1.0, "capacity": 2.0, "offered": 12, "sent": 13, "done": 2,
        "done_before": 2, "refused": 8, "unknown": 1, "answer_ms": (9.0, 20.0), "refusal_ms": (5.0, 11.0),
        "silence_ms": 400.0, "elections": 1, "blows": 1,
    }  # fmt: skip
    return Offered(9.0, **(fields | changes))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [({}, None), ({"done": 3}, None), ({"done": 4}, "were acknowledged"), ({"sent": 4}, "were sent")],
)
def test_log_holds_all_acknowledged_and_only_sent_orders(changes: dict[str, object], expected: str | None) -> None:
    driver = Driver(copper())
    account = driver.account()
    for _ in range(PLACED):
        driver.place(account, BUY, 1, 7_000)
    judge, machine = Overload(), Machine()
    judge.record(3, offered(account, **changes))
    for index, time_ns, raw in driver.log:
        results = machine.apply(index, time_ns, [raw])
        judge.step(Step(Entry(index, 1, time_ns, [raw], ["n1"], [], 1), [decode_command(raw)], results, machine, ""))
    judge.finish()
    assert [(expected or "") in violation.message for violation in judge.violations] == ([True] if expected else [])


def test_node_can_parse_the_flood_order() -> None:
    order = JSON.read_one(lowest_bid("ACC_00000001", "SHFE.cu2701", Decimal("63000.5")))
    assert isinstance(order, SubmitOrder)
    assert order.price == 630_005_000  # in units of 0.0001


def test_overload_metrics_are_relative_to_measured_capacity() -> None:
    figures = _overload(offered("A", capacity=2.5, done=2, elections=3), 12.0)
    assert figures["overload: share of the capacity lost"].value == 0.2
    assert figures["overload: elections without a fault"].value == 2
