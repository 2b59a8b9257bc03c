"""Render contests, entrants and leaderboards."""

from __future__ import annotations

from collections import Counter
from decimal import Decimal
from typing import Any, Final

import msgspec

from api.operations.responses import objects as render
from api.operations.tables.writer import write_csv
from node.exchange.admin.contest_results import gain_units
from node.exchange.admin.contests import ONE, Contest, Entrant, Scoring, Standing, Status, public_id
from node.exchange.machine import Machine
from node.exchange.types import UserStatus
from qaexchange.bodies import contests as bodies

STATUSES: Final = tuple(status.name.lower() for status in Status)
SCORINGS: Final = tuple(scoring.name.lower() for scoring in Scoring)
TAG_DIGITS: Final = 2
_TITLES: Final = {
    "en": ("Rank", "Student number", "Name", "User name", "Score", "Equity", "Profit", "Return (%)",
           "Max drawdown (%)", "Trades", "Lots", "Class", "Adjustment", "Disqualified"),
    "zh": ("名次", "学号", "姓名", "用户名", "得分", "权益", "盈亏", "收益率 (%)", "最大回撤 (%)",
           "成交笔数", "成交手数", "班级", "调整金额", "取消成绩"),
}  # fmt: skip
_SKIPPED_TITLES: Final = {"en": "Skipped rounds", "zh": "未交易轮次"}


def contest_body(contest: Contest, user_id: str) -> dict[str, Any]:
    own = contest.entrants.get(user_id)
    return {
        "contest_id": public_id(contest.contest_id),
        "name": contest.name,
        "status": STATUSES[contest.status],
        "round": contest.round,
        "capital": render.money(contest.capital_units),
        "scoring": SCORINGS[contest.scoring],
        "instruments": contest.instruments,
        "start_ns": contest.start_ns or None,
        "end_ns": contest.end_ns or None,
        "entrants": len(listed_entrants(contest)),
        "account_id": None if own is None else own.account.account_id,
        "provisional": contest.provisional,
        "halts_market": contest.halts_market,
        "entrant_name": None if own is None else own.name,
    }


def entrant_body(entrant: Entrant) -> dict[str, Any]:
    user = entrant.account.user
    return {
        "user_id": user.user_id,
        "username": user.username,
        "name": entrant.name,
        "student_number": entrant.student_number,
        "account_id": entrant.account.account_id,
        "logged_in": bool(user.logins) or any(place.known for place in user.places.values()),
        "group": entrant.group,
        "disqualified": entrant.disqualified,
    }


def listed_entrants(contest: Contest) -> list[Entrant]:
    """Return a contest's entrants, without the deleted users whose scores it keeps."""
    return [one for one in contest.entrants.values() if one.account.user.status != UserStatus.DELETED]


def _username(machine: Machine, user_id: str) -> str | None:
    """Return the user name for a leaderboard. That of a deleted user is hidden, since it is often a student number."""
    user = machine.users[user_id]
    if user.status == UserStatus.DELETED:
        return None
    return user.username


def _tags(people: list[Standing]) -> dict[str, str]:
    """Return a short tag for each user whose name another has too: the last digits of the student number, or a count.
    The whole number is not shown, because it is also the user name.
    """
    by_name: dict[str, list[Standing]] = {}
    for one in people:
        by_name.setdefault(one.name, []).append(one)
    tags: dict[str, str] = {}
    for same in (same for same in by_name.values() if len(same) > 1):
        ends = [one.student_number[-TAG_DIGITS:] for one in same if len(one.student_number) > TAG_DIGITS]
        for place, one in enumerate(same):
            tags[one.user_id] = f"…{ends[place]}" if len(set(ends)) == len(same) else f"#{place + 1}"
    return tags


def _ranks(points: list[int | None]) -> list[tuple[int, int | None]]:
    """Return (position in `points`, rank), best first. Equal points share a rank, and None gets none."""
    ranked: list[tuple[int, int | None]] = []
    for place, at in enumerate(sorted(range(len(points)), key=lambda at: (points[at] is None, -(points[at] or 0)))):
        shares = place and points[ranked[-1][0]] == points[at]
        ranked.append((at, None if points[at] is None else ranked[-1][1] if shares else place + 1))
    return ranked


def _is_ranked(standing: Standing) -> bool:
    return standing.score.trades > 0 and not standing.disqualified


def standings(
    machine: Machine, contest: Contest, rows: list[tuple[Standing, int | None]]
) -> dict[str, bodies.Standing]:
    """Rank a contest's entrants. Those who are disqualified or have no trade come last and have no rank, so that doing
    nothing cannot win.

    Each row holds an entrant's standing and their equity at the previous settlement. Return the organiser's view, by
    user id, best first.
    """
    by_user: dict[str, bodies.Standing] = {}
    tags = _tags([standing for standing, _ in rows])
    for at, rank in _ranks([contest.points(one.score) if _is_ranked(one) else None for one, _ in rows]):
        standing, before_units = rows[at]
        score = standing.score
        by_user[standing.user_id] = bodies.Standing(
            rank=rank,
            name=standing.name,
            student_number=standing.student_number,
            username=_username(machine, standing.user_id),
            account_id=standing.account_id,
            score=_fraction(contest.points(score)),
            equity=_money(score.equity_units),
            profit=_money(score.equity_units - contest.capital_units),
            return_rate=_fraction(contest.return_of(score)),
            max_drawdown=_fraction(score.drawdown),
            day_profit=None if before_units is None else _money(score.equity_units - before_units),
            trades=score.trades,
            lots=score.lots,
            group=standing.group,
            tag=tags.get(standing.user_id, ""),
            disqualified=bool(standing.disqualified),
            reason=standing.disqualified or None,
            adjustment=_money(standing.adjusted_units),
        )
    return by_user


def visible_standings(
    ranked: dict[str, bodies.Standing], viewer: str | None, user_ids: list[str]
) -> list[bodies.Standing]:
    """Return the rows of these users as `viewer` sees them.

    `viewer` is the entrant who made the request, and sees the others' names but not their ids. It is None for an
    organiser.
    """
    rows = []
    for user_id in user_ids:
        row = ranked[user_id]
        if viewer not in (None, user_id):
            row = msgspec.structs.replace(row, student_number=None, username=None, account_id=None, reason=None)
        rows.append(row)
    return rows


def totals(machine: Machine, contest: Contest, viewer: str | None) -> bodies.Totals:
    """Rank a contest's entrants by the sum of their scores in the finished rounds."""
    rounds = [{one.user_id: one for one in contest.result(at + 1)} for at in range(len(contest.results))]
    people = list({user_id: one for result in rounds for user_id, one in result.items()}.values())
    tags, rows, sums = _tags(people), [], list[int | None]()
    for person in people:
        own = [result.get(person.user_id) for result in rounds]
        points = [None if one is None else _counted(one, contest.points(one.score)) for one in own]
        profit = sum(_counted(one, one.score.equity_units - contest.capital_units) for one in own if one is not None)
        total, known = sum(filter(None, points)), viewer in (None, person.user_id)
        sums.append(total if any(one is not None and _is_ranked(one) for one in own) else None)
        skipped = [number for number, result in enumerate(own, 1) if result is None or not result.score.trades]
        rows.append(
            bodies.Total(
                rank=None,
                name=person.name,
                tag=tags.get(person.user_id, ""),
                group=person.group,
                student_number=person.student_number if known else None,
                username=_username(machine, person.user_id) if known else None,
                score=_fraction(total),
                profit=_money(profit),
                scores=[None if one is None else _fraction(one) for one in points],
                skipped_rounds=skipped,
            )
        )
    return bodies.Totals(
        contest_id=public_id(contest.contest_id),
        name=contest.name,
        scoring=SCORINGS[contest.scoring],
        rounds=len(rounds),
        provisional=contest.provisional,
        totals=[msgspec.structs.replace(rows[at], rank=rank) for at, rank in _ranks(sums)],
    )


def _counted(standing: Standing, value: int) -> int:
    return min(0, value) if standing.disqualified else value  # a disqualification must not erase a loss


def pairs(
    contest: Contest, percent: int, machine: Machine | None = None, moved_percent: int = 100
) -> list[bodies.EntrantPair]:
    """List the pairs between whom at least `moved_percent` of the capital moved, and the pairs of entrants whose trades
    with each other are at least `percent` of either one's volume. The pair that moved the most money comes first.

    Without `machine`, only the volume counts.
    """
    by_account = {one.account.account_id: one for one in contest.entrants.values()}
    found: dict[frozenset[str], bodies.EntrantPair] = {}
    for account_id, one in by_account.items():
        gains, traded = Counter[str](), Counter[str]()
        for key, (lots, _, _) in one.flows.items():
            gains[key[0]] += 0 if machine is None else gain_units(machine, one, key)
            traded[key[0]] += lots
        for other_id, lots in (dict(traded) | one.partners).items():
            other, gain = by_account.get(other_id), gains[other_id]
            by_lots = other is not None and lots * 100 >= one.lots * percent
            if not by_lots and abs(gain) * 100 < contest.capital_units * moved_percent:
                continue
            first = _side(contest, one, lots)
            second = _outsider(machine, other_id) if other is None else _side(contest, other, lots)
            if second.share > first.share:
                first, second, gain = second, first, -gain
            found.setdefault(frozenset((account_id, other_id)), bodies.EntrantPair(first, second, lots, _money(gain)))
    return sorted(found.values(), key=lambda pair: (-abs(pair.moved), -pair.lots))


def _side(contest: Contest, entrant: Entrant, lots: int) -> bodies.PairSide:
    share, profit = _fraction(lots * ONE // max(lots, entrant.lots)), _money(entrant.equity() - contest.capital_units)
    return bodies.PairSide(entrant.name, entrant.student_number, entrant.account.account_id, share, profit)


def _outsider(machine: Machine | None, account_id: str) -> bodies.PairSide:
    account = None if machine is None else machine.accounts.get(account_id)  # a closed one is evicted after a day
    name = account_id if account is None else account.user.username
    return bodies.PairSide(name, "", account_id, Decimal(0), Decimal(0), is_entrant=False)


def result_csv(board: bodies.Leaderboard, language: str) -> bytes:
    """Write standings as CSV. The columns for classes and corrections are added only if one of them has a value."""
    scale = _score_scale(board.scoring)
    rows = [
        (one.rank, one.student_number, one.name, one.username, (one.score * scale).normalize(), one.equity, one.profit,
         (one.return_rate * 100).normalize(), (one.max_drawdown * 100).normalize(), one.trades, one.lots,
         one.group, one.adjustment or None, one.reason)
        for one in board.standings
    ]  # fmt: skip
    width = None if any(any(row[-3:]) for row in rows) else -3
    return write_csv([row[:width] for row in (_TITLES[language], *rows)])


def totals_csv(table: bodies.Totals, language: str, *, skipped_rounds: bool = False) -> bytes:
    """Write totals as CSV. The column `skipped_rounds` is optional, because programs expect rows to end in scores."""
    scale, titles = _score_scale(table.scoring), _TITLES[language]
    total, each = ("Total score", "Round {}") if language == "en" else ("总分", "第 {} 轮")
    scores = [
        f"{title} (%)" if scale > 1 else title for title in (total, *map(each.format, range(1, table.rounds + 1)))
    ]
    rows = [
        (one.rank, one.student_number, one.name, one.username, one.group, one.profit,
         *(None if score is None else (score * scale).normalize() for score in (one.score, *one.scores)))
        for one in table.totals
    ]  # fmt: skip
    header = (*titles[:4], titles[-3], titles[6], *scores)
    if not skipped_rounds:
        return write_csv([header, *rows])
    skipped = [", ".join(map(each.format, total.skipped_rounds)) for total in table.totals]
    marked = [(*row, rounds) for row, rounds in zip(rows, skipped, strict=True)]
    return write_csv([(*header, _SKIPPED_TITLES[language]), *marked])


def _score_scale(scoring: str) -> int:
    return 100 if scoring == "return" else 1  # that score is the return, which files show in percent


def _money(units: int) -> Decimal:
    return Decimal(render.money(units))


def _fraction(scaled: int) -> Decimal:
    return Decimal(scaled) / ONE
