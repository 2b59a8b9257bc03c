"""Draws a plausible command of any type. A new command type needs a line in `ODDS`."""

from __future__ import annotations

import random

from node.exchange import commands
from node.exchange.machine import Machine
from tests.node.exchange.stream import brackets, markets
from tests.node.exchange.stream.accounts import ABOUT_ACCOUNTS, about_accounts
from tests.node.exchange.stream.administration import CORRECTIONS, about_the_exchange, correction
from tests.node.exchange.stream.contests import CONTEST_ODDS, contest_command
from tests.node.exchange.stream.instruments import ABOUT_INSTRUMENTS, about_instruments
from tests.node.exchange.stream.orders import ABOUT_ORDERS, about_orders, can_trade, order, tradable
from tests.node.exchange.stream.users import ABOUT_USERS, about_users

# Command frequencies per 1,000 draws. A command that has no possible target is replaced by an order.
ODDS = {
    commands.PlaceOrder: 467, commands.CancelOrder: 110, commands.ModifyOrder: 110, commands.CancelAll: 8,
    commands.PlaceConditional: 40, commands.CancelConditional: 8, commands.ModifyConditional: 8,
    commands.PlaceBracketOrder: 25, commands.AttachBracket: 15,
    commands.AdvanceClock: 30, commands.CancelConditionalOnce: 3, commands.ModifyConditionalOnce: 3,
    commands.Deposit: 25, commands.Withdraw: 30, commands.FreezeAccount: 8, commands.SetAccountLimits: 6,
    commands.SetPositionLimit: 6, commands.OpenAccount: 2, commands.CloseAccount: 2, commands.BindAccount: 4,
    commands.RegisterUser: 1, commands.SetPassword: 2, commands.RevokeTokens: 2, commands.SetRoles: 2,
    commands.SetUserStatus: 8, commands.SetProfile: 3, commands.RecordLogin: 4, commands.RecordAccess: 1,
    commands.ListInstrument: 1, commands.ModifyInstrument: 10, commands.SetInstrumentStatus: 30,
    commands.ListMedianInstrument: 1, commands.ModifyMedianInstrument: 5,
    commands.ModifyProduct: 4, commands.SetProductStatus: 3,
    commands.HaltMarket: 1, commands.ResumeMarket: 1, commands.SetMarketOpen: 2,
    commands.DelistInstrument: 1, commands.SetCalendar: 2, commands.SetSession: 6,
    commands.SetSchedule: 5, commands.SetPriceBand: 3, commands.SetFund: 3, commands.CoverDebt: 3,
    commands.SetRiskParameters: 4, commands.ForceLiquidate: 4, commands.SetSettlementPrices: 4, commands.SettleDay: 2,
    commands.PublishAnnouncement: 4, commands.WithdrawAnnouncement: 4, commands.RemoveSettlementPrice: 1,
    commands.OpenFixSession: 1, commands.AdvanceFixSession: 1,
    commands.ArmSession: 6, commands.LoseSession: 6, commands.RaiseRules: 1,
    commands.CreateUser: 1, commands.ChangePassword: 2, commands.RecordAttempt: 12, commands.LiftDelays: 1,
    commands.EndLogin: 3, commands.CreateKey: 4, commands.EndKey: 2, commands.EndIdleLogins: 1,
    commands.IssueKey: 2, commands.EndKeyAndIssued: 1, commands.StopUser: 1,
    commands.TakeOverKeys: 1, commands.EndIssuedKeys: 1,
    commands.SetFactor: 4, commands.EndFactor: 2, commands.UseCode: 6, commands.AllowReset: 3,
    commands.ChangeEmail: 2, commands.ResetPassword: 3, commands.ChangePasswordEndKeys: 2,
    commands.CancelByAdministrator: 5, commands.AdjustCash: 5, commands.RelistInstrument: 3,
    commands.CallOffLiquidation: 3,
    commands.PlaySnapshot: 25, commands.StartPlayback: 2, commands.StopPlayback: 1, commands.SetPace: 3,
    commands.PlayMoment: 15, commands.SetGenerator: 2, commands.SetScenario: 2, commands.SetGeneratorProfile: 1,
    commands.SetLive: 2, commands.AddMissedTrades: 2, commands.RollMainContracts: 1,
    **CONTEST_ODDS,
    commands.RejectCommand: 0,  # drawn only when asked for
}  # fmt: skip
ALWAYS_REJECTED = (commands.RejectCommand,)
KINDS, WEIGHTS = tuple(ODDS), tuple(ODDS.values())


def likely_command(rng: random.Random, machine: Machine, kind: type | None = None) -> commands.Command:
    """Return a command that is likely to be accepted: few accounts and prices, many closes, cancels and
    modifications. `kind` asks for a type; the state may still call for another.
    """
    settled = next(reversed(machine.settlements.results.values()), None)
    untouched = settled is not None and settled.next_trading_day == machine.trading_day and machine.calendars
    if untouched and rng.random() < 0.05 and not any(one.day_volume for one in machine.instruments.values()):
        known = rng.choice(list(machine.calendars.values()))  # make the day a holiday before it has trades
        return commands.SetCalendar(
            known.calendar_id, known.exchange, known.day, known.night, [*known.holidays, machine.trading_day]
        )
    asked = kind is not None
    kind = kind or rng.choices(KINDS, WEIGHTS)[0]
    if machine.fund.debts and rng.random() < 0.2:  # rare, and soon paid
        kind = commands.CoverDebt if machine.fund.units >= machine.fund.debts else commands.SetFund
    accounts = [account for account in machine.accounts.values() if not account.closed]
    if rng.random() < 0.8:
        accounts = [account for account in accounts if can_trade(account)] or accounts
    account = rng.choice(accounts)
    if machine.liquidations.running and rng.random() < 0.03:  # most liquidations end within a few commands
        kind = commands.CallOffLiquidation
    if machine.switch.halted_index and not asked and rng.random() < 0.15:  # a long halt would starve the stream
        kind = commands.ResumeMarket
    if kind is commands.HaltMarket:
        return commands.HaltMarket(rng.choice(("", "news")), cancel_orders=rng.random() < 0.3)
    if kind is commands.ResumeMarket:
        return commands.ResumeMarket()
    if kind is commands.SetMarketOpen:
        return commands.SetMarketOpen(rng.random() < 0.7)
    if kind in markets.KINDS:
        return markets.command(rng, machine, kind, tradable(rng, machine))
    if kind in CONTEST_ODDS:
        return contest_command(rng, machine, kind)
    if kind in CORRECTIONS:
        return correction(rng, machine, kind, account)
    if kind in brackets.KINDS:
        entry = order(rng, machine, account)
        return brackets.bracket(rng, kind, account, entry, machine.instruments[entry.instrument_id].last_ticks)
    if kind in ABOUT_ORDERS:
        return about_orders(rng, machine, kind, account)
    if kind in ABOUT_INSTRUMENTS:
        return about_instruments(rng, machine, kind)
    if kind in ABOUT_ACCOUNTS:
        return about_accounts(rng, machine, kind, account)
    if kind in ABOUT_USERS:
        return about_users(rng, machine, kind)
    return about_the_exchange(rng, machine, kind, account)
