"""Writing and reading the history of a run."""

from __future__ import annotations

import tracemalloc
from decimal import Decimal
from itertools import count
from pathlib import Path

import pytest

from chaos.records.history import (
    BUFFER_BYTES,
    AnyRecord,
    Done,
    Fault,
    Held,
    History,
    HistoryError,
    Invoke,
    Note,
    Pushed,
    Seen,
    read,
)

RECORDS: list[AnyRecord] = [
    Invoke(0.1, 0, "t1", "submit", {"account_id": "ACC_1", "price": 70_000, "client_order_id": "a"}),
    Fault(0.15, "SIGKILL", "n1", "injected", "pid 17"),
    Seen(0.2, "n2", "leader", 3, 17, 17, "ab12"),
    Seen(0.2, "n1", problem="not running"),
    Done(0.3, 0, "ok", "n2", 18, "cd34", result={"order_id": "O0000000001"}),
    Pushed(0.31, "t1", {"type": "trade", "volume": 1}, 7, 6, 18),
    Held(9.0, "orders", "ACC_1", [{"order_id": "O0000000001"}]),
    Note(9.1, "the end"),
]


def test_records_round_trip_with_line_numbers(tmp_path: Path) -> None:
    with History.create(tmp_path / "history.jsonl") as history:
        lines = [history.write(record) for record in RECORDS]
    assert list(read(tmp_path / "history.jsonl")) == list(zip(lines, RECORDS, strict=True))
    assert lines == list(range(1, len(RECORDS) + 1))


def test_operations_are_numbered_timestamped_and_passed_to_the_watcher(tmp_path: Path) -> None:
    seconds = count(100.0, 0.5)
    told: list[tuple[int, AnyRecord]] = []
    with History.create(tmp_path / "history.jsonl", clock=lambda: next(seconds)) as history:
        history.recorded = lambda line, record: told.append((line, record))
        op = history.invoke("t1", "deposit", {"amount": Decimal("0.5")})
        history.done(op, "fail", code=2001, error="no")
        assert history.invoke("t1", "read_account", {}, "linearizable") == op + 1
    assert told[1] == (2, Done(1.0, 0, "fail", code=2001, error="no"))
    assert [(line, record.at_s) for line, record in read(tmp_path / "history.jsonl")] == [(1, 0.5), (2, 1.0), (3, 1.5)]


def test_history_is_never_overwritten(tmp_path: Path) -> None:
    History.create(tmp_path / "history.jsonl").__exit__(None, None, None)
    with pytest.raises(FileExistsError):
        History.create(tmp_path / "history.jsonl")


def test_damaged_line_is_reported_by_number(tmp_path: Path) -> None:
    (tmp_path / "history.jsonl").write_bytes(b'{"kind":"note","at_s":1,"text":"x"}\n{"kind":"note","at_s":2,"te')
    with pytest.raises(HistoryError, match=r"history\.jsonl, line 2: "):
        list(read(tmp_path / "history.jsonl"))


def test_a_long_history_is_written_and_read_in_bounded_memory(tmp_path: Path) -> None:
    tracemalloc.start()
    try:
        with History.create(tmp_path / "history.jsonl") as history:
            for number in range(20_000):
                history.write(Note(number, "x" * 100))
        assert sum(1 for _ in read(tmp_path / "history.jsonl")) == 20_000
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert (tmp_path / "history.jsonl").stat().st_size > 2_500_000
    assert peak < BUFFER_BYTES + 300_000
