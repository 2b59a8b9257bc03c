"""Long and short positions. Each tracks the lots opened today separately from the lots opened on earlier days, which
are called history lots (RULES.md, costs).

Costs are exact, in ticks * lots. Today's lots are carried at their opening price, history at the last settlement price.
"""

from __future__ import annotations

from typing import Final

from node.exchange.contracts.instruments import Instrument
from node.exchange.funds import open_lots
from node.exchange.funds.open_lots import Lot
from node.exchange.types import MarginRule, half_even

SUM: Final = int(MarginRule.SUM)
ORDER_TO_TRADE_MAX: Final = 2  # the higher order fees apply above this ratio


class ProductMargin:
    """An account's margin for one product or group of products: either the larger of the long and short margins, or
    their sum (RULES.md, costs).
    """

    __slots__ = (
        "counted", "long", "long_orders", "name", "nets_orders", "reserved", "rule", "settled", "short", "short_orders",
    )  # fmt: skip

    def __init__(self, rule: int, name: str = "", nets_orders: bool = False) -> None:
        self.rule = rule
        self.name = name  # the key in `Account.products`
        self.long = 0
        self.short = 0
        self.counted = 0
        self.nets_orders = nets_orders  # opening orders reserve only what they would add to the larger side
        self.long_orders = 0  # the full margin of the live opening orders; these three stay 0 without `nets_orders`
        self.short_orders = 0
        self.reserved = 0
        self.settled: list[int] = []  # `sides` on the last statement, if only the larger counts; from level 15

    def sides(self) -> list[int]:
        """Return the margins of the long and short lots, and those of the long and short opening orders."""
        return [self.long, self.short, self.long_orders, self.short_orders]

    def copy(self, with_orders: bool = True) -> ProductMargin:
        other = ProductMargin(self.rule, self.name, self.nets_orders)
        other.long, other.short, other.counted = self.long, self.short, self.counted
        if with_orders:
            other.long_orders, other.short_orders, other.reserved = self.long_orders, self.short_orders, self.reserved
        return other

    def needs(self, direction: int, change: int) -> int:
        """Return how much more the account would reserve if the margin of its long or short opening orders grew by
        `change` money units. Both may be negative.
        """
        if not self.nets_orders:
            return change
        long, short = self.long + self.long_orders, self.short + self.short_orders
        if direction > 0:
            long += change
        else:
            short += change
        return (long if long >= short else short) - self.counted - self.reserved

    def reserve(self, direction: int, change: int) -> int:
        """Make the change that `needs` describes, and return its result. After `move`, call this with no change."""
        if not self.nets_orders:
            return change
        more = self.needs(direction, change)
        self.reserved += more
        if direction > 0:
            self.long_orders += change
        else:
            self.short_orders += change
        return more

    def move(self, direction: int, change: int) -> int:
        """Add `change` money units to the long or short margin, and return the change in the margin that the account is
        charged.
        """
        if direction > 0:
            self.long += change
        else:
            self.short += change
        if self.rule == SUM:
            counted = self.long + self.short
        else:
            counted = self.long if self.long >= self.short else self.short
        moved = counted - self.counted
        self.counted = counted
        return moved


class PositionSide:
    """The long (+1) or short (-1) side of a position.

    `today` counts the lots opened today, and `today_cost` is their cost at the opening prices. `his` counts the lots
    from earlier days; `his_cost` is their cost at the last settlement price, and `his_open_cost` at the opening prices.
    Both counts include the lots reserved by closing orders. `opening` counts the lots of live opening orders.

    From rules level 8, `today_lots` and `his_lots` list the same lots fill by fill, and the oldest close first. Before
    that they are empty, and lots close at their average cost.
    """

    __slots__ = (
        "direction",
        "frozen_his",
        "frozen_today",
        "his",
        "his_cost",
        "his_lots",
        "his_open_cost",
        "margin",
        "opening",
        "today",
        "today_cost",
        "today_lots",
    )

    def __init__(self, direction: int) -> None:
        self.direction = direction
        self.today = 0
        self.today_cost = 0
        self.his = 0
        self.his_cost = 0
        self.his_open_cost = 0
        self.frozen_today = 0
        self.frozen_his = 0
        self.opening = 0
        self.margin = 0
        self.today_lots: list[Lot] = []
        self.his_lots: list[Lot] = []

    @property
    def volume(self) -> int:
        return self.today + self.his

    def take_today(self, lots: int) -> int:
        """Remove `lots` of the lots opened today, and return their cost in ticks * lots. The last lot takes the
        rounding remainder.
        """
        if self.today_lots:
            cost = open_lots.take(self.today_lots, lots)
        else:
            cost = self.today_cost if lots == self.today else half_even(self.today_cost * lots, self.today)
        self.today -= lots
        self.today_cost -= cost
        return cost

    def take_his(self, lots: int) -> tuple[int, int]:
        """Remove lots opened on earlier days. Return their cost at the last settlement price and their cost at the
        opening prices. The last lot takes the rounding remainder.
        """
        if lots == self.his:
            cost, open_cost = self.his_cost, self.his_open_cost
        else:
            cost = half_even(self.his_cost * lots, self.his)
            open_cost = half_even(self.his_open_cost * lots, self.his)
        if self.his_lots:
            open_cost = open_lots.take(self.his_lots, lots)
        self.his -= lots
        self.his_cost -= cost
        self.his_open_cost -= open_cost
        return cost, open_cost

    def roll(self, settlement_ticks: int, trading_day: int = 0) -> None:
        """Carry the position over to the next day: today's lots join those from earlier days, and all are revalued at
        the settlement price.
        """
        open_lots.carry_over(self.today_lots, self.his_lots, trading_day)
        self.his += self.today
        self.his_open_cost += self.today_cost
        self.his_cost = settlement_ticks * self.his
        self.frozen_his += self.frozen_today
        self.today = self.today_cost = self.frozen_today = 0

    def end(self) -> None:
        """Remove all lots of this position, because its instrument has expired. No closing order may still reserve any
        of them.
        """
        self.today = self.today_cost = 0
        self.his = self.his_cost = self.his_open_cost = 0
        self.today_lots.clear()
        self.his_lots.clear()


class Position:
    """An account's long and short positions in one instrument."""

    __slots__ = ("instrument", "long", "messages", "product", "short", "traded_orders")

    def __init__(self, instrument: Instrument, product: ProductMargin) -> None:
        self.instrument = instrument
        self.product = product  # shared by the account's positions of one `Instrument.margin_group`
        self.long = PositionSide(1)
        self.short = PositionSide(-1)
        self.messages = 0  # today's orders and cancels, if the instrument has order fees
        self.traded_orders = 0  # likewise, its orders that traded

    def side(self, direction: int) -> PositionSide:
        return self.long if direction > 0 else self.short

    @property
    def empty(self) -> bool:
        """True if the position has no long or short lots, and no live order that would open any."""
        long, short = self.long, self.short
        return not (long.today or long.his or long.opening or short.today or short.his or short.opening)

    @property
    def ordered(self) -> bool:
        """True if the account has a live opening or closing order in this instrument."""
        return any(side.opening or side.frozen_today or side.frozen_his for side in (self.long, self.short))

    def reprice(self, side: PositionSide) -> int:
        """Recompute the margin of the position's long or short side, and return the resulting change in the account's
        margin. `Account.reprice` also books it.
        """
        charge = self.instrument.margin_long if side.direction > 0 else self.instrument.margin_short
        margin = charge.of(side.today_cost + side.his_cost, side.today + side.his)
        moved = self.product.move(side.direction, margin - side.margin)
        side.margin = margin
        return moved

    def order_fee(self) -> int:
        """Return the fee, in money units, for the day's messages so far (RULES.md, order-fees)."""
        schedule, messages, fee = self.instrument.schedule, self.messages, 0
        if schedule is None:
            return 0
        is_high = messages > (ORDER_TO_TRADE_MAX + 1) * max(1, self.traded_orders)
        for above, usual_fee, high_fee in reversed(schedule.plan.order_fees):
            if messages > above:
                fee += (messages - above) * (high_fee if is_high else usual_fee)
                messages = above
        return fee
