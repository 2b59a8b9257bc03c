"""An index of the instruments, so that years of expired contracts do not slow a lookup."""

from __future__ import annotations

from typing import Final

from node.exchange.contracts.instruments import Instrument
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus


class InstrumentIndex:
    """An index of instruments by id, code and product in any letter case, so that a lookup does not scan them all.

    It is rebuilt when an instrument is added and when a trading day opens. An instrument that was moved to another
    product may therefore stay under the old product until the next trading day.
    """

    def __init__(self) -> None:
        # The terms of the newest instrument, used to detect changes. A reference to the instrument itself would keep a
        # replaced exchange state in memory.
        self._newest: object = None
        self._day = 0
        self.names: dict[str, list[str]] = {}
        self.products: dict[str, list[str]] = {}
        self.current: list[str] = []  # those that have not expired, and the first of each product

    def of(self, machine: Machine) -> InstrumentIndex:
        terms = next((one.terms for one in reversed(machine.instruments.values())), None)
        if terms is not self._newest or machine.trading_day != self._day:
            self._newest, self._day, self.names, self.products = terms, machine.trading_day, {}, {}
            self.current = []
            for name, one in machine.instruments.items():
                if one.status != InstrumentStatus.EXPIRED or one.product_key.casefold() not in self.products:
                    self.current.append(name)
                for spelling in dict.fromkeys((name.casefold(), one.code.casefold())):
                    self.names.setdefault(spelling, []).append(name)
                for spelling in product_codes(one):
                    self.products.setdefault(spelling, []).append(name)
        return self


INDEX: Final = InstrumentIndex()


def product_codes(one: Instrument) -> tuple[str, ...]:
    return (one.product_key.casefold(), one.terms.product.casefold()) if one.terms.product else ()
