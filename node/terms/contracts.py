"""The `[[contracts]]` tables of `cluster.toml`: products whose contract months are listed automatically."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date
from typing import Annotated, Literal, get_args

import msgspec

from node.exchange.commands import SetSchedule
from node.terms.contract_months import MONTHS_MAX, Cycle, LastDayRule, Month, Months, last_trading_day, traded
from node.terms.listings import InstrumentConfig, TermError, TermsConfig, calendar_of
from node.terms.products import EXCHANGE_PATTERN, Product, shipped
from node.terms.schedules import OrderFee


class ContractsConfig(TermsConfig, frozen=True, kw_only=True):
    """A `[[contracts]]` table: a product whose contract months are listed automatically.

    `pre_settlement` is the reference price of the first months. Later ones start from an earlier month's price.
    """

    exchange: Annotated[str, msgspec.Meta(pattern=EXCHANGE_PATTERN)]
    # months to list; default: as the exchange does
    nearest: Annotated[int, msgspec.Meta(ge=1, le=MONTHS_MAX)] | None = None
    months: Months | None = None  # overrides the product table
    last_trading_day: LastDayRule | None = None
    # False takes the schedule from listed months, and None leaves them as they are. So does "new_exchange" in an
    # exchange that a release before 0.11.0 created.
    schedule: bool | Literal["new_exchange"] | None = None
    order_fees: tuple[OrderFee, ...] | None = None  # replace those of the schedule

    @property
    def calendar(self) -> str:
        """The id of the product's trading calendar, or "" for round-the-clock trading. Raises TermError if the
        configured calendar is unknown.
        """
        return calendar_of(self.exchange, self.product, self.sessions)

    @property
    def cycle(self) -> Cycle:
        """The rule for which contract months are listed.

        Raises TermError if it is set neither in this `[[contracts]]` table nor in the built-in product table.
        """
        if self.months is not None:
            return Cycle(self.months, len(self.months))
        product = self._product
        if product is None or not product.months:
            problem = (
                f"the product table has no months for {self.exchange}.{self.product}; set them, such as [3, 6, 9, 12]"
            )
            raise TermError("months", "(missing)", problem)
        return shipped().cycles[product.months]

    @property
    def rule(self) -> LastDayRule:
        """The rule for a contract month's last trading day.

        Raises TermError if it is set neither in this `[[contracts]]` table nor in the built-in product table.
        """
        product = self._product
        rule = self.last_trading_day or (product.last_trading_day if product is not None else None)
        if rule is None:
            rules = ", ".join(map(repr, get_args(LastDayRule)))
            problem = f"the product table has no rule for {self.exchange}.{self.product}; use one of {rules}"
            raise TermError("last_trading_day", "(missing)", problem)
        return rule

    @property
    def _product(self) -> Product | None:
        return shipped().products.get(f"{self.exchange}.{self.product}")

    def traded(self, today: date, closed: frozenset[date]) -> Iterator[Month]:
        """Return the contract months to list on `today`, nearest first. `closed` is the set of holidays. Raises
        TermError if the product has no rule for its months or last trading day.
        """
        return traded(self.cycle, self.rule, today, closed, self.nearest)

    def last_day(self, month: Month, closed: frozenset[date]) -> date:
        """Return a contract month's last trading day. `closed` is the set of holidays."""
        return last_trading_day(self.rule, month.year, month.month, closed)

    def schedule_command(self, month: Month, closed: frozenset[date]) -> SetSchedule:
        """Return the command that gives a contract month its schedule, which is empty unless `schedule` is true.

        Raises TermError if it is true and the product table has no schedule for the product.
        """
        if not self.schedule:
            if self.order_fees:
                raise TermError("order_fees", "[...]", "order fees are part of the schedule; set schedule = true")
            return SetSchedule(f"{self.exchange}.{month.code(self.exchange, self.product)}")
        table = shipped().schedules.get(f"{self.exchange}.{self.product}")
        if table is None:
            problem = f"the product table has no schedule for {self.exchange}.{self.product}; remove this key"
            raise TermError("schedule", "true", problem)
        if self.order_fees is not None:
            table = msgspec.structs.replace(table, order_fees=self.order_fees)
        return table.command(self.exchange, self.product, month, closed)

    def instrument(self, month: Month) -> InstrumentConfig:
        """Return the instrument definition for one contract month of this product."""
        code = month.code(self.exchange, self.product)
        terms = {name: getattr(self, name) for name in TermsConfig.__struct_fields__}
        if self.name is not None:
            terms["name"] = f"{self.name}{code.removeprefix(self.product)}"
        return InstrumentConfig(instrument_id=f"{self.exchange}.{code}", expiry_day=month.last_day, **terms)
