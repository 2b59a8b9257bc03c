"""Random commands about accounts and their money."""

from __future__ import annotations

import random

from node.exchange import commands
from node.exchange.funds.account_rules import product_of
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine
from tests.node.exchange.stream.orders import tradable

ABOUT_ACCOUNTS = (
    commands.Deposit, commands.Withdraw, commands.FreezeAccount, commands.SetAccountLimits, commands.SetPositionLimit,
    commands.CloseAccount, commands.BindAccount, commands.OpenAccount,
)  # fmt: skip


def about_accounts(rng: random.Random, machine: Machine, kind: type, account: Account) -> commands.Command:
    account_id, user_id = account.account_id, rng.choice(list(machine.users))
    request_id = rng.choice(("", str(rng.randint(0, 9))))
    if kind is commands.Deposit:
        amount, bank = rng.choice((1, 10**9, 10**11)), rng.choice(("", "ICBC"))
        has_condition = machine.rules.books_payments_once and machine.index % 3 == 0
        seen = machine.index // 2 if has_condition else None
        return commands.Deposit(account_id, amount, request_id, bank, unless_equal_after=seen)
    if kind is commands.Withdraw:
        amount = rng.choice((rng.randint(1, 10**9), max(1, account.withdrawable() // rng.choice((1, 4)))))
        return commands.Withdraw(account_id, amount, request_id, rng.choice(("", "ICBC")))
    if kind is commands.FreezeAccount:
        return commands.FreezeAccount(account_id, rng.choice((0, 0, 0, 0, 0, 1, 2, 3)), rng.random() < 0.5)
    if kind is commands.SetAccountLimits:
        limits = rng.choice((0, 50)), rng.choice((0, 10**11)), rng.choice((0, 0, 0, 5))
        return commands.SetAccountLimits(account_id, *limits, rules=_rules(machine))
    if kind is commands.SetPositionLimit:
        return commands.SetPositionLimit(account_id, tradable(rng, machine).instrument_id, rng.choice((0, 0, 30)))
    if kind is commands.CloseAccount:
        empty = [a for a in machine.accounts.values() if not a.live and not a.balance()]
        return commands.CloseAccount(rng.choice(empty).account_id if empty else account_id)
    if kind is commands.BindAccount:
        idle = [a for a in machine.accounts.values() if not a.live]
        return commands.BindAccount(rng.choice(idle).account_id if idle else account_id, user_id)
    return commands.OpenAccount(user_id, "more", rng.randint(0, 2), request_id)


def _rules(machine: Machine) -> commands.RuleValues | None:
    if not machine.rules.has_account_rules:
        return None
    rng = random.Random(machine.index)
    products = rng.choice((None, None, None, [product_of(one) for one in machine.instruments.values()][::2]))
    return commands.RuleValues(rng.choice((0, 0, 10**6, 10**8)), rng.choice((0, 0, 20)), products)
