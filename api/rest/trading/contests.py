"""Routes that show contests and their leaderboards to entrants and organisers."""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import Final

import msgspec

from api.access.identity.permissions import P, any_of
from api.access.limits import request_cost
from api.base.errors import RECORD_NOT_FOUND, Malformed, NotServed, Refused
from api.base.schemas import contests as schemas
from api.base.schemas.trading import day_number
from api.context.shared_standings import Ranking
from api.operations.responses import contests as views
from api.operations.responses import objects as render
from api.rest.route import Access, Call, Result, Route, read
from node.exchange import rejects
from node.exchange.admin.contests import Contest, Standing, public_id
from node.exchange.machine import Machine
from qaexchange.bodies import contests as bodies

ANYONE: Final = any_of(P.VIEW_OWN_ACCOUNT, P.VIEW_USERS)
ORGANISER: Final = any_of(P.VIEW_USERS)
CSV: Final = "text/csv; charset=utf-8"


def _visible(call: Call) -> list[Contest]:
    everything, user_id = call.principal.may(P.VIEW_USERS), call.principal.user_id
    return [one for one in call.context.machine.contests.by_id.values() if everything or user_id in one.entrants]


def named(call: Call) -> Contest:
    """Return the contest whose id is in the path. Raises Refused if the caller may not see it."""
    wanted = call.path["contest_id"]
    found = next((one for one in _visible(call) if public_id(one.contest_id) == wanted), None)
    if found is None:
        raise Refused(rejects.CONTEST_NOT_FOUND, f"contest_id {wanted!r}", zh=wanted)
    return found


async def contests(call: Call) -> Result:
    """List the contests that you are entered in, newest first. Organisers see all contests."""
    return Result({"contests": [views.contest_body(one, call.principal.user_id) for one in reversed(_visible(call))]})


async def contest(call: Call) -> Result:
    """Get one contest."""
    return Result(views.contest_body(named(call), call.principal.user_id))


async def leaderboard(call: Call) -> Result:
    """Get a contest's leaderboard. It is live by default, or as of a settled day or the end of an earlier round."""
    return Result(_leaderboard(call, call.query.top))


async def result(call: Call) -> Result:
    """Download a leaderboard as a CSV file for a spreadsheet."""
    board = _leaderboard(call)
    moment = board.trading_day if board.kind == "day" else "provisional" if board.provisional else board.kind
    headers = _download(f"{board.contest_id}-round-{board.round}-{moment}.csv")
    return Result(None, document=views.result_csv(board, call.query.language), headers=headers)


def _download(name: str) -> dict[str, str]:
    return {"Content-Disposition": f'attachment; filename="{name}"', "Cache-Control": "no-store"}


def _leaderboard(call: Call, top: int | None = None) -> bodies.Leaderboard:
    """Return the whole leaderboard as of now, or the first `top` rows and the caller's from the shared standings."""
    query: schemas.StandingsQuery = call.query
    context = call.context
    contest = named(call)
    number = query.round or contest.round
    day = 0 if query.day is None else day_number(query.day)
    rank = partial(_rank, context.machine, contest, number, day)
    if top is None:
        ranking = rank()
    else:
        key = (
            contest.contest_id,
            number,
            day,
            contest.round,
            contest.status,
            contest.provisional,
            len(contest.entrants),
        )
        ranking = context.standings.get(key, context.machine.index, context.clock.wall_ns(), rank)
        request_cost.count(min(top, len(ranking.rows)))
    user_ids = list(islice(ranking.rows, top))
    own_id = call.principal.user_id
    if own_id in ranking.rows and own_id not in user_ids:
        user_ids.append(own_id)
    rows = views.visible_standings(ranking.rows, _viewer(call), user_ids)
    return msgspec.structs.replace(ranking.board, standings=rows)


def _rank(machine: Machine, found: Contest, number: int, day: int) -> Ranking:
    """Rank a contest's entrants in round `number`, at the settlement of `day` unless that is 0."""
    if number > found.round:
        raise NotServed(RECORD_NOT_FOUND, f"the contest has no round {number} yet; it is in round {found.round}")
    if day and number != found.round:
        raise Malformed("day: daily standings are kept only for the contest's current round", zh="只保留本轮的每日排名")
    entrants = found.entrants.values()
    longest = max(entrants, key=lambda one: len(one.days), default=None)
    days = [] if longest is None else [score.trading_day for score in longest.day_scores()]
    rows: list[tuple[Standing, int | None]] = []
    if day:
        if day not in days:
            raise NotServed(
                RECORD_NOT_FOUND,
                f"no standings for {render.day(day)}: that day was not settled in the contest's current round",
            )
        kind = "day"
        rows = [(one.standing(score), one.equity_before(day)) for one in entrants if (score := one.day_score(day))]
    elif number <= len(found.results):
        kind = "final"
        rows.extend((standing, None) for standing in found.result(number))
    else:
        kind, day = "live", machine.trading_day
        rows = [(standing, one.equity_before(day)) for standing, one in zip(found.live(day), entrants, strict=True)]
    request_cost.count(len(rows))
    board = bodies.Leaderboard(
        contest_id=public_id(found.contest_id),
        name=found.name,
        round=number,
        scoring=views.SCORINGS[found.scoring],
        kind=kind,
        trading_day=render.day(day),
        finished_ns=found.finished_ns[number - 1] if kind == "final" else None,
        days=[str(render.day(one)) for one in days],
        standings=[],
        provisional=kind == "final" and number == found.round and found.provisional,
    )
    return Ranking(board, views.standings(machine, found, rows))


def _viewer(call: Call) -> str | None:
    return None if call.principal.may(P.VIEW_USERS) else call.principal.user_id


async def totals(call: Call) -> Result:
    """Rank a contest's entrants by the sum of their scores in its finished rounds."""
    return Result(_totals(call))


async def totals_file(call: Call) -> Result:
    """Download a contest's totals as a CSV file for a spreadsheet."""
    table = _totals(call)
    headers = _download(f"{table.contest_id}-totals.csv")
    document = views.totals_csv(table, call.query.language, skipped_rounds=call.query.skipped_rounds)
    return Result(None, document=document, headers=headers)


def _totals(call: Call) -> bodies.Totals:
    found = named(call)
    request_cost.count(sum(map(len, found.results)))
    return views.totals(call.context.machine, found, _viewer(call))


async def entrants(call: Call) -> Result:
    """List a contest's entrants in the order in which they were added, with their user names and accounts."""
    found = views.listed_entrants(named(call))
    request_cost.count(len(found))
    return Result({"entrants": [views.entrant_body(one) for one in found]})


async def pairs(call: Call) -> Result:
    """List the entrants who traded with another user, by the money that moved between them.

    Such trades can be used to pass money. Only the contest's current round is checked.
    """
    found = named(call)
    request_cost.count(sum(1 + len(one.flows) for one in found.entrants.values()))
    return Result({"pairs": views.pairs(found, call.query.percent, call.context.machine, call.query.moved_percent)})


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/contests", ANYONE, contests),
    read("/api/contests/<contest_id>", ANYONE, contest),
    read("/api/contests/<contest_id>/leaderboard", ANYONE, leaderboard, query=schemas.LeaderboardQuery),
    read("/api/contests/<contest_id>/totals", ANYONE, totals),
    Route("GET", "/admin/contests/<contest_id>/totals", ORGANISER, Access.READ, totals_file, schemas.TotalsQuery,
          produces=CSV),
    read("/admin/contests/<contest_id>/entrants", ORGANISER, entrants),
    read("/admin/contests/<contest_id>/pairs", ORGANISER, pairs, query=schemas.PairsQuery),
    Route("GET", "/admin/contests/<contest_id>/result", ORGANISER, Access.READ, result, schemas.ResultQuery,
          produces=CSV),
)  # fmt: skip
