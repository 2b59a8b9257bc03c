"""Searches for a valid order of the clients' requests without using the Raft log, as a cross-check of the
`linearizability` checker.

It uses the algorithm of Wing and Gong ("Testing and verifying concurrent objects", 1993) with Lowe's memoisation
("Testing for linearizability", 2017), as Porcupine does. It checks only shared accounts that never trade, whose whole
state is a balance. Linearizability is local, so each account is searched separately.

A request that failed without reaching the exchange had no effect. One with an unknown outcome may take effect at any
time after it began, or never.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from chaos.checkers.api_values import units
from chaos.checkers.base import Checker
from chaos.checkers.privacy import UNAUTHORIZED_ACTIONS
from chaos.records.history import AnyRecord, Done, Invoke

OPERATIONS_MAX: Final = 4_000  # per account (20 clients with 200 each); later operations are not checked
CONFIGURATIONS_MAX: Final = 500_000  # tried before the search gives up
UNKNOWN_MAX: Final = 14  # operations with an unknown outcome
NEVER: Final = float("inf")
_MONEY: Final = frozenset(("deposit", "withdraw"))
_INSUFFICIENT_FUNDS: Final = 2004  # error code


@dataclass(frozen=True, slots=True)
class Operation:
    """One deposit, withdrawal or balance read on a shared account that never trades.

    `amount` is in money units: negative for a withdrawal, 0 for a read. `balance` is the reported balance, if any.
    `refused` means insufficient funds. `done_s` is NEVER if the outcome is unknown.
    """

    invoked_s: float
    done_s: float
    amount: int = 0
    balance: int | None = None
    refused: bool = False
    lines: tuple[int, ...] = ()

    def apply(self, balance: int) -> int | None:
        """Return the account's balance after this operation, or None if its recorded response contradicts the starting
        `balance`.
        """
        after = balance + self.amount
        if self.refused:
            return balance if after < 0 else None
        return after if after >= 0 and self.balance in (None, after) else None


def unexplained(operations: list[Operation], balance: int = 0) -> tuple[int, ...] | None:
    """Search for an order of an account's operations that explains all of their responses.

    Return None if there is one, which means that they are linearizable. Otherwise return the history line numbers of
    the operations at which the search got stuck. Raises SearchTooLong.
    """
    operations = sorted(operations, key=lambda one: one.invoked_s)
    sure = [one for one in operations if one.done_s != NEVER]
    doubtful = _UnknownOutcomes([one for one in operations if one.done_s == NEVER])
    # A configuration: length of the applied prefix, bitmask of later applied operations, bitmask of applied
    # unknown-outcome operations, and the balance.
    stack = [(0, 0, 0, balance)]
    seen = set(stack)
    furthest = (0, 0)
    while stack:
        first, ahead, also, balance = stack.pop()
        if first == len(sure):
            return None
        furthest = max(furthest, (first, ahead))
        ends = NEVER
        following: list[int] = []
        for index in range(len(sure) - first):
            one = sure[first + index]
            if one.invoked_s > ends:
                break  # an unapplied operation ended before this one began
            if not ahead >> index & 1:
                ends = min(ends, one.done_s)
                following.append(index)
        for index in reversed(following):  # try the earliest first
            for before, after in doubtful.ways(sure[first + index], balance, also, ends):
                configuration = (*_advanced(first, ahead | 1 << index), before, after)
                if configuration not in seen:
                    if len(seen) >= CONFIGURATIONS_MAX:
                        raise SearchTooLong(
                            f"the linearizability search gave up after trying {CONFIGURATIONS_MAX} "
                            f"configurations of {len(operations)} operations"
                        )
                    seen.add(configuration)
                    stack.append(configuration)
    first, ahead = furthest
    open_then = [one for index, one in enumerate(sure[first : first + 5]) if not ahead >> index & 1]
    return tuple(line for one in open_then for line in one.lines)


def _advanced(first: int, ahead: int) -> tuple[int, int]:
    """Normalize a state of the linearizability search, so that equal states compare equal.

    A state is a count (`first`) of leading operations that are all applied, and a bitmask (`ahead`) of the later ones
    that are applied too. Applied operations at the start of the bitmask are moved into the count.
    """
    while ahead & 1:
        first, ahead = first + 1, ahead >> 1
    return first, ahead


class _UnknownOutcomes:
    """The deposits and withdrawals whose clients never learned the outcome. They may take effect at any later time, so
    the linearizability search applies one only if it is needed to explain another response.
    """

    def __init__(self, operations: list[Operation]) -> None:
        self._begins = [one.invoked_s for one in operations]
        self._amounts = [one.amount for one in operations]
        self._sums: list[dict[int, list[int]]] = [{0: [0]}]  # for the first n operations: subset sum → bitmasks

    def ways(self, one: Operation, balance: int, also: int, now_s: float) -> Iterator[tuple[int, int]]:
        """Yield each set of operations with an unknown outcome that, if they took effect, would explain the response to
        the operation `one`.

        Each set is a bitmask, paired with the resulting account balance. `also` is the bitmask of the operations
        already assumed to have taken effect. Raises SearchTooLong.
        """
        after = one.apply(balance)
        if after is not None:
            yield also, after
            return
        sums = self._of_first(bisect_right(self._begins, now_s))
        wanted = sums if one.balance is None else (one.balance - one.amount - balance,)
        for total in wanted:
            after = one.apply(balance + total) if balance + total >= 0 else None
            if after is not None:
                yield from ((also | some, after) for some in sums.get(total, ()) if not also & some)

    def _of_first(self, count: int) -> dict[int, list[int]]:
        if count > UNKNOWN_MAX:
            raise SearchTooLong(
                f"the outcome of {count} operations is unknown, which is too many for the linearizability search"
            )
        while len(self._sums) <= count:
            index = len(self._sums) - 1
            sums = {total: list(found) for total, found in self._sums[index].items()}
            for total, found in self._sums[index].items():
                sums.setdefault(total + self._amounts[index], []).extend(some | 1 << index for some in found)
            self._sums.append(sums)
        return self._sums[count]


class SearchTooLong(Exception):
    """The linearizability search gave up without a result, because too many requests overlap in time."""


class Search(Checker):
    name = "search"

    def __init__(self) -> None:
        super().__init__()
        self._open: dict[int, tuple[int, Invoke]] = {}
        self._shared_accounts: dict[str, list[Operation]] = {}
        self._traded: set[str] = set()  # accounts excluded because they trade
        self.inconclusive = ""  # why an account was not checked
        self.full_at_s: float | None = None  # when an account reached `OPERATIONS_MAX`
        self._searched = False

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Invoke):
            account_id = record.arguments.get("account_id", "")
            if record.action in _MONEY or record.action == "read_account":
                if account_id not in self._traded and record.level != "stale":
                    self._open[record.op] = (line, record)
            elif record.action not in UNAUTHORIZED_ACTIONS:
                self._traded.add(account_id)
                self._shared_accounts.pop(account_id, None)
        elif isinstance(record, Done) and record.op in self._open:
            asked, invoke = self._open.pop(record.op)
            account_id = invoke.arguments["account_id"]
            if account_id not in self._traded:
                self._add(self._shared_accounts.setdefault(account_id, []), invoke, record, (asked, line))

    def _add(self, operations: list[Operation], invoke: Invoke, done: Done, lines: tuple[int, int]) -> None:
        late = len(operations) >= OPERATIONS_MAX
        if late and self.full_at_s is None:
            self.full_at_s = done.at_s
        if late and lines[0] > operations[OPERATIONS_MAX - 1].lines[1]:
            return
        amount = units(invoke.arguments.get("amount", 0)) * (-1 if invoke.action == "withdraw" else 1)
        refused = done.code == _INSUFFICIENT_FUNDS
        if done.outcome == "fail" and not refused:
            return  # it had no effect
        if late or done.outcome == "unknown":  # its effect may have been observed, so keep it without an end time
            if amount and not refused:
                operations.append(Operation(invoke.at_s, NEVER, amount, lines=lines))
            return
        result = done.result if isinstance(done.result, dict) else {}  # a repeated response has no balance
        balance = units(result["balance"]) if "balance" in result else None
        operations.append(Operation(invoke.at_s, done.at_s, amount, balance, refused, lines))

    def finish(self) -> None:
        for account_id, operations in self._shared_accounts.items():
            try:
                lines = unexplained(operations)
            except SearchTooLong as error:
                self.inconclusive = f"{account_id}: {error}"
                continue
            self._searched |= any(one.amount for one in operations)
            if lines is not None:
                self.report(
                    f"the requests to {account_id} are not linearizable: no ordering of them explains their responses",
                    *lines,
                )

    def ran(self, evidence: set[str]) -> bool:
        return self._searched
