"""The verdict on a user's program (docs/chaos-program.md).

A proven finding fails the run. A suspected one may be what the program intends, and fails it only through a threshold.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice, pairwise
from pathlib import Path
from signal import SIGINT, SIGKILL
from statistics import median
from typing import Final

import msgspec

from chaos.checkers import own_records
from chaos.checkers.base import VIOLATIONS_MAX
from chaos.checkers.own_records import OwnRecords
from chaos.checkers.program_facts import Logged, Meeting, ProgramFacts
from chaos.records.history import Program, Sent
from node.exchange.rejects import REQUEST_ID_REUSED

TITLES: Final = {
    "duplicates": "probable duplicates",
    "lost-orders": "orders that never arrived and were not retried",
    "reused-keys": "orders rejected for a reused idempotency key",
    "recovery": "longest time until it traded again, in seconds",
    "reconnects": "most new connections in one second",
    "live-orders": "orders left live at its exit",
    "stopped": "crashes and stalls",
    "fills": "wrong or missing fills",
    "positions": "wrong positions",
}
STORM: Final = 100  # new connections in a second, if that is also `UNUSUAL` times the median
UNUSUAL: Final = 10
USUAL_ORDERS_MIN: Final = 5  # this many unequal pairs show that a program does not repeat its orders
LAST_FILLS_S: Final = 2.0  # a program that exits by itself need not know the fills of its last moments
STOPPED_STATUSES: Final = (0, -SIGINT, 128 + SIGINT, -SIGKILL)


class Finding(msgspec.Struct, frozen=True):
    check: str  # a key of `TITLES`
    proven: bool
    message: str
    at_s: float
    fault: int | None = None  # the number of the fault before it, from 0
    after: str = ""  # that fault's name
    label: str = ""  # its name in a scenario file

    @property
    def text(self) -> str:
        fault = f" ({self.label or self.after})" if self.after else ""
        return f"{'proven' if self.proven else 'suspected'}{fault}: {self.message}"


class Check(msgspec.Struct, frozen=True):
    name: str
    value: float | None  # None if there was nothing to check
    limit: float | None
    failed: bool

    @property
    def title(self) -> str:
        return TITLES[self.name]


class ProgramVerdict(msgspec.Struct, frozen=True):
    valid: bool
    passed: bool
    faults: int  # that met an order or a cancel
    orders: int  # that the exchange accepted
    checks: list[Check]
    findings: list[Finding]
    recovery_s: dict[int, float]  # by the number of the fault
    notes: list[str]
    rejections: dict[str, int] = {}  # orders, by the name of the error, most frequent first
    accepted_by_second: dict[int, int] = {}
    rejected_by_second: dict[int, int] = {}

    @property
    def suspected(self) -> int:
        return sum(not one.proven for one in self.findings)

    @property
    def rejected(self) -> int:
        return sum(self.rejections.values())

    @property
    def rejections_text(self) -> str:
        names = ", ".join(f"{count:,} {name}" for name, count in self.rejections.items())
        return f"{self.rejected:,} ({names})" if names else "0"


def judge_program(facts: ProgramFacts, directory: Path) -> ProgramVerdict:
    start = facts.phases["started"]
    inquiry, notes = _Inquiry(facts), []
    is_stopped = any(finding.proven for finding in inquiry.stopped())
    # If a fault stopped the program, then the program is to blame for the faults that it never met.
    if len(facts.meetings) < start.faults_min and not (facts.meetings and is_stopped):
        notes.append(f"{len(facts.meetings)} faults met an order, and a valid run needs {start.faults_min}")
    elif not inquiry.accepted and not is_stopped:
        notes.append("the exchange accepted none of the program's orders; see its output")
    try:
        own = own_records.read(directory / own_records.FILE)
    except own_records.Unreadable as error:
        own = OwnRecords()
        notes.append(str(error))
    valid = not notes
    # An empty file claims that there were no fills.
    has_fills = bool(own.fills) or (valid and not own.positions and (directory / own_records.FILE).is_file())
    recoveries = inquiry.recoveries()
    found = {
        "duplicates": list(inquiry.equal_orders() if start.distinct_orders else inquiry.duplicates()),
        "lost-orders": list(inquiry.lost_orders()),
        "recovery": list(inquiry.slow_recoveries(recoveries, start.limits.get("recovery", math.inf))),
        "reconnects": list(inquiry.storms(start.limits.get("reconnects", math.inf))),
        "live-orders": list(inquiry.live_orders()),
        "stopped": list(inquiry.stopped()),
        "fills": list(inquiry.fills(own)) if has_fills else [],
        "positions": list(inquiry.positions(own)),
        "reused-keys": list(inquiry.reused_keys()),
    }
    values: dict[str, float | None] = {name: len(findings) for name, findings in found.items()}
    values["reused-keys"] = len(inquiry.with_reused_key)
    if not inquiry.with_reused_key and "reused-keys" not in start.limits:
        del values["reused-keys"]  # a run saved by an earlier release keeps its list of checks
    values["recovery"] = max(recoveries.values(), default=None)
    values["reconnects"] = max(facts.connections.values(), default=0)
    values["live-orders"] = len(facts.live)
    values["fills"] = values["fills"] if has_fills else None
    values["positions"] = values["positions"] if own.positions else None
    checks = []
    for name, value in values.items():
        limit = start.limits.get(name)
        is_over = value is not None and limit is not None and value > limit
        checks.append(Check(name, value, limit, is_over or any(one.proven for one in found[name])))
    findings = sorted((one for some in found.values() for one in some[:VIOLATIONS_MAX]), key=lambda one: one.at_s)
    has_failed = any(check.failed for check in checks)
    if valid and not has_failed and inquiry.never_traded_again():
        valid = False
        notes.append("the program never traded again after a fault; if it trades that rarely, give a longer --wait")
    passed = valid and not has_failed
    notes += inquiry.ending()
    return ProgramVerdict(
        valid=valid,
        passed=passed,
        faults=len(facts.meetings),
        orders=len(inquiry.accepted),
        checks=checks,
        findings=findings,
        recovery_s=recoveries,
        notes=notes,
        rejections=dict(Counter(one.rejection for one in inquiry.rejected).most_common()),
        accepted_by_second=dict(Counter(int(one.at_s) for one in inquiry.accepted)),
        rejected_by_second=dict(Counter(int(one.at_s) for one in inquiry.rejected)),
    )


class _Inquiry:
    def __init__(self, facts: ProgramFacts) -> None:
        self._facts = facts
        self.accepted = [one for one in facts.logged if one.order_id]
        self.rejected = [one for one in facts.logged if one.rejection]
        self.with_reused_key = [order for order in self.rejected if order.rejection == REQUEST_ID_REUSED.name]
        # A key's first accepted command, or else its first.
        self._by_key = {one.key: one for one in (*reversed(facts.logged), *reversed(self.accepted)) if one.key}
        self._in_log = {line: one for meeting in facts.meetings for line, one in self._find_in_log(meeting)}
        self._gave_up = facts.phases.get("hung") or facts.phases.get("idle")
        self._exit = None if "interrupted" in facts.phases else facts.phases.get("exited")
        self._end_s = max(one.at_s for one in facts.phases.values())
        due = facts.phases.get("due")
        self._due_s = due.at_s if due and not self._exit else self._end_s - LAST_FILLS_S
        # A program need not trade after a fault that met it while it was being stopped.
        self._meetings = [one for one in facts.meetings if due is None or one.at_s < due.at_s]

    def _finding(self, check: str, at_s: float, message: str, *, proven: bool = False) -> Finding:
        meeting = self._facts.meeting_before(at_s)
        number, name, label = (meeting.number, meeting.name, meeting.label) if meeting else (None, "", "")
        return Finding(check, proven, message, round(at_s, 3), number, name, label)

    def _next_order_s(self, meeting: Meeting) -> float:
        """Return the time of the first order that the program sent after a fault, apart from those that it hit."""
        unharmed = self._facts.unharmed[meeting.following : meeting.following + 1]
        return min([self._next_fault_s(meeting), *(order.at_s for order in unharmed)])

    def _next_fault_s(self, meeting: Meeting) -> float:
        meetings = self._facts.meetings
        following = bisect_right(meetings, meeting.number, key=lambda other: other.number)
        return meetings[following].at_s if following < len(meetings) else math.inf

    def _find_in_log(self, meeting: Meeting) -> Iterator[tuple[int, Logged]]:
        """Yield the command of each hit order that has one. An order without a key is recognised by its time."""
        until_s = self._next_order_s(meeting)
        keyless = (one for one in _since(self._facts.logged, meeting.at_s) if not one.key)
        for line, sent in meeting.hit.items():
            found = self._by_key.get(sent.key) if sent.key else next(keyless, None)
            if found is not None and (sent.key or found.at_s < until_s):
                yield line, found

    def _repeated(self) -> Iterator[tuple[int, Sent, Logged, Logged]]:
        """Yield each executed hit order that an equal order followed, unless the program also resent its key. Each
        comes with its history line, its command and the other command.
        """
        resent = Counter(one.key for one in self._all_sent())
        for meeting in self._facts.meetings:
            firsts = {self._in_log[line]: line for line in meeting.hit if line in self._in_log}
            later = (one for one in _since(self.accepted, meeting.at_s) if one not in firsts)
            for first, second in _repeats([one for one in firsts if one.order_id], later):
                sent = meeting.hit[firsts[first]]
                if second is not None and not (sent.key and resent[sent.key] > 1):
                    yield firsts[first], sent, first, second

    def _usual_repeats(self) -> list[bool]:
        """Return for each order that no fault hit whether the next one in its instrument was equal."""
        hit, found = set(self._in_log.values()), []
        previous: dict[str, Logged] = {}
        for one in self.accepted:
            if (before := previous.get(one.instrument)) is not None and before not in hit:
                found.append(before.terms == one.terms)
            previous[one.instrument] = one
        return found

    def duplicates(self) -> Iterator[Finding]:
        """Find executed orders that the program placed again after a fault, and probably did not mean to."""
        facts, usual = self._facts, self._usual_repeats()
        never_repeats = len(usual) >= USUAL_ORDERS_MIN and not any(usual)
        filled = {one.order_id for one in facts.fills.values()}
        for line, sent, first, second in self._repeated():
            if facts.answered.get(line, math.inf) < second.at_s:  # but the program may not have read that report yet
                is_gone = (
                    first.order_id not in filled and facts.cancelled_s.get(first.order_id, math.inf) <= second.at_s
                )
                is_suspect = never_repeats and not is_gone
            else:  # a session reports the outcome by itself, and meanwhile a program may go on as usual
                is_suspect = not (sent.key and any(usual) and sent.protocol != "REST")
            if is_suspect:
                cause = "it has another idempotency key" if sent.key else "the first had no idempotency key"
                text = f"order O{second.order_id:010d} duplicates O{first.order_id:010d}, which a fault hit; {cause}"
                yield self._finding("duplicates", sent.at_s, text)

    def equal_orders(self) -> Iterator[Finding]:
        firsts: dict[object, Logged] = {}
        for one in self.accepted:
            if (first := firsts.setdefault((one.instrument, one.terms), one)) is not one:
                text = f"order O{one.order_id:010d} has the same terms as O{first.order_id:010d}"
                yield self._finding("duplicates", one.at_s, text, proven=True)

    def _all_sent(self) -> list[Sent]:
        hit = (one for meeting in self._facts.meetings for one in meeting.hit.values())
        return sorted((*self._facts.unharmed, *hit), key=lambda one: one.at_s)

    def lost_orders(self) -> Iterator[Finding]:
        """Find hit orders that are not in the log, and that the program neither repeated nor saw rejected."""
        all_sent = self._all_sent()
        for meeting in self._facts.meetings:
            lost = {
                one.key or line: one
                for line, one in meeting.hit.items()
                # The CTP front always reports a lost order as rejected.
                if line not in self._in_log and line not in self._facts.answered and one.protocol != "CTP"
            }
            own = set(meeting.hit.values())
            later = (one for one in _since(all_sent, meeting.at_s) if one not in own)
            for first, second in _repeats(list(lost.values()), later):
                if second is None:
                    what = " ".join(filter(None, (first.instrument, first.terms, first.key and f"key {first.key}")))
                    yield self._finding(
                        "lost-orders", first.at_s, f"an order never arrived, and was not retried: {what}"
                    )

    def reused_keys(self) -> Iterator[Finding]:
        """Report all orders with another order's key as one finding, beside the fault that came before the first."""
        if self.with_reused_key:
            first = self.with_reused_key[0]
            text = (
                f"the exchange rejected {len(self.with_reused_key):,} of its orders as REQUEST_ID_REUSED, the first "
                f"with key {first.key}; a new order needs a new key, also after a reconnect, and a retry the same terms"
            )
            yield self._finding("reused-keys", first.at_s, text)

    def _traded_again_s(self, meeting: Meeting) -> float | None:
        """Return when the exchange next accepted an order, or when the next fault took one, if that was earlier.

        A successful retry counts, unless a rejection comes next.
        """
        next_fault_s = self._next_fault_s(meeting)
        retried_s = None
        is_rejected = False
        for order in _since(self._facts.logged, self._next_order_s(meeting)):
            if order.at_s >= next_fault_s and not is_rejected:
                break
            if order.order_id:
                return retried_s or order.at_s
            is_rejected = bool(order.rejection)
            retried_s = None if is_rejected else retried_s or order.at_s
        if retried_s is None and not is_rejected and next_fault_s < math.inf:
            return next_fault_s
        return retried_s

    def never_traded_again(self) -> bool:
        """Return True if the run waited in vain, and the exchange accepted no new order after the last fault."""
        if self._gave_up is None or not self._meetings:
            return False
        last = self._meetings[-1]
        hit = set(self._in_log.values())
        others = [order for order in _since(self.accepted, last.at_s) if order not in hit]
        # The retry of such an order looks like a new one.
        lost_without_key = [line for line, sent in last.hit.items() if not sent.key and line not in self._in_log]
        return len(others) <= len(lost_without_key)

    def recoveries(self) -> dict[int, float]:
        """Return the seconds from each fault until the program traded again. If the run gave up waiting for that,
        return the time that it waited. The time for which it tried the program's timeout does not count.
        """
        found = {}
        for meeting in self._meetings:
            is_stuck = meeting is self._meetings[-1] and self.never_traded_again()
            traded_s = None if is_stuck else self._traded_again_s(meeting)
            if at_s := traded_s or (self._gave_up and self._gave_up.at_s):
                found[meeting.number] = round(max(0.0, at_s - (meeting.waited_s or meeting.at_s)), 3)
        if found and (silence_s := self._final_silence_s()):
            last = self._meetings[-1].number
            found[last] = max(found[last], round(silence_s, 3))
        return found

    def _usual_pause_s(self) -> float:
        return median([other.at_s - one.at_s for one, other in pairwise(self.accepted)] or [math.inf])

    def _final_silence_s(self) -> float:
        """Return how long the run waited in vain after the program's last trading, or 0 if such a pause is usual."""
        end = self._gave_up
        if end is None or end.phase != "idle" or not self.accepted:
            return 0.0
        last = next(one for one in reversed(self._facts.logged) if not one.rejection)
        seconds = end.at_s - max([last.at_s, *(one.waited_s for one in self._meetings)])
        return seconds if seconds > UNUSUAL * self._usual_pause_s() else 0.0

    def slow_recoveries(self, recoveries: dict[int, float], limit: float) -> Iterator[Finding]:
        for meeting in self._facts.meetings:
            if (seconds := recoveries.get(meeting.number, 0)) > limit:
                yield self._finding("recovery", meeting.at_s, f"it did not trade for {seconds:.1f} s")

    def storms(self, limit: float) -> Iterator[Finding]:
        counts = self._facts.connections
        end = max([int(self._end_s), *counts]) + 2  # a run that broke off has no record of the program's end
        usual = median(counts[second] for second in range(min(counts, default=0), end))
        peaks: dict[int | None, Finding] = {}
        for second, count in reversed(counts.most_common()):
            if count > min(limit, max(STORM, UNUSUAL * usual)):
                found = self._finding("reconnects", second + 1, f"it opened {count} connections in one second")
                peaks[found.fault] = found
        yield from peaks.values()

    def live_orders(self) -> Iterator[Finding]:
        if live := self._facts.live:
            names = ", ".join(f"O{order_id:010d}" for order_id in live[:5]) + (", …" if len(live) > 5 else "")
            text = f"orders were still live at its exit: {names}"
            if meeting := self._unrepeated_cancel():
                yield self._finding("live-orders", meeting.at_s, f"{text}; does it repeat a cancel that got no reply?")
            else:
                yield Finding("live-orders", False, text, self._end_s)

    def _unrepeated_cancel(self) -> Meeting | None:
        """Return the first lost cancel that may have left an order live. The tap does not read which order it named,
        so it counts if an older order is still live, and nothing was cancelled before the program's next order.
        """
        live = set(self._facts.live)
        oldest_s = min((order.at_s for order in self.accepted if order.order_id in live), default=math.inf)
        cancels = sorted(self._facts.cancelled_s.values())
        for meeting in self._facts.meetings:
            if meeting.lost_cancel and oldest_s < meeting.at_s:
                following = next(_since(self.accepted, meeting.at_s), None)
                until_s = following.at_s if following else math.inf
                if bisect_left(cancels, meeting.at_s) == bisect_right(cancels, until_s):
                    return meeting
        return None

    def stopped(self) -> Iterator[Finding]:
        last = self._meetings[-1] if self._meetings else None
        if self._exit and self._exit.status:
            yield self._finding("stopped", self._exit.at_s, f"it exited with status {self._exit.status}", proven=True)
            return
        end = self._gave_up or self._exit
        if last is None or end is None:
            return
        reached_log = any(_since(self._facts.logged, self._next_order_s(last)))
        if not reached_log and (text := self._why_stuck(last, end)):
            yield self._finding("stopped", end.at_s, text, proven=True)
        elif seconds := self._final_silence_s():
            if rejected := list(_since(self.rejected, end.at_s - seconds)):
                text = (
                    f"the exchange rejected all its orders for {seconds:.0f} s, the last with {rejected[-1].rejection}"
                )
            else:
                text = f"it sent no order for {seconds:.0f} s; earlier it sent one every {self._usual_pause_s():.2g} s"
            yield self._finding("stopped", end.at_s, text)

    def _why_stuck(self, last: Meeting, end: Program) -> str:
        """Say what proves that a program could not trade after the last fault, if anything does."""
        facts, seconds = self._facts, end.at_s - last.at_s
        if end.phase == "hung":
            return f"it waited {seconds:.0f} s on a silent connection; it needs a timeout"
        if facts.connected_s < last.at_s and not any(line in facts.answered for line in last.hit):
            how = "exited" if end.phase == "exited" else f"let {seconds:.0f} s pass"
            return f"it {how} without reconnecting, and never learned the outcome of its last request"
        if end.phase == "idle" and any(one.at_s > end.at_s - seconds / 2 for one in facts.unharmed[last.following :]):
            return f"it kept sending orders for {seconds:.0f} s, but none reached the log; does it follow the leader?"
        return ""

    def fills(self, own: OwnRecords) -> Iterator[Finding]:
        for name, fill in self._facts.fills.items():
            lines, lots = own.fills.get(name, []), abs(fill.lots)
            what = f"fill T{name[1]:010d} of order O{fill.order_id:010d} ({lots} {name[0]} at {fill.price})"
            if not lines and fill.at_s < self._due_s:
                yield self._finding("fills", fill.at_s, f"it missed {what}", proven=True)
            elif len(lines) > 1:
                yield self._finding("fills", fill.at_s, f"it wrote {what} {len(lines)} times", proven=True)
            elif lines and (
                lines[0].volume != lots or round(float(lines[0].price or fill.price), 4) != float(fill.price)
            ):
                wrong = f"{lines[0].volume} at {lines[0].price or fill.price}"
                yield self._finding("fills", fill.at_s, f"it wrote {what} as {wrong}", proven=True)
        for code, number in sorted(own.fills.keys() - self._facts.fills.keys()):
            yield Finding("fills", True, f"it wrote fill T{number:010d} of {code}, which it never had", self._end_s)

    def positions(self, own: OwnRecords) -> Iterator[Finding]:
        """Compare each contract's last position with those that the program really had while the run ended."""
        held: dict[str, list[int]] = {code: [0] for code in own.positions}
        for (code, _), fill in self._facts.fills.items() if own.positions else ():
            possible = held.setdefault(code, [0])
            possible.append(possible[-1] + fill.lots)
            if fill.at_s < self._due_s:
                del possible[:-1]
        interrupted = self._facts.phases.get("interrupted")
        unsettled = interrupted.wrong_positions if interrupted else {}
        # The two are equal if the program caught up during the last comparison.
        wrong = {code: (real, written) for code, (real, written) in unsettled.items() if real != written}
        for code, possible in held.items():
            if (written := own.positions.get(code, 0)) not in possible:
                wrong[code] = possible[-1], written
        for code, (real, written) in wrong.items():
            text = f"its position in {code} is {real}, but it wrote {written}"
            yield Finding("positions", True, text, self._end_s)

    def ending(self) -> Iterator[str]:
        if self._exit:
            yield "the program exited before the scenario ended, so any later faults were left out"
        elif self._gave_up:
            yield "the program placed no new order within --wait, so any later faults were left out"
        is_guess = not self._facts.phases["started"].distinct_orders
        if is_guess and (doubtful := len(list(self._repeated())) - len(list(self.duplicates()))):
            yield (
                f"equal orders after a fault that may be intended: {doubtful}; a duplicate could hide there, so give "
                "each order a different volume, and add --distinct-orders"
            )
        if not self._exit and (end := self._facts.phases.get("exited")) and end.status not in STOPPED_STATUSES:
            yield f"after SIGINT, the program exited with status {end.status}; see its output"


def _since[Order: (Sent, Logged)](orders: Sequence[Order], at_s: float) -> Iterator[Order]:
    first = bisect_left(orders, at_s, key=lambda one: one.at_s)
    return (orders[place] for place in range(first, len(orders)))


def _repeats[Order: (Sent, Logged)](
    firsts: Sequence[Order], later: Iterable[Order]
) -> Iterator[tuple[Order, Order | None]]:
    """Pair each order with its repeat: one with equal terms among as many next orders in its instrument."""
    wanted = Counter(one.instrument for one in firsts)
    following: dict[object, list[Order]] = {}
    for one in islice(later, 100 * len(firsts)):
        if wanted[one.instrument] > 0:
            wanted[one.instrument] -= 1
            following.setdefault((one.instrument, one.terms), []).append(one)
    for first in firsts:
        equal = following.get((first.instrument, first.terms))
        yield first, equal.pop(0) if equal else None
