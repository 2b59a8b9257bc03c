"""Every checker accepts a real run, and rejects a copy with one defect, citing the lines that show it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec
import pytest

from chaos.checkers.availability import Availability
from chaos.checkers.base import Checker
from chaos.checkers.book import Book
from chaos.checkers.book_feed import BookFeed
from chaos.checkers.diff_copies import DiffCopies
from chaos.checkers.durability import Durability
from chaos.checkers.ledger import Ledger
from chaos.checkers.linearizability import Linearizability
from chaos.checkers.market import Market
from chaos.checkers.privacy import Privacy
from chaos.checkers.replicas import Replicas
from chaos.checkers.search import Search
from chaos.checkers.streams import Streams
from chaos.records import watch
from chaos.records.evidence import HISTORY, LOG, Evidence, Step
from chaos.records.history import Held, Seen, Setup
from chaos.results.verdict import VERDICT, Figure, judge
from chaos.workload import Size
from node.exchange.events import Event, OrderAccepted, OrderCancelled, TradeExecuted
from node.exchange.types import CancelReason
from node.host.native import fallback
from node.host.status.cluster_status import PollResult
from tests.chaos.recorded import Change, Line, asked, begun_late, corrupted, find, record, violations_of, with_a_hole
from tests.node.host.status.test_cluster_status import NODES, view

pytestmark = pytest.mark.integration  # the tests share a real run

Alter = Callable[[Step], Step]


def test_real_run_passes_and_is_measured(run: Path, tmp_path: Path) -> None:
    verdict = judge(run)
    assert (verdict.violations, verdict.notes, verdict.valid, verdict.passed) == ([], [], True, True)
    assert verdict.not_run == ["fix", "crowds", "greedy"]
    assert verdict.figures["commands acknowledged"].value > 100
    assert verdict.figures["latency of an acknowledgement, p50"].value > 0
    verdict.write(tmp_path)
    assert msgspec.json.decode((tmp_path / VERDICT).read_bytes())["passed"] is True


def test_only_a_failure_of_compiled_code_makes_an_interpreted_node_a_violation() -> None:
    checker = Replicas()
    failure = f"{fallback.FAILED} (TypeError at node/exchange/execution/book.py:1)"
    # The node goes back to a release without a build. After the next upgrade, its build fails before the first poll.
    reasons = [None, "it has no build", failure, failure]
    for line, reason in enumerate(reasons, 1):
        status = view("n1", compiled=reason is None, interpreted_because=reason)
        checker.record(line, watch.seen(line, PollResult(NODES[0], status)))
    assert [violation.lines for violation in checker.violations] == [(2, 3)]


@pytest.mark.parametrize(("is_attached", "violations"), [(False, 1), (True, 0)])
def test_compiled_code_that_failed_before_the_first_poll_counts_unless_attached(is_attached, violations) -> None:
    checker = Replicas()
    checker.record(1, Setup(0, {}, is_attached=is_attached))
    checker.record(2, Seen(0, "n1", state_hash="00", compiled=False, compiled_failed=True))
    assert len(checker.violations) == violations


def test_run_is_checked_from_a_snapshot_if_the_log_starts_late(run: Path, tmp_path: Path) -> None:
    late = begun_late(run, tmp_path, 100)
    verdict = judge(late)
    assert (verdict.violations, verdict.notes, verdict.passed) == ([], [], True)
    steps: list[int] = []
    violations_of(Book(), late, lambda step: (steps.append(step.entry.index), step)[1])
    assert steps[0] == 101


@pytest.mark.parametrize("has_late_log", [False, True])
def test_run_without_the_log_of_its_whole_duration_is_invalid(run: Path, tmp_path: Path, has_late_log: bool) -> None:
    whole, cut = tmp_path / "whole", tmp_path / "cut"
    whole.mkdir()
    cut.mkdir()
    setup = {"kind": "setup", "at_s": 0, "nodes": {}, "needs_log": True}
    corrupted(run, whole, lambda lines: lines.insert(0, setup))
    if has_late_log:
        begun_late(whole, cut, 100)
    else:
        (cut / HISTORY).symlink_to(whole / HISTORY)
    verdict = judge(cut)
    assert (verdict.valid, verdict.passed) == (False, False)
    assert ("logs begin only at 101" if has_late_log else "no Raft log was collected") in " ".join(verdict.notes)


def test_log_with_a_gap_makes_the_run_invalid(run: Path, tmp_path: Path) -> None:
    verdict = judge(with_a_hole(run, tmp_path, 50, 60))
    assert (verdict.violations, verdict.valid) == ([], False)
    assert "no log holds entry 50" in verdict.notes[0]


def test_history_alone_is_checked_without_a_log(run: Path, tmp_path: Path) -> None:
    corrupted(run, tmp_path, lambda _lines: None)
    (tmp_path / LOG).unlink()
    verdict = judge(tmp_path)
    assert (verdict.violations, verdict.passed) == ([], True)
    assert verdict.notes == [
        "no Raft log was collected, so only the clients' responses and the nodes' status were checked"
    ]
    assert {"witness", "ledger", "book", "market", "mirrors", "streams"} <= set(verdict.not_run)
    counted = {name.removeprefix("violations, ") for name in verdict.figures if name.startswith("violations")}
    assert counted - set(verdict.not_run) == {"replicas", "durability", "search", "availability", "privacy"}
    assert counted >= set(verdict.not_run), "release 0.11.0 wrote a key for every checker"


@pytest.mark.parametrize("opened", [False, True])
def test_lagging_node_may_not_know_a_new_account(run: Path, tmp_path: Path, opened: bool) -> None:
    def missed(lines: list[Line]) -> None:
        invoke, done = next(pair for pair in asked(lines, "read_account", outcome="ok") if pair[1].get("applied_index"))
        done |= {"outcome": "fail", "result": None, "code": 1006, "error": "no such account"}
        if not opened:
            invoke["level"], done["applied_index"] = "stale", 10

    verdict = judge(corrupted(run, tmp_path, missed))
    assert [wrong.message.endswith("showed error 1006, not 0") for wrong in verdict.violations] == [True] * opened


def test_a_book_may_catch_up_after_its_last_change(run: Path, tmp_path: Path) -> None:
    """A client that reconnects gets the book at an entry that did not change it."""

    def caught_up_later(lines: list[Line]) -> None:
        left_much_later(lines)
        deltas = [line for line in find(lines, "pushed") if line["message"]["type"] == "orderbook_delta"]
        last = {line["message"]["instrument_id"]: line for line in deltas}
        quiet = min(last.values(), key=lambda line: line["log_index"])
        quiet["log_index"] = deltas[-1]["log_index"]

    assert not violations_of(BookFeed(), corrupted(run, tmp_path, caught_up_later))


@pytest.mark.parametrize(("fault", "gate"), [("SIGTERM", 0), ("SIGKILL", None)])
def test_idempotent_requests_must_not_fail_during_graceful_stops(
    run: Path, tmp_path: Path, fault: str, gate: float | None
) -> None:
    def stop(lines: list[Line]) -> None:
        record = {"kind": "fault", "at_s": lines[-1]["at_s"], "name": fault, "target": "n1"}
        lines += [record | {"phase": phase} for phase in ("injected", "verified", "healed")]
        for action in ("submit", "cancel"):
            _, done = next(asked(lines, action, outcome="ok"))
            done |= {"outcome": "unknown", "error": "the connection was lost"}

    figures = judge(corrupted(run, tmp_path, stop)).figures
    assert figures["requests without a result after all repetitions"] == Figure(1, gate=gate)
    assert figures["requests without an id that had no result"].value >= 1


def test_run_without_acknowledgements_is_invalid(run: Path, tmp_path: Path) -> None:
    def nobody_asks(lines: list[Line]) -> None:
        lines[:] = find(lines, "seen")

    verdict = judge(corrupted(run, tmp_path, nobody_asks))
    assert (verdict.violations, verdict.valid, verdict.passed) == ([], False, False)


async def test_a_lone_trader_has_somebody_to_trade_with(tmp_path: Path) -> None:
    await record(tmp_path, Size(traders=1, savers=0, operations=30, pause_s=0.0))
    verdict = judge(tmp_path)
    assert verdict.passed, (verdict.notes, verdict.violations)


def test_run_that_never_began_is_invalid(run: Path, tmp_path: Path) -> None:
    verdict = judge(corrupted(run, tmp_path, list.clear))
    assert not verdict.valid and "nothing to check" in verdict.notes[0]


def test_recorded_run_exercises_every_checker(run: Path) -> None:
    """A checker without input would accept anything."""
    lines = [msgspec.json.decode(line) for line in (run / "history.jsonl").read_bytes().splitlines()]
    for action in ("submit", "submit_many", "cancel", "modify", "cancel_all", "deposit", "withdraw", "transfer"):
        assert next(asked(lines, action, outcome="ok"), None), action
    for action in ("read_account", "read_order", "read_positions", "read_book"):
        assert next(asked(lines, action, outcome="ok"), None), action
    assert any(invoke["client"].startswith("reader of") for invoke, _ in asked(lines, "read_account", outcome="ok"))
    kinds = {line["message"]["type"] for line in find(lines, "pushed")}
    assert {
        "connected",
        "trade",
        "order_status",
        "account_update",
        "orderbook",
        "orderbook_delta",
        "trades",
        "kline",
    } <= kinds


# ------------------------------------------------------------ defects in the history


def acknowledged_elsewhere(lines: list[Line]) -> None:
    _, done = next(asked(lines, "submit", outcome="ok"))
    done["log_index"] += 1


def acknowledged_beyond_the_log(lines: list[Line]) -> None:
    *_, (_, done) = asked(lines, "submit", outcome="ok")
    done["log_index"] += 100_000


def answered_with_other_lots(lines: list[Line]) -> None:
    _, done = next(asked(lines, "submit", outcome="ok"))
    done["result"]["volume_left"] = done["result"].get("volume_left", 0) + 1


def a_deposit_to_another_account(lines: list[Line]) -> None:
    next(done for _, done in asked(lines, "deposit", outcome="ok") if done.get("result"))["result"]["account_id"] = (
        "ACC_1"
    )


def one_order_less_was_cancelled(lines: list[Line]) -> None:
    answers = (done["result"] for _, done in asked(lines, "cancel_all", outcome="ok"))
    next(answer for answer in answers if answer["count"])["order_ids"].pop()


def acknowledged_with_another_state(lines: list[Line]) -> None:
    _, done = next(asked(lines, "cancel", outcome="ok"))
    done["state_hash"] = "00" * 32


def executed_request_reported_as_failed(lines: list[Line]) -> None:
    _, done = next(asked(lines, "deposit", outcome="ok"))
    done |= {"outcome": "fail", "log_index": 0, "state_hash": "", "result": None, "error": "nothing was done"}


def executed_modify_reported_as_failed(lines: list[Line]) -> None:
    """Fail one modification while another of the same order is acknowledged."""
    invoke, done = next(asked(lines, "modify", outcome="ok"))
    op = len(list(find(lines, "invoke")))
    lines.append({**invoke, "op": op, "arguments": invoke["arguments"] | {"volume": 17}})
    lines.append({**done, "op": op})
    done |= {"outcome": "fail", "log_index": 0, "state_hash": "", "result": None, "error": "nothing was done"}


def acknowledged_without_an_index(lines: list[Line]) -> None:
    """Acknowledge a deposit without a log index."""
    invoke, done = next(asked(lines, "deposit", outcome="ok"))
    op = len(list(find(lines, "invoke")))
    lines.append({**invoke, "op": op, "arguments": invoke["arguments"] | {"request_id": "never made"}})
    lines.append({**done, "op": op, "log_index": 0, "state_hash": ""})


def refused_for_another_reason(lines: list[Line]) -> None:
    next(done for _, done in asked(lines, "submit", outcome="fail") if done.get("log_index"))["code"] = 1001


def asked_for_something_else(lines: list[Line]) -> None:
    invoke, _ = next(asked(lines, "submit", outcome="ok"))
    invoke["arguments"]["volume"] += 1


def asked_after_a_later_one_was_known(lines: list[Line]) -> None:
    """Move a request after the response to one that follows it in the log."""
    for invoke, done in asked(lines, "submit", outcome="ok"):
        begin, end = lines.index(invoke), lines.index(done)
        for place in range(begin + 1, end):
            if lines[place].get("log_index", 0) > done["log_index"]:
                lines.insert(place, lines.pop(begin))
                return
    raise AssertionError("no two requests overlap like this")


def read_from_the_past(lines: list[Line]) -> None:
    *_, (_, done) = (pair for pair in asked(lines, "read_account", outcome="ok") if pair[0].get("level") == "leader")
    done["applied_index"] = 20


def a_read_of_another_balance(lines: list[Line]) -> None:
    _, done = next(pair for pair in asked(lines, "read_account", outcome="ok") if pair[1].get("applied_index"))
    done["result"]["available"] += 1


def reads_on_a_socket(lines: list[Line]) -> list[Line]:
    """Return read responses without an index, which may reflect any state since their request."""
    return [done for invoke, done in asked(lines, "read_account", outcome="ok") if "socket" in invoke["client"]]


def a_read_on_a_socket_of_another_balance(lines: list[Line]) -> None:
    reads_on_a_socket(lines)[0]["result"]["available"] += 1


def a_read_on_a_socket_from_the_past(lines: list[Line]) -> None:
    first, *later = reads_on_a_socket(lines)
    same = [done for done in later if done["result"]["account_id"] == first["result"]["account_id"]]
    next(done for done in same if done["result"] != first["result"])["result"] = first["result"]


def a_read_of_another_account(lines: list[Line]) -> None:
    """Return correct values for the wrong account."""
    invoke, _ = next(pair for pair in asked(lines, "read_account", outcome="ok") if pair[1].get("applied_index"))
    accounts = (held["account_id"] for held in find(lines, "held", what="account"))
    invoke["arguments"]["account_id"] = next(one for one in accounts if one != invoke["arguments"]["account_id"])


def a_read_of_another_order(lines: list[Line]) -> None:
    reads = (pair for pair in asked(lines, "read_order", outcome="ok") if pair[1].get("applied_index"))
    next(invoke for invoke, _ in reads)["arguments"]["order_id"] = "O0000000000"


def answered_with_another_average(lines: list[Line]) -> None:
    done = next(done for _, done in asked(lines, "submit", outcome="ok") if done["result"].get("average_price"))
    done["result"]["average_price"] += 1


def a_purse_with_more_in_it(lines: list[Line]) -> None:
    reads = (pair for pair in asked(lines, "read_account", outcome="ok") if "saver" in pair[0]["client"])
    _, done = next(pair for pair in reads if pair[0].get("level") != "stale")
    done["result"]["balance"] += 1


def a_deposit_that_came_to_nothing(lines: list[Line]) -> None:
    _, done = next(pair for pair in asked(lines, "deposit", outcome="ok") if "saver" in pair[0]["client"])
    done |= {"outcome": "fail", "result": None, "error": "nothing was done"}


def a_withdrawal_that_was_refused_for_nothing(lines: list[Line]) -> None:
    _, done = next(pair for pair in asked(lines, "withdraw", outcome="ok") if "saver" in pair[0]["client"])
    done |= {"outcome": "fail", "code": 2004}


def shown_with_other_money(lines: list[Line]) -> None:
    next(find(lines, "held", what="account"))["items"][0]["balance"] += 1


def shown_with_other_lots(lines: list[Line]) -> None:
    held = next(line for line in find(lines, "held", what="positions") if line["items"])
    held["items"][0]["volume_long_today"] += 1


def shown_without_its_reserve(lines: list[Line]) -> None:
    next(find(lines, "held", what="account"))["items"][0]["frozen_margin"] += 1


def an_event_is_missing(lines: list[Line]) -> None:
    events = [line for line in find(lines, "pushed") if line["message"]["type"] == "order_status"]
    lines.remove(events[len(events) // 2])


def an_event_came_twice(lines: list[Line]) -> None:
    event = next(line for line in find(lines, "pushed") if line["message"]["type"] == "trade")
    lines.insert(lines.index(event) + 1, event)


def an_event_of_a_trade_that_never_was(lines: list[Line]) -> None:
    event = next(line for line in find(lines, "pushed") if line["message"]["type"] == "trade")
    event["message"]["volume"] += 1


def an_event_of_an_order_in_the_other_direction(lines: list[Line]) -> None:
    event = next(line for line in find(lines, "pushed") if line["message"]["type"] == "order_status")["message"]
    event["direction"] = {"BUY": "SELL", "SELL": "BUY"}[event["direction"]]


def an_event_with_another_position(lines: list[Line]) -> None:
    events = (line["message"] for line in find(lines, "pushed") if line["message"]["type"] == "account_update")
    next(event for event in events if event["positions"])["positions"][0]["volume_long_today"] += 1


def an_event_in_place_of_the_next(lines: list[Line]) -> None:
    """Send an order event twice and omit its account event, keeping the sequence dense."""
    events = [line for line in find(lines, "pushed") if "event_seq" in line]
    before = {(line["client"], line["event_seq"]): line for line in events if line["message"]["type"] == "order_status"}
    accounts = (line for line in events if line["message"]["type"] == "account_update")
    following = next(line for line in accounts if (line["client"], line["prev_seq"]) in before)
    following["message"] = before[following["client"], following["prev_seq"]]["message"]


def reset(lines: list[Line], **wrong: Any) -> None:
    """Insert a reset with only one account after that account's first event."""
    event = next(line for line in find(lines, "pushed") if line["message"]["type"] == "account_update")
    reset = {"type": "reset", "accounts": [event["message"] | wrong], "orders": []}
    lines.insert(lines.index(event) + 1, {**event, "message": reset})


def reset_with_other_money(lines: list[Line]) -> None:
    reset(lines, balance=17)


def reset_in_the_past(lines: list[Line]) -> None:
    reset(lines)
    next(line for line in find(lines, "pushed") if line["message"]["type"] == "reset")["event_seq"] = 1


def a_delta_is_missing(lines: list[Line]) -> None:
    lines.remove(next(line for line in find(lines, "pushed") if line["message"]["type"] == "orderbook_delta"))


def a_level_of_more_lots(lines: list[Line]) -> None:
    deltas = (line["message"] for line in find(lines, "pushed") if line["message"]["type"] == "orderbook_delta")
    next(delta for delta in deltas if delta["bids"])["bids"][0]["volume"] += 1


def a_book_with_another_checksum(lines: list[Line]) -> None:
    next(line for line in find(lines, "pushed") if line["message"]["type"] == "orderbook")["message"]["checksum"] += 1


def left_much_later(lines: list[Line]) -> None:
    """Keep the clients connected for ten seconds after the last request."""
    left = [line for line in find(lines, "pushed") if line["message"]["type"] == "disconnected"]
    for line in left[-2:]:
        line["at_s"] += 10


def the_last_event_never_came(lines: list[Line]) -> None:
    left_much_later(lines)
    lines.remove([line for line in find(lines, "pushed") if "event_seq" in line][-1])


def the_last_delta_never_came(lines: list[Line]) -> None:
    left_much_later(lines)
    lines.remove([line for line in find(lines, "pushed") if line["message"]["type"] == "orderbook_delta"][-1])


def came_back_too_late_in_the_stream(lines: list[Line]) -> None:
    event = next(line for line in find(lines, "pushed") if line["message"]["type"] == "trade")
    seq = event["event_seq"]
    connected = {"type": "connected", "event_seq": seq + 3, "resume_from": seq + 1}
    lines.insert(lines.index(event) + 1, {**event, "event_seq": 0, "log_index": 0, "message": connected})


def public_trades(lines: list[Line]) -> list[Line]:
    """Return the busiest instrument's messages on the longest connection."""
    segments: dict[tuple[int, str], list[Line]] = {}
    connections = 0
    for line in find(lines, "pushed"):
        if line["message"]["type"] == "connected":
            connections += 1
        elif line["message"]["type"] == "trades":
            segments.setdefault((connections, line["message"]["instrument_id"]), []).append(line)
    return max(segments.values(), key=len)


def a_public_trade_is_missing(lines: list[Line]) -> None:
    lines.remove(public_trades(lines)[1])


def a_public_trade_came_twice(lines: list[Line]) -> None:
    trade = public_trades(lines)[0]
    lines.insert(lines.index(trade) + 1, trade)


def a_public_trade_of_more_lots(lines: list[Line]) -> None:
    public_trades(lines)[0]["message"]["trades"][0]["volume"] += 1


def a_bar_of_trades_that_never_were(lines: list[Line]) -> None:
    bar = next(line for line in find(lines, "pushed") if line["message"]["type"] == "kline")
    bar["message"] |= {"closed": True, "high": 1}


def an_own_trade_is_lost(lines: list[Line]) -> None:
    next(held for held in find(lines, "held", what="trades") if held["items"])["items"].pop()


def an_own_trade_cost_more(lines: list[Line]) -> None:
    next(held for held in find(lines, "held", what="trades") if held["items"])["items"][0]["commission"] += 1


def a_node_with_another_state(lines: list[Line]) -> None:
    list(find(lines, "seen"))[-1]["state_hash"] = "00" * 32


def a_node_that_falls_back_to_interpreted(lines: list[Line]) -> None:
    last = list(find(lines, "seen"))[-1]
    lines += [{**last, "compiled": True}, {**last, "compiled": False, "compiled_failed": True}]


def a_node_that_falls_back_in_a_run_of_an_older_release(lines: list[Line]) -> None:
    last = list(find(lines, "seen"))[-1]
    lines += [{**last, "compiled": True}, {**last, "compiled": False}]


def a_second_node_with_another_state(lines: list[Line]) -> None:
    first = next(line for line in find(lines, "seen") if line.get("applied_index"))
    lines.append({**first, "node": "n2", "state_hash": "00" * 32})


def two_leaders_of_a_term(lines: list[Line]) -> None:
    lines.append({**next(find(lines, "seen", role="leader")), "node": "n2"})


def a_node_that_went_back(lines: list[Line]) -> None:
    first, *_, last = (line for line in find(lines, "seen") if line.get("applied_index"))
    lines.append({**last, "applied_index": first["applied_index"]})


def an_order_is_lost(lines: list[Line]) -> None:
    next(line for line in find(lines, "held", what="orders") if line["items"])["items"].pop()


def an_order_is_there_twice(lines: list[Line]) -> None:
    items = next(line for line in find(lines, "held", what="orders") if line["items"])["items"]
    items.append(items[0])


def an_order_is_alive_again(lines: list[Line]) -> None:
    held = [order for line in find(lines, "held", what="orders") for order in line["items"]]
    next(order for order in held if order["status"] == "Filled")["status"] = "Accepted"


def an_order_without_an_answer_is_lost(lines: list[Line]) -> None:
    """Drop an order that is in the log but was never acknowledged."""
    _, done = next(asked(lines, "submit", outcome="ok"))
    for held in find(lines, "held", what="orders"):
        held["items"] = [order for order in held["items"] if order["order_id"] != done["result"]["order_id"]]
    done |= {"outcome": "unknown", "log_index": 0, "state_hash": "", "result": None}


def all_orders_of_an_account_are_lost(lines: list[Line]) -> None:
    lines.remove(next(line for line in find(lines, "held", what="orders") if line["items"]))


def the_first_request_has_no_answer(lines: list[Line]) -> None:
    lines.remove(next(find(lines, "done")))


def the_last_request_has_no_answer(lines: list[Line]) -> None:
    lines.remove(list(find(lines, "done"))[-1])


def it_never_came_back(lines: list[Line]) -> None:
    at_s = lines[-1]["at_s"]
    op = len(list(find(lines, "invoke")))
    lines.append({"kind": "fault", "at_s": at_s, "name": "SIGKILL", "target": "n1", "phase": "healed"})
    for later in range(60):
        arguments = {"account_id": "ACC_00000001", "client_order_id": f"late{later}"}
        request = {"kind": "invoke", "at_s": at_s + later, "op": op + later, "client": "t", "action": "submit"}
        lines.append({**request, "arguments": arguments})
        lines.append({"kind": "done", "at_s": at_s + later + 0.5, "op": op + later, "outcome": "fail", "error": "no"})


def another_users_account_was_read(lines: list[Line]) -> None:
    _, done = next(asked(lines, "spy"))
    done |= {"outcome": "ok", "code": 0}


def another_users_money_was_withdrawn(lines: list[Line]) -> None:
    _, done = next(asked(lines, "steal"))
    done |= {"outcome": "ok", "code": 0}


def another_users_order_was_pushed(lines: list[Line]) -> None:
    events = [line for line in find(lines, "pushed") if line["message"]["type"] == "order_status"]
    events[-1]["message"]["user_id"] = "U99999999"


def another_users_stream_was_pushed(lines: list[Line]) -> None:
    event = next(line for line in find(lines, "pushed") if "user_id" in line["message"])
    owners = {held["account_id"]: held["items"][0]["user_id"] for held in find(lines, "held", what="account")}
    strange = next(account_id for account_id, user_id in owners.items() if user_id != event["message"]["user_id"])
    for invoke in find(lines, "invoke", client=event["client"]):
        invoke["arguments"]["account_id"] = strange


def diff_funds(lines: list[Line]) -> Iterator[tuple[Line, Line]]:
    """Yield the funds pushed to DIFF clients with their frame records, in order."""
    for line in find(lines, "pushed"):
        for patch in line["message"].get("data", ()):
            for trade in patch["trade"].values():
                if "available" in trade.get("accounts", {}).get("CNY", {}):
                    yield line, trade["accounts"]["CNY"]


def a_copy_that_does_not_balance(lines: list[Line]) -> None:
    [*diff_funds(lines)][1][1]["available"] += 1


def a_copy_of_money_that_never_was(lines: list[Line]) -> None:
    """Show wrong funds that still balance in every frame."""
    for _, funds in diff_funds(lines):
        for name in ("pre_balance", "static_balance", "balance", "available"):
            if name in funds:
                funds[name] += 1


def a_copy_that_went_back(lines: list[Line]) -> None:
    """Replay the last connection's frames from its first snapshot."""
    frames = [line for line in find(lines, "pushed") if line["message"]["type"] in ("diff_login", "rtn_data")]
    lines += [line | {"at_s": lines[-1]["at_s"]} for line in frames]


def the_last_frame_never_came(lines: list[Line]) -> None:
    """Drop every frame with the final funds, including the snapshot after a late reconnection."""
    login = next(line["message"] for line in find(lines, "pushed") if line["message"]["type"] == "diff_login")
    held = next(find(lines, "held", what="account", account_id=login["account_id"]))["items"][0]
    shown = [*diff_funds(lines)]
    while shown[-1][1]["available"] == held["available"]:
        lines.remove(shown.pop()[0])
    for left in [line for line in find(lines, "pushed") if line["message"]["type"] == "diff_left"][-1:]:
        left["at_s"] += 60


def done_in_other_terms(lines: list[Line]) -> None:
    """Change a DIFF order's terms, which only the log can reveal."""
    invoke, _ = next(asked(lines, "submit", diff=True, outcome="ok"))
    invoke["arguments"]["volume"] += 1


@pytest.mark.parametrize(
    ("judge", "change", "words"),
    [
        (Linearizability, acknowledged_elsewhere, "but is missing"),
        (Linearizability, acknowledged_beyond_the_log, "no log reaches"),
        (Linearizability, answered_with_other_lots, "was answered with volume_left"),
        (Linearizability, a_deposit_to_another_account, "was answered with account_id ACC_1"),
        (Linearizability, one_order_less_was_cancelled, "was answered with order_ids"),
        (Linearizability, acknowledged_with_another_state, "acknowledged with the state hash 0000"),
        (Linearizability, executed_request_reported_as_failed, "its client received a failure"),
        (Linearizability, executed_modify_reported_as_failed, "its client received a failure"),
        (Linearizability, acknowledged_without_an_index, "without a log index"),
        (Linearizability, refused_for_another_reason, "error 1001, but its result in the log is"),
        (Linearizability, asked_for_something_else, "but is missing"),
        (Linearizability, asked_after_a_later_one_was_known, "was logged earlier"),
        (Linearizability, read_from_the_past, "stale read: it was served at log index"),
        (Linearizability, a_read_of_another_balance, "showed available"),
        (Linearizability, a_read_on_a_socket_of_another_balance, "matches no state of the exchange"),
        (Linearizability, a_read_on_a_socket_from_the_past, "matches no state of the exchange"),
        (Linearizability, a_read_of_another_account, "showed account_id"),
        (Linearizability, a_read_of_another_order, "showed error 0, not 3001"),
        (Linearizability, answered_with_another_average, "was answered with average_price"),
        (Linearizability, done_in_other_terms, "with different arguments than requested"),
        (Search, a_purse_with_more_in_it, "no ordering of them explains"),
        (Search, a_deposit_that_came_to_nothing, "no ordering of them explains"),
        (Search, a_withdrawal_that_was_refused_for_nothing, "no ordering of them explains"),
        (Ledger, shown_with_other_money, " with balance"),
        (Ledger, shown_with_other_lots, "at the end of the run, the API shows"),
        (Ledger, shown_without_its_reserve, " with frozen_margin"),
        (Streams, an_event_is_missing, "was sent event"),
        (Streams, an_event_came_twice, "again"),
        (Streams, an_event_of_a_trade_that_never_was, "volume"),
        (Streams, an_event_of_an_order_in_the_other_direction, "direction"),
        (Streams, an_event_with_another_position, "volume_long_today"),
        (Streams, an_event_in_place_of_the_next, "order_status, not account_update"),
        (Streams, reset_with_other_money, "received a reset at"),
        (Streams, reset_in_the_past, "a later reset named 1 as the newest"),
        (BookFeed, a_delta_is_missing, "has prev_seq"),
        (BookFeed, a_level_of_more_lots, " has bids "),
        (BookFeed, a_book_with_another_checksum, "checksum"),
        (BookFeed, the_last_delta_never_came, "received no update within 5 s"),
        (Streams, the_last_event_never_came, "within 5 s"),
        (Streams, came_back_too_late_in_the_stream, "resumed from event"),
        (DiffCopies, a_copy_that_does_not_balance, "does not balance: "),
        (DiffCopies, a_copy_of_money_that_never_was, "matches no state of the account"),
        (DiffCopies, a_copy_that_went_back, "matches no state of the account"),
        (DiffCopies, the_last_frame_never_came, "received no update within 5 s"),
        (Market, a_public_trade_is_missing, "but missed 1 earlier entries"),
        (Market, a_public_trade_came_twice, ", again"),
        (Market, a_public_trade_of_more_lots, "that differ from the log"),
        (Market, a_bar_of_trades_that_never_were, "closed with high 1, not"),
        (Market, an_own_trade_is_lost, "are missing from its final trade list"),
        (Market, an_own_trade_cost_more, "commission"),
        (Replicas, a_node_with_another_state, "the log gives"),
        (Replicas, a_second_node_with_another_state, "n2 has 0000"),
        (Replicas, a_node_that_falls_back_to_interpreted, "restarted interpreted"),
        (Replicas, a_node_that_falls_back_in_a_run_of_an_older_release, "restarted interpreted"),
        (Replicas, two_leaders_of_a_term, "both led in term"),
        (Replicas, a_node_that_went_back, "has"),
        (Durability, an_order_is_lost, "was acknowledged but is missing"),
        (Durability, an_order_is_there_twice, "is shown twice"),
        (Durability, an_order_is_alive_again, "is shown with status"),
        (Durability, an_order_without_an_answer_is_lost, "is in the log but is missing"),
        (Durability, all_orders_of_an_account_are_lost, "was acknowledged but is missing"),
        (Privacy, another_users_account_was_read, "saw"),
        (Privacy, another_users_money_was_withdrawn, "took money"),
        (Privacy, another_users_order_was_pushed, "was sent an event of"),
        (Privacy, another_users_stream_was_pushed, "was sent the events of"),
        (Availability, the_first_request_has_no_answer, "never got a result"),
        (Availability, the_last_request_has_no_answer, "never got a result"),
        (Availability, it_never_came_back, "nothing was acknowledged within"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_corrupted_history_is_rejected(
    run: Path, tmp_path: Path, judge: Callable[[], Checker], change: Change, words: str
) -> None:
    found = violations_of(judge(), corrupted(run, tmp_path, change))
    assert any(words in violation.message for violation in found), found[:3]
    assert all(violation.lines for violation in found if words in violation.message)


# ------------------------------------------------------------ defects in the replayed log


def events_changed(change: Callable[[list[Event], Step], list[Event] | None]) -> Alter:
    """Replace the events of the first command for which `change` returns new ones."""
    done = False

    def alter(step: Step) -> Step:
        nonlocal done
        for place, events in enumerate(step.results):
            others = None if done else change(list(events), step)
            if others is not None:
                done = True
                return replace(step, results=[*step.results[:place], others, *step.results[place + 1 :]])
        return step

    return alter


def first_trade(events: list[Event]) -> int | None:
    return next((place for place, event in enumerate(events) if isinstance(event, TradeExecuted)), None)


def at_a_worse_price(events: list[Event], _: Step) -> list[Event] | None:
    place = first_trade(events)
    if place is None:
        return None
    trade: Any = events[place]
    events[place] = msgspec.structs.replace(trade, price_ticks=trade.price_ticks + trade.taker_direction)
    return events


def with_a_younger_order(events: list[Event], step: Step) -> list[Event] | None:
    """Name a resting order that was not first in its queue as the maker."""
    place = first_trade(events)
    if place is None:
        return None
    trade: Any = events[place]
    other = next((n for n, order in step.machine.orders.items() if order.alive and order.level is not None), None)
    if other is None:
        return None
    side = "sell_order_id" if trade.taker_direction > 0 else "buy_order_id"
    events[place] = msgspec.structs.replace(trade, **{side: other})
    return events


def an_ioc_order_that_stays(events: list[Event], _: Step) -> list[Event] | None:
    last = events[-1]
    if not isinstance(last, OrderCancelled) or last.reason != CancelReason.IOC_REMAINDER:
        return None
    return events[:-1]


def a_cancelled_order_that_stays(events: list[Event], _: Step) -> list[Event] | None:
    first = events[0]
    if not isinstance(first, OrderCancelled) or first.reason != CancelReason.BY_CLIENT:
        return None
    return [msgspec.structs.replace(first, volume_left=first.volume_left + 1)]


def a_fill_or_kill_order_in_part(events: list[Event], _: Step) -> list[Event] | None:
    """Mark a partly filled order as fill-or-kill."""
    first = events[0]
    if first_trade(events) is None or not isinstance(first, OrderAccepted):
        return None
    return [msgspec.structs.replace(first, volume=first.volume + 1, volume_condition=2), *events[1:]]


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (at_a_worse_price, "rests at"),
        (with_a_younger_order, "had priority"),
        (an_ioc_order_that_stays, "rests with"),
        (a_cancelled_order_that_stays, "but its trades leave"),
        (a_fill_or_kill_order_in_part, "or none"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_book_checker_rejects_wrong_matching(
    run: Path, change: Callable[[list[Event], Step], list[Event] | None], words: str
) -> None:
    found = violations_of(Book(), run, events_changed(change))
    assert any(words in violation.message for violation in found), found[:3]


def state_changed(change: Callable[[Any], None]) -> Alter:
    """Corrupt an account that has positions and orders, once, in the middle of the run."""
    done = False

    def alter(step: Step) -> Step:
        nonlocal done
        for account in () if done else step.machine.accounts.values():
            if account.live and any(position.long.today for position in account.positions.values()):
                change(account)
                done = True
                break
        return step

    return alter


def money_from_nowhere(account: Any) -> None:
    account.close_profit += 1


def a_lot_from_nowhere(account: Any) -> None:
    next(position for position in account.positions.values() if position.long.today).long.today += 1


def lots_from_nowhere_on_both_sides(account: Any) -> None:
    position = next(position for position in account.positions.values() if position.long.today)
    position.long.today += 1
    position.short.today += 1


def a_reserve_without_an_order(account: Any) -> None:
    account.frozen_margin += 1


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (money_from_nowhere, "but net deposits are"),
        (a_lot_from_nowhere, "but its trades sum to"),
        (lots_from_nowhere_on_both_sides, "but its trades sum to"),
        (a_reserve_without_an_order, "but its live orders need"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_ledger_checker_rejects_wrong_balances(run: Path, change: Callable[[Any], None], words: str) -> None:
    found = violations_of(Ledger(), run, state_changed(change))
    assert any(words in violation.message for violation in found), found[:3]


@pytest.mark.parametrize("busy", [False, True])
def test_only_on_a_busy_market_may_the_final_read_precede_the_last_entry(run: Path, busy: bool) -> None:
    evidence, ledger = Evidence(run), Ledger()
    for line, one in evidence.records():
        ledger.record(line, msgspec.structs.replace(one, busy=busy) if isinstance(one, Held) else one)
    ledger.begin(begin := evidence.begin())
    for step in evidence.steps(begin):
        ledger.step(step)
    ledger.step(replace(step, entry=replace(step.entry, index=2**40), commands=(), results=()))
    for account in step.machine.accounts.values():  # as if a later entry had changed them
        account.frozen_fee += 1
    ledger.finish()
    assert any("the API shows" in one.message for one in ledger.violations) != busy


def test_logs_that_disagree_are_rejected(run: Path) -> None:
    found = violations_of(Linearizability(), run, lambda step: replace(step, entry=replace(step.entry, others=["n2"])))
    assert "n2 hold a different entry 1 from n1" in found[0].message


def test_a_request_that_was_done_twice_is_rejected(run: Path) -> None:
    first: list[tuple[Any, Any]] = []

    def alter(step: Step) -> Step:
        """Execute the first acknowledged deposit again a little later."""
        if not first:
            first.extend(
                (command, events) for command, events in zip(step.commands, step.results, strict=True) if step.told
            )
        elif step.commands and step.entry.index % 50 == 0:
            (command, events), *_ = first
            return replace(step, commands=[*step.commands, command], results=[*step.results, events])
        return step

    found = violations_of(Linearizability(), run, alter)
    assert any("a duplicate or was never requested" in violation.message for violation in found), found


def test_an_acknowledgement_that_a_minority_holds_is_rejected(run: Path) -> None:
    found = violations_of(Durability(), run, lambda step: replace(step, entry=replace(step.entry, quorum=2)))
    assert found and all("it is only in the log of n1" in violation.message for violation in found)
