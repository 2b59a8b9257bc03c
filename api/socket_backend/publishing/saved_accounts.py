"""Compact copies of the accounts that a log entry changed, from which their private events are built on demand.

Every node keeps these copies for clients that resume. This module is compiled (`node.host.native`), which makes each
copy a single object, without an object for each number.
"""

from __future__ import annotations

from typing import Any, Final

from mypy_extensions import mypyc_attr

from api.socket_backend.values import AccountChange, PositionChange
from node.exchange.queries import AccountFigures, AccountValues, Lots, LotValues, PositionFigures, figures_at

_new_tuple: Final[Any] = tuple.__new__  # skips the interpreted constructor of a NamedTuple


@mypyc_attr(acyclic=True)  # the garbage collector need not scan it
class SavedPosition:
    """An account's position in one instrument. `contract` is a `Contract`."""

    def __init__(self, contract: Any, last_ticks: int, long: LotValues, short: LotValues) -> None:
        self.contract = contract
        self.last_ticks = last_ticks
        self.long = long
        self.short = short

    def figures(self) -> PositionFigures:
        long, short = _new_tuple(Lots, self.long), _new_tuple(Lots, self.short)
        return figures_at(self.contract.instrument_id, self.contract.tick_value, self.last_ticks, long, short)

    def change(self) -> PositionChange:
        return PositionChange(self.contract, self.last_ticks, _new_tuple(Lots, self.long), _new_tuple(Lots, self.short))


@mypyc_attr(acyclic=True)
class SavedAccount:
    """The funds of an account after log entry `log_index`. `positions` has the positions that the entry changed, or is
    None if it changed none.
    """

    def __init__(
        self,
        account_id: str,
        user_id: str,
        name: str,
        kind: int,
        created_ns: int,
        figures: AccountValues,
        positions: list[SavedPosition] | None,
        log_index: int,
    ) -> None:
        self.account_id = account_id
        self.user_id = user_id
        self.name = name
        self.kind = kind
        self.created_ns = created_ns
        self.figures = figures
        self.positions = positions
        self.log_index = log_index

    def change(self) -> AccountChange:
        """Build the private event."""
        positions = () if self.positions is None else [position.change() for position in self.positions]
        figures = _new_tuple(AccountFigures, self.figures)
        return AccountChange(
            self.account_id, self.user_id, self.name, self.kind, self.created_ns, figures, positions, self.log_index
        )


def saved_account(event: Any) -> SavedAccount:
    """Convert an `AccountChange` back to a saved account."""
    positions = [SavedPosition(one.contract, one.last_ticks, one.long, one.short) for one in event.positions]
    return SavedAccount(
        event.account_id, event.user_id, event.account_name, event.account_type, event.created_ns, event.figures,
        positions, event.log_index,
    )  # fmt: skip
