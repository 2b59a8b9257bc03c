"""Build commands from traders' requests. REST and WebSocket share this code.

Requests are checked against the caller's accounts and the instrument's tick size. Errors that do not depend on the rest
of the state (a price off the tick, zero volume, another user's account) are rejected before the log, with the code that
the exchange would use. `api.operations.commands.results` builds the responses.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence
from functools import partial
from hashlib import blake2b
from typing import Any, Final, Protocol

import msgspec

from api.access.identity import actions
from api.access.identity.permissions import Permission, any_of
from api.access.identity.principal import Principal, numbered, order_number
from api.base.errors import Forbidden, Malformed, Refused, disk_full
from api.base.ports import ReplicaPort
from api.base.schemas import trading as trading_schemas
from api.base.schemas.trading import day_number
from api.context.parts import ApiContext
from api.operations.commands import contract_choice
from api.operations.queries import order_risk
from api.operations.queries import state as queries_state
from api.operations.responses import objects as render
from consensus.errors import Overloaded
from node.exchange import commands, rejects
from node.exchange.commands import Command
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution import risk
from node.exchange.funds.duplicate_payments import first_deposit_key
from node.exchange.funds.ledger import Account
from node.exchange.limits import quotas
from node.exchange.machine import Machine
from node.exchange.stops import triggers
from node.exchange.stops.conditionals import CLOSEALL
from node.exchange.types import (
    TRANSFER_UNITS_MAX,
    AccountType,
    Comparison,
    ConditionType,
    Offset,
    OrderSource,
    PriceType,
    SelfTrade,
    TimeCondition,
    VolumeCondition,
)

DIRECTION: Final = {"BUY": 1, "SELL": -1}
OFFSET: Final = {offset.name: int(offset) for offset in Offset}
PRICE_TYPE: Final = {kind.name: int(kind) for kind in PriceType}
TIME_CONDITION: Final = {condition.name: int(condition) for condition in TimeCondition}
VOLUME_CONDITION: Final = {condition.name: int(condition) for condition in VolumeCondition}
SELF_TRADE: Final = {mode.name.lower(): int(mode) for mode in SelfTrade}
COMPARISON: Final = {"GE": int(Comparison.AT_OR_ABOVE), "LE": int(Comparison.AT_OR_BELOW)}
ACCOUNT_TYPE: Final = {kind.name.lower(): int(kind) for kind in AccountType}
# Commands subject to admission control: an overloaded leader sheds them (`ReplicaPort.check_admission`).
ORDERS: Final = (
    commands.PlaceOrder,
    commands.ModifyOrder,
    commands.PlaceConditional,
    commands.PlaceClosingConditional,
    commands.ModifyConditional,
    commands.PlaceBracketOrder,
    commands.AttachBracket,
    commands.PlaceFixOrder,
    commands.ReplaceFixOrder,
)
# cancels reduce risk, so they are shed much later
CANCELS: Final = (commands.CancelOrder, commands.CancelAll, commands.CancelConditional, commands.CancelFixOrder)


def check_admission(
    replica: ReplicaPort, command: commands.Command, count: int = 1, *, idle: bool = False
) -> Overloaded | None:
    """Return an overload error if the node cannot accept `count` more commands of this kind now, otherwise None.

    `idle` is True if the user has no other command pending.
    """
    if isinstance(command, ORDERS):
        return replica.check_admission(count, relief=idle and count == 1)
    return replica.check_admission(count, relief=True) if isinstance(command, CANCELS) else None


def require_disk_space(context: ApiContext, command: commands.Command) -> None:
    """Raise Unavailable if the command is an order and this node's disk is nearly full."""
    if isinstance(command, ORDERS):
        require_disk_space_for_orders(context)


def require_disk_space_for_orders(context: ApiContext) -> None:
    """Raise Unavailable if this node's disk is too full to accept orders."""
    if refusal := context.monitoring.disk().refusal:
        raise disk_full(refusal)


# Requests to commands


class NamesAccount(Protocol):
    """A request that identifies an account, either by account id or by its owner's user id."""

    @property
    def account_id(self) -> str | None: ...
    @property
    def user_id(self) -> str | None: ...


def require_account(request: NamesAccount) -> None:
    """Raise Malformed if a REST request names neither an account nor a user."""
    if request.account_id is None and request.user_id is None:
        raise Malformed(
            "Object missing required field `account_id` (or `user_id`, for a user with one account)",
            zh="缺少字段 account_id 或 user_id",
        )


def account_id_of(principal: Principal, request: NamesAccount) -> str:
    """Return the request's `account_id`, or the only account of its `user_id`. Raises ApiError."""
    if request.user_id is None and request.account_id is not None:
        return request.account_id
    return principal.own_account(request.account_id, request.user_id).account_id


def funded_account(machine: Machine, principal: Principal, body: trading_schemas.MoveFunds) -> Account:
    """Return the account of a deposit or withdrawal. Raises ApiError."""
    require_account(body)
    return principal.account_of(machine, body.account_id, Permission.DEPOSIT_WITHDRAW, body.user_id)


def place_order(
    machine: Machine, principal: Principal, account_id: str, terms: trading_schemas.OrderTerms
) -> commands.PlaceOrder:
    """Validate an order and build its command. Raises ApiError."""
    account = principal.user.accounts.get(account_id)
    if account is None:
        account = principal.own_account(account_id)
    instrument = machine.resolve(terms.instrument_id)
    if instrument is not None:
        return order_command(account, terms, instrument)
    return _for_contract(machine, account, terms, partial(order_command, account, terms))


def _for_contract[C: Command](
    machine: Machine,
    account: Account,
    terms: trading_schemas.OrderTerms | trading_schemas.PlaceConditional,
    make: Callable[[Instrument], C],
) -> C:
    first = account.client_orders.get(terms.client_order_id)
    closes = 0 if terms.offset == "OPEN" else -DIRECTION[terms.direction]
    return contract_choice.command_for(machine, account, terms.instrument_id, make, first=first, closes=closes)


def order_command(account: Account, terms: trading_schemas.OrderTerms, instrument: Instrument) -> commands.PlaceOrder:
    """Build the command that places an order, once its instrument has been looked up. Raises ApiError."""
    price_type = terms.price_type or terms.order_type or "LIMIT"
    if terms.price_type is not None and terms.order_type is not None and terms.price_type != terms.order_type:
        raise Malformed(
            f"order_type {terms.order_type} contradicts price_type {terms.price_type}",
            zh="字段 order_type 与 price_type 不一致",
        )
    if terms.price is None:
        if price_type == "LIMIT":
            raise Malformed("price: required for a LIMIT order", zh="限价单必须填写价格")
        ticks = 0
    else:
        ticks = price_ticks(instrument, terms.price)
    if terms.gtd_day is not None and terms.time_condition != "GTD":
        raise Refused(
            rejects.BAD_ORDER_PARAMETERS,
            "gtd_day needs time_condition GTD; set that, or omit gtd_day",
            zh="指定有效日期时，有效期类型须为 GTD",
        )
    command = commands.PlaceOrder(
        account.account_id,
        instrument.instrument_id,
        DIRECTION[terms.direction],
        OFFSET[terms.offset],
        terms.volume,
        PRICE_TYPE[price_type],
        ticks,
        TIME_CONDITION[terms.time_condition],
        VOLUME_CONDITION[terms.volume_condition],
        terms.min_volume,
        terms.post_only,
        SELF_TRADE[terms.self_trade],
        terms.client_order_id,
        terms.deadline_ns,
        day_number(terms.gtd_day) if terms.gtd_day else 0,
    )
    try:
        risk.check_format(command, instrument)
    except rejects.Refused as refused:
        raise Refused(refused.reject, refused.detail) from None
    return command


def price_ticks(instrument: render.Listed, units: int) -> int:
    """Convert a price to ticks. If it is not a multiple of the tick size, raise Refused with the nearest valid
    prices.
    """
    tick = instrument.terms.tick_units
    ticks, rest = divmod(units, tick)
    if rest:
        below, above = render.money(ticks * tick), render.money((ticks + 1) * tick)
        raise Refused(
            rejects.PRICE_OFF_TICK,
            f"price {render.money(units)} of {instrument.instrument_id}, whose tick size is "
            f"{render.money(tick)}; the nearest valid prices are {below} and {above}",
            zh=f"最小变动价位为 {render.money(tick)}，与 {render.money(units)} 最接近的有效价格是 {below} 和 {above}",
        )
    return ticks


def cancel_order(principal: Principal, account_id: str, order_id: str | int, request_id: str = "") -> Command:
    """Build a cancel command. Raises Refused if the account or the order is not the caller's."""
    account = principal.own_account(account_id)
    retried = request_id and account.requests.get(request_id) is not None  # its order may have been evicted since
    number = order_number(order_id) if retried else _own_order(account.orders, order_id)
    return commands.CancelOrder(account.account_id, number, "", request_id)


def modify_order(
    principal: Principal,
    account_id: str,
    order_id: str | int,
    price: int | None,
    volume: int | None,
    request_id: str = "",
) -> Command:
    """Validate an order change and build its command. Raises ApiError."""
    account = principal.own_account(account_id)

    def make(instrument: Instrument) -> Command:
        if price is None and volume is None:
            raise Malformed("price or volume (or both) must be given", zh="请至少提供价格或数量之一")
        if volume is not None and volume < 1:
            raise Refused(
                rejects.VOLUME_OUTSIDE_LIMITS, f"volume {volume} is not positive", zh=f"数量须大于 0，实际为 {volume}"
            )
        ticks = 0
        if price is not None:
            ticks = price_ticks(instrument, price)
            if ticks < 1:
                raise Refused(
                    rejects.PRICE_OUTSIDE_LIMITS,
                    f"price {render.money(price)} is not positive",
                    zh=f"价格须大于 0，实际为 {render.money(price)}",
                )
        return commands.ModifyOrder(account.account_id, order_number(order_id), ticks, volume or 0, "", request_id)

    first = account.requests.get(request_id)
    if first is not None and first.order_id not in account.orders:  # a retry whose order was evicted since
        traded = [position.instrument for position in account.positions.values()]
        if (original := contract_choice.first_attempt(first, traded, make)) is not None:
            return original
    return make(account.orders[_own_order(account.orders, order_id)].instrument)


def _own_order(orders: dict[int, Any], order_id: str | int) -> int:
    number = order_number(order_id)
    if number not in orders:
        raise Refused(rejects.ORDER_NOT_FOUND, f"order_id {order_id!r}", zh=str(order_id))
    return number


def cancel_all(
    machine: Machine, principal: Principal, account_id: str, instrument_id: str, request_id: str = ""
) -> commands.CancelAll:
    """Build a cancel-all command, in which a product code stands for all months.

    Raises Refused if the account is not the caller's or the instrument is not listed.
    """
    account = principal.own_account(account_id)
    if not instrument_id:
        return commands.CancelAll(account.account_id, "", request_id)

    def of_contract(contract: Instrument) -> commands.CancelAll:
        return commands.CancelAll(account.account_id, contract.instrument_id, request_id)

    def of_product(month: Instrument) -> commands.CancelAll:
        return commands.CancelAll(account.account_id, month.product_key, request_id)

    first = account.requests.get(request_id)
    months = queries_state.product_contracts(machine, instrument_id)
    # Below rules level 16, the first attempt went to the main contract.
    repeats_contract = first is not None and contract_choice.first_attempt(first, months, of_contract) is not None
    make = of_product if months and machine.rules.cancels_products and not repeats_contract else of_contract
    return contract_choice.command_for(machine, account, instrument_id, make, first=first)


def item_request_id(request_id: str, index: int) -> str:
    """Return the idempotency key of one item of a batch; empty if the batch has none."""
    return f"{blake2b(request_id.encode(), digest_size=16).hexdigest()}:{index}" if request_id else ""


def register(body: trading_schemas.Register, password_hash: str) -> commands.RegisterUser:
    """Build the command that registers a user with the Trader role.

    The exchange rejects a name, phone number or email address that is already in use.
    """
    return commands.RegisterUser(
        body.username,
        password_hash,
        request_id=body.request_id,
        phone=body.phone,
        email=body.email,
        real_name=body.real_name,
    )


def open_account(context: ApiContext, principal: Principal, body: trading_schemas.OpenAccount) -> commands.OpenAccount:
    """Build the command that opens an account. Raises ApiError.

    Opening an account for another user requires the OpenAccount permission.
    """
    user_id = body.user_id or principal.user_id
    if user_id == principal.user_id:
        principal.require(any_of(Permission.TRADE))
    else:
        principal.user_of(context.machine, user_id, Permission.VIEW_ALL_ACCOUNTS)
        principal.require(any_of(Permission.OPEN_ACCOUNT))
    if body.init_cash:
        require_funding(context, principal, "init_cash")
        check_amount("init_cash", body.init_cash)
    return commands.OpenAccount(
        user_id, body.account_name, ACCOUNT_TYPE[body.account_type], body.request_id, principal.user_id
    )


def initial_deposit(principal: Principal, account_id: str, amount: int, request_of_opening: str) -> Command:
    """Build the command that deposits `init_cash` into a new account.

    Its idempotency key is derived from that of the request that opened the account, so a retry does not deposit twice.
    """
    request_id = first_deposit_key(request_of_opening) if request_of_opening else ""
    return commands.Deposit(account_id, amount, request_id, by=principal.user_id)


def deposit(context: ApiContext, principal: Principal, body: trading_schemas.MoveFunds) -> Command:
    """Build a deposit command. Another user's account requires the DepositWithdraw permission. Raises ApiError."""
    account = funded_account(context.machine, principal, body)
    require_funding(context, principal, "deposit")
    check_amount("amount", body.amount)
    return commands.Deposit(account.account_id, int(body.amount), body.request_id, by=principal.user_id)


def withdraw(context: ApiContext, principal: Principal, body: trading_schemas.MoveFunds) -> Command:
    """Build a withdrawal command. Another user's account requires the DepositWithdraw permission. Raises ApiError."""
    account = funded_account(context.machine, principal, body)
    check_amount("amount", body.amount)
    return commands.Withdraw(account.account_id, int(body.amount), body.request_id, by=principal.user_id)


def bank_transfer(context: ApiContext, principal: Principal, body: trading_schemas.BankTransfer) -> Command:
    """Build a transfer between a bank and an account. Raises ApiError."""
    account = principal.account_of(context.machine, body.account_id, Permission.DEPOSIT_WITHDRAW)
    banks = [bank.id for bank in context.policy.funding.banks]
    if body.bank_id not in banks:
        known = ", ".join(banks) or "none (see [accounts] banks in cluster.toml)"
        raise Malformed(
            f"bank_id {body.bank_id!r} is unknown; available banks: {known}", zh=f"银行 {body.bank_id} 不存在"
        )
    amount, by = abs(int(body.amount)), principal.user_id
    check_amount("amount", amount)
    if body.amount > 0:
        require_funding(context, principal, "a transfer to the exchange")
        return commands.Deposit(account.account_id, amount, body.request_id, body.bank_id, by=by)
    return commands.Withdraw(account.account_id, amount, body.request_id, body.bank_id, by=by)


def dry_run(machine: Machine, command: commands.PlaceOrder) -> dict[str, Any]:
    """Run the pre-trade checks on an order without placing it. Raises Refused if the exchange would reject it."""
    account = machine.accounts[command.account_id]
    instrument = machine.instruments[command.instrument_id]
    max_volume = _max_volume(machine, command)
    try:
        price, margin, fee, history_lots, today_lots = _pre_trade(machine, command)
        quotas.check_order(machine, account.user, command)
    except rejects.Refused as refused:
        details = {"dry_run": True, "max_volume": max_volume}
        raise Refused(refused.reject, machine.rules.words.record(refused.message), details) from None
    if margin and (product := account.products.get(instrument.margin_group)) is not None:
        margin = product.needs(command.direction, margin)  # only what it adds to the larger side
    return {
        "dry_run": True,
        "account_id": account.account_id,
        "instrument_id": instrument.instrument_id,
        "limit_price": render.price(instrument, price) if price else None,
        "margin": render.money(margin),
        "commission": render.money(fee),
        "available": render.money(account.available()),
        "closes_today": today_lots,
        "closes_history": history_lots,
        "max_volume": max_volume,
        **order_risk.after_fill(machine, command, price),
    }


def _pre_trade(machine: Machine, command: commands.PlaceOrder) -> tuple[int, int, int, int, int]:
    account, instrument = machine.accounts[command.account_id], machine.instruments[command.instrument_id]
    position = account.positions.get(command.instrument_id)
    source = int(OrderSource.CLIENT)
    return risk.pre_trade(machine.risk, machine.trading_day, command, account, instrument, position, source)


def _max_volume(machine: Machine, command: commands.PlaceOrder) -> int:
    """Return the largest volume with which an order would pass the pre-trade checks, or 0 if there is none."""

    def is_rejected(volume: int) -> bool:
        try:
            _pre_trade(machine, msgspec.structs.replace(command, volume=volume, self_trade=0))
        except rejects.Refused:
            return True
        return False

    terms = machine.instruments[command.instrument_id].terms
    least = terms.volume_min if command.offset == Offset.OPEN else machine.rules.least_to_close(terms.volume_min)
    volumes = range(max(least, command.min_volume), terms.volume_max + 1)
    accepted = bisect_left(volumes, True, key=is_rejected)
    return volumes[accepted - 1] if accepted else 0


def require_funding(context: ApiContext, principal: Principal, what: str) -> None:
    """Raise Forbidden unless the caller may deposit.

    That needs the right to move money, and the DepositWithdraw permission unless users may fund their own accounts.
    """
    principal.require(actions.MOVE_MONEY)
    if not (context.policy.funding.self_service_funding or principal.may(Permission.DEPOSIT_WITHDRAW)):
        raise Forbidden(
            f"{what} needs the permission DepositWithdraw on this cluster", zh="本交易所的入金须由管理员办理"
        )


def check_amount(field: str, units: int) -> None:
    """Raise Refused if an amount is outside the range allowed for a transfer."""
    if not 1 <= units <= TRANSFER_UNITS_MAX:
        most = render.money(TRANSFER_UNITS_MAX)
        raise Refused(
            rejects.BAD_AMOUNT,
            f"{field} {render.money(units)} must be positive and at most {most}",
            zh=f"金额须大于 0 且不超过 {most} 元，实际为 {render.money(units)} 元",
        )


def place_conditional(machine: Machine, principal: Principal, body: trading_schemas.PlaceConditional) -> Command:
    """Validate a conditional order and build the command that places it. Raises ApiError."""
    account = principal.own_account(body.account_id)
    return _for_contract(machine, account, body, partial(_conditional_order, account, body))


def _conditional_order(account: Account, body: trading_schemas.PlaceConditional, instrument: Instrument) -> Command:
    if body.order_type == "LIMIT" and body.limit_price is None:
        raise Malformed("limit_price: required for a LIMIT order", zh="限价单必须填写价格")
    if body.close_all and body.offset != "CLOSEANY":
        raise Malformed(
            f"close_all: needs the offset CLOSEANY, not {body.offset}", zh="close_all 只能与 CLOSEANY 同时使用"
        )
    command = commands.PlaceConditional(
        account.account_id,
        instrument.instrument_id,
        DIRECTION[body.direction],
        CLOSEALL if body.close_all and instrument.rules.closes_all else OFFSET[body.offset],
        body.volume,
        PRICE_TYPE[body.order_type],
        price_ticks(instrument, body.limit_price) if body.limit_price is not None else 0,
        ConditionType[body.condition_type],
        COMPARISON[body.trigger_condition],
        price_ticks(instrument, body.trigger_price),
        body.valid_until_ns,
        body.client_order_id,
    )
    if not (body.cancel_resting_closes or body.close_today_first):
        return command
    _check_close_options(body, instrument)
    return commands.PlaceClosingConditional(
        **msgspec.structs.asdict(command),
        cancel_resting_closes=body.cancel_resting_closes,
        close_today_first=body.close_today_first,
    )


def _check_close_options(body: trading_schemas.PlaceConditional, instrument: Instrument) -> None:
    """Raise ApiError if a conditional order cannot use its options for closing lots."""
    if body.close_today_first and not (body.offset == "CLOSEANY" and instrument.splits_today):
        raise Malformed(
            "close_today_first: needs the offset CLOSEANY and a contract of SHFE or INE",
            zh="close_today_first 只能用于上期所或能源中心合约的 CLOSEANY",
        )
    if body.offset == "OPEN":
        raise Malformed(
            "cancel_resting_closes: needs a closing offset, not OPEN", zh="cancel_resting_closes 只能用于平仓"
        )
    if not instrument.rules.has_close_options:
        name = (
            "cancel_resting_closes (DIFF: is_cancel_origin_close_order)"
            if body.cancel_resting_closes
            else "close_today_first (DIFF: close_today_prior)"
        )
        level = instrument.rules.level
        raise Refused(
            rejects.RULES_NOT_RAISED,
            f"{name} needs rules level 8, but the cluster is at level {level}; run `qaexchange upgrade`",
            zh=f"{name} 需要规则级别 8，当前级别为 {level}，请运行 `qaexchange upgrade`",
        )


def check_rules(known: Callable[[Machine], None], machine: Machine) -> None:
    """Raise Refused if the cluster's version of the trading rules is too old for a command.

    `known` is the state machine's own check for that command; its rejection is converted to an API error.
    """
    try:
        known(machine)
    except rejects.Refused as refused:
        raise Refused(refused.reject, machine.rules.words.record(refused.message)) from None


def cancel_conditional(machine: Machine, principal: Principal, conditional_id: str, request_id: str = "") -> Command:
    """Build the command that cancels a conditional order. Raises Refused if the order is not the caller's."""
    conditional = _own_conditional(machine, principal, conditional_id)
    named = conditional.account.account_id, conditional.conditional_id
    if not request_id:
        return commands.CancelConditional(*named)
    once = commands.CancelConditionalOnce(*named, request_id)
    check_rules(partial(triggers.check_takes_request_id, once), machine)
    return once


def modify_conditional(
    machine: Machine, principal: Principal, conditional_id: str, body: trading_schemas.ModifyConditional
) -> Command:
    """Validate a change to a conditional order and build its command. Raises ApiError."""
    conditional = _own_conditional(machine, principal, conditional_id)
    check_rules(triggers.check_changeable, machine)
    given = msgspec.structs.asdict(body)
    del given["request_id"]
    if all(value is None for value in given.values()):
        raise Malformed(f"one of {', '.join(given)} must be given", zh="请至少修改一项")
    instrument = conditional.instrument
    command = commands.ModifyConditional(
        conditional.account.account_id,
        conditional.conditional_id,
        _or_unchanged(body.volume),
        _or_unchanged(None if body.limit_price is None else price_ticks(instrument, body.limit_price)),
        _or_unchanged(None if body.trigger_condition is None else COMPARISON[body.trigger_condition]),
        _or_unchanged(None if body.trigger_price is None else price_ticks(instrument, body.trigger_price)),
        _or_unchanged(body.valid_until_ns),
    )
    if not body.request_id:
        return command
    once = commands.ModifyConditionalOnce(**msgspec.structs.asdict(command), request_id=body.request_id)
    check_rules(partial(triggers.check_takes_request_id, once), machine)
    return once


def _or_unchanged(value: int | None) -> int:
    return commands.AS_IT_IS if value is None else value


def _own_conditional(machine: Machine, principal: Principal, conditional_id: str) -> triggers.Conditional:
    conditional = machine.triggers.conditionals.get(numbered("C", conditional_id))
    if conditional is None or conditional.account.user is not principal.user:
        raise Refused(rejects.CONDITIONAL_NOT_FOUND, f"conditional_order_id {conditional_id!r}", zh=conditional_id)
    return conditional


def set_settlement_prices(
    machine: Machine,
    principal: Principal,
    trading_day: str | int | None,
    prices: Sequence[trading_schemas.SettlementPrice],
) -> Command:
    """Build the command that sets settlement prices.

    Raises Refused for an unknown instrument, or a price that is not a multiple of the tick size.
    """
    ticks = []
    for price in prices:
        instrument = queries_state.contract(machine, price.instrument_id)
        ticks.append((instrument.instrument_id, price_ticks(instrument, price.settlement_price)))
    day = day_number(trading_day) if trading_day else machine.trading_day
    return commands.SetSettlementPrices(day, ticks, principal.user_id)


def settle_day(principal: Principal, body: trading_schemas.ExecuteSettlement) -> Command:
    return commands.SettleDay(day_number(body.trading_day), principal.user_id)
