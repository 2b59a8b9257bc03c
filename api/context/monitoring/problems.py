"""The kinds of problems that a node reports.

If users get errors or data is at risk, an alert fires, and `doctor` says the same. A node therefore has one list of its
current problems (`node.server.parts.health`), which the log, `status`, `doctor`, the console and `qaexchange_problem`
read.

The command line uses this module to describe nodes that have no such list, so it must stay quick to import.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, Literal, NamedTuple

from consensus.ports import BEHIND_MAX
from qaexchange.bodies.admin.cluster import Problem

CLOCK_WARN_MS: Final = 2_000  # a smaller offset may be network delay (`consensus.members.cluster_clock`)
INVARIANT_BROKEN: Final = (
    "its last snapshot breaks an invariant of the exchange; run `qaexchange verify` on its data directory, and see "
    "docs/alerts.md#exchangeinvariantbroken"
)


class Kind(NamedTuple):
    severity: Literal["critical", "warning", "notice"]  # a notice does not make `doctor` fail
    alert: str = ""  # the rule in monitoring/rules.yml that reports it


# These two rules read the list, so a new kind needs no rule of its own.
CRITICAL: Final = Kind("critical", "ExchangeCriticalProblem")
WARNING: Final = Kind("warning", "ExchangeProblem")

KINDS: Final = {
    "disk_full": CRITICAL,
    "generator_silent": CRITICAL,
    "leader_api_closed": CRITICAL,
    "log_deleted": CRITICAL,
    "queries_failing": CRITICAL,
    "ctp_closed": WARNING,
    "disk_low": WARNING,
    "fix_closed": WARNING,
    "forming": WARNING,
    "log_ahead": WARNING,
    "log_unshipped": WARNING,
    "server_errors": WARNING,
    "settings_differ": WARNING,
    "stops_waiting": WARNING,
    "debts": Kind("critical", "ExchangeDebtsBeyondFund"),
    "disk_stalled": Kind("critical", "ExchangeMemberUnsynced"),
    "feed_lost": Kind("critical", "ExchangeLivePricesSilent"),
    "history_stalled": Kind("critical", "ExchangeHistoryStalled"),
    "invariant_broken": Kind("critical", "ExchangeInvariantBroken"),
    "member_unheard": Kind("critical", "ExchangeMemberUnheard"),
    "member_unsynced": Kind("critical", "ExchangeMemberUnsynced"),
    "settlement_overdue": Kind("critical", "ExchangeSettlementOverdue"),
    "api_certificate": Kind("warning", "ExchangeCertificateEnds"),
    "backup_failed": Kind("warning", "ExchangeBackupFailed"),
    "calendar_ends": Kind("warning", "ExchangeCalendarEnds"),
    "clock_off": Kind("warning", "ExchangeClockOff"),
    "compiled_failed": Kind("warning", "ExchangeCompiledCodeFailed"),
    "history_incomplete": Kind("warning", "ExchangeHistoryIncomplete"),
    "member_lags": Kind("warning", "ExchangeFollowerLags"),
    "no_snapshots": Kind("warning", "ExchangeNoSnapshots"),
    "peer_certificate": Kind("warning", "ExchangeCertificateEnds"),
    "task_failing": Kind("warning", "ExchangeTaskFailing"),
    "task_failed": Kind("notice", "ExchangeTaskFailing"),
    # An administrator or operator has chosen these, so they raise no alert.
    "thin_margins": Kind("warning"),
    "blocked_commands": Kind("notice"),
    "config_edit": Kind("notice"),
    "settings_changing": Kind("notice"),  # becomes `settings_differ` if it lasts
}


def report(kind: str, text: str | None, node: str | None = None) -> Iterator[Problem]:
    """Yield a problem, unless `text` is empty. Without `node`, it concerns the whole exchange."""
    if text:
        yield Problem(kind, KINDS[kind].severity, text, node)


def describe(problem: Problem) -> str:
    if problem.node is None:
        return problem.text
    return f"{problem.node}: {problem.text}"


def peer_certificate(node: str, days_left: int | None, warn_days: int) -> Iterator[Problem]:
    if days_left is not None and days_left < warn_days:
        ends = f"expires in {days_left} days" if days_left >= 0 else "has expired"
        yield from report("peer_certificate", f"its peer certificate {ends}; run `qaexchange init --node {node}`", node)


def clock_off(node: str, off_ms: float) -> Iterator[Problem]:
    if abs(off_ms) > CLOCK_WARN_MS:
        text = f"its clock is {_apart(off_ms)} the majority's, which the cluster uses; synchronize it"
        yield from report("clock_off", text, node)


def log_ahead(ahead_ms: float) -> Iterator[Problem]:
    if ahead_ms > CLOCK_WARN_MS:
        effect = "trading hours and deadlines follow the log until the clocks catch up"
        yield from report("log_ahead", f"the log's time is {_apart(ahead_ms)} the clocks; {effect}")


def member_lags(member: str, leader: str, lag: int) -> Iterator[Problem]:
    if lag > BEHIND_MAX:
        text = f"is {lag:,} log entries behind {leader}; it is catching up, or its disk or network is too slow"
        yield from report("member_lags", text, member)


def compiled_failed(node: str, why: str) -> Iterator[Problem]:
    text = f"runs interpreted, because {why}; report the traceback in its log to the qaexchange maintainers"
    return report("compiled_failed", text, node)


def history_incomplete(node: str, gaps: Sequence[tuple[int, int]], *, is_fetching: bool) -> Iterator[Problem]:
    if not gaps:
        return
    first = min(first for first, _ in gaps)
    last = max(last for _, last in gaps)
    outlook = "no running node has them, but a stopped node or a backup may"
    if is_fetching:
        outlook = "it is fetching them from the other nodes"
    yield from report("history_incomplete", f"its history lacks rows of entries {first} to {last}; {outlook}", node)


def _apart(off_ms: float) -> str:
    return f"{abs(off_ms) / 1000:,.0f} s {'ahead of' if off_ms > 0 else 'behind'}"
