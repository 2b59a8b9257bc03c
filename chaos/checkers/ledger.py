"""Checks after every log entry that money is conserved and that reserved funds match the live orders (RULES.md, funds).

* Balances, fees and the market account's profit sum to net deposits, which the checker totals independently.
* Every position is the sum of its trades, less the busted ones, so longs equal shorts in every instrument.
* Reserved funds are the sum over live orders, and no order was accepted without funds.
* The final accounts and positions match the end of the replayed log, or on a busy market an entry since the read began.
"""

from __future__ import annotations

from typing import Any, Final

from chaos.checkers import reads
from chaos.checkers.base import Checker
from chaos.records.evidence import Begin, Step
from chaos.records.history import AnyRecord, Held, Seen
from node.exchange.events import Event, FillReversed, FundsMoved, OrderAccepted, PositionExpired, TradeExecuted
from node.exchange.invariants import reserved_margin, violation
from node.exchange.machine import Machine
from node.exchange.markets import market_account
from node.exchange.types import MARKET_ACCOUNT, FundsKind, Offset

ORDERS_PER_ENTRY: Final = 100  # an account's orders are summed at most this many per entry, on average
_NONE: Final = (0, 0)
_IN: Final = (FundsKind.DEPOSIT, FundsKind.BANK_IN)


class Ledger(Checker):
    name = "ledger"

    def __init__(self) -> None:
        super().__init__()
        self._external = 0  # net deposits in money units
        # (account, instrument) → long and short lots from trades
        self._lots: dict[tuple[str, str], tuple[int, int]] = {}
        self._held: list[tuple[int, Held]] = []  # accounts and positions at the end
        self._read_from = 0  # the highest index that a node had applied before they were read
        self._looked_at: dict[str, int] = {}  # account → last index at which its orders were summed
        self._end: Machine | None = None

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Held) and record.what in ("account", "positions"):
            self._held.append((line, record))
        elif isinstance(record, Seen) and not self._held:
            self._read_from = max(self._read_from, record.applied_index)

    def begin(self, begin: Begin) -> None:
        self._external = begin.machine.external_units
        for account_id, account in begin.machine.accounts.items():
            for instrument_id, position in account.positions.items():
                self._lots[account_id, instrument_id] = (position.long.volume, position.short.volume)

    def step(self, step: Step) -> None:
        if step.entry.index >= self._read_from:
            self._held = [(line, one) for line, one in self._held if not one.busy or _difference(one, step.machine)]
        if not step.commands:
            return
        machine = self._end = step.machine
        lines = [line for observation in step.told for line in observation.lines]
        index = step.entry.index
        touched: dict[str, None] = {}
        for events in step.results:
            for event in events:
                self._touch(event, touched)
        held = machine.fees_units + market_account.profit_units(machine.instruments)
        for account_id, account in machine.accounts.items():
            held += account.balance() + account.commission
            for instrument_id, position in account.positions.items():
                lots, traded = (
                    (position.long.volume, position.short.volume),
                    self._lots.get((account_id, instrument_id), _NONE),
                )
                if lots != traded:
                    what = f"{account_id} has {lots} (long, short) of {instrument_id}, but its trades sum to {traded}"
                    self.report(f"entry {index}: {what}", *lines)
                    self._lots[account_id, instrument_id] = lots  # report it only once
        if held != self._external:
            self.report(
                f"entry {index}: money is not conserved: balances and fees sum to {held} units, but net deposits are "
                f"{self._external}",
                *lines,
            )
            self._external = held  # report it only once
        for account_id in touched:
            # Check accounts with many orders less often, to keep the cost per entry constant.
            live = len(machine.accounts[account_id].live)
            if live <= ORDERS_PER_ENTRY * (index - self._looked_at.get(account_id, 0)):
                self._looked_at[account_id] = index
                self._check_reserved(account_id, step, lines)

    def _touch(self, event: Event, touched: dict[str, None]) -> None:
        if isinstance(event, FundsMoved):
            self._external += event.amount_units if event.kind in _IN else -event.amount_units
        if isinstance(event, PositionExpired):
            self._trade(event.account_id, event.instrument_id, event.direction, -event.volume)
        if isinstance(event, FillReversed):
            self._fill(event.account_id, event.instrument_id, event.direction, event.offset, -event.volume)
        if isinstance(event, TradeExecuted):
            for account_id, direction, offset in (
                (event.buy_account_id, 1, event.buy_offset),
                (event.sell_account_id, -1, event.sell_offset),
            ):
                if account_id != MARKET_ACCOUNT:
                    self._fill(account_id, event.instrument_id, direction, offset, event.volume)
                    touched[account_id] = None
        elif account_id := getattr(event, "account_id", ""):
            touched[account_id] = None

    def _fill(self, account_id: str, instrument_id: str, direction: int, offset: int, lots: int) -> None:
        if offset == Offset.OPEN:
            self._trade(account_id, instrument_id, direction, lots)
        else:
            self._trade(account_id, instrument_id, -direction, -lots)

    def _trade(self, account_id: str, instrument_id: str, side: int, lots: int) -> None:
        """Change the long (+1) or short (-1) position by `lots`."""
        long, short = self._lots.get((account_id, instrument_id), _NONE)
        self._lots[account_id, instrument_id] = (long + lots, short) if side > 0 else (long, short + lots)

    def _check_reserved(self, account_id: str, step: Step, lines: list[int]) -> None:
        account = step.machine.accounts[account_id]
        margin = reserved_margin(account)
        fee = sum(order.frozen_fee for order in account.live.values())
        if (account.frozen_margin, account.frozen_fee) != (margin, fee):
            self.report(
                f"entry {step.entry.index}: {account_id} has {account.frozen_margin} units of frozen margin and "
                f"{account.frozen_fee} of frozen fees, but its live orders need {margin} and {fee}",
                *lines,
            )
        if account.available() < 0:
            events = [event for events in step.results for event in events]
            opened = any(
                isinstance(event, OrderAccepted) and event.account_id == account_id and event.offset == Offset.OPEN
                for event in events
            )
            moved = any(isinstance(event, TradeExecuted) for event in events)  # trades move prices and available funds
            if opened and not moved:
                self.report(f"entry {step.entry.index}: {account_id} placed an order without sufficient funds", *lines)

    def finish(self) -> None:
        machine = self._end
        if machine is None:
            return  # there was no log
        if broken := violation(machine):
            self.report(f"at the end of the run, the exchange breaks an invariant: {broken}")
        for line, held in self._held:
            if wrong := _difference(held, machine):
                self.report(wrong, line)


def _difference(held: Held, machine: Machine) -> str:
    account = machine.accounts.get(held.account_id)
    if account is None:
        return f"the API shows account {held.account_id}, but the log never opened it"
    shown: Any = held.items
    wrong = reads.of_account(shown[0], account) if held.what == "account" else reads.of_positions(shown, account)
    return wrong and f"at the end of the run, the API shows {held.account_id} with {wrong}"
