"""The holidays that an exchange knows, from `cluster.toml` and from its calendars."""

from __future__ import annotations

from datetime import date, timedelta
from typing import Final

from node.exchange.machine import Machine
from node.prices.live.hours import trading_day
from node.terms.listings import date_of

NEAR: Final = timedelta(days=31)  # a source is told of the holidays within this time of today


class Holidays:
    """Merges the configured holidays with those of each exchange's calendars. Every tick needs them, so they are kept
    until a calendar changes.
    """

    def __init__(self, machine: Machine, configured: frozenset[date]) -> None:
        self._machine = machine
        self._configured = configured
        self._index = -1  # of the entry at which the calendars were last compared
        self._entered: list[tuple[str, list[int]]] = []  # each calendar's exchange and holidays at that time
        self._by_exchange: dict[str, frozenset[date]] = {}

    def of(self, exchange: str) -> frozenset[date]:
        """Return the holidays of an exchange, such as SHFE."""
        self._refresh()
        return self._by_exchange.get(exchange, self._configured)

    def around(self, now_ns: int) -> dict[str, list[date]]:
        """Return the holidays near a time, for each exchange that has contracts."""
        today = date_of(trading_day(now_ns))
        first, last = today - NEAR, today + NEAR
        return {name: sorted(day for day in self.of(name) if first <= day <= last) for name in self._machine.venues}

    def _refresh(self) -> None:
        if self._index == self._machine.index:
            return
        self._index = self._machine.index
        entered = [(calendar.exchange, list(calendar.holidays)) for calendar in self._machine.calendars.values()]
        if entered == self._entered:
            return
        self._entered = entered
        self._by_exchange = {}
        for exchange, days in entered:
            known = self._by_exchange.get(exchange, self._configured)
            self._by_exchange[exchange] = known.union(map(date_of, days))
