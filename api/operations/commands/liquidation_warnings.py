"""Warns of a request that starts a liquidation, and of a payment that does not end one.

These requests are valid, and refusing them would break programs. Their effect is worked out before they are submitted,
because the liquidation may have closed the positions by the time that the response is written.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from api.operations.queries.all_accounts import AccountScanner
from api.operations.responses.objects import money
from node.exchange.contracts.revisions import Revision
from node.exchange.funds import debts, liquidation
from node.exchange.funds.duplicate_payments import Payment, credit_of
from node.exchange.funds.ledger import FEN, Account
from node.exchange.funds.risk_monitor import LIQUIDATION, level_of
from node.exchange.funds.what_if import Scenario, effect_on, starts_liquidation
from node.exchange.machine import Machine

_margin_terms: Final = attrgetter("margin_long_rate", "margin_long_amount", "margin_short_rate", "margin_short_amount")


def about_cash(machine: Machine, command: Payment) -> list[str]:
    """Return the warnings that a cash movement gets if it is executed now."""
    account = machine.accounts.get(command.account_id)
    debit = -credit_of(command)
    if account is None:
        return []
    if debit <= 0:
        return _about_credit(machine, account, -debit)
    warnings = []
    for payer, amount in debts.shares_of_debit(machine, account, debit):
        if payer.liquidating:
            warnings.append(f"{payer.account_id} is being liquidated, and may lose more lots")
        elif level_of(machine.risk, payer.margin, payer.marked_balance() - amount) == LIQUIDATION:
            warnings.append(f"this starts a forced liquidation of {payer.account_id}")
    return warnings


def _about_credit(machine: Machine, account: Account, credit: int) -> list[str]:
    """Warn of a payment that is too small to end a running liquidation (RULES.md, liquidation)."""
    running = machine.liquidations.running.get(account.account_id)
    if running is None or not account.margin:
        return []
    if running.everything:
        remedy = "POST /admin/corrections/liquidation calls it off"
        return [f"an administrator is liquidating {account.account_id}, and no payment ends that; {remedy}"]
    missing = liquidation.amount_to_end(machine, running) - credit
    if missing <= 0:
        return []
    missing += -missing % FEN
    return [f"the liquidation of {account.account_id} goes on; {money(missing)} yuan more would end it at these prices"]


def after_cash(machine: Machine, command: Payment) -> str:
    """Return a warning if a movement that seemed safe was not, because another movement or a trade came first."""
    account = machine.accounts.get(command.account_id)
    if account is None or credit_of(command) >= 0:
        return ""
    level = level_of(machine.risk, account.margin, account.marked_balance())
    if level == LIQUIDATION and not account.liquidating:
        return f"this starts a forced liquidation of {account.account_id}"
    return ""


async def about_margins(machine: Machine, scanner: AccountScanner, revisions: Sequence[Revision]) -> str:
    """Return a warning if new terms take holders to the liquidation level."""
    changed = [new for old, new in revisions if old.holders and _margin_terms(old.terms) != _margin_terms(new.terms)]
    margins = {new.instrument_id: (new.margin_long, new.margin_short) for new in changed}
    if not margins:
        return ""
    return await about_scenario(machine, scanner, Scenario(machine.risk, margins=margins))


async def about_scenario(machine: Machine, scanner: AccountScanner, scenario: Scenario) -> str:
    """Return a warning if new margins or thresholds take accounts to the liquidation level."""
    count = 0

    def visit(accounts: list[Account]) -> None:
        nonlocal count
        for account in accounts:
            if account.positions:
                count += starts_liquidation(effect_on(account, scenario, machine.risk), scenario, machine.risk)

    await scanner.scan(scanner.accounts(), visit)
    if not count:
        return ""
    noun = "account" if count == 1 else "accounts"
    return f"this change starts the forced liquidation of {count} {noun}"
