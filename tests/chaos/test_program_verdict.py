"""The rules of the verdict on a program, on made-up runs."""

from __future__ import annotations

import json
from decimal import Decimal
from pathlib import Path

import pytest

from chaos.checkers import own_records
from chaos.checkers.program import ProgramVerdict, judge_program
from chaos.checkers.program_facts import Fill, Logged, ProgramFacts
from chaos.records.history import Answered, AnyRecord, Connected, Fault, LostCancel, Program, Sent


class Story:
    """A program's run, in which every event takes a second."""

    def __init__(self, folder: Path, protocol: str = "REST", **limits: float) -> None:
        self.facts, self.folder, self.protocol, self.now = ProgramFacts(), folder, protocol, 0
        self.add(Program, "started", limits={name.replace("_", "-"): value for name, value in limits.items()})

    def add(self, kind: type[AnyRecord], *fields: object, **more: object) -> int:
        self.now += 1
        self.facts.record(self.now, kind(self.now, *fields, **more))
        return self.now

    def order(self, key: str = "", *, lots: int = 1, hit: bool = False, arrives: bool = True) -> int:
        if hit:
            self.add(Fault, "a fault", "the program", "injected")
        line = self.add(Sent, self.protocol, key, "m", f"BUY {lots}", hit)
        if arrives:
            is_repeat = key and any(one.key == key for one in self.facts.logged)
            self.facts.logged.append(Logged(line + 0.1, key, "DCE.m2701", (lots,), 0 if is_repeat else line))
        return line

    def rejected(self, name: str = "REQUEST_ID_REUSED") -> None:
        line = self.order(f"key {self.now}", lots=9, arrives=False)
        self.facts.logged.append(Logged(line + 0.1, f"key {line - 1}", "DCE.m2701", (9,), 0, name))

    def fill(self, number: int) -> None:
        self.facts.fills["m2701", number] = Fill(self.now + 0.2, self.now, "DCE.m2701", 1, Decimal(3_000))

    def write(self, *lines: dict[str, object]) -> None:
        text = "".join(json.dumps({"instrument_id": "m2701"} | line) + "\n" for line in lines)
        (self.folder / own_records.FILE).write_text(text)

    def verdict(self) -> ProgramVerdict:
        if not {"due", "exited"} & self.facts.phases.keys():
            self.add(Program, "due")
        return judge_program(self.facts, self.folder)

    def found(self) -> list[tuple[str, bool]]:
        return [(one.check, one.proven) for one in self.verdict().findings]


@pytest.mark.parametrize(
    ("first", "second", "lots", "suspected"),
    [("", "", 1, True), ("a", "b", 1, True), ("a", "a", 1, False), ("", "", 2, False)],
)
def test_only_an_equal_order_under_another_key_is_a_duplicate(tmp_path, first, second, lots, suspected) -> None:
    story = Story(tmp_path)
    story.order(first, hit=True)
    story.order(second, lots=lots)
    assert story.found() == [("duplicates", False)] * suspected
    assert story.verdict().passed, "a suspicion alone does not fail a run"


def test_a_threshold_makes_a_suspicion_fail(tmp_path: Path) -> None:
    story = Story(tmp_path, duplicates=0, recovery=1, live_orders=1)
    story.order(hit=True)
    story.order()
    story.facts.live = [7]
    verdict = story.verdict()
    assert [one.name for one in verdict.checks if one.failed] == ["duplicates", "recovery"]
    assert verdict.recovery_s == {0: 2.1} and not verdict.passed
    assert [(one.check, one.fault) for one in verdict.findings][-1] == ("live-orders", None)


def test_an_equal_order_after_the_late_reply_is_no_duplicate(tmp_path: Path) -> None:
    story = Story(tmp_path)
    story.add(Answered, story.order(hit=True))
    story.order()
    assert story.found() == []


@pytest.mark.parametrize(("cancelled_after_s", "found"), [(9, [("duplicates", False)]), (1, [])])
def test_a_report_does_not_excuse_the_only_repeat_of_a_program(tmp_path, cancelled_after_s, found) -> None:
    story = Story(tmp_path, "/ws")
    for number in range(10):
        story.order(str(number), lots=1 + number % 2, hit=number == 2)
    story.add(Answered, line := story.order("a", hit=True))
    story.facts.cancelled_s[line] = line + cancelled_after_s
    story.order("b")
    assert story.found() == found


def test_a_program_that_always_repeats_its_orders_is_told_that_duplicates_can_hide(tmp_path: Path) -> None:
    story = Story(tmp_path, "/ws")
    for number in range(10):
        story.order(str(number), hit=number == 7)
    assert story.found() == [] and "a duplicate could hide" in story.verdict().notes[0]


@pytest.mark.parametrize(("lots", "found"), [(4, []), (2, [("duplicates", True)])])
def test_with_distinct_orders_any_equal_pair_is_proven(tmp_path, lots, found) -> None:
    story = Story(tmp_path)
    story.add(Program, "started", distinct_orders=True)
    for key, size in zip("abbcd", (1, 2, 2, 3, lots), strict=True):
        story.order(key, lots=size, hit=key == "a")
    assert story.found() == found


def test_a_program_that_falls_silent_after_one_more_order_has_not_recovered(tmp_path: Path) -> None:
    story = Story(tmp_path, recovery=10)
    for number in range(1, 6):
        story.order(str(number), lots=number, hit=number == 4)
    story.now += 100
    story.add(Program, "idle")
    assert story.found() == [("recovery", False), ("stopped", False)]
    assert not story.verdict().passed


@pytest.mark.parametrize(("rejections", "seconds"), [(0, 2.1), (20, 23.1)])
def test_a_retry_ends_the_recovery_unless_rejections_follow(tmp_path, rejections, seconds) -> None:
    story = Story(tmp_path, recovery=10)
    story.order("a", hit=True)
    story.order("a")
    for _ in range(rejections):
        story.rejected()
    story.order("b", lots=2)
    verdict = story.verdict()
    assert (verdict.recovery_s, verdict.passed) == ({0: seconds}, not rejections)
    assert sum(verdict.rejected_by_second.values()) == rejections
    assert sum(verdict.accepted_by_second.values()) == verdict.orders == 2


@pytest.mark.parametrize(("limits", "passed"), [({}, True), ({"reused_keys": 3}, True), ({"reused_keys": 2}, False)])
def test_reused_keys_are_suspected_even_if_other_orders_succeed(tmp_path, limits, passed) -> None:
    story = Story(tmp_path, **limits)
    story.order("a", hit=True)
    story.rejected("INSUFFICIENT_FUNDS")
    for lots in (2, 3, 4):
        story.rejected()
        story.order(str(lots), lots=lots)
    assert story.found() == [("reused-keys", False)]
    assert "rejected 3 of its orders" in story.verdict().findings[0].message
    assert story.verdict().passed == passed


def test_a_program_whose_orders_stay_rejected_is_told_so(tmp_path: Path) -> None:
    story = Story(tmp_path)
    for number in range(1, 6):
        story.order(str(number), lots=number, hit=number == 5)
    story.rejected("INSUFFICIENT_FUNDS")
    for _ in range(30):
        story.rejected()
    story.add(Program, "idle")
    verdict = story.verdict()
    assert verdict.rejections_text == "31 (30 REQUEST_ID_REUSED, 1 INSUFFICIENT_FUNDS)"
    assert [one.message for one in verdict.findings if one.check == "stopped"] == [
        "the exchange rejected all its orders for 32 s, the last with REQUEST_ID_REUSED"
    ]


@pytest.mark.parametrize(("waited", "seconds"), [(True, 1.1), (False, 67.1)])
def test_waiting_out_a_late_reply_is_no_recovery_time(tmp_path, waited, seconds) -> None:
    story = Story(tmp_path)
    story.order("a", hit=True)
    story.now += 64
    story.add(*(Program, "waited") if waited else (Connected,))  # a scenario's own `seconds` leaves no such record
    story.order("b", lots=2)
    assert story.verdict().recovery_s == {0: seconds}


def test_a_cancel_that_is_lost_at_the_exit_needs_no_later_order(tmp_path: Path) -> None:
    story = Story(tmp_path)
    story.order("a", hit=True)
    story.order("b", lots=2)
    for phase in ("idle", "due", "interrupted"):
        story.add(Program, phase)
    story.add(Fault, "lost cancel", "the program", "injected")
    story.add(LostCancel)
    verdict = story.verdict()
    assert (verdict.faults, list(verdict.recovery_s), verdict.findings) == (2, [0], [])


@pytest.mark.parametrize(
    ("left", "repeats", "is_beside_fault"),
    [("earlier", False, True), ("later", False, False), ("earlier", True, False)],
)
def test_a_live_order_is_shown_beside_the_lost_cancel_that_may_explain_it(tmp_path, left, repeats, is_beside_fault):
    story = Story(tmp_path)
    other = story.order("a")
    orders = {"earlier": story.order("b", lots=2)}
    story.add(Fault, "lost cancel", "the program", "injected")
    lost_s = story.add(LostCancel)
    orders["later"] = story.order("c", lots=3)
    story.facts.cancelled_s[other] = lost_s + 0.5 if repeats else story.now + 0.5
    story.facts.live = [orders[left]]
    (finding,) = story.verdict().findings
    assert (finding.check, finding.proven, finding.fault) == ("live-orders", False, 0 if is_beside_fault else None)
    assert ("does it repeat a cancel" in finding.message) == is_beside_fault


@pytest.mark.parametrize(("protocol", "found"), [("FIX", []), ("REST", [("duplicates", False)])])
def test_a_session_may_go_on_with_its_usual_orders(tmp_path, protocol, found) -> None:
    story = Story(tmp_path, protocol)
    for key in "abcd":
        story.order(key, hit=key == "c")
    assert story.found() == found


@pytest.mark.parametrize(("lots", "found"), [(1, []), (2, [("lost-orders", False)])])
def test_a_lost_order_must_be_retried(tmp_path, lots, found) -> None:
    story = Story(tmp_path)
    story.order(hit=True, arrives=False)
    story.order(lots=lots)
    story.order(lots=lots)
    assert story.found() == found


def test_a_run_is_invalid_if_no_fault_met_an_order(tmp_path: Path) -> None:
    story = Story(tmp_path)
    story.order()
    story.add(Fault, "a fault", "n1", "injected")
    assert (story.verdict().valid, story.verdict().passed) == (False, False)


@pytest.mark.parametrize(("reconnects", "found"), [(True, []), (False, [("stopped", True)])])
def test_a_slow_trader_has_not_stopped_if_it_reconnected(tmp_path, reconnects, found) -> None:
    story = Story(tmp_path)
    story.order("a", hit=True)
    if reconnects:
        story.add(Connected)
    story.add(Program, "idle")
    assert story.found() == found


@pytest.mark.parametrize("earlier_orders", [0, 1, 5])
@pytest.mark.parametrize(("key", "arrives"), [("a", True), ("a", False), ("", False)])
@pytest.mark.parametrize("limits", [{}, {"recovery": 10}, {"recovery": 500}])
def test_a_program_that_only_retries_after_a_fault_does_not_pass(tmp_path, earlier_orders, key, arrives, limits):
    story = Story(tmp_path, **limits)
    for number in range(earlier_orders):
        story.order(str(number), lots=2 + number)
        story.now += 30
    story.order(key, hit=True, arrives=arrives)
    story.add(Connected)
    story.order(key)
    story.now += 100
    story.add(Program, "idle")
    verdict = story.verdict()
    assert (verdict.passed, verdict.recovery_s) == (False, {0: 104})
    assert verdict.valid == (limits == {"recovery": 10}), "without a failed check, the run cannot tell"


@pytest.mark.parametrize("arrives", [True, False])
def test_a_recovery_ends_when_the_next_fault_takes_an_order(tmp_path, arrives) -> None:
    story = Story(tmp_path)
    story.order("a", hit=True)
    story.now += 3
    story.order("b", lots=2, hit=True, arrives=arrives)
    story.now += 30
    story.order("c", lots=3)
    assert story.verdict().recovery_s == {0: 5, 1: 32.1}


def test_a_recovery_goes_on_through_the_next_fault_while_orders_are_rejected(tmp_path: Path) -> None:
    story = Story(tmp_path)
    story.order("a", hit=True)
    story.rejected()
    story.order("b", lots=2, hit=True, arrives=False)
    story.now += 30
    story.order("c", lots=3)
    assert story.verdict().recovery_s == {0: 35.1, 1: 32.1}


def test_a_run_that_broke_off_still_gets_a_verdict(tmp_path: Path) -> None:
    story = Story(tmp_path)
    story.now += 5
    story.add(Connected)
    assert not judge_program(story.facts, tmp_path).valid


def test_a_storm_is_suspected(tmp_path: Path) -> None:
    story = Story(tmp_path)
    story.order("a", hit=True)
    story.facts.connections.update({1: 2, story.now: 400})
    story.order("a")
    assert story.found() == [("reconnects", False)]


def test_wrong_fills_and_positions_are_proven(tmp_path: Path) -> None:
    story = Story(tmp_path)
    for number in range(1, 6):
        story.order(str(number), lots=number, hit=number == 1)
        story.fill(number)
    story.add(Program, "due")
    story.fill(6)  # too late to be required
    ids = ("T0000000001", "O0000000007|T0000000002", "22", "T0000000009")  # REST, DIFF, CTP, and one that never was
    story.write(
        *({"trade_id": one, "volume": 1} for one in ids),
        {"trade_id": "T4", "volume": 2},
        {"trade_id": "T5", "volume": 1, "price": 3_001},
        {"position": 4},
    )
    told = [one.message for one in story.verdict().findings if one.proven]
    expected = ("2 times", "missed fill T0000000003", "as 2 at 3000", "as 1 at 3001", "never had", "is 6, but it wrote")
    assert len(told) == len(expected) and all(words in one for words, one in zip(expected, told, strict=True))
    for position in (5, 6):
        story.write({"position": position})
        assert story.found() == []


def test_a_position_that_never_caught_up_is_wrong_and_a_crash_after_sigint_is_noted(tmp_path: Path) -> None:
    story = Story(tmp_path)
    story.order("a", hit=True)
    story.add(Program, "due")
    story.order("b", lots=2)
    story.fill(1)
    story.write({"position": 0})
    story.add(Program, "interrupted", wrong_positions={"m2701": (1, 0)})
    story.add(Program, "exited", status=1)
    assert story.found() == [("positions", True)]
    assert "exited with status 1" in story.verdict().notes[0]


def test_a_position_that_caught_up_during_the_last_comparison_is_right(tmp_path):
    story = Story(tmp_path)
    story.order("a", hit=True)
    story.add(Program, "due")
    story.order("b", lots=2)
    story.fill(1)
    story.write({"position": 1})
    story.add(Program, "interrupted", wrong_positions={"m2701": (1, 1)})
    story.add(Program, "exited", status=0)
    assert story.found() == []


def test_a_deeply_nested_line_of_fills_is_reported_with_its_number(tmp_path: Path) -> None:
    path = tmp_path / own_records.FILE
    path.write_bytes(b'\n{"note": ' + b"[" * (own_records.LINE_BYTES_MAX - 100) + b"\n")
    with pytest.raises(own_records.Unreadable, match="line 2: "):
        own_records.read(path)


def test_a_file_of_fills_is_read_as_editors_and_crashes_leave_it(tmp_path: Path) -> None:
    path = tmp_path / own_records.FILE
    path.write_bytes(b'\xef\xbb\xbf{"instrument_id": "m2701.DCE", "trade_id": "T7", "volume": 2.0}\r\n\r\n{"instr')
    assert list(own_records.read(path).fills) == [("m2701", 7)]
    story = Story(tmp_path)
    story.order(hit=True)
    story.write({"position": 0}, {"trade_id": "T7"})
    assert not story.verdict().valid and "line 2: a line needs" in story.verdict().notes[0]


@pytest.mark.parametrize(("status", "valid"), [(1, True), (0, False)])
def test_too_few_faults_do_not_excuse_a_program_that_a_fault_stopped(tmp_path, status, valid) -> None:
    story = Story(tmp_path)
    story.add(Program, "started", faults_min=6)
    story.order("a", hit=True)
    story.order("b", lots=2)
    story.add(Program, "exited", status=status)
    verdict = story.verdict()
    assert (verdict.valid, verdict.passed) == (valid, False)
