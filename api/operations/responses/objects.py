"""Render state and events as the JSON objects of the API. All numbers are exact; none is a float.

Prices, money and ratios become an `int` if they are whole and a `Decimal` otherwise. `api.base.schemas.encoding` writes
both as JSON numbers.
"""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final, Literal, Protocol

import msgspec

from api.access.identity.permissions import role_names
from api.operations.responses.fields import ACCOUNT_TYPES as ACCOUNT_TYPES
from api.operations.responses.fields import ALIVE_MAX as ALIVE_MAX
from api.operations.responses.fields import CANCEL_REASONS as CANCEL_REASONS
from api.operations.responses.fields import CURRENCY as CURRENCY
from api.operations.responses.fields import OFFSETS as OFFSETS
from api.operations.responses.fields import PRICE_TYPES, RISK_RATIO_SCALE, account_fields
from api.operations.responses.fields import STATES as STATES
from api.operations.responses.fields import TIME_CONDITIONS as TIME_CONDITIONS
from api.operations.responses.fields import VOLUME_CONDITIONS as VOLUME_CONDITIONS
from api.operations.responses.fields import average as average
from api.operations.responses.fields import day as day
from api.operations.responses.fields import money as money
from api.operations.responses.fields import order_fields as order_fields
from api.operations.responses.fields import order_id as order_id
from api.operations.responses.fields import own_trade_fields as own_trade_fields
from api.operations.responses.fields import position_fields as position_fields
from api.operations.responses.fields import price as price
from api.operations.responses.fields import risk_ratio as risk_ratio
from api.operations.responses.fields import trade_id as trade_id
from api.operations.responses.types import Listed, Number, OrderView
from consensus.ports import Receipt
from node.exchange.admin.contests import ERASED
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import AccountSettled, DaySettled, ExpiryClosed, TradeExecuted
from node.exchange.execution.orders import Order
from node.exchange.funds import account_rules
from node.exchange.funds.cash_flows import Flow
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import Position
from node.exchange.funds.returns import ONE
from node.exchange.identity.users import User
from node.exchange.levels.wording import numbered
from node.exchange.queries import (
    AccountFigures,
    EquityCurve,
    MarginFigures,
    account_figures,
    all_of_order,
    position_figures,
)
from node.exchange.stops.conditionals import CLOSEALL
from node.exchange.stops.triggers import Conditional
from node.exchange.types import (
    RATE_SCALE,
    Comparison,
    ConditionalState,
    ConditionType,
    FundsKind,
    InstrumentClass,
    InstrumentStatus,
    MarginRule,
    MarginScope,
    Phase,
    PriceSource,
    RiskLevel,
    UserStatus,
    half_even,
)
from node.terms.products import shipped
from node.views.messages.render import chinese, english
from node.views.tape import Fill
from qaexchange.bodies import accounts, market, orders, positions, receipts, trades

Level = tuple[int, int, int]  # price in ticks, lots, orders

RISK_LEVELS: Final = tuple(level.name.lower() for level in RiskLevel)

# The response types.
AccountBody = accounts.Account
OrderBody = orders.Order
OrderResult = orders.Outcome  # of a first attempt, not a retry
OwnTrade = trades.Trade
PositionBody = positions.Position
PublicTrade = trades.PublicTrade
ReceiptBody = receipts.Receipt
TickBody = market.Tick
TradeBody = orders.Fill


DIRECTIONS: Final[dict[int, Literal["BUY", "SELL"]]] = {1: "BUY", -1: "SELL"}
INSTRUMENT_STATUSES: Final = {int(status): status.name.lower() for status in InstrumentStatus}
PHASES: Final = tuple(phase.name.lower() for phase in Phase)
INSTRUMENT_CLASSES: Final = tuple(kind.name.lower() for kind in InstrumentClass)


def rate(units: int) -> Number:
    return Decimal(units) / RATE_SCALE if units % RATE_SCALE else units // RATE_SCALE  # type: ignore[return-value]


class Traded(Listed, Protocol):
    """The interface for reading an instrument's terms and its prices and volume for the current trading day."""

    @property
    def last_ticks(self) -> int: ...

    @property
    def pre_close_ticks(self) -> int: ...

    @property
    def pre_open_interest(self) -> int: ...

    @property
    def settlement_ticks(self) -> int: ...

    @property
    def open_interest(self) -> int: ...

    @property
    def day_open_ticks(self) -> int: ...

    @property
    def day_high_ticks(self) -> int: ...

    @property
    def day_low_ticks(self) -> int: ...

    @property
    def day_volume(self) -> int: ...

    @property
    def day_turnover_ticks(self) -> int: ...

    @property
    def day_turnover_units(self) -> int: ...


def price_source(source: int) -> str | None:
    return PriceSource(source).name.lower() if source else None


def receipt_body(receipt: Receipt) -> ReceiptBody:
    return ReceiptBody(receipt.index, receipt.time_ns, receipt.digest.hex())


def view(order: Order) -> OrderView:
    return all_of_order(order, OrderView)


def order_body(order: Order) -> OrderBody:
    return OrderBody(*order_fields(view(order)))


def account_name(account: Account) -> str:
    """Return an account's name, unless its owner is deleted. Below rules level 15, the state still has that name."""
    return ERASED if account.user.status == UserStatus.DELETED else account.account_name


def account_body(account: Account) -> dict[str, Any]:
    return account_figures_body(account, account_figures(account))


def account_figures_body(account: Account, figures: AccountFigures) -> dict[str, Any]:
    fields = account_fields(
        account.account_id,
        account.user.user_id,
        account_name(account),
        account.account_type,
        account.created_ns,
        figures,
    )
    body = AccountBody(*fields)
    body.risk_level = RISK_LEVELS[account.risk_level]
    body.liquidating = account.liquidating
    rendered = msgspec.structs.asdict(body)
    rendered["withheld_profit"] = money(account.withheld_profit())
    rendered["rules"] = rules_body(account)
    return rendered


def rules_body(account: Account) -> dict[str, Any] | None:
    """Render an account's rules with the room that they leave, or return None if it has none."""
    rules = account.rules
    if rules is None:
        return None
    loss = account_rules.loss_today(account)
    loss_room = 0 if rules.is_locked else max(0, rules.daily_loss_units - loss)
    lots = account_rules.lots_used(account)
    return {
        "daily_loss": money(rules.daily_loss_units) if rules.daily_loss_units else None,
        "loss_today": money(loss),
        "loss_room": money(loss_room) if rules.daily_loss_units else None,
        "loss_locked": rules.is_locked,
        "total_lots": rules.total_lots or None,
        "lots_used": lots,
        "lots_room": max(0, rules.total_lots - lots) if rules.total_lots else None,
        "allowed_products": rules.products,
    }


def position_body(account: Account, position: Position) -> dict[str, Any]:
    return position_fields(account.account_id, account.user.user_id, position.instrument, position_figures(position))


def own_trade(fill: Fill, account_id: str, instrument: Instrument) -> OwnTrade:
    """Render a trade as shown to one of its two accounts. An account never trades with itself."""
    direction = 1 if fill.trade.buy_account_id == account_id else -1
    trade = OwnTrade(*own_trade_fields(fill.trade, direction, instrument, fill.time_ns, fill.log_index))
    trade.busted = fill.busted
    return trade


def public_trade(
    trade: TradeExecuted, instrument: Listed, time_ns: int, log_index: int, busted: bool = False
) -> PublicTrade:
    return PublicTrade(
        trade_id(trade.trade_id),
        instrument.exchange,
        trade.instrument_id,
        price(instrument, trade.price_ticks),
        trade.volume,
        DIRECTIONS[trade.taker_direction],
        time_ns,
        log_index,
        busted,
    )


def trade_body(trade: TradeExecuted, instrument: Instrument) -> TradeBody:
    return TradeBody(trade_id(trade.trade_id), instrument.exchange, price(instrument, trade.price_ticks), trade.volume)


def instrument_body(instrument: Instrument) -> dict[str, Any]:
    """Render an instrument's terms and daily statistics. A price limit that is not set is null."""
    terms = instrument.terms
    body: dict[str, Any] = {
        "instrument_id": instrument.instrument_id,
        "exchange_id": instrument.exchange,
        "name": terms.name,
        "product": terms.product,
        "instrument_type": INSTRUMENT_CLASSES[terms.instrument_class],
        "status": INSTRUMENT_STATUSES[instrument.shown_status],
        "phase": PHASES[instrument.phase],
        "calendar": terms.calendar or None,
        "listing_day": day(terms.listing_day),
        "expiry_day": day(terms.expiry_day),
        "volume_multiple": terms.volume_multiple,
        "price_tick": money(terms.tick_units),
        "pre_settlement": price(instrument, instrument.pre_settlement_ticks),
        "upper_limit": price(instrument, instrument.upper_limit_ticks) if terms.limit_up_rate else None,
        "lower_limit": price(instrument, instrument.lower_limit_ticks) if terms.limit_down_rate else None,
        "volume_min": terms.volume_min,
        "volume_max": terms.volume_max,
        "market_volume_max": terms.market_volume_max or terms.volume_max,
        "position_limit": terms.position_limit or None,
        "margin_rule": MarginRule(terms.margin_rule).name.lower(),
        "price_band_rate": rate(instrument.band_rate) if instrument.band_rate else None,
        "limit_up_rate": rate(terms.limit_up_rate),
        "limit_down_rate": rate(terms.limit_down_rate),
        "trade_price": "median" if instrument.median else "resting",
        "pre_settlement_source": price_source(instrument.settlement_source),
        "simulated": instrument.played is not None and instrument.played.generated,
        "margin_scope": MarginScope(instrument.margin_scope).name.lower(),
        "order_fees": [
            {"above": above, "amount": money(usual), "high_ratio_amount": money(high)}
            for above, usual, high in (instrument.schedule.plan.order_fees if instrument.schedule else ())
        ],
        "sector": (known.sector or None) if (known := shipped().products.get(instrument.product_key)) else None,
    }
    for side in ("margin_long", "margin_short", "open", "close", "close_today"):
        body[f"{side}_rate"] = rate(getattr(terms, f"{side}_rate"))
        body[f"{side}_amount"] = money(getattr(terms, f"{side}_amount"))
    body.update(day_body(instrument))
    return body


def commission_body(instrument: Instrument) -> dict[str, Any]:
    """Render an instrument's fees."""
    terms = instrument.terms
    body: dict[str, Any] = {"instrument_id": instrument.instrument_id}
    for offset in ("open", "close", "close_today"):
        body[f"{offset}_rate"] = rate(getattr(terms, f"{offset}_rate"))
        body[f"{offset}_amount"] = money(getattr(terms, f"{offset}_amount"))
    return body


def auction_body(instrument: Instrument) -> dict[str, Any]:
    """Render the indicative call auction result.

    The price is null if nothing would match. The unmatched volume is positive if bids exceed asks.
    """
    price_ticks = instrument.auction_price_ticks
    return {
        "instrument_id": instrument.instrument_id,
        "phase": PHASES[instrument.phase],
        "auction_price": price(instrument, price_ticks) if price_ticks else None,
        "matched_volume": instrument.auction_volume,
        "surplus": instrument.auction_surplus,
    }


def day_body(instrument: Traded) -> dict[str, Any]:
    """Render an instrument's statistics for the trading day.

    Open, high and low are null before the first trade, and `settlement` is null until the settlement price is set.
    """
    traded = instrument.day_volume > 0
    return {
        "last_price": price(instrument, instrument.last_ticks),
        "pre_close": price(instrument, instrument.pre_close_ticks),
        "open": price(instrument, instrument.day_open_ticks) if traded else None,
        "high": price(instrument, instrument.day_high_ticks) if traded else None,
        "low": price(instrument, instrument.day_low_ticks) if traded else None,
        "volume": instrument.day_volume,
        "average_price": average(instrument, instrument.day_turnover_ticks, instrument.day_volume),
        "turnover": money(instrument.day_turnover_units),
        "open_interest": instrument.open_interest,
        "pre_open_interest": instrument.pre_open_interest,
        "settlement": price(instrument, instrument.settlement_ticks) if instrument.settlement_ticks else None,
    }


def tick_fields(
    instrument: Traded, bids: Sequence[Level], asks: Sequence[Level], time_ns: int, log_index: int
) -> tuple[Any, ...]:
    """Return an instrument's best bid and ask and its daily statistics, in the field order of `TickBody`."""
    bid, ask = bids[0] if bids else None, asks[0] if asks else None
    return (
        instrument.instrument_id,
        log_index,
        time_ns,
        price(instrument, bid[0]) if bid else None,
        bid[1] if bid else 0,
        price(instrument, ask[0]) if ask else None,
        ask[1] if ask else 0,
        *day_body(instrument).values(),
    )


def conditional_id(number: int) -> str:
    return numbered("C", number)


def conditional_body(conditional: Conditional) -> dict[str, Any]:
    """Render a conditional order, pending or finished."""
    instrument = conditional.instrument
    limit = price(instrument, conditional.price_ticks) if conditional.price_ticks else None
    return {
        "conditional_order_id": conditional_id(conditional.conditional_id),
        "account_id": conditional.account.account_id,
        "instrument_id": instrument.instrument_id,
        "direction": DIRECTIONS[conditional.direction],
        "offset": "CLOSEANY" if conditional.offset == CLOSEALL else OFFSETS[conditional.offset],
        "close_all": conditional.offset == CLOSEALL,
        "cancel_resting_closes": conditional.cancel_resting_closes,
        "close_today_first": conditional.close_today_first,
        "volume": conditional.ordered_volume or conditional.volume,
        "volume_left": 0 if conditional.state == ConditionalState.TRIGGERED else conditional.volume,
        "order_type": PRICE_TYPES[conditional.price_type],
        "limit_price": limit,
        "condition_type": ConditionType(conditional.condition).name,
        "trigger_price": price(instrument, conditional.trigger_ticks),
        "trigger_condition": "GE" if conditional.comparison == Comparison.AT_OR_ABOVE else "LE",
        "valid_until_ns": conditional.valid_until_ns or None,
        "client_order_id": conditional.client_order_id,
        "status": ConditionalState(conditional.state).name,
        "created_at_ns": conditional.insert_ns,
        "ended_at_ns": conditional.ended_ns or None,
        "result_order_id": order_id(conditional.order_id) if conditional.order_id else None,
        "error_code": conditional.code or None,
        "error_detail": english(conditional.detail) or None,
        "bracket_id": numbered("B", conditional.bracket_id) if conditional.bracket_id else None,
        "entry_order_id": order_id(conditional.entry_order_id) if conditional.entry_order_id else None,
        "error_detail_zh": chinese(conditional.detail) or None,
    }


def settlement_body(result: DaySettled) -> dict[str, Any]:
    """Render the result of a trading day's settlement.

    `total_profit` is zero unless users have traded against a simulated or replayed market.
    """
    body: dict[str, Any] = {
        "settlement_date": day(result.trading_day),
        "status": "settled",
        "next_trading_day": day(result.next_trading_day),
        "total_accounts": result.accounts,
        "settled_accounts": result.accounts,
        "total_commission": money(result.commission_units),
        "total_profit": money(result.profit_units),
        "liquidations": result.liquidations,
    }
    return body | {"repeated": True} if result.repeated else body


def statement_body(statement: AccountSettled) -> dict[str, Any]:
    """Render an account's daily statement."""
    body: dict[str, Any] = {"account_id": statement.account_id, "trading_day": day(statement.trading_day)}
    for key in (
        "pre_balance", "deposit", "withdraw", "close_profit", "position_profit", "commission", "balance", "margin",
        "available",
    ):  # fmt: skip
        body[key] = money(getattr(statement, key))
    return body | {"risk_ratio": risk_ratio(statement.margin, statement.balance)}


def expiry_body(closed: ExpiryClosed, instrument: Listed) -> dict[str, Any]:
    """Render a position that was closed because its contract expired, for an account statement."""
    return {
        "trade_id": trade_id(-closed.expiry_id),
        "instrument_id": closed.instrument_id,
        "direction": DIRECTIONS[closed.direction],
        "volume": closed.volume,
        "price": price(instrument, closed.price_ticks),
        "close_profit": money(closed.profit_units),
    }


def margin_body(margin: MarginFigures) -> dict[str, Any]:
    """Render the margin of an account's position in one contract.

    `product_margin` is the margin charged for all contracts of the same futures product together.
    """
    return {
        "instrument_id": margin.instrument_id,
        "product": margin.product,
        "margin_long": money(margin.long_units),
        "margin_short": money(margin.short_units),
        "product_margin": money(margin.product_units),
    }


def flow_body(flow: Flow) -> dict[str, Any]:
    """Render a deposit or withdrawal."""
    moved = flow.moved
    return {
        "account_id": moved.account_id,
        "transaction_type": FundsKind(moved.kind).name.lower(),
        "amount": money(moved.amount_units),
        "balance_after": money(moved.balance_units),
        "bank": moved.bank or None,
        "remark": english(moved.remark) or None,
        "time_ns": flow.time_ns,
        "log_index": flow.index,
    }


def equity_curve_body(account: Account, curve: EquityCurve) -> dict[str, Any]:
    """Render an account's equity curve and its statistics.

    Rates of return have four decimals, and are null if the account had no capital.
    """
    days = curve.profit_days + curve.loss_days
    return {
        "account_id": account.account_id,
        "points": [
            {
                "date": day(point.trading_day),
                "balance": money(point.balance),
                "daily_profit": money(point.profit),
                "daily_profit_rate": earned(point.rate),
                "drawdown_rate": earned(point.drawdown_rate),
            }
            for point in curve.points
        ],
        "statistics": {
            "start_balance": money(curve.start_balance),
            "end_balance": money(curve.end_balance),
            "total_profit": money(curve.profit),
            "total_profit_rate": earned(curve.rate),
            "max_drawdown": money(curve.drawdown),
            "max_drawdown_rate": earned(curve.drawdown_rate),
            "profit_days": curve.profit_days,
            "loss_days": curve.loss_days,
            "win_rate": ratio(curve.profit_days, days),
        },
    }


def earned(rate: int | None) -> Number | None:
    """Convert a fixed-point rate of return (scaled by `returns.ONE`) to a number with four decimals."""
    return None if rate is None else ratio(rate, ONE)


def ratio(part: int, whole: int) -> Number | None:
    """Return part / whole, rounded half to even to four decimals; None unless `whole` is positive."""
    return money(half_even(part * RISK_RATIO_SCALE, whole)) if whole > 0 else None


def user_body(user: User) -> dict[str, Any]:
    return {"user_id": user.user_id, "username": user.username, "roles": role_names(user.roles)}
