"""Debt tracking, debt collection and withheld profits (RULES.md, debts).

A negative account balance is a debt of the account's owner. The risk monitor and settlement record it. A debtor can
close positions, but cannot open positions, withdraw money or open accounts. Once the account has no positions whose
price could recover, free funds in the owner's other accounts pay the debt. A contest account is separate: its debt
neither restricts its owner nor is collected.

The insurance fund covers the rest (see `insurance_fund`). While debts exceed the fund, newly settled profits are
withheld: they can be traded with but not withdrawn, because the losing side has not paid them yet.

From rules level 6 on, withdrawals can never exceed deposits plus the fund. An account can withdraw at most its booked
money (`Account.booked`) that is not withheld. All booked money equals net deposits less fees. Withdrawable money
therefore exceeds that by `InsuranceFund.unpaid` less withheld profits. This amount is `InsuranceFund.pledged`, and the
fund must hold it. No price affects these sums, and four rules maintain the bound:

* Settlement withholds every profit that it books.
* Withholding ends only when the fund covers everything unpaid.
* Withheld money stays withheld when it moves between accounts.
* The fund never pays out pledged money.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from node.exchange import rejects
from node.exchange.events import Event, FundChanged, FundsMoved
from node.exchange.funds import cash_flows, debtor_orders
from node.exchange.messages import Message, first_names
from node.exchange.rejects import Refused
from node.exchange.types import FreezeKind, FundsKind, saturate

if TYPE_CHECKING:
    from node.exchange.funds.ledger import Account
    from node.exchange.identity.users import User
    from node.exchange.state import State
    from node.exchange.trading_day.mark_to_market import Marked

HELD: Final = (int(FreezeKind.WITHDRAW), int(FreezeKind.FULL))
NAMED_MAX: Final = 3  # accounts named in a rejection
RATED_MAX: Final = 256  # accounts and positions that one request values at current prices
ACCOUNTS_PER_POSITION: Final = 8  # scanning this many accounts costs as much as valuing one position


def follow(state: State, account: Account, balance: int, events: list[Event]) -> int:
    """Record an account's debt given its current `balance`, and collect it from the owner's other accounts if possible.
    Return the CPU cost of this call, counted in position valuations.
    """
    if not state.rules.debts_bind:
        return 0
    record_debt(state, account, debt_at(state, account, balance), events)
    if account.debt:
        return 0 if account.margin or account.liquidating or account.closed else collect(state, account, events)
    if not account.user.debt:
        return 0
    for other in account.user.accounts.values():  # this account may have money to pay their debts
        if other.debt:
            state.monitor.touched[other.account_id] = other
    return len(account.user.accounts) // ACCOUNTS_PER_POSITION if state.rules.money_pays_debts else 0


def debt_at(state: State, account: Account, balance: int) -> int:
    """Return an account's debt given its current `balance`. A favourable price move can clear a debt caused by
    unsettled losses, but not a debt that was recorded at settlement.
    """
    return max(-balance, account.unpaid() if state.rules.money_pays_debts else 0)


def record_debt(state: State, account: Account, debt: int, events: list[Event]) -> None:
    change = debt - account.debt
    if not change:
        return
    fund, user = state.fund, account.user
    short = fund.short
    if account.entrant is None:
        if not user.debt:
            debtor_orders.add(state, user)
        user.debt += change
        if not account.debt or not debt:
            mark_quotas_changed(state, user)
    account.debt = debt
    fund.debts += change
    if not fund.short and not state.rules.money_pays_debts:
        fund.covered = True
    if bool(short) != bool(fund.short):
        events.append(FundChanged(fund.units, saturate(fund.debts), account.account_id))


def mark_quotas_changed(state: State, user: User) -> None:
    """Record that one of a user's debts has begun or ended. A debtor's accounts have no withdrawal quota."""
    if state.rules.enforces_quota:
        for account in user.accounts.values():
            account.mark_changed()


def release(state: State) -> None:
    """Unblock the profits that were withheld from withdrawal because of unpaid debts, if the insurance fund now covers
    all those debts. Call this after a debtor or the fund receives money.
    """
    fund = state.fund
    if state.rules.money_pays_debts and fund.unpaid <= fund.units:
        fund.covered = True


def debit(state: State, account: Account, amount: int) -> None:
    """Take money from an account, even if that puts it in debt. The caller must record the debt.

    If the insurance fund then no longer covers all unpaid debts, profits are withheld from the next settlement on.
    """
    fund, unpaid = state.fund, account.unpaid()
    account.pay_out(amount)
    fund.unpaid += account.unpaid() - unpaid
    _withhold(account, account.withheld)
    if fund.covered and fund.unpaid > fund.units:
        fund.covered = False
        for other in state.accounts.values() if fund.withheld else ():
            other.withhold(0)  # these profits were already released


def collect(state: State, account: Account, events: list[Event]) -> int:
    """Pay an account's debt from the free funds of its owner's other accounts, oldest first. Return the number of
    accounts and positions examined.
    """
    cost = 0
    for other in payers(account):
        cost += 1 + len(other.positions)
        amount = min(account.debt, other.spare() if state.rules.money_pays_debts else other.withdrawable())
        if amount:
            other.pay_out(amount)
            record_transfer(
                state,
                other,
                FundsKind.WITHDRAW,
                amount,
                Message("remark_pays_debt", account_id=account.account_id),
                events,
            )
            account.pay_in(amount)
            record_transfer(
                state,
                account,
                FundsKind.DEPOSIT,
                amount,
                Message("remark_paid_by_account", account_id=other.account_id),
                events,
            )
            if state.rules.money_pays_debts and not state.fund.covered:
                withheld = min(amount, other.withheld)
                other.withhold(other.withheld - withheld)
                _withhold(account, account.withheld + withheld)  # today's loss may still be recovered
                release(state)
            record_debt(state, account, account.debt - amount, events)
        if not account.debt:
            break
    return cost


def payers(account: Account) -> Iterator[Account]:
    """Yield the other accounts of this account's owner that can pay its debt: those not closed or frozen for
    withdrawals. No money moves into or out of a contest account.
    """
    for other in account.user.accounts.values() if account.entrant is None else ():
        if other is not account and not other.closed and other.freeze not in HELD and other.entrant is None:
            yield other


def shares_of_debit(state: State, account: Account, debit: int) -> Iterator[tuple[Account, int]]:
    """Yield the accounts that would bear a debit, with their amounts. The owner's other accounts repay a debt."""
    yield account, debit
    debt = debit - account.balance()
    if debt <= 0 or not state.rules.debts_bind:
        return
    for other in payers(account):
        if amount := min(debt, other.spare()):
            debt -= amount
            yield other, amount


def _withhold(account: Account, profit: int) -> None:
    """Block the withdrawal of an account's settled profit. The part of the profit that repaid the account's own debt is
    left out, so that later deposits stay withdrawable.
    """
    account.withhold(max(0, min(profit, account.booked())))


def record_transfer(
    state: State, account: Account, kind: FundsKind, amount: int, remark: Message, events: list[Event]
) -> None:
    moved = FundsMoved(account.account_id, int(kind), amount, account.balance(), "", state.rules.words.record(remark))
    cash_flows.keep(account, state.index, state.time_ns, moved)
    events.append(moved)


def settle(state: State, account: Account, marked: Marked, events: list[Event]) -> None:
    """At settlement, record an account's debt, and block its profit from withdrawal until all debts are known to be
    covered.
    """
    if not state.rules.debts_bind:
        return
    before = 0 if state.fund.covered else account.withheld
    profit = before + marked.close_profit + marked.position_profit - marked.commission
    if state.rules.money_pays_debts:
        _withhold(account, profit)
    else:
        account.withhold(max(0, profit))
    record_debt(state, account, max(0, -account.pre_balance), events)
    if account.debt:
        state.monitor.touched[account.account_id] = account


def end_day(state: State) -> None:
    """Determine whether the insurance fund covers all debts. Call this once every account has been settled."""
    fund = state.fund
    fund.covered = fund.unpaid <= fund.units if state.rules.money_pays_debts else not fund.short


def count_money(state: State) -> None:
    """Migrate the state to rules level 6, under which a favourable price move no longer counts as repaying a debt.
    Profits that became withdrawable only because of such a move are blocked from withdrawal again.
    """
    for account in state.accounts.values():
        _withhold(account, account.withheld)
    end_day(state)


def note_all(state: State, events: list[Event]) -> None:
    """Record the current debt of every open account. This runs when the exchange upgrades to a new rules level."""
    for account in state.accounts.values():
        if not account.closed:
            follow(state, account, account.balance(), events)


def check(state: State, user: User, what: Message | str) -> None:
    """Raise Refused if the user is in debt, naming the amount and the indebted accounts. `what` is the message that
    says which action the debt blocks.
    """
    if not state.rules.debts_bind:
        return
    owing = [(account_id, debt) for account_id, debt in _debts_now(state, user) if debt > 0]
    if owing:
        accounts = first_names([account_id for account_id, _ in owing], NAMED_MAX)
        owed = state.rules.words.money(sum(debt for _, debt in owing))
        raise Refused(
            rejects.DEBT, Message("debt_blocks", user_id=user.user_id, debt=owed, accounts=accounts, blocked=what)
        )


def _debts_now(state: State, user: User) -> Iterator[tuple[str, int]]:
    """Yield (account id, current debt) for a user's accounts.

    At most `RATED_MAX` accounts and positions are valued at current prices. The remaining accounts use the debt that
    the risk monitor last recorded, about a second ago.
    """
    left, noted = RATED_MAX, user.debt
    accounts = (account for account in user.accounts.values() if account.entrant is None)
    for account in accounts:
        yield account.account_id, debt_at(state, account, account.balance())
        noted -= account.debt
        left -= 1 + len(account.positions)
        if left <= 0 and state.rules.bounds_work:
            break
    if noted:
        state.work.walked(user, len(user.accounts))
        yield from ((account.account_id, account.debt) for account in accounts if account.debt)
