"""Rate-limits large requests by the CPU time that they take on the node's single thread.

Cost is counted in rows, before the work where possible. One row is the time to render one order, about 5 µs.

An ordinary request counts only against the request rate limit (`api.access.limits.rate.Rates`). A large one is also
charged for all its rows, but only while the node is busy (`api.access.limits.loop_load`). Rows have their own token
bucket, so exhausting it blocks only the user's large requests.
"""

from __future__ import annotations

from contextvars import ContextVar, Token
from typing import Final

from api.access.identity.permissions import Permission
from api.access.limits.rate import Buckets, Rates
from node.exchange.execution.trading import ordered_instruments
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine

EXEMPT_PERMISSION: Final = Permission.VIEW_AUDIT_LOGS  # held by administrators and risk managers
ORDINARY_ROWS: Final = 250  # free rows per REST request: the largest page, plus finding it
ORDINARY_SOCKET_ROWS: Final = 100  # free rows per socket request, whose rate limit is ten times higher
SCANS_PER_ROW: Final = 50  # items that are only filtered or skipped
ORDERS_PER_CANCEL: Final = 10  # live orders scanned that count as one cancel; every node does the scan

# The cost of each kind of object, in rows.
ACCOUNT: Final = 2
CONDITIONAL: Final = 3
INSTRUMENT: Final = 3
POSITION: Final = 3
OF_HISTORY: Final = 2
SUBSCRIPTION: Final = 2
TICK: Final = 6
QUOTE: Final = 10

_meter: Final[ContextVar[Meter | None]] = ContextVar("meter", default=None)


class Meter:
    """Counts the result rows that one request reads, to rate-limit large requests.

    Inside its `with` block, `count` charges them to `payer`, which is a user or an IP address.
    """

    __slots__ = ("_counted", "_ordinary", "_paid", "_refuses", "_rows", "_token", "payer")

    def __init__(self, rows: Buckets, payer: str, ordinary: int, *, refuses: bool = True) -> None:
        """Create a counter that rate-limits the result rows of one request.

        A request with more than `ordinary` rows is charged to `payer` (a user or an IP address) in the token buckets
        `rows`. With `refuses=False`, for clients that cannot retry, a request over the limit is not rejected; the
        caller must delay it by awaiting `Buckets.cleared`.
        """
        self.payer = payer
        self._rows = rows
        self._ordinary = ordinary
        self._refuses = refuses
        self._counted = self._paid = 0
        self._token: Token[Meter | None]

    def __enter__(self) -> None:
        self._token = _meter.set(self)

    def __exit__(self, *_: object) -> None:
        _meter.reset(self._token)

    def count(self, rows: int) -> None:
        """Count result rows toward this request's rate limit cost.

        Raises ApiError (429) if the request becomes large while the user is already over the row limit. A request that
        has passed that check is not rejected later.
        """
        self._counted += rows
        if self._counted <= self._ordinary:
            return
        if self._refuses and not self._paid:
            self._rows.take(self.payer, 0)
        if self._rows.applies():
            self._rows.of(self.payer).owe(self._counted - self._paid)
        self._paid = self._counted


def count(rows: int) -> None:
    """Charge the current request's rate limit for rows that it is about to return. Raises ApiError with status 429."""
    meter = _meter.get()
    if meter is not None:
        meter.count(rows)


def count_scanned(things: int) -> None:
    """Charge the current request's rate limit for items that it is about to search through. Raises ApiError with status
    429.
    """
    count(things // SCANS_PER_ROW)


def payer() -> str:
    """Return the user or IP address that is charged for the rows that the current request reads, or "" if none is."""
    meter = _meter.get()
    return meter.payer if meter is not None else ""


def charge_cancel_scan(rates: Rates, machine: Machine, account: Account, name: str) -> None:
    """Charge the rate limit for a cancel-all in one instrument or product, which scans all live orders of the account.

    The scan counts as extra cancels and may exceed the limit. Raises ApiError (429) only if the limit was already
    exceeded before this request.
    """
    if name and ordered_instruments(machine, account, name):
        rates.cancels.take(account.user.user_id, 0).owe(len(account.live) // ORDERS_PER_CANCEL)
