"""Reference ledger (RULES.md, funds).

`Books` folds commands and events into positions and orders, and derives every value on demand with exact fractions. It
recomputes the fees, close profits and statements that events report, and raises `Disagreement` on a difference.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from math import ceil

import msgspec

from node.exchange import commands, events
from node.exchange.queries import AccountFigures, SideFigures
from node.exchange.types import (
    MARKET_ACCOUNT,
    CancelReason,
    FreezeKind,
    FundsKind,
    MarginRule,
    MarginScope,
    Offset,
    OrderSource,
    PriceSource,
    PriceType,
    SettlementRule,
)
from tests.node.exchange.model.prices import Month, derived, limits

LONG, SHORT = 1, -1
WIDEST_LIMIT = 200_000_000  # 20%


class Disagreement(AssertionError):
    """An event reports a different value than the rules give."""


def demand(told: object, expected: object, what: object) -> None:
    if told != expected:
        raise Disagreement(f"{what}: told {told}, by the rules {expected}")


def charge(rate: int, amount: int, terms: commands.Terms, cost_ticks: int, lots: int) -> int:
    """Return turnover * rate + lots * amount, rounded half to even."""
    turnover = cost_ticks * terms.tick_units * terms.volume_multiple
    return round(Fraction(rate, 10**9) * turnover) + amount * lots


def first_out(queue: list[tuple[int, int]], lots: int) -> int:
    return sum(queue.pop(0)[1] for _ in range(lots))


def at_average(lots: int, cost: int) -> list[tuple[int, int]]:
    """Return single lots whose trades are not known. Each takes the average of the cost that is left."""
    queue = []
    for left in range(lots, 0, -1):
        queue.append((0, round(Fraction(cost, left))))
        cost -= queue[-1][1]
    return queue


@dataclass
class Side:
    """The two buckets of one side of one position. Costs in ticks * lots."""

    today: int = 0
    today_cost: int = 0
    his: int = 0
    his_open_cost: int = 0
    his_cost: int = 0
    # From level 8: the trade id and opening price of each single lot, oldest first
    today_lots: list[tuple[int, int]] = field(default_factory=list)
    his_lots: list[tuple[int, int]] = field(default_factory=list)

    @property
    def volume(self) -> int:
        return self.today + self.his

    def take_history(self, lots: int) -> int:
        """Close lots of the history bucket at its average cost; the last lot takes the remainder."""
        if not lots:
            return 0
        opened = (
            first_out(self.his_lots, lots) if self.his_lots else round(Fraction(self.his_open_cost * lots, self.his))
        )
        cost = round(Fraction(self.his_cost * lots, self.his))
        self.his, self.his_open_cost, self.his_cost = self.his - lots, self.his_open_cost - opened, self.his_cost - cost
        return cost

    def take_today(self, lots: int) -> int:
        if not lots:
            return 0
        cost = (
            first_out(self.today_lots, lots) if self.today_lots else round(Fraction(self.today_cost * lots, self.today))
        )
        self.today, self.today_cost = self.today - lots, self.today_cost - cost
        return cost


@dataclass
class LiveOrder:
    """An order that rests or may come to rest. `his` and `today`: which lots a close will take."""

    order_id: int
    instrument_id: str
    direction: int
    offset: int
    price: int | None  # None: the exchange chose it (BEST, FIVELEVEL)
    left: int
    his: int = 0
    today: int = 0
    is_forced: bool = False  # a liquidation sent it
    has_traded: bool = False

    @property
    def opens(self) -> bool:
        return self.offset == Offset.OPEN

    @property
    def side(self) -> int:
        """Return the side of the position that a fill changes."""
        return self.direction if self.opens else -self.direction


@dataclass
class Standing:
    in_contest: bool
    is_liquidating: bool
    owes_elsewhere: bool  # another account of its owner has a debt


@dataclass
class Outlook:
    """How far an instrument's schedule has come, and where its price stands between the day's limits."""

    plan: commands.SetSchedule
    ordinary: dict[str, int]  # the terms without the schedule
    has_announced_step: bool
    announced_rate: int  # the least margin rate of the steps after the coming settlement
    announced_scope: int  # the MarginScope that the coming settlement brings, or 0 if it stays
    locked_days: int  # in a row; negative at the lower limit
    closing_price: int
    lower_limit: int
    upper_limit: int

    def lock(self, terms: commands.Terms) -> tuple[int, int]:
        """Return the side and the rate of the price limit at which the day would close, or zeros."""
        if terms.limit_up_rate and self.closing_price == self.upper_limit:
            return LONG, terms.limit_up_rate
        if terms.limit_down_rate and self.closing_price == self.lower_limit:
            return SHORT, terms.limit_down_rate
        return 0, 0

    def least_rate(self, terms: commands.Terms) -> int:
        """Return the margin rate that the schedule requires after the coming settlement (RULES.md, schedules)."""
        side, limit = self.lock(terms)
        if not side or not self.plan.widenings:
            return self.announced_rate
        earlier_days = abs(self.locked_days) if self.locked_days * side > 0 else 0
        widenings = dict(enumerate(self.plan.widenings))
        if limit < WIDEST_LIMIT:
            limit = min(limit + widenings.get(earlier_days, 0), WIDEST_LIMIT)
        return max(self.announced_rate, min(limit + self.plan.margin_over_limit, 10**9))

    def coming_terms(self, terms: commands.Terms, price: int) -> commands.Terms:
        """Give each side the stricter of its ordinary and its scheduled margin."""
        least_rate = self.least_rate(terms)
        lot_value = Fraction(price * terms.tick_units * terms.volume_multiple, 10**9)
        margins = {}
        for side in ("margin_long", "margin_short"):
            rate, amount = self.ordinary[f"{side}_rate"], self.ordinary[f"{side}_amount"]
            if least_rate * lot_value > rate * lot_value + amount:
                rate, amount = least_rate, 0
            margins |= {f"{side}_rate": rate, f"{side}_amount": amount}
        return msgspec.structs.replace(terms, **margins)


@dataclass
class AccountBook:
    """One account: its money since the last settlement, its sides and its live orders."""

    unsettled_terms: dict[str, commands.Terms] | None = None  # during settlement, the day's terms until its turn

    freeze: int = FreezeKind.NONE
    pre_balance: int = 0
    deposit: int = 0
    withdraw: int = 0
    close_profit: int = 0
    commission: int = 0
    sides: dict[tuple[str, int], Side] = field(default_factory=dict)  # (instrument_id, LONG or SHORT)
    orders: dict[int, LiveOrder] = field(default_factory=dict)
    messages: Counter[str] = field(default_factory=Counter)  # by instrument, while it has order fees
    traded_orders: Counter[str] = field(default_factory=Counter)
    scopes: dict[str, int] = field(default_factory=dict)  # the MarginScope of each instrument for this account

    def side(self, instrument_id: str, direction: int) -> Side:
        return self.sides.setdefault((instrument_id, direction), Side())

    def frozen(self, instrument_id: str, direction: int) -> tuple[int, int]:
        """Return the (history, today) lots of a side that live closing orders have frozen."""
        closing = [
            o for o in self.orders.values() if not o.opens and o.instrument_id == instrument_id and o.side == direction
        ]
        return sum(o.his for o in closing), sum(o.today for o in closing)

    def split(self, order: LiveOrder, instrument: InstrumentBook, level: int, *, any_lots: bool = False) -> None:
        """Decide which lots a closing order takes (RULES.md, close-lots). Lots that it already froze count as free."""
        order.his = order.today = 0
        side = self.side(order.instrument_id, order.side)
        frozen_his, frozen_today = self.frozen(order.instrument_id, order.side)
        free_his, free_today = side.his - frozen_his, side.today - frozen_today
        offset = order.offset if level < 8 or instrument.exchange in ("SHFE", "INE") else Offset.CLOSE
        if offset == Offset.CLOSETODAY:
            order.today = order.left
        elif offset == Offset.CLOSEYESTERDAY or (instrument.exchange in ("SHFE", "INE") and not any_lots):
            order.his = order.left
        elif instrument.exchange == "CFFEX" and level >= 2:
            order.today = min(free_today, order.left)
            order.his = order.left - order.today
        else:
            order.his = min(free_his, order.left)
            order.today = order.left - order.his
        demand(order.his <= free_his and order.today <= free_today, True, f"free lots of close {order}")


@dataclass
class InstrumentBook:
    terms: commands.Terms
    last: int
    volume: int = 0  # of the day
    turnover: int = 0
    played: list[int] = field(default_factory=list)  # from level 8: the price of each lot that snapshots traded today
    low: int = 0
    high: int = 0
    settlement: int = 0  # set manually for the current day; 0: not set
    previous: int = 0  # the previous settlement price
    missed: tuple[int, int] = (0, 0)  # the volume and turnover of a live feed's earlier trades
    may_be_generated: bool = False  # from level 10, such a day settles at the mark
    order_fees: list[tuple[int, int, int]] = field(default_factory=list)

    @property
    def exchange(self) -> str:
        return self.terms.instrument_id.partition(".")[0]

    @property
    def product(self) -> tuple[str, str]:
        return self.terms.instrument_id.partition(".")[0], self.terms.product

    @property
    def tick_value(self) -> int:
        return self.terms.tick_units * self.terms.volume_multiple

    def margin(self, account: AccountBook, direction: int, cost: int, lots: int) -> int:
        terms = (account.unsettled_terms or {}).get(self.terms.instrument_id, self.terms)
        if direction == LONG:
            return charge(terms.margin_long_rate, terms.margin_long_amount, terms, cost, lots)
        return charge(terms.margin_short_rate, terms.margin_short_amount, terms, cost, lots)

    def open_fee(self, price: int, lots: int) -> int:
        return charge(self.terms.open_rate, self.terms.open_amount, self.terms, price * lots, lots)

    def close_fee(self, price: int, his: int, today: int) -> int:
        """Return the close-today fee for today's lots plus the close fee for history lots, each rounded separately."""
        terms = self.terms
        history = charge(terms.close_rate, terms.close_amount, terms, price * his, his)
        return history + charge(terms.close_today_rate, terms.close_today_amount, terms, price * today, today)

    def default_settlement(self) -> int | None:
        """Return the default settlement price, or None if the model does not implement the rule."""
        if self.settlement:
            return self.settlement
        if self.may_be_generated and not self.terms.calendar:
            return None
        if self.played or self.missed[0]:
            is_average = self.terms.settlement_rule == SettlementRule.DAY_AVERAGE
            lots, turnover = len(self.played) + self.missed[0], sum(self.played) + self.missed[1]
            return round(Fraction(turnover, lots)) if is_average else None
        if self.volume and self.terms.settlement_rule == SettlementRule.DAY_AVERAGE:
            return round(Fraction(self.turnover, self.volume))
        if self.volume and self.terms.settlement_rule == SettlementRule.LAST_PRICE:
            return self.last
        return None


class Books:
    """All accounts and instruments after the events so far. `chosen_price` looks up an order's effective price, and
    `scopes` returns the margin scope that each instrument's schedule has reached. `standing` looks up what the risk
    monitor and the contests have decided about an account, and `outlook` the state of an instrument's schedule.
    """

    def __init__(
        self,
        chosen_price: Callable[[int], int],
        standing: Callable[[str], Standing],
        scopes: Callable[[], dict[str, int]] = dict,
        outlook: Callable[[str], Outlook | None] = lambda _: None,
    ) -> None:
        self.critical_ratio = Fraction(95, 100)
        self.liquidation_ratio = Fraction(1)
        self.standing = standing
        self.underfunded = 0  # accounts that the running settlement lists for liquidation
        self.scopes = scopes
        self.outlook = outlook
        self.accounts: dict[str, AccountBook] = {}
        self.instruments: dict[str, InstrumentBook] = {}
        self.chosen_price = chosen_price
        self.level = 1  # of the rules
        self.is_generating = False
        self.inherited: dict[tuple[str, str], dict[str, int]] = {}  # the changed terms of each product
        self.product_terms: dict[str, int] = {}  # those that the current command gives a month
        self.conditionals_with_offset: set[int] = set()  # plain conditional orders with another offset
        self.conditionals_closing_any: set[int] = set()  # conditional orders with CLOSEANY or CLOSEALL
        self.orders_closing_any: set[int] = set()  # the orders that they became
        self.derived: dict[str, tuple[int, str]] = {}  # price and rule of the months without a trade

    # Applying events

    def apply(self, command: commands.Command, told: Sequence[events.Event]) -> None:
        if self.level >= 8 and isinstance(command, commands.PlaySnapshot | commands.PlayMoment):
            self.play(command.snapshots if isinstance(command, commands.PlayMoment) else [command], told)
        for number, event in enumerate(told):
            if isinstance(event, events.CommandRejected | events.RequestRepeated):
                return
            if number == 0:
                self.follow_command(command, event)
            handler = getattr(self, type(event).__name__, None)
            if handler is not None:
                handler(event)

    def play(self, snapshots: list[commands.PlaySnapshot], told: Sequence[events.Event]) -> None:
        """Count the snapshots' trades that are within the limits, for the instruments that were open."""
        traded = {event.instrument_id for event in told if isinstance(event, events.TradeExecuted)}
        for snapshot in snapshots if traded else ():
            instrument = self.find(snapshot.instrument_id)
            lower, upper = limits(instrument.terms, instrument.previous, self.level)
            for price, lots, _ in snapshot.trades if instrument.terms.instrument_id in traded else ():
                instrument.played += [price] * lots if lower <= price <= upper else []

    def follow_command(self, command: commands.Command, answer: events.Event) -> None:
        """Apply the fields of an accepted command that its events do not repeat."""
        if isinstance(command, commands.SetGenerator):
            self.is_generating = command.running
        elif isinstance(command, commands.PlaySnapshot):
            self.find(command.instrument_id).may_be_generated |= self.is_generating and self.level >= 10
        elif isinstance(command, commands.ListInstrument):
            self.instruments[command.instrument_id] = InstrumentBook(
                command, command.pre_settlement_ticks, previous=command.pre_settlement_ticks
            )
            self.product_terms = self.inherited.get(self.instruments[command.instrument_id].product, {})
        elif isinstance(command, commands.ModifyProduct):
            exchange, _, product = command.product_id.partition(".")
            kept = {
                name: value
                for name, value in self.inherited.get((exchange, product), {}).items()
                if name not in command.reset
            }
            self.product_terms = dict(command.terms)
            self.inherited[exchange, product] = kept | self.product_terms
        elif isinstance(command, commands.ModifyInstrument):
            self.find(command.instrument_id).terms = command
        elif isinstance(command, commands.PlaceConditional) and command.offset >= Offset.CLOSEANY:
            assert isinstance(answer, events.ConditionalPlaced)
            self.conditionals_closing_any.add(answer.conditional_id)
        elif isinstance(command, commands.PlaceConditional):
            self.conditionals_with_offset.add(answer.conditional_id)
        elif isinstance(command, commands.SetRiskParameters):
            self.critical_ratio = Fraction(command.critical_percent, 100)
            self.liquidation_ratio = Fraction(command.liquidation_percent, 100)
        elif isinstance(command, commands.SetSchedule):
            self.find(command.instrument_id).order_fees = command.order_fees
            for account in self.accounts.values():
                account.scopes = self.scopes()
        elif isinstance(command, commands.CorrectSettlement):
            self.correct(command)
        elif isinstance(command, commands.BustTrade):
            assert isinstance(answer, events.TradeBusted)
            self.reverse(command, answer)
        elif isinstance(command, commands.SetSettlementPrices):
            for text, ticks in command.prices:
                self.find(text).settlement = ticks

    def find(self, text: str) -> InstrumentBook:
        """Find an instrument by EXCHANGE.code or by its bare code."""
        found = self.instruments.get(text)
        if found is None:
            (found,) = (i for name, i in self.instruments.items() if name.partition(".")[2] == text)
        return found

    def RulesRaised(self, event: events.RulesRaised) -> None:
        """Reassign the lots of CFFEX closing orders, oldest order first."""
        self.level = event.level
        for account in self.accounts.values():
            closing = [o for o in account.orders.values() if o.offset == Offset.CLOSE and "CFFEX" in o.instrument_id]
            for order in closing:
                order.his = order.today = 0
            for order in closing:
                account.split(order, self.instruments[order.instrument_id], self.level)

    def AccountOpened(self, event: events.AccountOpened) -> None:
        self.accounts[event.account_id] = AccountBook(scopes=self.scopes())

    def AccountFrozen(self, event: events.AccountFrozen) -> None:
        self.accounts[event.account_id].freeze = event.kind

    def FundsMoved(self, event: events.FundsMoved) -> None:
        account = self.accounts[event.account_id]
        if event.kind in (FundsKind.DEPOSIT, FundsKind.BANK_IN):
            account.deposit += event.amount_units
        else:
            account.withdraw += event.amount_units
        demand(event.balance_units, self.figures(event.account_id).balance, event)

    def ConditionalEnded(self, event: events.ConditionalEnded) -> None:
        if event.conditional_id in self.conditionals_closing_any:
            self.orders_closing_any.add(event.order_id)

    def BracketTriggered(self, event: events.BracketTriggered) -> None:
        if event.conditional_id not in self.conditionals_with_offset:
            self.orders_closing_any.add(event.order_id)

    def OrderAccepted(self, event: events.OrderAccepted) -> None:
        price = event.price_ticks if event.price_type == PriceType.LIMIT else None
        account = self.accounts[event.account_id]
        order = LiveOrder(event.order_id, event.instrument_id, event.direction, event.offset, price, event.volume)
        if not order.opens:
            any_lots = event.order_id in self.orders_closing_any
            account.split(order, self.instruments[event.instrument_id], self.level, any_lots=any_lots)
        account.orders[event.order_id] = order
        order.is_forced = event.source == OrderSource.LIQUIDATION
        self.count(account.messages, order, 1)

    def OrderModified(self, event: events.OrderModified) -> None:
        account = self.accounts[event.account_id]
        order = account.orders[event.order_id]
        order.price, order.left = event.price_ticks, event.volume_left
        self.count(account.messages, order, 2)
        if not order.opens:
            any_lots = order.offset == Offset.CLOSE and order.today > 0  # placed by a conditional order with CLOSEANY
            account.split(order, self.instruments[event.instrument_id], self.level, any_lots=any_lots)

    def OrderCancelled(self, event: events.OrderCancelled) -> None:
        order = self.accounts[event.account_id].orders.pop(event.order_id)
        demand(event.volume_left, order.left, event)
        self.count(self.accounts[event.account_id].messages, order, event.reason < CancelReason.DAY_END)

    def count(self, counter: Counter[str], order: LiveOrder, more: int) -> None:
        if self.instruments[order.instrument_id].order_fees and not order.is_forced:
            counter[order.instrument_id] += more

    def order_fee(self, account: AccountBook, name: str) -> int:
        messages, tiers = account.messages[name], self.instruments[name].order_fees
        column = 2 if Fraction(messages, account.traded_orders[name] or 1) - 1 > 2 else 1
        return sum(next((tier[column] for tier in tiers[::-1] if sent >= tier[0]), 0) for sent in range(messages))

    def OrderFeeCharged(self, event: events.OrderFeeCharged) -> None:
        account, name = self.accounts[event.account_id], event.instrument_id
        fee = min(self.order_fee(account, name), self.figures(event.account_id).balance)
        by_rule = account.messages.pop(name), account.traded_orders[name], fee
        demand((event.messages, event.traded_orders, event.fee_units), by_rule, event)
        account.commission += fee

    def TradeExecuted(self, event: events.TradeExecuted) -> None:
        instrument = self.instruments[event.instrument_id]
        told = (event.buy_left, event.buy_fee_units, event.buy_close_profit_units)
        demand(told, self.fill(event.buy_account_id, event.buy_order_id, event, instrument), event)
        told = (event.sell_left, event.sell_fee_units, event.sell_close_profit_units)
        demand(told, self.fill(event.sell_account_id, event.sell_order_id, event, instrument), event)
        instrument.last = event.price_ticks
        instrument.low = min(instrument.low, event.price_ticks) if instrument.volume else event.price_ticks
        instrument.high = max(instrument.high, event.price_ticks) if instrument.volume else event.price_ticks
        instrument.volume += event.volume
        instrument.turnover += event.price_ticks * event.volume

    def MissedTradesAdded(self, event: events.MissedTradesAdded) -> None:
        instrument = self.instruments[event.instrument_id]
        instrument.low = min(instrument.low, event.low_ticks) if instrument.volume else event.low_ticks
        instrument.high = max(instrument.high, event.high_ticks) if instrument.volume else event.high_ticks
        instrument.volume += event.volume
        instrument.turnover += event.turnover_ticks
        instrument.missed = instrument.missed[0] + event.volume, instrument.missed[1] + event.turnover_ticks

    def fill(
        self, account_id: str, order_id: int, event: events.TradeExecuted, instrument: InstrumentBook
    ) -> tuple[int, int, int]:
        """Book one side of a trade and return (the order's remaining lots, fee, close profit)."""
        if account_id == MARKET_ACCOUNT:  # it has no orders that events report, and pays no fees
            return 0, 0, 0
        account, price, lots = self.accounts[account_id], event.price_ticks, event.volume
        order = account.orders[order_id]
        side = account.side(event.instrument_id, order.side)
        self.count(account.traded_orders, order, not order.has_traded)
        order.has_traded, profit = True, 0
        if order.opens:
            side.today += lots
            side.today_cost += price * lots
            side.today_lots += [(event.trade_id, price)] * lots if self.level >= 8 else []
            fee = instrument.open_fee(price, lots)
        else:
            his = min(order.his, lots)
            if instrument.exchange == "CFFEX" and self.level >= 2:
                his = lots - min(order.today, lots)
            today = lots - his
            order.his, order.today = order.his - his, order.today - today
            cost = side.take_history(his) + side.take_today(today)
            profit = order.side * (price * lots - cost) * instrument.tick_value
            fee = instrument.close_fee(price, his, today)
        account.commission += fee
        account.close_profit += profit
        order.left -= lots
        if not order.left:
            del account.orders[order_id]
        return order.left, fee, profit

    # Corrections

    def reverse(self, command: commands.BustTrade, event: events.TradeBusted) -> None:
        """Undo both fills of a trade (RULES.md, trade-bust)."""
        instrument = self.instruments[event.instrument_id]
        price, lots, value = command.price_ticks, command.volume, instrument.tick_value
        instrument.last = event.last_units // instrument.terms.tick_units
        instrument.volume -= lots
        instrument.turnover -= price * lots
        for name, direction in (("buy", LONG), ("sell", SHORT)):
            if getattr(command, f"{name}_account_id") == MARKET_ACCOUNT:
                continue
            account = self.accounts[getattr(command, f"{name}_account_id")]
            account.commission -= getattr(command, f"{name}_fee_units")
            if getattr(command, f"{name}_offset") == Offset.OPEN:
                side = account.side(event.instrument_id, direction)
                left = side.today - lots
                if self.level >= 8:
                    side.today_lots.sort(key=lambda lot: lot[0] != command.trade_id)
                    account.close_profit += direction * (price * lots - side.take_today(lots)) * value
                elif left * instrument.low <= side.today_cost - price * lots <= left * instrument.high:
                    side.today, side.today_cost = left, side.today_cost - price * lots
                else:
                    account.close_profit += direction * (price * lots - side.take_today(lots)) * value
                continue
            side = account.side(event.instrument_id, -direction)
            profit, his = getattr(command, f"{name}_profit_units"), getattr(command, f"{name}_history_volume")
            his_cost = instrument.previous * his
            account.close_profit -= profit
            today_cost = price * lots + direction * profit // value - his_cost
            open_cost = his_cost + direction * getattr(command, f"{name}_credited_units") // value
            side.today += lots - his
            side.today_cost += today_cost
            side.his += his
            side.his_cost += his_cost
            side.his_open_cost += open_cost
            if self.level >= 8:
                side.today_lots[:0] = at_average(lots - his, today_cost)
                side.his_lots[:0] = at_average(his, open_cost)
        instrument.low, instrument.high = (
            n // instrument.terms.tick_units for n in (event.low_units, event.high_units)
        )

    def correct(self, command: commands.CorrectSettlement) -> None:
        """Settle the history lots again at the new prices (RULES.md, settlement-correction)."""
        for text, ticks in command.prices:
            instrument = self.find(text)
            instrument.last = instrument.previous = ticks
            for account in self.accounts.values():
                for (name, direction), side in account.sides.items():
                    if self.instruments[name] is instrument:
                        account.pre_balance += self.position_profit(name, direction, side)
                        side.his_cost = ticks * side.his

    def ProductTermsApplied(self, event: events.ProductTermsApplied) -> None:
        instrument = self.instruments[event.instrument_id]
        instrument.terms = msgspec.structs.replace(instrument.terms, **self.product_terms, calendar=event.calendar)

    def TermsScheduled(self, event: events.TermsScheduled) -> None:
        instrument = self.instruments[event.instrument_id]
        instrument.terms = msgspec.structs.replace(instrument.terms, **msgspec.structs.asdict(event))

    def StatementCorrected(self, event: events.StatementCorrected) -> None:
        figures = self.figures(event.account_id)
        demand((event.balance_units, event.margin_units), (figures.balance, figures.margin), event)

    def FillReversed(self, event: events.FillReversed) -> None:
        figures = self.figures(event.account_id)
        demand((event.balance_units, event.margin_units), (figures.balance, figures.margin), event)

    # Settlement

    def SettlementStarted(self, event: events.SettlementStarted) -> None:
        """Derive the prices of months without a trade, unless a traded month has a rule that the model lacks."""
        for account in self.accounts.values():
            account.unsettled_terms = {name: one.terms for name, one in self.instruments.items()}
        self.underfunded = 0
        self.derived = {}
        for name, instrument in self.instruments.items():
            product = [self.month(other) for other in self.instruments.values() if other.product == instrument.product]
            known = all(other.price for other in product if other.volume)
            if known and not (instrument.volume or instrument.settlement or instrument.may_be_generated):
                self.derived[name] = derived(self.month(instrument), product, self.level)

    def month(self, instrument: InstrumentBook) -> Month:
        quotes: dict[int, list[int]] = {LONG: [], SHORT: []}
        for account in self.accounts.values():
            for order in account.orders.values():
                if order.instrument_id == instrument.terms.instrument_id:
                    quotes[order.direction].append(order.price or self.chosen_price(order.order_id))
        price = instrument.default_settlement() or 0
        bid, ask = max(quotes[LONG], default=None), min(quotes[SHORT], default=None)
        return Month(instrument.terms, instrument.previous, price, instrument.volume, bid, ask)

    def SettlementPriceChosen(self, event: events.SettlementPriceChosen) -> None:
        if event.instrument_id in self.derived:
            demand(PriceSource(event.source).name, self.derived[event.instrument_id][1], event)

    def InstrumentSettled(self, event: events.InstrumentSettled) -> None:
        """All instruments come before the first account, so every account is settled at the settlement prices."""
        instrument = self.instruments[event.instrument_id]
        price = instrument.default_settlement()
        if event.instrument_id in self.derived:
            price = self.derived[event.instrument_id][0]
        if price is not None:
            demand(event.settlement_ticks, price, event)
        demand((event.volume, event.turnover_ticks), (instrument.volume, instrument.turnover), event)
        by_rule = limits(instrument.terms, event.settlement_ticks, self.level)
        demand((event.lower_limit_ticks, event.upper_limit_ticks), by_rule, event)
        instrument.last = instrument.previous = event.settlement_ticks
        instrument.volume = instrument.turnover = instrument.settlement = 0
        instrument.played, instrument.missed, instrument.may_be_generated = [], (0, 0), False

    def ExpiryClosed(self, event: events.ExpiryClosed) -> None:
        side = self.accounts[event.account_id].sides[event.instrument_id, -event.direction]
        profit = self.position_profit(event.instrument_id, -event.direction, side)
        by_rule = (side.volume, self.instruments[event.instrument_id].last, profit)
        demand((event.volume, event.price_ticks, event.profit_units), by_rule, event)

    def PositionExpired(self, event: events.PositionExpired) -> None:
        """Settle the side in cash at the settlement price, realising its profit without a fee."""
        account, instrument = self.accounts[event.account_id], self.instruments[event.instrument_id]
        side = account.sides.pop((event.instrument_id, event.direction))
        profit = self.position_profit(event.instrument_id, event.direction, side)
        demand(
            (event.volume, event.settlement_ticks, event.profit_units), (side.volume, instrument.last, profit), event
        )
        account.close_profit += profit

    def PositionSettled(self, event: events.PositionSettled) -> None:
        """Check the statement of one side before it is rolled."""
        account, instrument = self.accounts[event.account_id], self.instruments[event.instrument_id]
        side = account.sides[event.instrument_id, event.direction]
        profit = self.position_profit(event.instrument_id, event.direction, side)
        demand(
            (event.volume, event.settlement_ticks, event.profit_units), (side.volume, instrument.last, profit), event
        )

    def AccountSettled(self, event: events.AccountSettled) -> None:
        account, figures = self.accounts[event.account_id], self.figures(event.account_id)
        told = (event.pre_balance, event.deposit, event.withdraw, event.commission, event.balance)
        by_rule = (figures.pre_balance, figures.deposit, figures.withdraw, figures.commission, figures.balance)
        demand(told, by_rule, event)
        profit = figures.close_profit + figures.position_profit
        demand(event.close_profit + event.position_profit, profit, event)
        if self.level >= 7:  # an expiry counts as a close
            demand(event.close_profit, figures.close_profit, event)
        account.pre_balance, account.unsettled_terms, account.scopes = figures.balance, None, self.scopes()
        account.messages, account.traded_orders = Counter(), Counter()
        account.deposit = account.withdraw = account.close_profit = account.commission = 0
        for (instrument_id, _), side in account.sides.items():
            side.his += side.today
            side.his_open_cost += side.today_cost
            side.his_lots, side.today_lots = side.his_lots + side.today_lots, []
            side.today = side.today_cost = 0
            side.his_cost = self.instruments[instrument_id].last * side.his
        for order in account.orders.values():
            order.his, order.today = order.his + order.today, 0
        after = self.figures(event.account_id)
        demand((event.margin, event.available), (after.margin, after.available), event)
        is_short = after.balance < 0 or (after.margin and after.margin >= after.balance * self.liquidation_ratio)
        if is_short and any(side.volume for side in account.sides.values()):
            self.underfunded += 1

    def DaySettled(self, event: events.DaySettled) -> None:
        if self.level >= 15 and not event.repeated:
            demand(event.liquidations, self.underfunded, event)

    # Derived values

    def position_profit(self, instrument_id: str, direction: int, side: Side) -> int:
        instrument = self.instruments[instrument_id]
        return direction * (instrument.last * side.volume - side.today_cost - side.his_cost) * instrument.tick_value

    def float_profit(self, instrument_id: str, direction: int, side: Side) -> int:
        instrument = self.instruments[instrument_id]
        opened = side.today_cost + side.his_open_cost
        return direction * (instrument.last * side.volume - opened) * instrument.tick_value

    def margin_of(self, account: AccountBook, ordered: Iterable[tuple[str, int, int]] = ()) -> int:
        """Return the margin: per product of an exchange, the larger side or the sum of both. `ordered` adds the
        (instrument id, direction, margin) of orders.
        """
        total = 0
        groups: dict[object, dict[str, InstrumentBook]] = {}
        for name, instrument in self.instruments.items():
            groups.setdefault(name if account.scopes.get(name) else instrument.product, {})[name] = instrument
        for product, instruments in groups.items():
            sides = {LONG: 0, SHORT: 0}
            for (name, direction), side in account.sides.items():
                if name in instruments:
                    cost = side.today_cost + side.his_cost
                    sides[direction] += instruments[name].margin(account, direction, cost, side.volume)
            for name, direction, margin in ordered:
                sides[direction] += margin if name in instruments else 0
            rules = {i.terms.margin_rule for i in instruments.values()}
            demand(len(rules), 1, f"margin rules of {product}")
            total += (
                sum(sides.values())
                if rules == {MarginRule.SUM} or account.scopes.get(product) == MarginScope.NONE
                else max(sides.values())
            )
        return total

    def reserved(self, account: AccountBook) -> tuple[int, int]:
        """Return the (margin, fee) that live orders reserve."""
        fee, ordered = 0, []
        for order in account.orders.values():
            instrument = self.instruments[order.instrument_id]
            price = self.chosen_price(order.order_id) if order.price is None else order.price
            if order.opens:
                margin = instrument.margin(account, order.direction, price * order.left, order.left)
                ordered.append((order.instrument_id, order.direction, margin))
                fee += instrument.open_fee(price, order.left)
            else:
                fee += instrument.close_fee(price, order.his, order.today)
        if self.level >= 8:
            return self.margin_of(account, ordered) - self.margin_of(account), fee
        return sum(margin for *_, margin in ordered), fee

    def figures(self, account_id: str) -> AccountFigures:
        """Compute the account's values line by line from RULES.md, funds."""
        account = self.accounts[account_id]
        sides = [(name, direction, side) for (name, direction), side in account.sides.items()]
        position_profit = sum(self.position_profit(*side) for side in sides)
        static = account.pre_balance + account.deposit - account.withdraw
        balance = static + account.close_profit + position_profit - account.commission
        margin = self.margin_of(account)
        frozen_margin, frozen_fee = self.reserved(account)
        available = balance - margin - frozen_margin - frozen_fee
        order_fees = sum(self.order_fee(account, name) for name in account.messages)
        quota = available - max(0, account.close_profit) - max(0, position_profit) - order_fees
        if self.level >= 15:
            quota = self.payable(account_id, quota, margin + frozen_margin, balance - order_fees - frozen_fee)
        elif margin:
            critical_fen = ceil((balance - order_fees - margin / self.critical_ratio) / 100)
            quota = min(quota, (critical_fen - 1) * 100)
        return AccountFigures(
            pre_balance=account.pre_balance,
            deposit=account.deposit,
            withdraw=account.withdraw,
            static_balance=static,
            close_profit=account.close_profit,
            position_profit=position_profit,
            float_profit=sum(self.float_profit(*side) for side in sides),
            commission=account.commission,
            premium=0,
            balance=balance,
            margin=margin,
            frozen_margin=frozen_margin,
            frozen_commission=frozen_fee,
            frozen_premium=0,
            available=available,
            withdraw_quota=max(0, quota),
        )

    def payable(self, account_id: str, free: int, margin: int, balance: int) -> int:
        """Apply RULES.md, withdrawable. `margin` and `balance` are as if all resting orders had filled."""
        standing = self.standing(account_id)
        is_frozen = self.accounts[account_id].freeze in (FreezeKind.WITHDRAW, FreezeKind.FULL)
        if is_frozen or standing.in_contest or standing.owes_elsewhere:
            return 0
        if not margin:
            return free
        if standing.is_liquidating:
            return 0
        account = self.accounts[account_id]
        for (name, direction), side in account.sides.items():
            instrument = self.instruments[name]
            held = instrument.margin(account, direction, side.today_cost + side.his_cost, side.volume)
            settled = instrument.margin(AccountBook(), direction, instrument.last * side.volume, side.volume)
            margin += max(0, settled - held)
        if self.level >= 16:
            margin = max(margin, self.scheduled_margin(account))
        critical_fen = ceil((balance - margin / self.critical_ratio) / 100)
        return min(free // 100, critical_fen - 1) * 100

    def scheduled_margin(self, account: AccountBook) -> int:
        """Return the margin after the coming settlement, with all opening orders filled at the last prices. Return 0
        if none of the account's contracts has an announced step or a price at a limit.
        """
        lots = Counter({key: side.volume for key, side in account.sides.items()})
        for order in account.orders.values():
            lots[order.instrument_id, order.side] += order.left if order.opens else 0
        settled = AccountBook(unsettled_terms={}, scopes=dict(account.scopes))
        is_affected = False
        for (name, direction), volume in (+lots).items():
            instrument = self.instruments[name]
            settled.sides[name, direction] = Side(his=volume, his_cost=instrument.last * volume)
            if outlook := self.outlook(name):
                is_affected |= outlook.has_announced_step or any(outlook.lock(instrument.terms))
                settled.unsettled_terms[name] = outlook.coming_terms(instrument.terms, instrument.last)
                settled.scopes[name] = outlook.announced_scope or account.scopes.get(name, 0)
        return self.margin_of(settled) if is_affected else 0

    def side_figures(self, account_id: str, instrument_id: str, direction: int) -> SideFigures:
        account, instrument = self.accounts[account_id], self.instruments[instrument_id]
        side = account.side(instrument_id, direction)
        frozen_his, frozen_today = account.frozen(instrument_id, direction)
        cost = side.today_cost + side.his_cost
        return SideFigures(
            volume_today=side.today,
            volume_his=side.his,
            frozen_today=frozen_today,
            frozen_his=frozen_his,
            open_cost_ticks=side.today_cost + side.his_open_cost,
            position_cost_ticks=cost,
            float_profit=self.float_profit(instrument_id, direction, side),
            position_profit=self.position_profit(instrument_id, direction, side),
            margin=instrument.margin(self.accounts[account_id], direction, cost, side.volume),
        )
