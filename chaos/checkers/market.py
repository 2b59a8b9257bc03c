"""Market data checker: public trades, K-lines and each account's final trade list match the log.

No public trade is skipped while a connection lasts. A closed bar includes all trades of its period, across leader
changes. Settlement closes all bars, so a period that spans it has one bar per trading day. A bust takes
its trade out of the bar.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from chaos.checkers import reads
from chaos.checkers.api_values import mismatches, money, price
from chaos.checkers.base import Checker
from chaos.checkers.connections import Connections
from chaos.records.evidence import Begin, Step
from chaos.records.history import AnyRecord, Held, Pushed
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import BarsCorrected, DaySettled, ExpiryClosed, TradeExecuted
from node.exchange.machine import Machine
from node.exchange.types import Direction
from node.views.tape import ACCOUNT_FILLS_MAX

PERIOD_NS: Final = 3 * 10**9  # the K-line period that clients subscribe to

_Fill = tuple[TradeExecuted | ExpiryClosed, int]  # with its time


@dataclass(slots=True)
class _Bar:
    trades: list[TradeExecuted] = field(default_factory=list)
    open_interest: int = 0

    def fields(self, instrument: Instrument, without: Container[int]) -> dict[str, Any]:
        """Return what the bar must show if the trades with the ids `without` are left out."""
        trades = [trade for trade in self.trades if trade.trade_id not in without]
        if not trades:
            return {"trades": 0}
        prices = [price(trade.price_ticks, instrument) for trade in trades]
        return {
            "open": prices[0], "high": max(prices), "low": min(prices), "close": prices[-1],
            "volume": sum(trade.volume for trade in trades),
            "turnover": sum(money(trade.price_ticks * instrument.tick_value * trade.volume) for trade in trades),
            "trades": len(trades), "open_interest": self.open_interest,
        }  # fmt: skip


class Market(Checker):
    name = "market"

    def __init__(self) -> None:
        super().__init__()
        self._connections = Connections()
        self._entries: dict[str, int] = {}  # instrument → number of entries with trades so far
        # (client, instrument) → last such entry pushed, and its line
        self._last_pushed: dict[tuple[str, str], tuple[int, int]] = {}
        self._days = 0  # settlements so far
        self._opened_ns = 0  # start of the trading day, if the rules align bars with it
        self._bars: dict[tuple[str, int], dict[int, _Bar]] = {}  # instrument and begin → day → the bar
        self._busted: dict[tuple[str, int], int] = {}  # instrument and trade id → the time of the bust
        self._closed: list[tuple[int, Mapping[str, Any]]] = []  # closed bars pushed to clients, with their lines
        self._fills: dict[str, list[_Fill]] = {}  # account whose trades were listed at the end → its trades
        self._held: list[tuple[int, Held]] = []  # the trades of accounts at the end
        self._began_ns = 0  # trades before this time are unknown
        self._end: Machine | None = None

    def record(self, line: int, record: AnyRecord) -> None:
        self._connections.record(line, record)
        if isinstance(record, Pushed):
            if record.message["type"] == "kline" and record.message["closed"]:
                self._closed.append((line, record.message))
        elif isinstance(record, Held) and record.what == "trades":
            self._held.append((line, record))
            self._fills[record.account_id] = []

    def begin(self, begin: Begin) -> None:
        self._began_ns = begin.machine.time_ns

    def step(self, step: Step) -> None:
        self._end = step.machine
        trades: dict[str, list[TradeExecuted]] = {}
        for events in step.results:
            for event in events:
                if isinstance(event, TradeExecuted):
                    trades.setdefault(event.instrument_id, []).append(event)
                    self._add(event, step.machine.instruments[event.instrument_id], step.time_ns)
                elif isinstance(event, BarsCorrected):
                    self._busted[event.instrument_id, event.trade_id] = step.time_ns
                elif isinstance(event, ExpiryClosed):
                    self._keep(event.account_id, event, step.time_ns)
                elif isinstance(event, DaySettled) and not event.repeated:
                    self._days += 1
                    self._opened_ns = step.time_ns if step.machine.rules.bars_follow_sessions else 0
        for instrument_id in trades:
            self._entries[instrument_id] = self._entries.get(instrument_id, 0) + 1
        for line, pushed in step.pushed:
            if pushed.message["type"] == "trades":
                self._check_trades(line, pushed, trades.get(pushed.message["instrument_id"], []), step)

    def _add(self, trade: TradeExecuted, instrument: Instrument, time_ns: int) -> None:
        begin = max(time_ns - time_ns % PERIOD_NS, self._opened_ns)
        bar = self._bars.setdefault((trade.instrument_id, begin), {}).setdefault(self._days, _Bar())
        bar.trades.append(trade)
        bar.open_interest = instrument.open_interest
        for account_id in {trade.buy_account_id, trade.sell_account_id}:
            self._keep(account_id, trade, time_ns)

    def _keep(self, account_id: str, trade: TradeExecuted | ExpiryClosed, time_ns: int) -> None:
        if account_id in self._fills:
            self._fills[account_id].append((trade, time_ns))

    def _check_trades(self, line: int, pushed: Pushed, executed: list[TradeExecuted], step: Step) -> None:
        message, client, index = pushed.message, pushed.client, step.entry.index
        instrument = step.machine.instruments[message["instrument_id"]]
        expected = [
            {
                "trade_id": f"T{trade.trade_id:010d}",
                "price": price(trade.price_ticks, instrument),
                "volume": trade.volume,
                "direction": Direction(trade.taker_direction).name,
                "trade_time_ns": step.time_ns,
            }
            for trade in executed
        ]
        if len(expected) != len(message["trades"]) or any(map(mismatches, message["trades"], expected, strict=False)):
            self.report(
                f"{client} received {len(message['trades'])} trades at log index {index} that differ from the log", line
            )
        key, number = (client, instrument.instrument_id), self._entries.get(instrument.instrument_id, 0)
        before, since = self._last_pushed.get(key, (number - 1, line))
        missing = number - before - 1
        if missing and self._connections.lasted(client, since, line):
            what = f"but missed {missing} earlier entries" if missing > 0 else "again"
            self.report(f"{client} received the trades of {key[1]} at log index {index}, {what}", since, line)
        self._last_pushed[key] = (number, line)

    def finish(self) -> None:
        if self._end is None:
            return  # there was no log
        for line, shown in self._closed:
            if shown["start_ns"] > self._began_ns:
                expected = self._expected(self._end.instruments[shown["instrument_id"]], shown["start_ns"])
                wrong = [mismatches(shown, bar) for bar in expected]
                if all(wrong):
                    what = f"the bar of {shown['instrument_id']} at {shown['start_ns']}"
                    self.report(f"{what} closed with {'; or '.join(wrong)}", line)
        for line, held in self._held:
            self._check_own(line, held, self._end)

    def _expected(self, instrument: Instrument, start_ns: int) -> list[dict[str, Any]]:
        """Return the bars that may have closed for a period, without the trades that were busted within it."""
        name, end_ns = instrument.instrument_id, start_ns - start_ns % PERIOD_NS + PERIOD_NS
        busted = {number for (where, number), time_ns in self._busted.items() if where == name and time_ns < end_ns}
        return [bar.fields(instrument, busted) for bar in self._bars.get((name, start_ns), {0: _Bar()}).values()]

    def _check_own(self, line: int, held: Held, machine: Machine) -> None:
        account_id = held.account_id
        due: dict[tuple[str, str, str], tuple[TradeExecuted | ExpiryClosed, int, int]] = {}
        fills = self._fills[account_id]
        if len(held.items) == ACCOUNT_FILLS_MAX and not machine.rules.tracks_every_eviction:
            fills = fills[-ACCOUNT_FILLS_MAX:]  # releases before 0.20.0 listed no more
        for trade, time_ns in fills:
            if isinstance(trade, ExpiryClosed):
                name, sides = f"E{trade.expiry_id:010d}", [(trade.direction, account_id)]
            else:
                name, sides = f"T{trade.trade_id:010d}", [(1, trade.buy_account_id), (-1, trade.sell_account_id)]
            for direction, owner in sides:
                if owner == account_id:
                    due[trade.instrument_id, name, Direction(direction).name] = trade, direction, time_ns
        for shown in held.items:
            if shown["trade_time_ns"] <= self._began_ns:
                continue
            one = due.pop((shown["instrument_id"], shown["trade_id"], shown["direction"]), None)
            if one is None:
                wrong = "did not happen, or is shown twice"
            elif isinstance(one[0], ExpiryClosed):
                wrong = reads.of_expiry(shown, one[0], machine.instruments[shown["instrument_id"]], one[2])
            else:
                wrong = reads.of_trade(shown, one[0], one[1], machine.instruments[shown["instrument_id"]], one[2])
            if wrong:
                self.report(f"trade {shown['trade_id']} of {account_id}: {wrong}", line)
        if due:
            self.report(f"{len(due)} trades of {account_id} are missing from its final trade list", line)
