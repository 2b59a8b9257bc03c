"""Checks new account rules, and applies a change of an account's limits to its orders (RULES.md, account-rules)."""

from node.exchange import rejects
from node.exchange.codes import BY_ADMINISTRATOR, OPEN
from node.exchange.commands import RuleValues
from node.exchange.events import Event, LimitsChanged
from node.exchange.execution import trading
from node.exchange.funds import account_rules, risk_monitor
from node.exchange.funds.ledger import Account
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.texts import is_label
from node.exchange.types import ALLOWED_PRODUCTS_MAX, BALANCE_UNITS_MAX, TEXT_MAX, TOTAL_LOTS_MAX


def check_rules(state: State, values: RuleValues) -> None:
    """Raise Refused if the cluster has no account rules yet, or a value is out of range.

    The API also calls this before it logs the command, because older releases cannot decode the rules.
    """
    if not state.rules.has_account_rules:
        raise Refused(rejects.RULES_NOT_RAISED, Message("account_rules_need_upgrade", level=state.rules.level))
    words = state.rules.words
    if not 0 <= values.daily_loss_units <= BALANCE_UNITS_MAX:
        loss, most = words.money(values.daily_loss_units), words.money(BALANCE_UNITS_MAX)
        raise Refused(rejects.BAD_ACCOUNT_PARAMETERS, Message("daily_loss_range", loss=loss, most=most))
    if not 0 <= values.total_lots <= TOTAL_LOTS_MAX:
        raise Refused(rejects.BAD_ACCOUNT_PARAMETERS, words.outside("total_lots", values.total_lots, 0, TOTAL_LOTS_MAX))
    products = values.products or []
    if len(products) > ALLOWED_PRODUCTS_MAX or not all(is_label(product) for product in products):
        message = Message("allowed_products_invalid", most=ALLOWED_PRODUCTS_MAX, length=TEXT_MAX)
        raise Refused(rejects.BAD_ACCOUNT_PARAMETERS, message)


def follow(state: State, account: Account, events: list[Event]) -> None:
    """Report an account's new limits, cancel the orders that its rules forbid in any phase, and have it assessed."""
    if not state.rules.has_account_rules:
        return
    order_limits = account.orders_alive_max, account.order_turnover_max, account.order_volume_max
    events.append(LimitsChanged(account.account_id, *order_limits, *account_rules.values_of(account)))
    rules = account.rules
    if rules is not None:
        forbidden = [one for one in account.live.values() if one.offset == OPEN and not rules.allows(one.instrument)]
        trading.cancel_each(state, forbidden, BY_ADMINISTRATOR, events)
        risk_monitor.touch(state, account)
