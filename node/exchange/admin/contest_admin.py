"""Commands for the organiser of a trading contest: create, change, open, pause, finish, reset and delete it, and manage
its entrants.

Every command is safe to retry. Those without an idempotency key succeed without a change if they have already run.
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.admin import contest_progress, contest_results, contest_suspensions
from node.exchange.admin.contest_progress import changed
from node.exchange.admin.contests import (
    ALL_ENTRANTS_MAX,
    CONTESTS_MAX,
    ENTRANTS_MAX,
    INSTRUMENTS_MAX,
    ROUNDS_MAX,
    Contest,
    Entrant,
    Scoring,
    Status,
    product_of,
    public_id,
)
from node.exchange.codec import request_bytes
from node.exchange.commands import (
    AddEntrant,
    AddGroupedEntrant,
    Command,
    CreateContest,
    DeleteContest,
    DisqualifyEntrant,
    FinalizeContest,
    ModifyContest,
    RemoveEntrant,
    ResetContest,
    SetContestStatus,
)
from node.exchange.events import ContestDeleted, EntrantAdded, EntrantRemoved, Event
from node.exchange.funds import account_rules, accounts, debts, limit_changes
from node.exchange.identity.logins import check_known, existing_user
from node.exchange.identity.users import User
from node.exchange.limits import quotas
from node.exchange.limits.idempotency import IdempotentRequest
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.texts import check_note, is_label
from node.exchange.types import ORDER_MATCHES_MAX, TEXT_MAX, TRANSFER_UNITS_MAX, FundsKind, UserStatus

NAME_MAX: Final = TEXT_MAX - 4  # leaves room for the round in an account's name
REMOVED: Final = "removed by the organiser"
LEVEL_8_COMMANDS: Final = (AddGroupedEntrant, DisqualifyEntrant, FinalizeContest)


def check_level(command: Command, state: State) -> None:
    """Raise Refused if the cluster's rules level (the version of its trading rules) is too old for contests. The API
    also checks this before it logs a command, because older releases cannot decode it.
    """
    rules = state.rules
    check_known(state, command, rules.fair_contests if isinstance(command, LEVEL_8_COMMANDS) else rules.has_contests)


AboutRound = SetContestStatus | ResetContest | DisqualifyEntrant | FinalizeContest


def _find(state: State, command: AboutRound | ModifyContest | AddEntrant | RemoveEntrant | DeleteContest) -> Contest:
    check_level(command, state)
    contest = state.contests.by_id.get(command.contest_id)
    if contest is None:
        raise Refused(rejects.CONTEST_NOT_FOUND, Message("contest_not_found", contest_id=public_id(command.contest_id)))
    return contest


def _check_unfinished(contest: Contest) -> None:
    if contest.status == Status.FINISHED:
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_frozen", name=contest.name))


def _check_round(contest: Contest, round_number: int) -> None:
    if round_number != contest.round:
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_other_round", round=round_number, now=contest.round))


# Terms


def create(state: State, command: CreateContest, raw: bytes, events: list[Event]) -> None:
    check_level(command, state)
    requests, contests, words = state.user(command.by).requests, state.contests, state.rules.words
    with IdempotentRequest(
        state, requests, command.request_id, request_bytes(command, raw), events, "", rejects.BAD_CONTEST
    ) as request:
        if request.repeated:
            return
        instruments = _checked_terms(state, command, None)
        if not 1 <= command.capital_units <= TRANSFER_UNITS_MAX:
            capital, most = words.money(command.capital_units), words.money(TRANSFER_UNITS_MAX)
            raise Refused(rejects.BAD_CONTEST, Message("contest_capital_range", capital=capital, most=most))
        if not 0 <= command.scoring < len(Scoring):
            raise Refused(rejects.BAD_CONTEST, words.outside("scoring", command.scoring, 0, len(Scoring) - 1))
        if len(contests.by_id) >= CONTESTS_MAX:
            raise Refused(rejects.BAD_CONTEST, Message("contests_full", most=CONTESTS_MAX))
        contests.count += 1
        contest = Contest(contests.count, command.name, command.capital_units, command.scoring)
        contest.instruments, contest.start_ns, contest.end_ns = instruments, command.start_ns, command.end_ns
        contests.by_id[contest.contest_id] = contest
        request.ref = str(contest.contest_id)
        events.append(changed(contest))


def modify(state: State, command: ModifyContest, raw: bytes, events: list[Event]) -> None:
    contest = _find(state, command)
    _check_unfinished(contest)
    instruments_before = contest.instruments
    contest.instruments = _checked_terms(state, command, contest)
    contest.name, contest.start_ns, contest.end_ns = command.name, command.start_ns, command.end_ns
    events.append(changed(contest))
    if contest.halts_market and contest.instruments != instruments_before:
        contest_suspensions.halt_market(state, contest, events)
    _cancel_forbidden(state, contest, events)


def _cancel_forbidden(state: State, contest: Contest, events: list[Event]) -> None:
    """Cancel the opening orders that a change forbids, in the same command, so that none can trade after it."""
    if state.rules.fair_contests and contest.running:
        contest_progress.queue_forbidden(state, contest)
        contest_progress.clean_up(state, events, ORDER_MATCHES_MAX)


def _checked_terms(state: State, command: CreateContest | ModifyContest, contest: Contest | None) -> list[str]:
    """Validate a contest's name and times, and return the full names of its instruments. Raises Refused."""
    name, start_ns, end_ns = command.name, command.start_ns, command.end_ns
    if not is_label(name, NAME_MAX):
        raise Refused(rejects.BAD_CONTEST, Message("contest_name_invalid", most=NAME_MAX))
    if any(other.name == name and other is not contest for other in state.contests.by_id.values()):
        raise Refused(rejects.BAD_CONTEST, Message("contest_name_taken", name=name))
    if start_ns < 0:
        raise Refused(rejects.BAD_CONTEST, Message("contest_start_negative", start_ns=start_ns))
    if end_ns and end_ns <= max(start_ns, state.time_ns):
        earliest_ns = max(start_ns, state.time_ns)
        raise Refused(rejects.BAD_CONTEST, Message("contest_end_early", end_ns=end_ns, earliest_ns=earliest_ns))
    if len(command.instruments) > INSTRUMENTS_MAX:
        words = state.rules.words
        raise Refused(rejects.BAD_CONTEST, words.outside("instruments", len(command.instruments), 0, INSTRUMENTS_MAX))
    products: dict[str, str] = {}  # by code and by full name
    for instrument in state.instruments.values():
        products[instrument.terms.product] = products[product_of(instrument)] = product_of(instrument)
    names = [products.get(text) or state.instrument(text).instrument_id for text in command.instruments]
    return list(dict.fromkeys(names))


# Rounds


def set_status(state: State, command: SetContestStatus, raw: bytes, events: list[Event]) -> None:
    contest, status = _find(state, command), command.status
    if not Status.OPEN <= status <= Status.FINISHED:
        raise Refused(rejects.BAD_CONTEST, state.rules.words.outside("status", status, 1, int(Status.FINISHED)))
    _check_round(contest, command.round)
    if status != contest.status:
        _check_unfinished(contest)
        if contest.status == Status.PENDING and status != Status.OPEN:
            raise Refused(rejects.CONTEST_CONFLICT, Message("contest_not_started", name=contest.name))
        if contest.status == Status.PAUSED and status == Status.OPEN:
            contest_suspensions.check_resume(state, contest)
        if status == Status.FINISHED:
            contest_progress.finish(state, contest)
        contest.status = status
    events.append(changed(contest))
    contest_progress.clean_up(state, events)
    if status == Status.PAUSED and command.halt_market:
        contest_suspensions.halt_market(state, contest, events)
    elif status != Status.PAUSED or contest.halts_market:
        contest_suspensions.resume_market(state, contest, events)
    _cancel_forbidden(state, contest, events)


def finalize(state: State, command: FinalizeContest, raw: bytes, events: list[Event]) -> None:
    contest = _find(state, command)
    _check_round(contest, command.round)
    if contest.status != Status.FINISHED:
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_unfinished", name=contest.name))
    contest_results.finalize(contest)
    events.append(changed(contest))


def reset(state: State, command: ResetContest, raw: bytes, events: list[Event]) -> None:
    """End a contest's round if it is still running, and give every entrant a new account for the next round."""
    contest = _find(state, command)
    if command.round == contest.round - 1 > 0:  # a retry
        events.append(changed(contest))
        return
    _check_round(contest, command.round)
    if contest.status == Status.PENDING:
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_not_started", name=contest.name))
    if contest.round >= ROUNDS_MAX:
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_rounds_full", most=ROUNDS_MAX))
    _check_room(state, len(contest.entrants))
    if contest.running:
        contest_progress.finish(state, contest)
    contest_results.finalize(contest)
    contest.tapes.clear()
    contest.round += 1
    contest.status = int(Status.PENDING)
    contest.start_ns = contest.end_ns = 0
    events.append(changed(contest))
    for entrant in list(contest.entrants.values()):
        contest_progress.retire(state, entrant)
        if entrant.account.user.status == UserStatus.DELETED:
            del contest.entrants[entrant.account.user.user_id]
            continue
        new = _enter(state, contest, entrant.account.user, entrant.name, entrant.student_number, events)
        new.group = entrant.group
        if entrant.account.rules is not None:
            account_rules.assign(new.account, account_rules.values_of(entrant.account))
            limit_changes.follow(state, new.account, events)
    contest_progress.clean_up(state, events)
    contest_suspensions.resume_market(state, contest, events)


def delete(state: State, command: DeleteContest, raw: bytes, events: list[Event]) -> None:
    contest = _find(state, command)
    if contest.running:
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_running", name=contest.name))
    for entrant in contest.entrants.values():
        contest_progress.retire(state, entrant)
    del state.contests.by_id[contest.contest_id]
    events.append(ContestDeleted(contest.contest_id))
    contest_progress.clean_up(state, events)


# Entrants


def check_entrant(
    state: State, contest: Contest, user_id: str, name: str, student_number: str, places: int = 1
) -> None:
    """Raise Refused unless the contest can accept a new entrant with these details. `user_id` is empty for a user who
    does not exist yet. `places` counts this entrant and those who are added with them.
    """
    _check_unfinished(contest)
    if not is_label(name):
        raise Refused(rejects.BAD_CONTEST, Message("entrant_name_invalid", most=TEXT_MAX))
    check_note("student_number", student_number, rejects.BAD_CONTEST, TEXT_MAX)
    for other_id, other in contest.entrants.items() if student_number else ():
        if other.student_number == student_number and other_id != user_id:
            raise Refused(
                rejects.CONTEST_CONFLICT, Message("entrant_number_taken", number=student_number, name=other.name)
            )
    if user_id in contest.entrants:
        return
    if len(contest.entrants) + places > ENTRANTS_MAX:
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_full", most=ENTRANTS_MAX))
    if sum(len(one.entrants) for one in state.contests.by_id.values()) + places > ALL_ENTRANTS_MAX:
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_entrants_full", most=ALL_ENTRANTS_MAX))
    _check_room(state, places)


def add_entrant(state: State, command: AddEntrant, raw: bytes, events: list[Event]) -> None:
    """Add a user to a contest, with a new, funded account. If the user is already an entrant, only update the name and
    student number.
    """
    contest, user = _find(state, command), existing_user(state, command.user_id)
    check_entrant(state, contest, user.user_id, command.name, command.student_number)
    if isinstance(command, AddGroupedEntrant):
        check_note("group", command.group, rejects.BAD_CONTEST, TEXT_MAX)
    effects: list[Event] = []
    entrant = contest.entrants.get(user.user_id)
    if entrant is None:
        entrant = _enter(state, contest, user, command.name, command.student_number, effects)
    entrant.name, entrant.student_number = command.name, command.student_number
    if isinstance(command, AddGroupedEntrant):
        entrant.group = command.group
    events.append(EntrantAdded(contest.contest_id, user.user_id, entrant.account.account_id))
    events += effects


def remove_entrant(state: State, command: RemoveEntrant, raw: bytes, events: list[Event]) -> None:
    """Remove an entrant from a contest. A provisional result keeps its rows, so there the entrant is disqualified."""
    contest, user = _find(state, command), state.user(command.user_id)
    if contest.provisional:
        if (kept := contest.entrants.get(user.user_id)) is not None and not kept.disqualified:
            contest_results.disqualify(contest, user.user_id, REMOVED)
        events.append(EntrantRemoved(contest.contest_id, user.user_id))
        return
    _check_unfinished(contest)
    entrant = contest.entrants.pop(user.user_id, None)
    if entrant is not None:
        contest_progress.retire(state, entrant)
    events.append(EntrantRemoved(contest.contest_id, user.user_id))
    contest_progress.clean_up(state, events)


def disqualify(state: State, command: DisqualifyEntrant, raw: bytes, events: list[Event]) -> None:
    contest = _find(state, command)
    _check_round(contest, command.round)
    contest_results.disqualify(contest, command.user_id, command.reason)
    events.append(changed(contest))
    _cancel_forbidden(state, contest, events)


def _check_room(state: State, count: int) -> None:
    whole = quotas.ACCOUNTS.whole
    if state.former.held(state.accounts) + count > whole:
        raise Refused(rejects.TOO_MANY_ACCOUNTS, Message("exchange_accounts_full", most=whole))


def _enter(state: State, contest: Contest, user: User, name: str, student_number: str, events: list[Event]) -> Entrant:
    """Open an entrant's account for the contest's current round, and deposit the starting capital."""
    account_name = contest.name if contest.round == 1 else f"{contest.name} #{contest.round}"
    account = accounts.create(state, user, account_name, 0, events)
    entrant = account.entrant = contest.entrants[user.user_id] = Entrant(contest, account, name, student_number)
    account.pay_in(contest.capital_units)
    state.external_units += contest.capital_units
    debts.record_transfer(state, account, FundsKind.DEPOSIT, contest.capital_units, Message("remark_capital"), events)
    return entrant


HANDLERS: Final[Handlers] = {
    CreateContest: create,
    ModifyContest: modify,
    SetContestStatus: set_status,
    ResetContest: reset,
    DeleteContest: delete,
    AddEntrant: add_entrant,
    AddGroupedEntrant: add_entrant,
    RemoveEntrant: remove_entrant,
    DisqualifyEntrant: disqualify,
    FinalizeContest: finalize,
}
