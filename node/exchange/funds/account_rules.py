"""The optional rules of an account, and their checks on opening orders (RULES.md, account-rules).

An account without rules has None in their place. `loss_limit` enforces the daily loss limit on open positions.
"""

from typing import TYPE_CHECKING, Final

from node.exchange import rejects
from node.exchange.commands import RuleValues
from node.exchange.contracts.instruments import Instrument
from node.exchange.levels.wording import Wording
from node.exchange.messages import Message, first_names
from node.exchange.rejects import Refused

if TYPE_CHECKING:
    from node.exchange.funds.ledger import Account

PRODUCTS_NAMED_MAX: Final = 5  # a rejection names this many products and counts the rest
NO_RULES: Final = RuleValues(0, 0, None)


class AccountRules:
    """At least one rule is set. A limit of 0 is not set, and `products` is None if all are allowed."""

    __slots__ = ("daily_loss_units", "is_locked", "products", "total_lots")

    def __init__(self, daily_loss_units: int, total_lots: int, products: list[str] | None) -> None:
        self.daily_loss_units = daily_loss_units
        self.total_lots = total_lots
        self.products = products  # sorted, and never changed in place
        self.is_locked = False  # the loss has reached its limit since the last settlement

    def allows(self, instrument: Instrument) -> bool:
        return self.products is None or product_of(instrument) in self.products

    def check_instrument(self, account: Account, instrument: Instrument) -> None:
        """Raise Refused if the account may open no lot at all in this instrument."""
        if self.is_locked:
            raise Refused(rejects.ACCOUNT_RULE, self.lock_message(account, instrument.rules.words))
        if not self.allows(instrument):
            message = Message(
                "product_not_allowed",
                product=product_of(instrument),
                account_id=account.account_id,
                allowed=first_names(self.products, PRODUCTS_NAMED_MAX) if self.products else Message("no_products"),
            )
            raise Refused(rejects.ACCOUNT_RULE, message)

    def check_opening(self, account: Account, instrument: Instrument, more_lots: int) -> None:
        """Raise Refused if a rule forbids an order that adds `more_lots` to the account's opening orders."""
        self.check_instrument(account, instrument)
        if self.total_lots and more_lots > 0:
            used = lots_used(account)
            if used + more_lots > self.total_lots:
                message = Message("total_lots_exceeded", volume=more_lots, lots=used, most=self.total_lots)
                raise Refused(rejects.ACCOUNT_RULE, message)

    def lock_message(self, account: Account, words: Wording) -> Message:
        limit, loss = words.money(self.daily_loss_units), words.money(loss_today(account))
        return Message("loss_limit_reached", account_id=account.account_id, limit=limit, loss=loss)


def product_of(instrument: Instrument) -> str:
    """Return the name by which a rule allows an instrument. One without a product stands for itself."""
    return instrument.product_key if instrument.terms.product else instrument.instrument_id


def loss_today(account: Account) -> int:
    """Return the money units lost since the last settlement, with all fees. A profit is negative. O(positions)."""
    return account.booked() - account.marked_balance() + account.order_fees()


def lots_used(account: Account) -> int:
    """Return the long and short lots in all instruments, with those that live orders may open. O(positions)."""
    return sum(side.volume + side.opening for one in account.positions.values() for side in (one.long, one.short))


def values_of(account: Account) -> RuleValues:
    rules = account.rules
    return NO_RULES if rules is None else RuleValues(rules.daily_loss_units, rules.total_lots, rules.products)


def assign(account: Account, values: RuleValues) -> None:
    """Replace an account's rules. Its lock stays."""
    if values == NO_RULES:
        account.rules = None
        return
    products = None if values.products is None else sorted(dict.fromkeys(values.products))
    rules = AccountRules(values.daily_loss_units, values.total_lots, products)
    rules.is_locked = account.rules is not None and account.rules.is_locked
    account.rules = rules


def strictest(first: RuleValues, second: RuleValues) -> RuleValues:
    """Return the rules that allow only what both allow."""
    products = first.products if second.products is None else second.products
    if first.products is not None and second.products is not None:
        products = [product for product in first.products if product in second.products]
    return RuleValues(
        _lower(first.daily_loss_units, second.daily_loss_units), _lower(first.total_lots, second.total_lots), products
    )


def _lower(first: int, second: int) -> int:
    return min(first or second, second or first)
