"""Locks and liquidates an account that has reached its daily loss limit (RULES.md, account-rules).

The lock ends with the trading day, but the liquidation goes on until the account is flat.
"""

from typing import Final

from node.exchange.events import Event, LossLockChanged
from node.exchange.funds import liquidation, liquidation_plan
from node.exchange.funds.account_rules import AccountRules, loss_today
from node.exchange.funds.ledger import Account
from node.exchange.messages import Message, encode
from node.exchange.state import State
from node.exchange.types import saturate

REASON: Final = encode(Message("liquidation_for_loss"))


def enforce(state: State, account: Account, rules: AccountRules, events: list[Event]) -> None:
    """Lock the account if its loss has reached the limit, and keep a locked account flat."""
    is_new = not rules.is_locked and 0 < rules.daily_loss_units <= loss_today(account)
    if is_new:
        _set_lock(account, rules, True, events)
    if not rules.is_locked:
        return
    has_orders = bool(account.live or account.pending_conditionals())
    if not account.liquidating and (liquidation_plan.holds_lots(account) or (is_new and has_orders)):
        liquidation.start(state, account, REASON, "", True, events)
    running = state.liquidations.running.get(account.account_id)
    if running is not None:
        running.everything = running.is_for_loss = True


def follow_limit(state: State, account: Account, limit_units: int, events: list[Event]) -> None:
    """Release the account if its new limit is none, or is above both the old one and the loss."""
    rules = account.rules
    if rules is not None and (not limit_units or limit_units > max(rules.daily_loss_units, loss_today(account))):
        rules.daily_loss_units = limit_units
        _release(state, account, rules, events)


def follow_correction(state: State, account: Account, events: list[Event]) -> None:
    """Release a locked account if a correction has left its loss below the limit."""
    rules = account.rules
    if rules is not None and rules.is_locked and loss_today(account) < rules.daily_loss_units:
        _release(state, account, rules, events)


def begin_day(account: Account, events: list[Event]) -> None:
    if account.rules is not None and account.rules.is_locked:
        _set_lock(account, account.rules, False, events)


def _release(state: State, account: Account, rules: AccountRules, events: list[Event]) -> None:
    """End the lock and its liquidation. A liquidation that had another cause goes on as it began."""
    if rules.is_locked:
        _set_lock(account, rules, False, events)
    running = state.liquidations.running.get(account.account_id)
    if running is None or not running.is_for_loss:
        return
    if running.reason == REASON:
        liquidation.call_off(state, running, events)
    else:
        running.is_for_loss = False
        running.everything = bool(running.reason)  # one for the risk ratio has no reason
        liquidation.wake(state, account)


def _set_lock(account: Account, rules: AccountRules, is_locked: bool, events: list[Event]) -> None:
    rules.is_locked = is_locked
    account.mark_changed()
    events.append(LossLockChanged(account.account_id, is_locked, rules.daily_loss_units, saturate(loss_today(account))))
