"""Random corrections, and risk, settlement and announcement commands."""

from __future__ import annotations

import random

from node.exchange import commands
from node.exchange.funds.ledger import Account
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus
from tests.node.exchange.driver import HOUR_NS
from tests.node.exchange.stream.orders import near

CORRECTIONS = (
    commands.CancelByAdministrator, commands.AdjustCash, commands.RelistInstrument, commands.CallOffLiquidation,
)  # fmt: skip


def correction(rng: random.Random, machine: Machine, kind: type, account: Account) -> commands.Command:
    common = {"reason": "a mistake", "request_id": rng.choice(("", f"fix{rng.randint(0, 99)}")), "by": "U00000001"}
    if kind is commands.CancelByAdministrator:
        return kind(account.account_id, order_id=rng.choice((0, *account.live)), **common)
    if kind is commands.AdjustCash:
        debit = -max(1, account.balance()) * rng.choice((1, 5, 11)) // 10
        return kind(account.account_id, rng.choice((debit, 10**10, 10**10)), **common)
    if kind is commands.RelistInstrument:
        delisted = [name for name, one in machine.instruments.items() if one.status == InstrumentStatus.DELISTED]
        return kind(rng.choice(delisted or list(machine.instruments)), suspended=rng.random() < 0.2, **common)
    return kind(rng.choice(list(machine.liquidations.running) or [account.account_id]), **common)


def about_the_exchange(rng: random.Random, machine: Machine, kind: type, account: Account) -> commands.Command:
    """Return a risk, settlement, announcement or clock command."""
    if kind is commands.SetRiskParameters:
        retry_ns, step = rng.choice((10**9, 10**10)), rng.randint(1, 5)
        return commands.SetRiskParameters(60, 80, 95, 100, 80, step, retry_ns, rng.randint(1, 20), 10**10, 10_000, 0)
    if kind is commands.RejectCommand:
        return commands.RejectCommand("Deposit", account.account_id)
    if kind is commands.SetFund:
        return commands.SetFund(rng.choice((0, 10**15, 10**16)))
    if kind is commands.CoverDebt:
        owing = [one.account_id for one in machine.accounts.values() if one.debt]
        return commands.CoverDebt(rng.choice(owing or [account.account_id]))
    if kind is commands.ForceLiquidate:
        return commands.ForceLiquidate(account.account_id, "by order of the desk")
    if kind is commands.SetSettlementPrices:
        live = [i for i in machine.instruments.values() if i.status < InstrumentStatus.DELISTED]
        away = rng.choice((3, 30, 300))
        return commands.SetSettlementPrices(machine.trading_day, [(i.instrument_id, near(rng, i, away)) for i in live])
    if kind is commands.RemoveSettlementPrice:
        return commands.RemoveSettlementPrice(machine.trading_day, rng.choice(list(machine.instruments)))
    if kind is commands.SettleDay:
        return commands.SettleDay(machine.trading_day)
    if kind is commands.PublishAnnouncement:
        expires_ns = rng.choice((0, machine.time_ns + rng.randint(1, HOUR_NS)))
        return commands.PublishAnnouncement("title", "text", rng.randint(0, 4), rng.randint(0, 3), expires_ns)
    if kind is commands.RaiseRules:
        return commands.RaiseRules(min(machine.rules.level + 1, NEWEST.level))
    if kind is commands.WithdrawAnnouncement:
        return commands.WithdrawAnnouncement(rng.choice(list(machine.announcements) or [1]))
    return commands.AdvanceClock()
