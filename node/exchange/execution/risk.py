"""Pre-trade checks on orders (RULES.md, order-checks). Each check has one rejection code, and none changes the state.

They run in this order: format; instrument (known, listed, in a phase that accepts the order); price; volume; account
status; lots to close; order limits; position limit; risk ratio and funds; self-trade in mode `reject`.
"""

from __future__ import annotations

from typing import Final

import msgspec

from node.exchange import rejects
from node.exchange.codes import (
    ALL,
    ANY,
    AUCTION_MATCH,
    AUCTION_NO_CANCEL,
    AUCTION_ORDER,
    BEST,
    BUY,
    CANCEL_TAKER,
    CLOSE,
    CLOSETODAY,
    CLOSEYESTERDAY,
    CONDITIONAL,
    CONTINUOUS,
    FIVELEVEL,
    GFA,
    GFD,
    GTC,
    GTD,
    IOC,
    LIMIT,
    LIQUIDATION,
    MARKET,
    MIN,
    OPEN,
    REJECT,
    SELL,
)
from node.exchange.commands import PlaceOrder
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution import private_orders
from node.exchange.execution.matching import meets_own_order
from node.exchange.execution.orders import Order
from node.exchange.funds import clearing
from node.exchange.funds.ledger import DEFAULT_CRITICAL_PERCENT, Account
from node.exchange.funds.positions import SUM, Position, PositionSide, ProductMargin
from node.exchange.identity.users import User
from node.exchange.levels.rules import Rules
from node.exchange.markets.market_account import BACKSTOP_TICKS
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.trading_day.calendar import is_day
from node.exchange.types import (
    NOTIONAL_UNITS_MAX,
    ORDERS_ALIVE_PER_ACCOUNT_MAX,
    PRICE_TICKS_MAX,
    TEXT_MAX,
    TRADING_ROLES,
    VOLUME_MAX,
    CloseTakes,
    FreezeKind,
    InstrumentStatus,
    Phase,
    PriceType,
    TimeCondition,
    UserStatus,
    VolumeCondition,
)

HISTORY_FIRST: Final = int(CloseTakes.HISTORY_FIRST)
SUSPENDED: Final = int(InstrumentStatus.SUSPENDED)
STATUS_CLOSED: Final = int(InstrumentStatus.CLOSED)
DELISTED: Final = int(InstrumentStatus.DELISTED)
EXPIRED: Final = int(InstrumentStatus.EXPIRED)
FREEZE_TRADING: Final = int(FreezeKind.TRADING)
FREEZE_FULL: Final = int(FreezeKind.FULL)
USER_ACTIVE: Final = int(UserStatus.ACTIVE)
LEVELS_MAX: Final = 5  # FIVELEVEL
PHASES: Final = tuple(phase.name for phase in Phase)
PRICE_TYPES: Final = tuple(kind.name for kind in PriceType)
TIME_CONDITIONS: Final = tuple(condition.name for condition in TimeCondition)


class RiskParameters(msgspec.Struct, frozen=True, gc=False):
    """The exchange's risk rules (RULES.md, risk-levels). Ratios are whole percents of margin / balance."""

    elevated_percent: int = 60
    high_percent: int = 80
    critical_percent: int = DEFAULT_CRITICAL_PERCENT  # opening orders are rejected at or above this ratio
    liquidation_percent: int = 100
    release_percent: int = 80  # forced liquidation ends below this ratio
    liquidation_step_ticks: int = 2  # each retry moves the price this far towards the price limit
    liquidation_retry_ns: int = 1_000_000_000  # log time between the steps of one liquidation
    liquidation_retries_max: int = 100
    alert_interval_ns: int = 60_000_000_000  # at most one alert per account and level in this interval
    orders_alive_max: int = ORDERS_ALIVE_PER_ACCOUNT_MAX
    order_turnover_max_units: int = 0  # per order; 0: only the bounds in `types` apply


def check_format(command: PlaceOrder, instrument: Instrument | None = None) -> bool:
    """Raise Refused if a field of a new order is out of range, or two of its fields conflict. This check does not
    depend on the exchange's state.

    Return True for a plain order: a GFD, IOC or GTC limit order without further conditions, which takes the fast path.
    """
    direction = command.direction
    if (
        (direction == BUY or direction == SELL)  # noqa: SIM109 (builds no tuple)
        and OPEN <= command.offset <= CLOSEYESTERDAY
        and 1 <= command.volume <= VOLUME_MAX
        and command.price_type == LIMIT
        and 1 <= command.price_ticks <= PRICE_TICKS_MAX
        and GFD <= command.time_condition <= GTC
        and command.volume_condition == ANY
        and not command.min_volume
        and not command.post_only
        and CANCEL_TAKER <= command.self_trade <= REJECT
        and command.deadline_ns >= 0
        and not command.gtd_day
        and len(command.client_order_id) <= TEXT_MAX
    ):
        return True
    _check_ranges(command, instrument)
    _check_contradictions(command, instrument)
    return False


def _check_ranges(command: PlaceOrder, instrument: Instrument | None) -> None:
    if command.direction not in (BUY, SELL):
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("direction_invalid", value=command.direction))
    if not OPEN <= command.offset <= CLOSEYESTERDAY:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("offset_unknown", value=command.offset))
    if not 1 <= command.volume <= VOLUME_MAX:
        raise Refused(rejects.VOLUME_OUTSIDE_LIMITS, Message("volume_range", volume=command.volume, most=VOLUME_MAX))
    if not LIMIT <= command.price_type <= FIVELEVEL:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("price_type_unknown", value=command.price_type))
    if command.price_type == LIMIT and not 1 <= command.price_ticks <= PRICE_TICKS_MAX:
        price = _price(instrument, command.price_ticks)
        raise Refused(rejects.PRICE_OUTSIDE_LIMITS, Message("price_range", price=price))
    if not GFD <= command.time_condition <= GFA:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("time_condition_unknown", value=command.time_condition))
    if not ANY <= command.volume_condition <= ALL:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("volume_condition_unknown", value=command.volume_condition))
    if not CANCEL_TAKER <= command.self_trade <= REJECT:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("self_trade_unknown", value=command.self_trade))
    if command.deadline_ns < 0:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("deadline_negative", deadline_ns=command.deadline_ns))
    if len(command.client_order_id) > TEXT_MAX:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("client_order_id_too_long", most=TEXT_MAX))


def _price(instrument: Instrument | None, ticks: int) -> Message | str:
    """Format a price for a rejection message. If the instrument is unknown, show the price as a number of ticks."""
    if instrument is None:
        return Message("price_in_ticks", count=ticks)
    words = instrument.rules.words
    return f"{words.price(ticks, instrument.terms.tick_units)}{words.ticks}"


def _check_contradictions(command: PlaceOrder, instrument: Instrument | None) -> None:
    price_type, condition = command.price_type, command.time_condition
    if price_type != LIMIT:
        name = PRICE_TYPES[price_type]
        if command.price_ticks:
            price = _price(instrument, command.price_ticks)
            raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("price_not_allowed", price=price, price_type=name))
        if condition == GFA or (price_type != MARKET and condition not in (GFD, IOC)):
            raise Refused(
                rejects.BAD_ORDER_PARAMETERS,
                Message("time_condition_conflict", condition=TIME_CONDITIONS[condition], price_type=name),
            )
        if command.post_only:
            raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("post_only_price_type", price_type=name))
    if command.volume_condition == MIN:
        if not 1 <= command.min_volume <= command.volume:
            raise Refused(
                rejects.BAD_ORDER_PARAMETERS,
                Message("min_volume_range", min_volume=command.min_volume, volume=command.volume),
            )
    elif command.min_volume:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("min_volume_needs_min", min_volume=command.min_volume))
    if command.volume_condition == ALL and condition != IOC:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("all_needs_ioc", condition=TIME_CONDITIONS[condition]))
    if command.post_only:
        if command.volume_condition != ANY:
            raise Refused(
                rejects.BAD_ORDER_PARAMETERS,
                Message("post_only_volume_condition", condition=VolumeCondition(command.volume_condition).name),
            )
        if condition in (IOC, GFA):
            raise Refused(
                rejects.BAD_ORDER_PARAMETERS, Message("post_only_time_condition", condition=TIME_CONDITIONS[condition])
            )
    if condition == GTD:
        if not is_day(command.gtd_day):
            raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("gtd_day_invalid", day=command.gtd_day))
    elif command.gtd_day:
        raise Refused(
            rejects.BAD_ORDER_PARAMETERS,
            Message("gtd_day_needs_gtd", day=command.gtd_day, condition=TIME_CONDITIONS[condition]),
        )


def check_entry(instrument: Instrument, command: PlaceOrder, trading_day: int) -> None:
    """Raise Refused unless the instrument's current phase accepts this order. Call this when it is not in continuous
    trading.
    """
    phase = instrument.phase
    if phase not in (AUCTION_ORDER, AUCTION_NO_CANCEL):
        refuse_closed(instrument, trading_day)
    if command.price_type != LIMIT:
        raise Refused(rejects.NOT_IN_AUCTION, Message("auction_price_type", price_type=PRICE_TYPES[command.price_type]))
    if command.time_condition == IOC:
        raise Refused(rejects.NOT_IN_AUCTION, Message("auction_ioc"))
    if command.volume_condition != ANY:
        raise Refused(
            rejects.NOT_IN_AUCTION,
            Message("auction_volume_condition", condition=VolumeCondition(command.volume_condition).name),
        )
    if command.post_only:
        raise Refused(rejects.NOT_IN_AUCTION, Message("auction_post_only"))


def check_change(instrument: Instrument, trading_day: int) -> None:
    """Raise Refused unless the instrument's current phase accepts order modifications. Call this when it is not in
    continuous trading.
    """
    if instrument.phase == AUCTION_NO_CANCEL:
        raise Refused(rejects.CANCEL_NOT_ALLOWED, Message("auction_no_changes", instrument_id=instrument.instrument_id))
    if instrument.phase != AUCTION_ORDER:
        refuse_closed(instrument, trading_day)


def refuse_closed(instrument: Instrument, trading_day: int) -> None:
    """Reject an order for an instrument that is not accepting orders. Raises Refused, giving the instrument's status or
    its trading phase as the reason.
    """
    name, status, terms = instrument.instrument_id, instrument.status, instrument.terms
    if status == DELISTED:
        raise Refused(rejects.INSTRUMENT_NOT_LISTED, Message("instrument_delisted", instrument_id=name))
    if status == EXPIRED:
        raise Refused(rejects.INSTRUMENT_NOT_LISTED, Message("instrument_expired", instrument_id=name))
    if terms.listing_day > trading_day:
        raise Refused(
            rejects.INSTRUMENT_NOT_LISTED, Message("not_listed_yet", instrument_id=name, day=terms.listing_day)
        )
    if instrument.is_halted:
        raise Refused(rejects.INSTRUMENT_NOT_TRADING, Message("market_halted"))
    if status == SUSPENDED:
        raise Refused(rejects.INSTRUMENT_NOT_TRADING, Message("instrument_suspended", instrument_id=name))
    if status == STATUS_CLOSED:
        raise Refused(rejects.INSTRUMENT_NOT_TRADING, Message("instrument_closed", instrument_id=name))
    raise Refused(
        rejects.SESSION_CLOSED, Message("session_not_open", instrument_id=name, phase=PHASES[instrument.phase])
    )


def takes_cancels(instrument: Instrument) -> bool:
    """Return whether orders in an instrument can be cancelled now. Cancels reduce risk, so they are always accepted
    except during an auction's no-cancel and matching phases.
    """
    return instrument.phase not in (AUCTION_NO_CANCEL, AUCTION_MATCH)


def check_price(instrument: Instrument, price_ticks: int) -> None:
    if not instrument.lower_limit_ticks <= price_ticks <= instrument.upper_limit_ticks:
        words, tick = instrument.rules.words, instrument.terms.tick_units
        lower, upper = words.price(instrument.lower_limit_ticks, tick), words.price(instrument.upper_limit_ticks, tick)
        raise Refused(
            rejects.PRICE_OUTSIDE_LIMITS,
            Message(
                "price_outside_limits",
                price=_price(instrument, price_ticks),
                lower=lower,
                upper=upper,
                instrument_id=instrument.instrument_id,
            ),
        )


def check_band(instrument: Instrument, direction: int, price_ticks: int) -> None:
    """Raise Refused if an order's limit price is outside the instrument's price band. Call this only if the
    instrument has such a band.
    """
    reach = instrument.reach(direction)
    if (price_ticks - reach) * direction > 0:
        words, tick = instrument.rules.words, instrument.terms.tick_units
        farthest, last = words.price(reach, tick), words.price(instrument.mark_ticks, tick)
        price, name = _price(instrument, price_ticks), instrument.instrument_id
        if instrument.contested:
            raise Refused(
                rejects.PRICE_OUTSIDE_LIMITS,
                Message("price_outside_market_band", price=price, instrument_id=name, limit=farthest, mark=last),
            )
        raise Refused(
            rejects.PRICE_OUTSIDE_LIMITS,
            Message(
                "buy_outside_band" if direction > 0 else "sell_outside_band",
                price=price,
                instrument_id=name,
                limit=farthest,
                last=last,
            ),
        )


def effective_price(
    instrument: Instrument, direction: int, price_type: int, account: Account | None = None, closing: bool = False
) -> int:
    """Return the worst price, in ticks, at which an order without a limit price may trade. Return 0 if that price
    depends on the opposite side of the book and that side is empty.
    """
    reach = instrument.reach(direction)
    if price_type == MARKET:
        played = instrument.played
        if direction > 0 and played is not None and played.ask_ticks and not instrument.terms.limit_up_rate:
            # The default limit would make the order reserve a hundred times its margin.
            return min(reach, played.ask_ticks + max(played.ask_ticks // 10, BACKSTOP_TICKS))
        return reach
    keys = instrument.book.opposite(direction).keys
    if instrument.private_fills and account is not None and private_orders.applies(account, instrument):
        levels = private_orders.liquidity(account, instrument, direction, closing)
        keys = [-direction * level[0] for level in reversed(levels)]
    elif instrument.played is not None:
        shown = instrument.book.depth(-direction, LEVELS_MAX)
        keys = [-direction * ticks for ticks, _, _ in reversed(shown) if instrument.book.allows(ticks)]
    if not keys:
        return 0
    price = -direction * keys[-1 if price_type == BEST else -min(LEVELS_MAX, len(keys))]
    return min(price, reach) if direction > 0 else max(price, reach)


def check_volume(
    instrument: Instrument, account: Account, volume: int, price_type: int, source: int, opening: bool
) -> None:
    """Raise Refused if an order's volume is outside the instrument's limits for its price type, or above the account's
    limit.

    A forced close may be below the minimum volume, so that any remainder of a position can be closed.
    """
    terms = instrument.terms
    least, most = terms.volume_min, terms.volume_max
    if price_type != LIMIT and terms.market_volume_max:
        most = terms.market_volume_max
    if source == LIQUIDATION:
        least = 1
    elif not opening:
        least = instrument.rules.least_to_close(least)
    if not least <= volume <= most:
        kind = PRICE_TYPES[price_type]
        raise Refused(
            rejects.VOLUME_OUTSIDE_LIMITS,
            Message(
                "volume_outside_limits",
                volume=volume,
                least=least,
                most=most,
                instrument_id=instrument.instrument_id,
                price_type=kind,
            ),
        )
    if account.order_volume_max and volume > account.order_volume_max and source != LIQUIDATION:
        raise Refused(
            rejects.VOLUME_OUTSIDE_LIMITS,
            Message(
                "volume_above_account_limit",
                volume=volume,
                most=account.order_volume_max,
                account_id=account.account_id,
            ),
        )


def check_rights(account: Account, closing: bool) -> None:
    """Raise Refused if an order is forbidden because its account is frozen or closed, or its user is frozen.

    `closing` is true for an order that closes a position. A modification counts as opening, because it is not needed to
    exit a position.
    """
    if account.closed:
        raise Refused(rejects.ACCOUNT_CLOSED, Message("trading_account_closed", account_id=account.account_id))
    if account.freeze in (FREEZE_TRADING, FREEZE_FULL) and not (closing and account.allow_close):
        frozen = Message(
            "frozen_close_only" if account.allow_close else "frozen_no_trading", account_id=account.account_id
        )
        if account.freeze_reason:
            frozen = Message("with_reason", message=frozen, reason=account.freeze_reason)
        raise Refused(rejects.ACCOUNT_FROZEN, frozen)
    if account.user.is_stopped:
        raise Refused(rejects.USER_FROZEN, Message("user_stopped", user_id=account.user.user_id))
    if account.user.status != USER_ACTIVE and not closing:
        raise Refused(rejects.USER_FROZEN, Message("user_close_only", user_id=account.user.user_id))


def lacks_trading_role(user: User, rules: Rules) -> bool:
    """Return True if the user's roles forbid opening positions, also through orders that were placed earlier."""
    return not user.roles & TRADING_ROLES and rules.opening_needs_role


def refuse_debtor(account: Account, instrument: Instrument) -> None:
    """Reject an opening order because the account's owner is in debt. Raises Refused."""
    user, words = account.user, instrument.rules.words
    raise Refused(rejects.DEBT, Message("debtor_close_only", user_id=user.user_id, debt=words.money(user.debt)))


def check_turnover(
    parameters: RiskParameters, account: Account, instrument: Instrument, price_ticks: int, volume: int
) -> None:
    """Raise Refused if an order's value at `price_ticks` exceeds the account's per-order limit, or the exchange's limit
    if the account has none.
    """
    most = account.order_turnover_max or parameters.order_turnover_max_units
    if most and price_ticks * volume * instrument.tick_value > most:
        turnover = price_ticks * volume * instrument.tick_value
        words = instrument.rules.words
        raise Refused(
            rejects.ORDER_AMOUNT_TOO_LARGE,
            Message(
                "turnover_too_large",
                turnover=words.money(turnover),
                volume=volume,
                price=_price(instrument, price_ticks),
                most=words.money(most),
            ),
        )


def check_opening(
    parameters: RiskParameters,
    account: Account,
    instrument: Instrument,
    side: PositionSide | None,
    direction: int,
    price_ticks: int,
    volume: int,
    held: int,
    held_lots: int,
    held_fee: int = 0,
) -> tuple[int, int]:
    """Check the position limit and the available funds for an order that opens `volume` lots. Return the (margin, fee)
    to reserve for it.

    `held` (money units, of which `held_fee` is the fee) and `held_lots` are the current reservation of an order being
    modified, and otherwise 0. A sell may trade above its limit, at the best bid, so funds are checked at that price but
    reserved at the limit. A buy never trades above its limit.
    """
    margin, fee = clearing.opening_reserve(instrument, direction, price_ticks, volume)
    if volume <= held_lots and margin + fee <= held:
        return margin, fee  # the reservation does not grow, so no check is needed
    if account.entrant is not None:
        account.entrant.check_opening(instrument)
    if account.rules is not None:
        account.rules.check_opening(account, instrument, volume - held_lots)
    lots = volume if side is None else side.today + side.his + side.opening - held_lots + volume
    most = instrument.terms.position_limit
    if account.position_limits:
        most = account.position_limits.get(instrument.instrument_id) or most
    if most and lots > most:
        raise Refused(rejects.POSITION_LIMIT, Message("position_limit_exceeded", lots=lots, most=most))
    if lots * instrument.upper_limit_ticks * instrument.tick_value > NOTIONAL_UNITS_MAX:
        words = instrument.rules.words
        raise Refused(
            rejects.ORDER_AMOUNT_TOO_LARGE,
            Message("position_value_too_large", lots=lots, most=words.money(NOTIONAL_UNITS_MAX)),
        )
    needed_margin, needed_fee = margin, fee
    if direction < 0:
        highest = instrument.book.best_ticks(1)
        if instrument.private_fills and private_orders.applies(account, instrument):
            highest = private_orders.best_ticks(account, instrument, direction, False)
        elif instrument.median and instrument.last_ticks > highest:  # even a resting sell can trade at the last price
            highest = instrument.last_ticks
        if highest > price_ticks:
            needed_margin, needed_fee = clearing.opening_reserve(instrument, direction, highest, volume)
    if account.liquidating:
        raise Refused(rejects.RISK_RATIO_TOO_HIGH, Message("liquidating_close_only", account_id=account.account_id))
    balance = account.balance() if account.entrant is None else account.marked_balance()
    available = balance - account.margin - account.frozen_margin - account.frozen_fee + held_fee
    is_critical = account.margin != 0 and _ratio_reaches(account.margin, balance, parameters.critical_percent)
    if available >= needed_margin + needed_fee and not is_critical:
        return margin, fee  # the usual case, in which it does not matter what the order offsets
    product = account.products.get(instrument.margin_group) or ProductMargin(SUM)
    released = -product.needs(direction, held_fee - held)
    added = product.needs(direction, needed_margin + held_fee - held) + released
    available, needed = available + released, added + needed_fee
    if is_critical and (added or not needed_margin):  # an order that only locks a position adds no risk
        words = instrument.rules.words
        raise Refused(
            rejects.RISK_RATIO_TOO_HIGH,
            Message(
                "risk_ratio_too_high",
                margin=words.money(account.margin),
                balance=words.money(balance),
                percent=parameters.critical_percent,
            ),
        )
    if available < needed:
        words = instrument.rules.words
        raise Refused(
            rejects.INSUFFICIENT_FUNDS,
            Message("insufficient_funds", available=words.money(available), needed=words.money(needed)),
        )
    return margin, fee


def _ratio_reaches(margin: int, balance: int, percent: int) -> bool:
    """Return True if a positive margin is at least `percent` percent of the balance."""
    if percent >= 50 and margin + margin < balance:  # the usual case, without slow products of large numbers
        return False
    return margin * 100 >= balance * percent


def check_closing(
    instrument: Instrument, side: PositionSide | None, offset: int, volume: int, any_lots: bool = False
) -> tuple[int, int]:
    """Check that a position has enough unreserved lots for a closing order, and return the (lots from earlier days,
    today's lots) that the order will close. Raises Refused otherwise. Funds are not checked.

    With `any_lots`, CLOSE also takes today's lots on exchanges that otherwise require CLOSETODAY.
    """
    if side is None:
        raise Refused(rejects.INSUFFICIENT_POSITION, Message("no_position", volume=volume))
    if offset != CLOSE and instrument.ignores_close_day:
        offset = CLOSE
    takes = HISTORY_FIRST if any_lots and instrument.splits_today else instrument.close_takes
    split = clearing.closable(offset, side, takes, volume)
    if split is None:
        history_lots, today_lots = side.his - side.frozen_his, side.today - side.frozen_today
        other = ""
        if offset != CLOSETODAY and volume <= today_lots:
            other = "CLOSETODAY"
        elif offset == CLOSETODAY and volume <= history_lots:
            other = "CLOSE"
        message = Message("not_enough_lots", volume=volume, history=history_lots, today=today_lots)
        if other and instrument.rules.words.suggests_offset:
            message = Message(
                "lots_need_other_offset", volume=volume, history=history_lots, today=today_lots, offset=other
            )
        raise Refused(rejects.INSUFFICIENT_POSITION, message)
    return split


def pre_trade(
    parameters: RiskParameters,
    trading_day: int,
    command: PlaceOrder,
    account: Account,
    instrument: Instrument | None,
    position: Position | None,
    source: int,
    any_lots: bool = False,
) -> tuple[int, int, int, int, int]:
    """Run all pre-trade checks on a new order. Raises Refused for the first check that fails.

    Return (limit price in ticks, margin, fee, lots from earlier days to close, today's lots to close). Liquidation
    orders skip the account status and order limit checks. See `check_closing` for `any_lots`.
    """
    plain = check_format(command, instrument)
    if not plain and command.gtd_day and command.gtd_day < trading_day:
        raise Refused(
            rejects.BAD_ORDER_PARAMETERS, Message("gtd_day_past", day=command.gtd_day, trading_day=trading_day)
        )
    if instrument is None:
        raise Refused(
            rejects.INSTRUMENT_NOT_FOUND, Message("instrument_not_found", instrument_id=command.instrument_id)
        )
    price, volume, direction = command.price_ticks, command.volume, command.direction
    if instrument.phase != CONTINUOUS:
        check_entry(instrument, command, trading_day)
    elif not plain and command.time_condition == GFA:
        raise Refused(rejects.AUCTION_ONLY, Message("gfa_outside_auction", instrument_id=instrument.instrument_id))
    if plain or command.price_type == LIMIT:
        if not instrument.lower_limit_ticks <= price <= instrument.upper_limit_ticks:
            check_price(instrument, price)
        if instrument.band_rate:
            check_band(instrument, direction, price)
    else:
        price = effective_price(instrument, direction, command.price_type, account, command.offset != OPEN)
    opening = command.offset == OPEN
    terms = instrument.terms
    if not (plain and terms.volume_min <= volume <= terms.volume_max) or account.order_volume_max:
        check_volume(instrument, account, volume, command.price_type, source, opening)
    if source != LIQUIDATION and (account.freeze or account.closed or account.user.status):
        check_rights(account, not opening)
    if opening and lacks_trading_role(account.user, instrument.rules):
        raise Refused(rejects.USER_FROZEN, Message("user_lacks_trading_role", user_id=account.user.user_id))
    if opening and account.user.debt:
        refuse_debtor(account, instrument)
    side = None
    if position is not None:
        side = position.long if (direction > 0) == opening else position.short
    history_lots = today_lots = 0
    if not opening:
        history_lots, today_lots = check_closing(instrument, side, command.offset, volume, any_lots)
    if source != LIQUIDATION:
        alive_max = account.orders_alive_max or parameters.orders_alive_max
        if len(account.live) >= alive_max and not _protects(command, instrument, source):
            raise Refused(
                rejects.TOO_MANY_ORDERS,
                Message("account_orders_full", count=len(account.live), account_id=account.account_id),
            )
        if account.order_turnover_max or parameters.order_turnover_max_units:
            check_turnover(parameters, account, instrument, price, volume)
    if opening:
        margin, fee = check_opening(parameters, account, instrument, side, direction, price, volume, 0, 0)
    else:
        margin, fee = 0, clearing.closing_fee(instrument, price, history_lots, today_lots)
    if command.self_trade == REJECT and meets_own_order(account, instrument, direction, price, volume):
        raise Refused(rejects.SELF_TRADE, Message("self_trade"))
    return price, margin, fee, history_lots, today_lots


def _protects(command: PlaceOrder, instrument: Instrument, source: int) -> bool:
    """Return True for the order of a stop that closes lots at once. It never rests, so it needs no room in the book."""
    closes_now = command.offset != OPEN and command.time_condition == IOC
    return closes_now and source == CONDITIONAL and instrument.rules.stops_persist


def pre_change(
    parameters: RiskParameters, trading_day: int, order: Order, price_ticks: int, volume: int
) -> tuple[int, int, int, int]:
    """Check a change of a resting order's price and total volume. Raises Refused for the first check that fails.

    Return what the changed order must reserve: (margin, fee, lots from earlier days, today's lots). A reservation that
    does not grow never causes a rejection.
    """
    account, instrument, side, direction = order.account, order.instrument, order.side, order.direction
    if instrument.phase != CONTINUOUS:
        check_change(instrument, trading_day)
    check_price(instrument, price_ticks)
    if instrument.band_rate and price_ticks != order.price_ticks:
        check_band(instrument, direction, price_ticks)
    opening = order.offset == OPEN
    least = instrument.terms.volume_min if opening else instrument.rules.least_to_close(instrument.terms.volume_min)
    if volume > order.volume:
        check_volume(instrument, account, volume, LIMIT, order.source, opening)
    elif volume < least and volume != order.volume:
        raise Refused(
            rejects.VOLUME_OUTSIDE_LIMITS,
            Message("volume_below_min", volume=volume, least=least, instrument_id=instrument.instrument_id),
        )
    left = volume - (order.volume - order.left)
    if left <= 0:
        raise Refused(
            rejects.ORDER_NOT_MODIFIABLE,
            Message("volume_not_above_filled", volume=volume, filled=order.volume - order.left),
        )
    if account.freeze or account.closed or account.user.status:
        check_rights(account, False)
    if opening and account.user.debt:
        refuse_debtor(account, instrument)
    if opening and account.entrant is not None and price_ticks != order.price_ticks:
        account.entrant.check_opening(instrument)
    history_lots, today_lots = order.frozen_his, order.frozen_today
    if not opening:
        clearing.freeze_lots(order, 0, 0)  # free its own lots for the check; `finally` freezes them again
        held_his, held_today = history_lots, today_lots
        try:
            # Where CLOSETODAY is required, a CLOSE holds today's lots only if it was placed with `any_lots`.
            history_lots, today_lots = check_closing(
                instrument, side, order.offset, left, order.offset == CLOSE and held_today > 0
            )
        finally:
            clearing.freeze_lots(order, held_his, held_today)
    if price_ticks * volume > order.price_ticks * order.volume:
        check_turnover(parameters, account, instrument, price_ticks, volume)
    if opening:
        held = order.frozen_margin + order.frozen_fee
        margin, fee = check_opening(
            parameters, account, instrument, side, direction, price_ticks, left, held, order.left, order.frozen_fee
        )
    else:
        margin, fee = 0, clearing.closing_fee(instrument, price_ticks, history_lots, today_lots)
    return margin, fee, history_lots, today_lots
