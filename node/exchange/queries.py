"""Read-only values computed from the state for the API, in money units (RULES.md, funds)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from operator import itemgetter
from typing import Any, Final, NamedTuple

from node.exchange.codec import decode_events
from node.exchange.events import AccountSettled, ExpiryClosed
from node.exchange.execution.orders import Order
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds import returns
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import SUM, Position, PositionSide
from node.exchange.funds.returns import ONE
from node.exchange.funds.risk_monitor import level_of
from node.exchange.markets.market_account import profit_units
from node.exchange.state import State
from node.exchange.types import RiskLevel, half_even

HIGH: Final = int(RiskLevel.HIGH)
RATIO_PARTS: Final = 10**9
_nearness: Final = itemgetter(0, 1)


class AccountFigures(NamedTuple):
    """An account's balance, margin, profit and other amounts, valued at the last prices. The API computes `risk_ratio =
    margin / balance` from them.
    """

    pre_balance: int
    deposit: int
    withdraw: int
    static_balance: int
    close_profit: int
    position_profit: int
    float_profit: int
    commission: int
    premium: int
    balance: int
    margin: int
    frozen_margin: int
    frozen_commission: int
    frozen_premium: int
    available: int
    withdraw_quota: int


class Totals(NamedTuple):
    """The balances, margins and other amounts of all accounts added together. `frozen` is the margin and fees reserved
    for orders.
    """

    deposit: int
    withdraw: int
    close_profit: int
    position_profit: int
    commission: int
    balance: int
    margin: int
    frozen: int
    available: int


def totals(state: State) -> Totals:
    """Return the total funds of all users' accounts, in constant time for any number of accounts.

    The total balance is net deposits minus fees (`invariants.check_conservation`), minus what users have lost by
    trading against replayed or simulated market data. Position profit is that balance minus the cash and realised
    profit.
    """
    sums = state.sums
    balance = state.external_units - state.fees_units - sums.commission - profit_units(state.instruments)
    settled = sums.pre_balance + sums.deposit - sums.withdraw + sums.close_profit - sums.commission
    return Totals(
        sums.deposit,
        sums.withdraw,
        sums.close_profit,
        balance - settled,
        sums.commission,
        balance,
        sums.margin,
        sums.frozen,
        balance - sums.margin - sums.frozen,
    )


class Census:
    """Counts accounts by status and risk level, and lists those at the highest risk.

    The caller passes accounts in batches and lets trading continue in between, so the counts are not a snapshot of one
    moment.
    """

    def __init__(self, near_max: int) -> None:
        """Start counting accounts by status and risk level. At most `near_max` of the riskiest accounts are listed
        individually.
        """
        self.levels = [0] * len(RiskLevel)  # open accounts, by types.RiskLevel at the last prices
        self.frozen = 0
        self.closed = 0
        self.with_positions = 0
        self.with_orders = 0
        self.liquidating = 0
        self.near: list[tuple[bool, int, Account]] = []  # accounts without money first, then by falling risk ratio
        self._near_max = near_max

    def count(self, accounts: list[Account], parameters: RiskParameters) -> None:
        near: list[tuple[bool, int, Account]] = []
        for account in accounts:
            margin = account.margin
            self.with_positions += bool(margin) or any(not position.empty for position in account.positions.values())
            self.with_orders += bool(account.live)
            self.liquidating += account.liquidating
            if account.closed:
                self.closed += 1
                continue
            self.frozen += account.freeze != 0
            balance = account.balance()
            level = level_of(parameters, margin, balance)
            self.levels[level] += 1
            if level >= HIGH or balance < 0:
                near.append((balance > 0, -margin * RATIO_PARTS // max(1, balance), account))
        if near:
            self.near = sorted(self.near + near, key=_nearness)[: self._near_max]


class Lots(NamedTuple):
    """A copy of the raw lots and costs of one position side. Copying them is cheaper than computing `SideFigures`."""

    direction: int
    today: int
    today_cost: int
    his: int
    his_cost: int
    his_open_cost: int
    frozen_today: int
    frozen_his: int
    margin: int


# The fields of `Lots` and of `AccountFigures`. Compiled code passes and stores such tuples without allocating them.
LotValues = tuple[int, int, int, int, int, int, int, int, int]
AccountValues = tuple[int, int, int, int, int, int, int, int, int, int, int, int, int, int, int, int]

_new_tuple: Final[Any] = tuple.__new__  # skips the interpreted constructor of a NamedTuple


def lots(side: PositionSide) -> Lots:
    copy: Lots = _new_tuple(Lots, lot_values(side))
    return copy


def lot_values(side: PositionSide) -> LotValues:
    return (
        side.direction, side.today, side.today_cost, side.his, side.his_cost, side.his_open_cost, side.frozen_today,
        side.frozen_his, side.margin,
    )  # fmt: skip


def all_of_order[T](order: Order, make: Callable[..., T]) -> T:
    """Pass all public fields of an order to the function `make`, and return its result.

    This runs for every order that a log entry changes. It is in this compiled module because uncompiled code takes
    three times as long to read an attribute of a compiled object.
    """
    account, instrument = order.account, order.instrument
    return make(
        order.order_id,
        order.client_order_id,
        account.account_id,
        account.user.user_id,
        instrument.instrument_id,
        instrument.terms.tick_units,
        order.direction,
        order.offset,
        order.price_type,
        order.price_ticks,
        order.volume,
        order.left,
        order.filled_cost,
        order.time_condition,
        order.volume_condition,
        order.min_volume,
        order.post_only,
        order.gtd_day,
        order.source,
        order.state,
        order.cancel_reason,
        order.insert_ns,
        order.update_ns,
    )


class SideFigures(NamedTuple):
    """The volumes, costs, margin and profit of a long or short position. Volumes are in lots and include those reserved
    by closing orders; costs are in ticks * lots; amounts are in money units.
    """

    volume_today: int
    volume_his: int
    frozen_today: int
    frozen_his: int
    open_cost_ticks: int
    position_cost_ticks: int
    float_profit: int
    position_profit: int
    margin: int

    @property
    def volume(self) -> int:
        return self.volume_today + self.volume_his


class PositionFigures(NamedTuple):
    """An account's long and short positions in one instrument, valued at the last price."""

    instrument_id: str
    last_ticks: int
    long: SideFigures
    short: SideFigures


def account_figures(account: Account) -> AccountFigures:
    """Compute an account's balance, margin, profit and available funds at the last prices. O(positions)."""
    figures: AccountFigures = _new_tuple(AccountFigures, account_values(account))
    return figures


def account_values(account: Account) -> AccountValues:
    """Return the same figures as `account_figures`, as a plain tuple."""
    profit = float_profit = 0
    for position in account.positions.values():
        long, short, instrument = position.long, position.short, position.instrument
        lots = long.today + long.his - short.today - short.his
        gain = instrument.last_ticks * lots - long.today_cost + short.today_cost
        profit += (gain - long.his_cost + short.his_cost) * instrument.tick_value
        float_profit += (gain - long.his_open_cost + short.his_open_cost) * instrument.tick_value
    balance = account.balance_with(profit)
    available = account.available_of(balance)
    return (
        account.pre_balance,
        account.deposit,
        account.withdraw,
        account.pre_balance + account.deposit - account.withdraw,
        account.close_profit,
        profit,
        float_profit,
        account.commission,
        0,  # premium: always 0, as there are no options
        balance,
        account.margin,
        account.frozen_margin,
        account.frozen_fee,
        0,  # frozen premium
        available,
        account.withdraw_quota_of(balance, profit),
    )


def position_figures(position: Position) -> PositionFigures:
    instrument = position.instrument
    return figures_at(
        instrument.instrument_id, instrument.tick_value, instrument.last_ticks, position.long, position.short
    )


def figures_at(
    instrument_id: str, tick_value: int, last: int, long: PositionSide | Lots, short: PositionSide | Lots
) -> PositionFigures:
    """Value an account's long and short positions in one instrument at the price `last`."""
    values = instrument_id, last, _side_figures(long, last, tick_value), _side_figures(short, last, tick_value)
    figures: PositionFigures = _new_tuple(PositionFigures, values)
    return figures


def _float_profit(side: PositionSide | Lots, last: int, value: int) -> int:
    """Return the unrealised profit of a long or short position, measured from the prices at which it was opened, in
    money units.
    """
    open_cost = side.today_cost + side.his_open_cost
    return side.direction * (last * (side.today + side.his) - open_cost) * value


def _side_figures(side: PositionSide | Lots, last: int, value: int) -> SideFigures:
    volume = side.today + side.his
    cost = side.today_cost + side.his_cost
    values = (
        side.today,
        side.his,
        side.frozen_today,
        side.frozen_his,
        side.today_cost + side.his_open_cost,
        cost,
        _float_profit(side, last, value),
        side.direction * (last * volume - cost) * value,
        side.margin,
    )
    figures: SideFigures = _new_tuple(SideFigures, values)
    return figures


class MarginFigures(NamedTuple):
    """The margin of an account's position in one instrument, in money units.

    `product_units` is what the account is charged for all its positions in the product, after any offsetting of long
    against short; these add up to the account's margin (RULES.md, margin). If several products offset each other, only
    the side that is larger across all of them is charged.
    """

    instrument_id: str
    product: str  # EXCHANGE.product
    long_units: int
    short_units: int
    product_units: int


def margin_figures(account: Account) -> list[MarginFigures]:
    """Return the margin of each of an account's positions, one item per instrument, oldest position first."""
    products: dict[str, int] = {}
    for position in account.positions.values():
        shared, name = position.product, position.instrument.product_key
        counted = 0
        if shared.rule == SUM or shared.long >= shared.short:
            counted += position.long.margin
        if shared.rule == SUM or shared.long < shared.short:
            counted += position.short.margin
        products[name] = products.get(name, 0) + counted
    return [
        MarginFigures(
            instrument_id,
            position.instrument.product_key,
            position.long.margin,
            position.short.margin,
            products[position.instrument.product_key],
        )
        for instrument_id, position in account.positions.items()
    ]


def statements(account: Account) -> list[AccountSettled]:
    """Return the daily settlement statements that an account keeps in memory, oldest first."""
    kept = [event for encoded in account.statements for event in decode_events(encoded)]
    return [event for event in kept if isinstance(event, AccountSettled)]


def retained_expiries(account: Account, trading_day: int) -> list[ExpiryClosed] | None:
    """Return the closing trades of an account's positions that expired on a trading day, or None if that day's
    statement is no longer in memory.
    """
    for encoded in reversed(account.statements):
        statement, *others = decode_events(encoded)
        if isinstance(statement, AccountSettled) and statement.trading_day == trading_day:
            return [event for event in others if isinstance(event, ExpiryClosed)]
    return None


class EquityPoint(NamedTuple):
    """One settled trading day on an account's equity curve. `profit` is the trading profit after fees, and excludes
    deposits and withdrawals.
    """

    trading_day: int
    balance: int
    profit: int
    rate: int | None  # the day's return, scaled by returns.ONE; None without capital
    drawdown_rate: int  # how far the compounded return is below its peak, scaled like `rate`


class EquityCurve(NamedTuple):
    """An account's equity curve: one point per settled trading day, oldest first, with summary statistics.

    `drawdown` is the maximum drawdown of cumulative profit, `drawdown_rate` that of the compounded return. Rates are
    scaled as in `EquityPoint`.
    """

    points: list[EquityPoint]
    start_balance: int  # before the first point, with the flows of its day
    end_balance: int
    profit: int
    rate: int | None
    profit_days: int
    loss_days: int  # days with zero profit are in neither count
    drawdown: int
    drawdown_rate: int | None


def equity_curve(
    account: Account, earlier: Iterable[AccountSettled] = (), revalued: returns.Revaluations | None = None
) -> EquityCurve:
    """Build an account's equity curve from its daily settlement statements. O(statements + cash flows).

    `earlier` supplies the older statements that are no longer in memory. Without any statements, the curve has only the
    current balance.
    """
    days = [*earlier, *statements(account)]
    points: list[EquityPoint] = []
    total = highest = drawdown = profit_days = loss_days = 0
    growths = returns.of_days(account, days, revalued)[:-1]  # drop the unsettled current day
    worth, peak, drawdown_rate = ONE, ONE, 0
    for day, growth in zip(days, growths, strict=True):
        profit = day.close_profit + day.position_profit - day.commission
        rate = growth - ONE if growth is not None else None
        profit_days += profit > 0
        loss_days += profit < 0
        total += profit
        highest = max(highest, total)
        drawdown = max(drawdown, highest - total)
        if growth is not None:
            worth = half_even(worth * growth, ONE)
            peak = max(peak, worth)
        below_peak = half_even((peak - worth) * ONE, peak)
        drawdown_rate = max(drawdown_rate, below_peak)
        points.append(EquityPoint(day.trading_day, day.balance, profit, rate, below_peak))
    earning = any(growth is not None for growth in growths) or (not days and account.pre_balance > 0)
    return EquityCurve(
        points,
        days[0].pre_balance + days[0].deposit - days[0].withdraw if days else account.pre_balance,
        days[-1].balance if days else account.pre_balance,
        total,
        worth - ONE if earning else None,
        profit_days,
        loss_days,
        drawdown,
        drawdown_rate or None,  # None: no drawdown
    )
