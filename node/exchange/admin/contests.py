"""Contests, their entrants and their scores (RULES.md, contests).

`contest_admin` has the organiser's commands, `contest_progress` keeps the scores up to date, and `contest_results`
corrects them.
"""

from __future__ import annotations

from bisect import bisect_right
from enum import IntEnum
from typing import TYPE_CHECKING, Final

import msgspec

from node.exchange import rejects
from node.exchange.admin.equity_curve import ONE, EquityCurve, Holding, Sample, encode_holdings, fall_from
from node.exchange.messages import Message, first_names
from node.exchange.rejects import Refused
from node.exchange.types import UserStatus, half_even, saturate

if TYPE_CHECKING:
    from node.exchange.contracts.instruments import Instrument
    from node.exchange.funds.ledger import Account
    from node.exchange.identity.users import User

CONTESTS_MAX: Final = 100
ENTRANTS_MAX: Final = 1_000  # per contest; one command opens an account for each of them
ALL_ENTRANTS_MAX: Final = 5_000  # in all contests together
INSTRUMENTS_MAX: Final = 50  # instruments and products that a contest names
ROUNDS_MAX: Final = 20
DAYS_KEPT: Final = 250  # daily scores per entrant
PARTNERS_KEPT: Final = 32  # per entrant: the other entrants with whom they traded the most
NAMED_MAX: Final = 5  # instruments named in a rejection
TAPE_KEPT: Final = 16  # latest trades per contest and instrument
ERASED: Final = "—"  # replaces the name of a deleted user, and the reason for a disqualification
DRAWDOWN_MIN: Final = ONE // 100  # a smaller drawdown counts as this much in a score


class Status(IntEnum):
    PENDING = 0
    OPEN = 1
    PAUSED = 2
    FINISHED = 3


class Scoring(IntEnum):
    RETURN = 0
    RETURN_OVER_DRAWDOWN = 1


class Score(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A contest entrant's equity, maximum drawdown and trading volume at one moment, counted from the start of the
    round.
    """

    trading_day: int
    equity_units: int
    drawdown: int  # the largest fall from a peak of the equity, as a fraction of that peak
    trades: int
    lots: int


class Standing(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One row of a contest's leaderboard: an entrant's identity and score."""

    user_id: str
    account_id: str
    name: str
    student_number: str
    score: Score
    group: str = ""  # this field and the next two are from level 8
    disqualified: str = ""  # the reason
    adjusted_units: int = 0


_encoder: Final = msgspec.msgpack.Encoder()
_score_decoder: Final = msgspec.msgpack.Decoder(Score)
_standing_decoder: Final = msgspec.msgpack.Decoder(Standing)


def _encode_standing(standing: Standing) -> bytes:
    fields = msgspec.structs.astuple(standing)
    return _encoder.encode(fields if any(fields[5:]) else fields[:5])  # as level 7 stores it


class Entrant:
    """A user's participation in one round of a contest. `contest` is None once the account has been removed from the
    contest.
    """

    __slots__ = (
        "account",
        "adjusted_units",
        "adjustments",
        "contest",
        "curve",
        "days",
        "disqualified",
        "drawdown",
        "flows",
        "group",
        "lots",
        "name",
        "partners",
        "peak_units",
        "student_number",
        "trades",
    )

    def __init__(self, contest: Contest | None, account: Account, name: str, student_number: str) -> None:
        self.contest = contest
        self.account = account
        self.name = name
        self.student_number = student_number
        self.peak_units = 0 if contest is None else contest.capital_units
        self.drawdown = 0
        self.trades = 0
        self.lots = 0
        self.partners: dict[str, int] = {}  # account id of another entrant -> lots traded with them
        self.days: list[bytes] = []  # an encoded Score for each settled day, oldest first
        # From level 8:
        self.group = ""  # class or team
        self.disqualified = ""  # the reason
        self.adjustments = self.adjusted_units = 0  # the number and sum of cash adjustments
        self.curve: EquityCurve | None = None
        # (another user's account id, instrument id) -> (lots traded, lots bought net, ticks received net)
        self.flows: dict[tuple[str, str], tuple[int, int, int]] = {}

    def check_opening(self, instrument: Instrument) -> None:
        """Raise Refused unless the contest lets this entrant open a position in the instrument now."""
        contest = self.contest
        if contest is None:
            raise Refused(rejects.CONTEST_NOT_OPEN, Message("contest_account_retired", account=self.account.account_id))
        if contest.status == Status.PENDING:
            raise Refused(rejects.CONTEST_NOT_OPEN, Message("contest_not_started", name=contest.name))
        if contest.status != Status.OPEN:
            paused = contest.status == Status.PAUSED
            raise Refused(
                rejects.CONTEST_NOT_OPEN, Message("contest_paused" if paused else "contest_over", name=contest.name)
            )
        if not contest.includes(instrument):
            allowed = first_names(contest.instruments, NAMED_MAX)
            raise Refused(
                rejects.NOT_IN_CONTEST,
                Message("contest_excludes_instrument", instrument_id=instrument.instrument_id, allowed=allowed),
            )
        if self.disqualified:
            raise Refused(rejects.CONTEST_NOT_OPEN, Message("entrant_disqualified", reason=self.disqualified))
        if instrument.has_source and not instrument.contested:
            raise Refused(
                rejects.CONTEST_NOT_OPEN, Message("contest_awaits_market", instrument_id=instrument.instrument_id)
            )
        if contest.has_market and not instrument.contested and instrument.instrument_id not in contest.instruments:
            raise Refused(
                rejects.NOT_IN_CONTEST, Message("contest_needs_market", instrument_id=instrument.instrument_id)
            )

    def count(self, partner: Entrant | None, lots: int) -> None:
        """Add a trade to the entrant's totals. Negative `lots` take a busted one back."""
        self.trades += 1 if lots > 0 else -1
        self.lots += lots
        if partner is not None and partner.contest is self.contest:
            partners, account_id = self.partners, partner.account.account_id
            total = partners.pop(account_id, 0) + lots
            if total > 0:
                if len(partners) >= PARTNERS_KEPT:
                    del partners[min(partners, key=partners.__getitem__)]
                partners[account_id] = total

    def equity(self) -> int:
        """Return the equity of a contest entrant's account, in money units.

        While recorded or simulated market data is being played on an instrument, positions are valued at that data's
        last price, which entrants cannot manipulate.
        """
        equity = self.account.balance() - self.account.order_fees()
        for position in self.account.positions.values():
            instrument, played = position.instrument, position.instrument.played
            price = instrument.mark_ticks
            if played is not None and (played.bids.queues or played.asks.queues) and not instrument.rules.fair_contests:
                price = played.price_ticks
            lots = position.long.volume - position.short.volume
            equity += (price - instrument.last_ticks) * lots * instrument.tick_value
        return equity

    def settlement_gap(self) -> int:
        """Return what to add to `equity` to value every position at a traded price instead of a settlement price.
        Drawdowns use this basis from level 8 on, so that a settlement alone changes none.
        """
        gap = 0
        for position in self.account.positions.values():
            instrument = position.instrument
            if instrument.rules.fair_contests and not instrument.contested:
                lots = position.long.volume - position.short.volume
                gap += (instrument.traded_ticks - instrument.last_ticks) * lots * instrument.tick_value
        return gap

    def begin_curve(self) -> EquityCurve:
        if self.curve is None:
            self.curve = EquityCurve(self.peak_units, self.drawdown, 0)
        return self.curve

    def record_sample(self, index: int) -> None:
        """Sample the equity, and keep the sample for corrections."""
        assert self.contest is not None
        holdings = []
        for name, position in self.account.positions.items():
            instrument, lots = position.instrument, position.long.volume - position.short.volume
            price = instrument.mark_ticks if instrument.contested else instrument.traded_ticks
            tape = self.contest.tapes.get(name)
            holdings.append(
                Holding(name, lots, price, tape[-1][0] if tape else instrument.venue.trade_count, bool(tape))
            )
        equity = saturate(self.equity() + self.settlement_gap())
        self.begin_curve().add(Sample(index, equity, encode_holdings(holdings)))
        self.sample(equity)

    def record_extreme(self, index: int) -> None:
        """Sample the equity if it is at a new peak, or deepens the drawdown."""
        equity = saturate(self.equity() + self.settlement_gap())
        if equity > self.peak_units or fall_from(self.peak_units, equity) > self.drawdown:
            self.record_sample(index)

    def drawdown_at(self, equity_units: int) -> int:
        """Return the entrant's maximum drawdown so far, assuming that the equity is now `equity_units`."""
        return max(self.drawdown, fall_from(self.peak_units, equity_units))

    def sample(self, equity_units: int) -> None:
        """Update the entrant's peak equity and maximum drawdown with the current equity."""
        self.drawdown = self.drawdown_at(equity_units)
        self.peak_units = max(self.peak_units, equity_units)

    def score(self, trading_day: int, equity_units: int) -> Score:
        """Return the score at this equity. From level 8 on, only samples count for the drawdown, so it never falls."""
        drawdown = self.drawdown_at(equity_units + self.settlement_gap()) if self.curve is None else self.drawdown
        return Score(trading_day, saturate(equity_units), drawdown, self.trades, self.lots)

    def standing(self, score: Score) -> Standing:
        account = self.account
        return Standing(
            account.user.user_id, account.account_id, self.name, self.student_number, score, self.group,
            self.disqualified, self.adjusted_units,
        )  # fmt: skip

    def record_day(self, trading_day: int, equity_units: int, sampled_units: int | None = None) -> None:
        """Store an entrant's score at the end of a settled day. The drawdown counts `sampled_units`, if given."""
        self.sample(equity_units if sampled_units is None else sampled_units)
        score = Score(trading_day, saturate(equity_units), self.drawdown, self.trades, self.lots)
        self.days.append(_encoder.encode(score))
        del self.days[:-DAYS_KEPT]

    def correct_day(self, trading_day: int, change_units: int) -> None:
        """Adjust the entrant's recorded equity for the last settled day, after a settlement price was corrected."""
        last = self.day_score(trading_day)
        if last is not None:
            corrected = msgspec.structs.replace(last, equity_units=saturate(last.equity_units + change_units))
            self.days[-1] = _encoder.encode(corrected)

    def day_scores(self) -> list[Score]:
        return [_score_decoder.decode(encoded) for encoded in self.days]

    def day_score(self, trading_day: int) -> Score | None:
        """Return a contest entrant's score at the end of a settled trading day, or None if none is stored for that
        day.
        """
        score = self._last_score(trading_day)
        return score if score is not None and score.trading_day == trading_day else None

    def equity_before(self, trading_day: int) -> int | None:
        """Return a contest entrant's equity at the start of a trading day, or None if it is no longer stored."""
        score = self._last_score(trading_day - 1)
        if score is not None:
            return score.equity_units
        return self.contest.capital_units if self.contest is not None and len(self.days) < DAYS_KEPT else None

    def _last_score(self, trading_day: int) -> Score | None:
        index = bisect_right(self.days, trading_day, key=lambda encoded: _score_decoder.decode(encoded).trading_day)
        return _score_decoder.decode(self.days[index - 1]) if index else None


class Contest:
    """A trading contest, or a class of students who trade. In each round, every entrant gets a new account with the
    same starting capital.
    """

    __slots__ = (
        "capital_units",
        "contest_id",
        "end_ns",
        "entrants",
        "finished_day",
        "finished_ns",
        "halts_market",
        "has_market",
        "instruments",
        "name",
        "provisional",
        "results",
        "round",
        "scoring",
        "shares_book",
        "start_ns",
        "status",
        "tapes",
        "unopened",
    )

    def __init__(self, contest_id: int, name: str, capital_units: int, scoring: int) -> None:
        self.contest_id = contest_id
        self.name = name
        self.capital_units = capital_units
        self.scoring = scoring  # Scoring
        self.instruments: list[str] = []  # instrument ids and products (SHFE.cu); empty: all
        self.start_ns = 0  # 0: the organiser opens it
        self.end_ns = 0  # 0: the organiser finishes it
        self.status = int(Status.PENDING)
        self.round = 1
        self.entrants: dict[str, Entrant] = {}  # by user id
        self.finished_ns: list[int] = []  # when each finished round ended
        self.results: list[list[bytes]] = []  # the encoded Standings of each finished round
        # From level 8:
        self.has_market = False  # a recorded or simulated market is played in one of its instruments
        self.provisional = False  # the current round has finished, and its result can still be corrected
        self.finished_day = 0  # the trading day of that result
        self.unopened: list[str] = []  # the instruments that it values at their previous settlement price
        self.tapes: dict[str, list[tuple[int, int]]] = {}  # uncontested instrument -> (id, price) of its latest trades
        self.shares_book = False  # this round was running at the upgrade to level 9, and keeps the rules of level 8
        self.halts_market = False  # from level 13: it is paused, and keeps its instruments suspended

    @property
    def running(self) -> bool:
        return self.status == Status.OPEN or self.status == Status.PAUSED

    @property
    def correctable(self) -> bool:
        return self.running or self.provisional

    def includes(self, instrument: Instrument) -> bool:
        names = self.instruments
        return not names or instrument.instrument_id in names or product_of(instrument) in names

    def due_ns(self) -> int:
        """Return the time at which the contest is next scheduled to start or finish, or 0 if neither is scheduled."""
        if self.status == Status.PENDING:
            return self.start_ns or self.end_ns
        return self.end_ns if self.running else 0

    def live(self, trading_day: int) -> list[Standing]:
        """Return every entrant's score at the current prices, in the order in which they joined the contest."""
        return [one.standing(one.score(trading_day, one.equity())) for one in self.entrants.values()]

    def freeze(self, trading_day: int, time_ns: int) -> None:
        """Finish the contest's round and store its standings."""
        self.status, self.shares_book = int(Status.FINISHED), False
        self.finished_ns.append(time_ns)
        self.results.append([_encode_standing(standing) for standing in self.live(trading_day)])

    def amend(self, entrant: Entrant, change_units: int) -> None:
        """Update an entrant's row of the provisional result after a correction that changed its equity."""
        rows, place = self.results[-1], list(self.entrants).index(entrant.account.user.user_id)
        old = _standing_decoder.decode(rows[place]).score
        equity = saturate(old.equity_units + change_units)
        score = Score(old.trading_day, equity, entrant.drawdown, entrant.trades, entrant.lots)
        rows[place] = _encode_standing(entrant.standing(score))

    def anonymise_deleted(self, users: dict[str, User], user_id: str = "") -> None:
        """Remove the names and student numbers of deleted users, and keep their scores. If only one user is newly
        deleted, `user_id` saves decoding the others' rows.
        """
        for entrant in self.entrants.values():
            if entrant.account.user.status == UserStatus.DELETED:
                entrant.name = ERASED
                entrant.student_number = ""
                entrant.disqualified = entrant.disqualified and ERASED
        wanted = user_id.encode()
        for rows in self.results:
            for place, row in enumerate(rows):
                if wanted not in row:
                    continue
                standing = _standing_decoder.decode(row)
                if users[standing.user_id].status == UserStatus.DELETED:
                    reason = standing.disqualified and ERASED
                    standing = msgspec.structs.replace(standing, name=ERASED, student_number="", disqualified=reason)
                    rows[place] = _encode_standing(standing)

    def result(self, round_number: int) -> list[Standing]:
        """Return every entrant's final score in a finished round, in the order in which they joined the contest."""
        return [_standing_decoder.decode(encoded) for encoded in self.results[round_number - 1]]

    def return_of(self, score: Score) -> int:
        return half_even((score.equity_units - self.capital_units) * ONE, self.capital_units)

    def points(self, score: Score) -> int:
        """Return the value that ranks an entrant: the return, or the return divided by the maximum drawdown, depending
        on the contest's scoring. A loss is never divided, because a deeper drawdown would then improve it.
        """
        earned = self.return_of(score)
        if self.scoring == Scoring.RETURN or earned <= 0:
            return earned
        return half_even(earned * ONE, max(score.drawdown, DRAWDOWN_MIN))


class Contests:
    """All contests, and the contest accounts that still have to be cleaned up or closed."""

    __slots__ = ("by_id", "cleanup", "count", "retired", "sample_ns")

    def __init__(self) -> None:
        self.count = 0  # ids assigned
        self.by_id: dict[int, Contest] = {}
        self.sample_ns = 0  # when the entrants' equity is next sampled for drawdowns
        self.retired: dict[str, Account] = {}  # accounts of past rounds that are not closed yet
        self.cleanup: dict[str, Account] = {}  # accounts that `contest_progress.clean_up` must visit


def product_of(instrument: Instrument) -> str:
    """Return an instrument's product name, such as SHFE.cu. A contest that lists this name allows every contract month
    of the product.
    """
    return f"{instrument.exchange}.{instrument.terms.product}"


def public_id(contest_id: int) -> str:
    return f"K{contest_id}"


def check_not_in_contest(account: Account) -> None:
    """Raise Refused if the account belongs to a contest. Such an account allows no deposits, withdrawals or change of
    owner.
    """
    if account.entrant is not None:
        raise Refused(rejects.CONTEST_ACCOUNT, Message("contest_account_fixed", account_id=account.account_id))
