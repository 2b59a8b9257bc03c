"""Counts how often a run used each feature, from its history and its log.

A run that lacks a feature that its scenario requires is invalid, like one whose fault did not take effect.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from chaos.checkers.base import Checker
from chaos.records.evidence import Step
from chaos.records.history import AnyRecord, Done, Invoke, Required, Restored, acknowledged
from node.exchange import events
from node.exchange.admin.contests import Status
from node.exchange.limits.sequenced_keys import DIGITS, MARK, WINDOW
from node.exchange.machine import Machine
from node.exchange.types import MARKET_ACCOUNT, OrderSource

_BY_EVENT: Final[dict[type[events.Event], str]] = {
    events.BracketTriggered: "bracket triggered",
    events.FillReversed: "fill busted",
    events.CashAdjusted: "cash adjusted",
    events.StatementCorrected: "statement corrected",
    events.PositionExpired: "position expired",
    events.LiquidationEnded: "liquidation ended",
}


class Features(Checker):
    name = "features"

    def __init__(self) -> None:
        super().__init__()
        self.counts: Counter[str] = Counter()
        self.required: dict[str, int] = {}
        self._open: dict[int, str] = {}  # order request → the kind of its client, such as "fix socket"
        self._entrants: set[str] = set()  # contest accounts

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Required):
            self.required.update(record.features)
        elif isinstance(record, Restored):
            self.counts["backup restored"] += 1
        elif isinstance(record, Invoke) and record.action in ("submit", "submit_many"):
            kind = record.client.partition("(")[2].rstrip(")")
            self._open[record.op] = f"{'order' if record.action == 'submit' else 'batch'} by {kind}"
        elif isinstance(record, Done) and record.op in self._open:
            self.counts[self._open.pop(record.op)] += acknowledged(record) > 0

    def step(self, step: Step) -> None:
        for result in step.results if self.required else ():
            for event in result:
                self.counts.update(self._features_of(event, step.machine))

    def missing(self) -> list[str]:
        return [
            f"too few of the required feature {name!r}: {self.counts[name]} of {least}"
            for name, least in self.required.items()
            if self.counts[name] < least
        ]

    def _features_of(self, event: events.Event, machine: Machine) -> Iterator[str]:
        if type(event) in _BY_EVENT:
            yield _BY_EVENT[type(event)]
        match event:
            case events.DaySettled(repeated=False) if machine.playback.recorded_time:
                yield "day settled on a recording's clock"
            case events.EntrantAdded():
                self._entrants.add(event.account_id)
            case events.ContestChanged(status=Status.FINISHED):
                yield "contest finished"
            case events.OrderAccepted(source=OrderSource.LIQUIDATION):
                yield "liquidation order"
            case events.OrderAccepted(client_order_id=key) if key.startswith(MARK) and int(key[-DIGITS:]) > 2 * WINDOW:
                yield "sequenced key beyond the window"
            case events.TradeExecuted():
                yield from self._features_of_trade(event, machine)
            case _:
                pass

    def _features_of_trade(self, trade: events.TradeExecuted, machine: Machine) -> Iterator[str]:
        accounts, instrument = {trade.buy_account_id, trade.sell_account_id}, machine.instruments[trade.instrument_id]
        if accounts == {MARKET_ACCOUNT}:
            return
        yield "trade with the market" if MARKET_ACCOUNT in accounts else "trade between users"
        if accounts & self._entrants:
            yield "trade in a contest"
        for name, direction, limit in (
            ("upper", 1, instrument.upper_limit_ticks),
            ("lower", -1, instrument.lower_limit_ticks),
        ):
            if trade.price_ticks == limit:
                queue = instrument.book.best(direction)
                locked = queue is not None and queue.price_ticks == limit
                yield f"trade at the {'locked ' if locked else ''}{name} limit"
