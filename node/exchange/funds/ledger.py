"""Accounts, their funds and the insurance fund, in integer units without rounding (RULES.md, funds)."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from node.exchange.codes import OPEN
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.orders import Order
from node.exchange.funds.next_margin import margin_after_settlement
from node.exchange.funds.positions import SUM, Position, PositionSide, ProductMargin
from node.exchange.identity.users import User
from node.exchange.limits.idempotency import IdempotencyKeys
from node.exchange.limits.work_budget import WorkBudget
from node.exchange.trading_day.agenda import Agenda
from node.exchange.types import MONEY_SCALE, FreezeKind, RiskLevel

if TYPE_CHECKING:
    from node.exchange.admin.contests import Entrant
    from node.exchange.funds.account_rules import AccountRules
    from node.exchange.stops.conditionals import Conditional

FEN: Final = MONEY_SCALE // 100
DEFAULT_CRITICAL_PERCENT: Final = 95
NO_WITHDRAWALS: Final = (int(FreezeKind.WITHDRAW), int(FreezeKind.FULL))


class InsuranceFund:
    """The insurance fund, which administrators maintain to cover account debts (see `debts`)."""

    __slots__ = ("covered", "debtors", "debts", "units", "unpaid", "withheld")

    def __init__(self) -> None:
        self.units = 0
        self.debts = 0  # total of all accounts, as last recorded
        self.covered = True  # False from a settlement whose debts exceed the fund until it has enough again
        self.unpaid = 0  # total of `Account.unpaid`; independent of prices
        self.withheld = 0  # total of all accounts; applies only while not `covered`
        self.debtors: Agenda[str] = Agenda()  # users whose opening orders must be cancelled (`debtor_orders`)

    @property
    def short(self) -> int:
        """The amount by which the total debt of all accounts exceeds the insurance fund."""
        return max(0, self.debts - self.units)

    @property
    def pledged(self) -> int:
        """The amount that must stay in the insurance fund, because it guarantees withdrawable profits that the losing
        traders have not yet paid.
        """
        return max(0, self.unpaid - (0 if self.covered else self.withheld))


class LedgerChanges:
    """The accounts and positions that the latest log entry has changed, whatever its commands were.

    This is not part of the state. From rules level 13, each of these accounts gets a numbered `account_update`, and
    the risk monitor assesses those that have rules. Recording more or fewer accounts therefore needs a new level.
    """

    __slots__ = ("accounts", "positions", "was_covered")

    def __init__(self) -> None:
        self.accounts: dict[Account, None] = {}
        self.positions: dict[Position, Account] = {}  # those whose margin has changed
        self.was_covered = True  # `InsuranceFund.covered` before the entry

    def begin_entry(self, fund: InsuranceFund) -> None:
        self.accounts.clear()
        self.positions.clear()
        self.was_covered = fund.covered

    def end_entry(self, fund: InsuranceFund, accounts: dict[str, Account]) -> None:
        """Add the accounts whose profits the entry has blocked from withdrawal, or has released."""
        if fund.covered != self.was_covered:
            for account in accounts.values():
                if account.withheld:
                    self.accounts[account] = None


class AccountSums:
    """Running totals of the money in all accounts, and the number of open accounts.

    They give a consistent total in constant time. Summing the accounts would have to be spread over several iterations
    of the event loop, and money that moved between accounts meanwhile would be counted twice or missed.
    """

    __slots__ = (
        "changes", "close_profit", "commission", "critical_percent", "deposit", "enforces_quota", "frozen", "margin",
        "open", "pre_balance", "withdraw",
    )  # fmt: skip

    def __init__(self) -> None:
        self.changes = LedgerChanges()
        self.critical_percent = DEFAULT_CRITICAL_PERCENT  # `State.set_risk` copies it here, where accounts can read it
        self.enforces_quota = False  # `State.set_rules` copies it likewise
        self.open = 0
        self.pre_balance = 0
        self.deposit = 0
        self.withdraw = 0
        self.close_profit = 0
        self.commission = 0
        self.margin = 0
        self.frozen = 0  # margins and fees

    def add(self, account: Account) -> None:
        """Add the money of an account restored from a snapshot to the exchange-wide totals."""
        self.open += not account.closed
        self.pre_balance += account.pre_balance
        self.deposit += account.deposit
        self.withdraw += account.withdraw
        self.close_profit += account.close_profit
        self.commission += account.commission
        self.margin += account.margin
        self.frozen += account.frozen_margin + account.frozen_fee


def _nets_orders(instrument: Instrument) -> bool:
    return instrument.rules.nets_orders and instrument.margin_rule != SUM


class Account:
    """A trading account. Change its money only through its methods, which keep `AccountSums` up to date.

    Every order and fill updates `margin`, `frozen_margin` and `frozen_fee`. The position profit depends on the last
    prices and is computed on demand.
    """

    __slots__ = (
        "account_id",
        "account_name",
        "account_type",
        "allow_close",
        "assessed_round",
        "client_orders",
        "close_profit",
        "closed",
        "commission",
        "conditionals",
        "created_ns",
        "debt",
        "deposit",
        "ended_conditionals",
        "entrant",
        "finished",
        "flows",
        "freeze",
        "freeze_reason",
        "frozen_fee",
        "frozen_margin",
        "fund",
        "has_all_orders",
        "liquidating",
        "live",
        "margin",
        "order_turnover_max",
        "order_volume_max",
        "orders",
        "orders_alive_max",
        "position_limits",
        "positions",
        "pre_balance",
        "products",
        "requests",
        "retired",
        "risk_level",
        "rules",
        "statements",
        "sums",
        "user",
        "withdraw",
        "withheld",
        "work",
    )

    def __init__(
        self,
        account_id: str,
        user: User,
        account_name: str,
        account_type: int,
        created_ns: int,
        fund: InsuranceFund,
        sums: AccountSums,
        work: WorkBudget,
    ) -> None:
        self.account_id = account_id
        self.user = user
        self.account_name = account_name
        self.account_type = account_type
        self.created_ns = created_ns
        self.closed = False
        self.entrant: Entrant | None = None  # set for a contest account
        self.retired = False  # it was a contest account, and is closed or being closed
        self.freeze = int(FreezeKind.NONE)
        self.allow_close = True  # a trading freeze still allows closing orders
        self.freeze_reason = ""
        self.orders_alive_max = 0  # this account's limits; 0: the exchange default
        self.order_turnover_max = 0  # money units
        self.order_volume_max = 0  # lots
        self.position_limits: dict[str, int] = {}  # instrument_id -> lots per side
        self.rules: AccountRules | None = None
        self.risk_level = int(RiskLevel.NORMAL)  # as last assessed by the monitor
        self.assessed_round = 0  # the last risk monitor round that assessed it
        self.liquidating = False  # a forced liquidation is running, so opening orders are rejected
        self.conditionals: dict[int, Conditional] = {}  # pending and newest ended ones
        self.ended_conditionals: deque[Conditional] = deque()  # oldest first
        self.statements: deque[bytes] = deque()  # encoded AccountSettled, oldest first
        self.flows: deque[bytes] = deque()  # encoded FundsMoved with their log index and time, oldest first
        self.pre_balance = 0
        self.deposit = 0
        self.withdraw = 0
        self.close_profit = 0
        self.commission = 0
        self.margin = 0
        self.frozen_margin = 0
        self.frozen_fee = 0
        self.fund = fund
        self.sums = sums
        self.work = work
        self.debt = 0  # the debt as last recorded by `debts`
        self.withheld = 0  # settled profits that the losing side has not paid
        self.orders: dict[int, Order] = {}  # live and finished
        self.live: dict[int, Order] = {}
        self.finished: deque[Order] = deque()  # oldest first
        self.has_all_orders = False  # see `evictions.may_lack_orders`
        self.positions: dict[str, Position] = {}
        self.products: dict[str, ProductMargin] = {}  # by `Instrument.margin_group`
        self.client_orders = IdempotencyKeys(user)  # by client_order_id
        self.requests = IdempotencyKeys(user)  # by request_id: deposits and withdrawals

    def position(self, instrument: Instrument) -> Position:
        """Return the account's position in an instrument, creating an empty one if needed."""
        position = self.positions.get(instrument.instrument_id)
        if position is None:
            position = self.positions[instrument.instrument_id] = Position(instrument, self._product(instrument))
            instrument.holders[self.account_id] = self
        return position

    def _product(self, instrument: Instrument) -> ProductMargin:
        name = instrument.margin_group
        product = self.products.get(name)
        if product is None:
            product = self.products[name] = ProductMargin(instrument.margin_rule, name, _nets_orders(instrument))
        return product

    def has_outdated_groups(self) -> bool:
        """Return True if a schedule or a rules upgrade has left the account in need of `share_margins`."""
        for position in self.positions.values():
            product, instrument = position.product, position.instrument
            if product.name != instrument.margin_group or product.nets_orders != _nets_orders(instrument):
                return True
        return False

    def share_margins(self) -> None:
        """Recompute the account's margin and reserved margin after a change in which instruments' long and short
        margins offset each other.
        """
        self.products = {}
        for position in self.positions.values():
            position.product = product = self._product(position.instrument)
            product.move(1, position.long.margin)
            product.move(-1, position.short.margin)
        self.charge(sum(product.counted for product in self.products.values()) - self.margin)
        reserved = 0
        for order in self.live.values():
            if order.offset == OPEN:
                reserved += order.position.product.reserve(order.direction, order.frozen_margin)
        self.reserve(reserved - self.frozen_margin, 0)

    def reprice(self, position: Position, side: PositionSide) -> int:
        """Recompute the margin of one side of a position, and with it the account's margin and reserved margin. Return
        the change in the account's margin.
        """
        margin_before = side.margin
        moved, product = position.reprice(side), position.product
        if side.margin != margin_before:  # the smaller side of a hedge changes without moving money
            self.sums.changes.positions[position] = self
            self.mark_changed()
        self.charge(moved)
        if product.long_orders or product.short_orders:
            self.reserve(product.reserve(1, 0), 0)
        return moved

    def mark_changed(self) -> None:
        """Record that the current log entry has changed one of the account's amounts."""
        self.sums.changes.accounts[self] = None

    def mark_quota_changed(self) -> None:
        """Record that the current log entry has changed a state on which the withdrawal quota depends."""
        if self.sums.enforces_quota:
            self.mark_changed()

    # Money movements. Amounts are deltas; a negative one releases money.

    def charge(self, margin: int) -> None:
        """Add an amount, which may be negative, to the margin that the account's positions use."""
        self.margin += margin
        self.sums.margin += margin
        if margin:
            self.mark_changed()

    def reserve(self, margin: int, fee: int) -> None:
        """Add amounts, which may be negative, to the margin and fees reserved for the account's open orders."""
        self.frozen_margin += margin
        self.frozen_fee += fee
        self.sums.frozen += margin + fee
        if margin or fee:
            self.mark_changed()

    def book(self, fee: int, profit: int) -> None:
        """Record a fill's fee and realised profit in the account."""
        self.commission += fee
        self.sums.commission += fee
        if profit:
            self.close_profit += profit
            self.sums.close_profit += profit
        self.mark_changed()

    def pay_in(self, amount: int) -> None:
        self.fund.unpaid -= min(amount, self.unpaid())
        self.deposit += amount
        self.sums.deposit += amount
        self.mark_changed()

    def pay_out(self, amount: int) -> None:
        self.withdraw += amount
        self.sums.withdraw += amount
        self.mark_changed()

    def correct_settled(self, profit: int) -> None:
        """Add `profit` to the account's balance as of the last settlement, to correct that settlement."""
        unpaid = self.unpaid()
        self.pre_balance += profit
        self.sums.pre_balance += profit
        self.fund.unpaid += self.unpaid() - unpaid
        self.mark_changed()

    def withhold(self, units: int) -> None:
        """Set how much of the account's settled profit is blocked from withdrawal while debts exceed the insurance
        fund.
        """
        if units != self.withheld:
            self.mark_changed()
        self.fund.withheld += units - self.withheld
        self.withheld = units

    def begin_day(self) -> None:
        """Carry the balance over to a new trading day and reset the daily totals."""
        balance, sums = self.balance(), self.sums
        self.fund.unpaid += max(0, -balance) - self.unpaid()
        sums.pre_balance += balance - self.pre_balance
        sums.deposit -= self.deposit
        sums.withdraw -= self.withdraw
        sums.close_profit -= self.close_profit
        sums.commission -= self.commission
        self.pre_balance = balance
        self.deposit = self.withdraw = self.close_profit = self.commission = 0
        self.mark_changed()

    @property
    def idle(self) -> bool:
        """True if the account has had no deposits, withdrawals, commissions or realised profit since the last
        settlement.
        """
        return not (self.deposit or self.withdraw or self.commission or self.close_profit)

    def forget_unused_products(self) -> None:
        """Remove the account's margin records for products in which it no longer has a position."""
        kept: dict[str, ProductMargin] = {}
        for position in self.positions.values():
            kept[position.product.name] = position.product
        self.products = kept

    def pending_conditionals(self) -> int:
        """Return the number of pending conditional orders."""
        return len(self.conditionals) - len(self.ended_conditionals)

    def position_profit(self) -> int:
        """Return the unrealised profit of all of the account's positions at the last prices, since the last settlement.
        O(positions).
        """
        profit = 0
        for position in self.positions.values():
            long, short, instrument = position.long, position.short, position.instrument
            # Compiled code multiplies much faster if no factor is negative.
            last = instrument.last_ticks
            ticks = last * (long.today + long.his) - long.today_cost - long.his_cost
            ticks -= last * (short.today + short.his) - short.today_cost - short.his_cost
            profit += ticks * instrument.tick_value if ticks >= 0 else -(-ticks * instrument.tick_value)
        return profit

    def order_fees(self) -> int:
        """Return the fees for the day's messages so far, which the next settlement will charge. O(positions)."""
        fees = 0
        for position in self.positions.values():
            if position.messages:
                fees += position.order_fee()
        return fees

    def booked(self) -> int:
        """Return the account's balance at the last settlement, plus deposits and minus withdrawals since then."""
        return self.pre_balance + self.deposit - self.withdraw

    def unpaid(self) -> int:
        """Return the part of the account's debt at the last settlement that deposits have not yet repaid."""
        return max(0, -self.booked())

    def balance(self) -> int:
        return self.balance_with(self.position_profit())

    def marked_balance(self) -> int:
        """Return the balance that risk checks use. A contest account is valued at prices that no user can move."""
        balance = self.balance()
        if self.entrant is not None:
            for position in self.positions.values():
                instrument, lots = position.instrument, position.long.volume - position.short.volume
                balance += (instrument.mark_ticks - instrument.last_ticks) * lots * instrument.tick_value
        return balance

    def available(self) -> int:
        return self.available_of(self.balance())

    def withdrawable(self) -> int:
        profit = self.position_profit()
        return self.withdrawable_of(self.available_of(self.balance_with(profit)), profit)

    # Variants that take intermediate results, for callers that need several of these values.

    def balance_with(self, profit: int) -> int:
        return self.pre_balance + self.deposit - self.withdraw + self.close_profit - self.commission + profit

    def available_of(self, balance: int) -> int:
        return balance - self.margin - self.frozen_margin - self.frozen_fee

    def withdrawable_of(self, available: int, profit: int) -> int:
        """Return the amount that can be withdrawn from the account, never below 0. It excludes unsettled profits,
        order fees, and profits blocked because of other traders' unpaid debts.
        """
        kept = max(0, self.close_profit) + max(0, profit) + (0 if self.fund.covered else self.withheld)
        return max(0, available - kept - self.order_fees())

    def withheld_profit(self) -> int:
        """Return the settled profit that cannot be withdrawn now, because debts exceed the insurance fund."""
        return 0 if self.fund.covered else self.withheld

    def withdraw_quota_of(self, balance: int, profit: int) -> int:
        """Return the amount that clients are shown as withdrawable."""
        if not self.sums.enforces_quota:
            withdrawable = self.withdrawable_of(self.available_of(balance), profit)
            return min(withdrawable, self._above_critical(self.margin, balance)) if self.margin else withdrawable
        owner_owes = self.user.debt > self.debt  # its own debt leaves nothing to withdraw anyway
        if owner_owes or self.entrant is not None or self.freeze in NO_WITHDRAWALS:
            return 0
        return self.withdrawal_limit_of(balance, profit)

    def withdrawal_limit_of(self, balance: int, profit: int) -> int:
        """Return the most that a withdrawal may take, unless a freeze, a contest or a debt forbids it.

        The risk ratio must stay below the critical level, also once the resting orders fill and the day is settled at
        the last prices.
        """
        withdrawable = self.withdrawable_of(self.available_of(balance), profit)
        margin = self.margin + self.frozen_margin
        if not margin:
            return withdrawable
        if self.liquidating:  # it would lose more lots
            return 0
        margin += self._margin_rise()
        if self.awaits_higher_margin():
            margin = max(margin, margin_after_settlement(self.positions.values()))
        return min(withdrawable - withdrawable % FEN, self._above_critical(margin, balance - self.frozen_fee))

    def awaits_higher_margin(self) -> bool:
        """Return True if the quota must count rates that the coming settlement can raise. O(positions)."""
        for position in self.positions.values():
            instrument = position.instrument
            if instrument.may_raise_margin and not position.empty:
                return instrument.rules.reserves_margin_steps
        return False

    def _margin_rise(self) -> int:
        """Return the most that a settlement at the last prices adds to the margin, at today's rates. O(positions)."""
        rise = 0
        for position in self.positions.values():
            long = position.long
            short = position.short
            instrument = position.instrument
            last = instrument.last_ticks
            long_lots = long.today + long.his
            short_lots = short.today + short.his
            if long_lots:
                rise += max(0, instrument.margin_long.of(last * long_lots, long_lots) - long.margin)
            if short_lots:
                rise += max(0, instrument.margin_short.of(last * short_lots, short_lots) - short.margin)
        return rise

    def _above_critical(self, margin: int, balance: int) -> int:
        """Return the whole fen that `balance` can lose, besides the day's order fees, before the critical level."""
        least_balance = margin * 100 // self.sums.critical_percent + 1
        excess = max(0, balance - self.order_fees() - least_balance)
        return excess - excess % FEN

    def spare(self) -> int:
        """Return the amount that this account can pay towards its owner's debts in other accounts: the withdrawable
        amount, plus settled profits that are blocked from withdrawal.
        """
        profit = self.position_profit()
        kept = max(0, self.close_profit) + max(0, profit) + self.order_fees()
        return max(0, self.available_of(self.balance_with(profit)) - kept)
