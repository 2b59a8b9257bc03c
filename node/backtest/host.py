"""What the engines for ticks and for bars share: the account, its requests, and the records for the result."""

from __future__ import annotations

from abc import ABC, abstractmethod
from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from api.access.identity.principal import order_number
from api.base.errors import ApiError, Malformed
from api.base.schemas.trading import OrderTerms, Units, read_decimal, read_number
from api.operations.commands.trading import order_command, price_ticks
from api.operations.responses import objects as render
from node.backtest.costs import Costs
from node.backtest.exchange import LocalExchange
from node.backtest.markets import Market
from node.exchange import codes
from node.exchange import events as happened
from node.exchange.commands import (
    CancelOrder,
    Command,
    ModifyOrder,
    PlaceOrder,
    Terms,
)
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, TradeExecuted
from node.exchange.funds.ledger import Account
from node.exchange.levels.rules import NEWEST
from node.exchange.types import MONEY_SCALE
from node.views.tape import expiry_trade
from qaexchange.codec import encode
from qaexchange.requests import NewOrder
from qaexchange.strategy.base import Strategy
from qaexchange.strategy.host import Change, Host, Request, Roll
from qaexchange.strategy.products import Product
from qaexchange.strategy.records import Contract, Fill, Funds, Order
from qaexchange.strategy.trader import Trader

_TERMS: Final = msgspec.json.Decoder(OrderTerms, dec_hook=read_number, float_hook=read_decimal)
_ORDER_EVENTS: Final = (happened.OrderAccepted, happened.OrderCancelled, happened.OrderModified)
_OFFSETS: Final = {name: number for number, name in enumerate(render.OFFSETS)}
_PLAIN_CONDITIONS: Final = {"GFD": codes.GFD, "IOC": codes.IOC}


class BacktestHost(Host, ABC):
    """One strategy with one account on a local exchange."""

    account: Account
    trader: Trader

    def __init__(self, market: Market, latency_ns: int, costs: Costs, rules_level: int | None = None) -> None:
        self.market, self.latency_ns, self.costs = market, latency_ns, costs
        self.exchange = LocalExchange(level=rules_level or NEWEST.level)
        self.machine = self.exchange.machine
        self.fills: list[Fill] = []
        self.orders: list[tuple[int, Order]] = []  # with the times at which they were sent
        self.equity = array("q")  # time, balance and margin of each minute or bar
        self.statements: list[happened.AccountSettled] = []
        self.settled_ns: list[int] = []  # the time of each statement
        self.closing_equity: dict[int, int] = {}  # by trading day
        self.order_fees = Counter[str]()  # by contract
        self.rejections = Counter[str]()  # by error name
        self.first_rejections: dict[str, tuple[int, str]] = {}  # time and message
        self.liquidations: list[int] = []  # times
        self.ambiguous_bars = 0
        self.late_orders: list[Order] = []  # those that no price of their contract followed
        self.unseen_days = defaultdict[str, list[int]](list)  # by product: only months other than the main one traded

    @abstractmethod
    def run(self, progress: Callable[[int, int], object]) -> None: ...

    @abstractmethod
    def terms(self, instrument_id: str) -> Terms: ...

    @abstractmethod
    def market_volumes(self) -> tuple[int, int]:
        """Return the volume of the contracts that the strategy traded: in all, and in the bars of its fills."""

    def attach(self, strategy: Strategy) -> None:
        names = self.market.resolve(strategy.instruments)
        contracts = {name: self.contract(full) for name, full in names.items()}
        self.trader = Trader(strategy, self, contracts, series=self.market.series)

    def main_contracts(self, product: Product) -> list[Roll]:
        """Return the months that a product has been through."""
        return product.rolls

    def sample(self, time_ns: int) -> None:
        self.equity.extend((time_ns, self.account.balance(), self.account.margin))

    def finish(self) -> None:
        """Let the equity end with the last statement's balance."""
        self.equity[-2] = self.statements[-1].balance

    def command(self, request: Request) -> Command:
        """Check a request as the API does, and return its command. Raises ApiError."""
        order, new, price, volume, account = request.order, request.new, request.price, request.volume, self.account
        instrument = self.machine.instruments[order.instrument_id]
        if request.plain and new is not None and (plain := _plain_order(account, instrument, new, order.price)):
            return plain
        try:
            if new is not None:
                fields = {name: value for name, value in msgspec.structs.asdict(new).items() if name != "account_id"}
                terms = _TERMS.decode(encode({name: one for name, one in fields.items() if one is not msgspec.UNSET}))
                return order_command(account, terms, instrument)
            if price is None and volume is None:
                return CancelOrder(account.account_id, order_number(order.order_id))
            if any(value is not None and value <= 0 for value in (price, volume)):
                raise ValueError("the new price and volume must be positive")
            ticks = 0 if price is None else price_ticks(instrument, read_number(Units, price))
            return ModifyOrder(account.account_id, order_number(order.order_id), ticks, volume or 0)
        except ValueError as error:  # includes msgspec's errors
            raise Malformed(str(error)) from None

    def rejected(self, request: Request, error: ApiError) -> None:
        self.rejections[error.body.name] += 1
        self.first_rejections.setdefault(error.body.name, (self.machine.time_ns, str(error)))
        if request.new is not None:
            self.trader.reject(request.order, str(error))

    def report(self, events: Sequence[Event]) -> bool:
        """Record the account's events, and deliver its fills and orders. Return True if there were any."""
        fills: list[Fill] = []
        numbers: set[int] = set()
        for event in events:
            if type(event) is TradeExecuted:
                fills.append(self._fill(event))
                numbers.add(event.buy_order_id or event.sell_order_id)
            elif isinstance(event, _ORDER_EVENTS):
                numbers.add(event.order_id)
            elif type(event) is happened.AccountSettled:
                self.settled(event)
            elif type(event) is happened.ExpiryClosed:
                fills.append(self._fill(expiry_trade(event)))
            elif type(event) is happened.OrderFeeCharged:
                self.order_fees[event.instrument_id] += event.fee_units
            elif type(event) is happened.LiquidationStarted:
                self.liquidations.append(self.machine.time_ns)
        if not numbers and not fills:
            return False
        self.fills += fills
        self.trader.report(fills, [self._change(number) for number in sorted(numbers)])
        return True

    def _fill(self, trade: TradeExecuted) -> Fill:
        machine, direction = self.machine, 1 if trade.buy_account_id == self.account.account_id else -1
        own = render.own_trade_fields(trade, direction, machine.instruments[trade.instrument_id], machine.time_ns, 0)
        return msgspec.convert(render.OwnTrade(*own), Fill, from_attributes=True)

    def settled(self, statement: happened.AccountSettled) -> None:
        """Value the day at its closes. Settlement prices are averages, which would hide some of the volatility."""
        equity = statement.balance
        for position in self.account.positions.values():
            one, lots = position.instrument, position.long.volume - position.short.volume
            equity += (one.pre_close_ticks - one.pre_settlement_ticks) * lots * one.tick_value
        self.add_statement(statement, equity, self.account.margin)

    def add_statement(self, statement: happened.AccountSettled, equity: int, margin: int) -> None:
        now_ns = self.machine.time_ns
        self.statements.append(statement)
        self.settled_ns.append(now_ns)
        self.closing_equity[statement.trading_day] = equity
        if self.equity[-3] == now_ns and len(self.equity) > 3:
            del self.equity[-3:]
        self.equity.fromlist([now_ns, equity, margin])

    def _change(self, number: int) -> Change:
        one, name = self.machine.orders[number], render.order_id(number)
        price = one.price_ticks * one.instrument.tick_units / MONEY_SCALE if one.price_type != codes.MARKET else None
        order = self.trader.placed.get(name) or Order(  # a liquidation's
            one.instrument.instrument_id, render.DIRECTIONS[one.direction], render.OFFSETS[one.offset], 0, price, name
        )
        reason = render.CANCEL_REASONS[one.cancel_reason] if one.cancel_reason else ""
        return Change(order, render.STATES[one.state], one.volume, one.volume - one.left, price, reason)

    # The trader's side

    def now_ns(self) -> int:
        return self.machine.time_ns

    def contract(self, instrument_id: str) -> Contract:
        terms = self.terms(instrument_id)
        return Contract(
            instrument_id,
            terms.product,
            terms.tick_units / MONEY_SCALE,
            terms.volume_multiple,
            terms.volume_max,
            terms.market_volume_max or terms.volume_max,
        )

    def funds(self) -> Funds:
        account = self.account
        return Funds(account.balance() / MONEY_SCALE, account.available() / MONEY_SCALE, account.margin / MONEY_SCALE)

    def lots(self, instrument_id: str, long: bool) -> tuple[int, int]:
        position = self.account.positions.get(instrument_id)
        if position is None:
            return 0, 0
        side = position.long if long else position.short
        return side.his, side.today


def _plain_order(account: Account, instrument: Instrument, new: NewOrder, price: float | None) -> PlaceOrder | None:
    """Convert an order without special terms, sparing the API's parser. Return None if it may be malformed."""
    if not 1 <= new.volume <= instrument.terms.volume_max:
        return None
    ticks, rest = divmod(round((price or 0) * MONEY_SCALE), instrument.tick_units)
    if price is not None and (rest or not 1 <= ticks <= instrument.upper_limit_ticks):
        return None
    direction, offset = 1 if new.direction == "BUY" else -1, _OFFSETS[new.offset]
    return PlaceOrder(
        account.account_id,
        new.instrument_id,
        direction,
        offset,
        new.volume,
        codes.LIMIT if ticks else codes.FIVELEVEL,
        ticks,
        _PLAIN_CONDITIONS[new.time_condition],
    )
