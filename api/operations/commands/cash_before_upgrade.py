"""Protects payments below rules level 15, where the exchange enforces no quota and books a colleague's copy again.

The leader checks a payment before it submits it, so two simultaneous requests can both pass.
"""

from __future__ import annotations

from msgspec.structs import replace

from node.exchange.commands import Withdraw
from node.exchange.funds import duplicate_payments
from node.exchange.funds.accounts import withdrawal_too_large
from node.exchange.funds.duplicate_payments import Payment
from node.exchange.machine import Machine
from node.exchange.queries import account_figures


def check(machine: Machine, payment: Payment) -> None:
    """Raise the exchange's Refused for a duplicate payment, or for a withdrawal above the quota that is shown."""
    account = machine.accounts.get(payment.account_id)
    if account is None or duplicate_payments.is_retry(machine, account, payment):
        return
    if not machine.rules.books_payments_once:
        duplicate_payments.check_condition(machine, account, payment)
        if duplicate_payments.is_administrators(machine, account, payment):
            duplicate_payments.check_among(machine, account, payment, duplicate_payments.administrators(machine))
    if not machine.rules.enforces_quota and isinstance(payment, Withdraw) and account.margin:
        quota = account_figures(account).withdraw_quota
        if quota < payment.amount_units <= account.withdrawable():  # the exchange itself rejects more
            raise withdrawal_too_large(machine, payment.amount_units, quota)


def for_level(machine: Machine, payment: Payment) -> Payment:
    """Return the payment without its condition if older nodes could not decode that."""
    return payment if machine.rules.books_payments_once else replace(payment, unless_equal_after=None)
