"""The checker of the change feed finds lost, repeated, reordered and altered changes."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from chaos.checkers.change_copies import ChangeCopies
from chaos.records.history import Copied
from node.exchange.commands import Deposit
from node.exchange.events import FundsMoved
from qaexchange.codec import encode

ROWS = [
    {"table": "funds", "log_index": n, "timestamp": n, "account_id": "A", "kind": "DEPOSIT", "amount": n}
    for n in (1, 2, 3)
]
COPIES = {
    "exact": ROWS,
    "lost": ROWS[::2],
    "short": ROWS[:2],
    "repeated": [*ROWS, ROWS[2]],
    "reordered": ROWS[::-1],
    "altered": [*ROWS[:2], ROWS[2] | {"amount": 4}],
}


@pytest.mark.parametrize("name", COPIES)
def test_only_an_exact_copy_passes(name):
    checker = ChangeCopies()
    checker.record(1, Copied(0.0, "consumer", (), encode(COPIES[name]).decode(), 3))
    for index in (1, 2, 3, 4):
        units = index * 10_000
        results = [[FundsMoved("A", 0, units, 0)]]
        entry = SimpleNamespace(index=index)
        checker.step(SimpleNamespace(entry=entry, time_ns=index, commands=[Deposit("A", units)], results=results))
    checker.finish()
    assert checker.count == (name != "exact")
