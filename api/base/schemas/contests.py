"""Requests of the contest routes. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, field

from api.base.schemas.trading import Body, Day, Id, Nanoseconds, NewPassword, ReadQuery, Text, Units
from node.exchange.admin.contests import ENTRANTS_MAX, INSTRUMENTS_MAX, ROUNDS_MAX
from node.exchange.texts import REASON_MAX

Instruments = Annotated[list[Id], Meta(max_length=INSTRUMENTS_MAX)]
Reason = Annotated[str, Meta(min_length=1, max_length=REASON_MAX)]
Round = Annotated[int, Meta(ge=1, le=ROUNDS_MAX)]


class CreateContest(Body, frozen=True, kw_only=True):
    """A new trading contest. `instruments` names contracts (`cu2701`) or whole products (`cu`); empty means all.

    If `start_ns` or `end_ns` is omitted, the organiser starts or ends the contest manually.
    """

    name: Id  # The contest's name.
    capital: Units  # Each entrant's starting capital in yuan.
    # Rank by return, or by return divided by the largest drawdown.
    scoring: Literal["return", "return_over_drawdown"] = "return"
    # The contracts or products that entrants may trade; by default all.
    instruments: Instruments = field(default_factory=list)
    start_ns: Nanoseconds = 0  # When it opens, in nanoseconds since 1970. 0: when the organiser opens it.
    end_ns: Nanoseconds = 0  # When it finishes, in nanoseconds since 1970. 0: when the organiser finishes it.
    request_id: Text = ""


class ModifyContest(Body, frozen=True, kw_only=True):
    """Changes to a trading contest. A start or end time of 0 removes that time.

    The starting capital and the scoring rule cannot change.
    """

    name: Id | None = None  # The new name.
    # The contracts or products that entrants may trade. An empty list means all.
    instruments: Instruments | None = None
    start_ns: Nanoseconds | None = None  # When it opens, in nanoseconds since 1970. 0: when the organiser opens it.
    end_ns: Nanoseconds | None = None  # When it finishes, in nanoseconds since 1970. 0: when the organiser finishes it.


class ContestRound(Body, frozen=True, kw_only=True):
    """A request that acts on the current round of a trading contest.

    If `round` is given and is not the current round's number, the request is rejected.
    """

    round: Round | None = None  # If given, the request is rejected unless this is the current round.


class PauseContest(ContestRound, frozen=True, kw_only=True):
    """A request to pause a contest. `halt_market` also suspends its instruments for every user during the pause."""

    halt_market: bool = True  # Also suspend the contest's instruments for every user.


class ResetContest(Body, frozen=True, kw_only=True):
    """A request to end a contest's current round and start the next.

    `round` is the number of the round to end, so that a retry does not end the next round too.
    """

    round: Round  # The number of the round to end.


class AddEntrant(Body, frozen=True, kw_only=True):
    """A user to add to a contest. With a `password`, the user is created first; otherwise the user must exist.

    `group` is the entrant's class or team. If it is omitted, it stays as it is.
    """

    username: Id
    name: Id  # The name on the leaderboard.
    student_number: Text = ""  # The student number, which only organisers and the entrant see.
    password: NewPassword | None = None  # Create the user with this password. Without it, the user must exist.
    request_id: Text = ""
    group: Text | None = None  # The entrant's class or team; by default unchanged.


class Disqualification(ContestRound, frozen=True, kw_only=True):
    """Why an entrant is taken out of the ranking. The entrant sees the reason, and the other entrants do not."""

    reason: Reason  # Why. The entrant sees it.


class StandingsQuery(ReadQuery, frozen=True, kw_only=True):
    """Selects a contest's standings.

    `day` selects a settled trading day of the contest's current round, and `round` selects a finished round.
    """

    day: Day | None = None  # The standings at this settled day of the current round; by default the live ones.
    round: Round | None = None  # The result of this finished round.


class LeaderboardQuery(StandingsQuery, frozen=True, kw_only=True):
    """Query parameters for a contest's leaderboard. A page that polls it should pass `top`."""

    # Only this many rows, and your own. They may be a second old. By default all rows, as of now.
    top: Annotated[int, Meta(ge=1, le=ENTRANTS_MAX)] | None = None


class ResultQuery(StandingsQuery, frozen=True, kw_only=True):
    """A request for a contest's leaderboard as CSV. `language` selects the language of the column titles."""

    language: Literal["en", "zh"] = "en"


class PairsQuery(ReadQuery, frozen=True, kw_only=True):
    """Selects the pairs between whom at least `moved_percent` of the capital moved, and the pairs of entrants whose
    trades with each other are at least `percent` of either's volume.
    """

    # List a pair if its trades are at least this percentage of either's volume.
    percent: Annotated[int, Meta(ge=1, le=100)] = 50
    # List a pair if at least this percentage of the capital moved between them.
    moved_percent: Annotated[int, Meta(ge=0, le=100)] = 1


class TotalsQuery(ReadQuery, frozen=True, kw_only=True):
    """A request for a contest's totals as CSV. `language` selects the language of the column titles."""

    language: Literal["en", "zh"] = "en"
    skipped_rounds: bool = False  # Add a last column that names the rounds in which an entrant made no trade.
