"""What a strategy should hold in one product. It knows no months, files or marks, and shares no code with a run.

Prices count from the product's first month, and are mirrored for a short strategy, so every position here is long.
"""

from dataclasses import dataclass, field

START_PRICE = 1_000


@dataclass
class Model:
    price: int = START_PRICE
    lots: int = 0
    target: int | None = None
    stop: int | None = None  # the price at which all lots are closed
    orders: list[tuple[int, int]] = field(default_factory=list)  # lots, which are negative for an exit, and price

    def move(self, change):
        self.price += change
        self._match()
        if self.stop and self.price <= self.stop:
            self.stop = self.target = None
            self.lots = 0
            self._cancel_exits()

    def set_target(self, lots):
        self._cancel_exits()
        self.target = self.lots = lots
        self._drop_stop_if_flat()

    def submit(self, lots, price):
        self.orders.append((lots, price))
        self._match()

    def cancel_all(self):
        self.orders = []
        self.stop = None

    def roll(self):
        self.orders = []

    def restart(self, *, is_killed):
        self.target = None
        if not is_killed:
            self.orders = []

    def _cancel_exits(self):
        self.orders = [(lots, price) for lots, price in self.orders if lots > 0]

    def _match(self):
        for order in list(self.orders):
            lots, price = order
            if self.price <= price if lots > 0 else self.price >= price:
                self.orders.remove(order)
                self.lots += lots
                self.target = None
        self._drop_stop_if_flat()

    def _drop_stop_if_flat(self):
        if not self.lots:
            self.stop = None
