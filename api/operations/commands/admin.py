"""Build commands from administrators' requests. Each command records its requester, so the log is the audit trail.

Checks that do not depend on the state are made here; the state machine makes all others.
"""

from __future__ import annotations

from datetime import date
from functools import partial
from typing import Any, Final

import msgspec

from api.access.identity.permissions import ROLE_NAMES
from api.access.identity.principal import Principal, numbered
from api.base.errors import Malformed, Refused
from api.base.schemas import admin as schemas
from api.base.schemas.trading import day_number
from api.context.parts import ApiContext
from api.operations.commands import month_defaults
from api.operations.commands.trading import check_amount, check_rules, funded_account
from api.operations.queries import state as queries_state
from node.exchange import commands, rejects
from node.exchange.commands import Command
from node.exchange.contracts import listing
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.product_changes import NO_CHANGES, ProductChanges
from node.exchange.funds import account_rules, insurance_fund, limit_changes
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine
from node.exchange.trading_day.calendar import day_number as number_of
from node.exchange.trading_day.calendar import is_day, is_weekday
from node.exchange.types import (
    MONEY_SCALE,
    RATE_SCALE,
    AnnouncementKind,
    AnnouncementPriority,
    AuctionRule,
    FreezeKind,
    InstrumentClass,
    InstrumentStatus,
    MarginRule,
    Phase,
    SettlementRule,
    UserStatus,
)
from node.terms.decimals import Exact, TermError, rate_units
from node.terms.listings import ALWAYS, BY_PRODUCT, OTHER_PART, InstrumentConfig
from node.terms.margin_coverage import thin_margin

_ROLE_OF: Final = {name: int(role) for role, name in ROLE_NAMES.items()}
_ALIASES: Final = {
    "instrument_name": ("name",),
    "instrument_type": ("instrument_class",),
    "contract_multiplier": ("volume_multiple",),
    "margin_rate": ("margin_long_rate", "margin_short_rate"),
    "commission_rate": ("open_rate", "close_rate", "close_today_rate"),
    "list_date": ("listing_day",),
    "expire_date": ("expiry_day",),
}  # field names of qaexchange-rs, mapped to ours


def role_mask(names: list[schemas.RoleName]) -> int:
    mask = 0
    for name in names:
        mask |= _ROLE_OF[name]
    return mask


# Users


def create_user(principal: Principal, body: schemas.UserFields, password_hash: str) -> commands.RegisterUser:
    return commands.RegisterUser(
        body.username,
        password_hash,
        role_mask(body.roles),
        body.request_id,
        body.phone,
        body.email,
        body.real_name,
        principal.user_id,
    )


def set_roles(principal: Principal, user_id: str, body: schemas.SetRoles) -> Command:
    return commands.SetRoles(user_id, role_mask(body.roles), principal.user_id)


def set_user_status(principal: Principal, user_id: str, status: UserStatus, reason: str) -> Command:
    return commands.SetUserStatus(user_id, int(status), reason, principal.user_id)


# Accounts


def freeze_account(principal: Principal, account: Account, body: schemas.FreezeAccount) -> Command:
    """Build the command that freezes an account. Raises Refused if it would loosen the account's current freeze."""
    kind = int(FreezeKind[body.freeze_type.upper()])
    blocked = _blocked_by(account.freeze, account.allow_close)
    allow_close = "close positions" not in blocked if body.allow_close is None else body.allow_close
    lifted = [action for action in blocked if action not in _blocked_by(kind, allow_close)]
    if lifted:
        current = FreezeKind(account.freeze).name.lower()
        raise Refused(
            rejects.ACCOUNT_FROZEN,
            f"{account.account_id} has a {current} freeze (reason: {account.freeze_reason!r}), and this one would let "
            f"it {' and '.join(lifted)} again. A full freeze blocks both trading and withdrawals. "
            "To loosen a freeze, unfreeze the account first",
            zh=f"新的冻结会放宽 {account.account_id} 现有的冻结。可改用全部冻结，或先解冻",
        )
    return commands.FreezeAccount(account.account_id, kind, allow_close, body.reason, principal.user_id)


def _blocked_by(kind: int, allow_close: bool) -> list[str]:
    blocked = []
    if kind in (FreezeKind.TRADING, FreezeKind.FULL):
        blocked.append("open positions")
        if not allow_close:
            blocked.append("close positions")
    if kind in (FreezeKind.WITHDRAW, FreezeKind.FULL):
        blocked.append("withdraw")
    if kind == FreezeKind.FULL:
        blocked.append("deposit")
    return blocked


def unfreeze_account(principal: Principal, account_id: str, reason: str) -> Command:
    return commands.FreezeAccount(account_id, int(FreezeKind.NONE), True, reason, principal.user_id)


def deposit_for(principal: Principal, body: schemas.MoveFundsFor, machine: Machine | None = None) -> Command:
    check_amount("amount", body.amount)
    account_id = _funded_account(machine, principal, body)
    return commands.Deposit(account_id, int(body.amount), body.request_id, body.bank, body.remark, principal.user_id)


def withdraw_for(principal: Principal, body: schemas.MoveFundsFor, machine: Machine | None = None) -> Command:
    check_amount("amount", body.amount)
    account_id = _funded_account(machine, principal, body)
    return commands.Withdraw(account_id, int(body.amount), body.request_id, body.bank, body.remark, principal.user_id)


def _funded_account(machine: Machine | None, principal: Principal, body: schemas.MoveFundsFor) -> str:
    """Return the id of the account for an administrator's deposit or withdrawal.

    An unknown id is returned as it is, so that the exchange rejects it and the audit trail records the attempt.
    """
    if machine is None:  # without the state, a user id cannot be resolved
        return body.account_id or ""
    if body.account_id is not None and body.user_id is None and body.account_id not in machine.users:
        return body.account_id
    return funded_account(machine, principal, body).account_id


# Instruments and sessions


def create_instrument(context: ApiContext, principal: Principal, body: schemas.CreateInstrument) -> commands.Terms:
    """Build the command that lists a new instrument. Raises Malformed, naming the invalid contract term.

    Omitted terms come from the product, with the changes that administrators have made to it.
    """
    instrument_id = body.instrument_id
    if "." not in instrument_id and body.exchange:
        instrument_id = f"{body.exchange}.{instrument_id}"
    exchange, _, code = instrument_id.partition(".")
    if body.exchange and body.exchange != exchange:
        raise Malformed(
            f"exchange {body.exchange!r} contradicts instrument_id {body.instrument_id!r}",
            zh=f"交易所 {body.exchange} 与合约编号 {body.instrument_id} 不一致",
        )
    product = body.product or code.rstrip("0123456789")
    given = given_terms(body)
    sessions = given.pop("sessions", ALWAYS)
    product_id = f"{exchange}.{product}"
    digits = code.removeprefix(product)
    defaults = month_defaults.terms(context, product_id, digits, given.get("listing_day"))
    terms = _listing({"instrument_id": instrument_id, "product": product} | defaults | given, sessions)
    if (venue := context.machine.venues.get(exchange)) is not None:
        terms = _left_out(venue.product_changes.get(product, NO_CHANGES), given_terms(body)).over(terms)
    return msgspec.structs.replace(terms, by=principal.user_id)


def _left_out(changes: ProductChanges, given: dict[str, Any]) -> ProductChanges:
    """Return a product's changes, except for the given terms."""
    terms = [(name, value) for name, value in changes.terms if name not in given]
    return ProductChanges(terms, "" if "sessions" in given else changes.sessions)


def modify_instrument(principal: Principal, instrument: Instrument, body: schemas.ModifyInstrument) -> commands.Terms:
    """Build the command that modifies an instrument. Terms missing from the request keep their current values.

    Raises Malformed, naming the invalid term.
    """
    given = given_terms(body)
    if "pre_settlement" in given:
        raise Malformed(
            "pre_settlement: cannot be changed on a listed instrument; each settlement updates it",
            zh="已挂牌合约的昨结算价由结算更新，不能修改",
        )
    sessions = given.pop("sessions", instrument.terms.calendar or ALWAYS)
    terms = _listing(current_terms(instrument) | _kept_margin_parts(instrument, given) | given, sessions)
    return commands.modification(terms, body.expected_version or instrument.version, principal.user_id)


def _kept_margin_parts(instrument: Instrument, given: dict[str, Any]) -> dict[str, Exact]:
    """Return the ordinary values of the margins that a request changes. The terms in force may be a schedule's."""
    if instrument.schedule is None:
        return {}
    ordinary = instrument.schedule.ordinary
    kept = {}
    for rate, amount in (("margin_long_rate", "margin_long_amount"), ("margin_short_rate", "margin_short_amount")):
        if rate in given or amount in given:
            kept[rate] = _decimal(getattr(ordinary, rate), RATE_SCALE)
            kept[amount] = _decimal(getattr(ordinary, amount), MONEY_SCALE)
    return kept


def check_supported(machine: Machine, terms: commands.Terms) -> None:
    """Raise Refused if an instrument's contract terms need a newer version of the trading rules than the cluster
    runs.
    """
    check_rules(partial(listing.check_trade_price, terms), machine)


def term_names(field: str) -> tuple[str, ...]:
    """Return the terms that a request's field sets."""
    return _ALIASES.get(field, (field,))


def given_terms(body: schemas.ProductTerms) -> dict[str, Any]:
    """Return the contract terms in a request body, keyed by their `InstrumentConfig` field names.

    A new margin or fee replaces the old one, so its rate or its amount alone sets the other to 0. A zero removes only
    the part that it names.
    """
    given: dict[str, Any] = {}
    sent_as: dict[str, str] = {}
    for name in schemas.InstrumentTerms.__struct_fields__:
        value = getattr(body, name, None)
        if value is None:
            continue
        for key in term_names(name):
            if key in given and given[key] != value:
                raise Malformed(
                    f"{name}: contradicts {sent_as[key]}, which sets the same term; send only one of them",
                    zh=f"字段 {name} 与 {sent_as[key]} 设置同一参数，取值却不一致",
                )
            given[key], sent_as[key] = value, name
    for name, other in OTHER_PART.items():
        if given.get(name):
            given.setdefault(other, Exact(0))
    for name in ("listing_day", "expiry_day"):
        if name in given:
            given[name] = _date(name, given[name])
    return given


def _date(name: str, text: str | int) -> date:
    try:
        return date.fromisoformat(str(day_number(text)))
    except ValueError:
        raise Malformed(f"{name}: {text} is not a valid date", zh=f"{text} 不是有效日期") from None


def _listing(values: dict[str, Any], sessions: str) -> commands.ListInstrument:
    """Validate an instrument's contract terms and build the command that lists it.

    `sessions` is `always`, `product` or a calendar id, which the exchange checks later.
    """
    if sessions in (ALWAYS, BY_PRODUCT):
        values["sessions"] = sessions
    try:
        terms = msgspec.convert(values, InstrumentConfig, dec_hook=_decode_exact).command()
    except msgspec.ValidationError as error:
        raise Malformed(str(error)) from None
    except TermError as error:
        raise Malformed(str(error)) from None
    if sessions not in (ALWAYS, BY_PRODUCT):
        terms = msgspec.structs.replace(terms, calendar=sessions)
    return terms


def _decode_exact(kind: type, value: Any) -> Any:
    return Exact.of(value) if kind is Exact else value


def current_terms(instrument: Instrument) -> dict[str, Any]:
    """Return an instrument's current contract terms in the format of the configuration file."""
    terms = instrument.terms
    written: dict[str, Any] = {
        "instrument_id": terms.instrument_id,
        "product": terms.product,
        "name": terms.name,
        "volume_multiple": terms.volume_multiple,
        "price_tick": _decimal(terms.tick_units, MONEY_SCALE),
        "pre_settlement": _decimal(instrument.pre_settlement_ticks * terms.tick_units, MONEY_SCALE),
        "limit_up_rate": _decimal(terms.limit_up_rate, RATE_SCALE),
        "limit_down_rate": _decimal(terms.limit_down_rate, RATE_SCALE),
        "volume_min": terms.volume_min,
        "volume_max": terms.volume_max,
        "market_volume_max": terms.market_volume_max,
        "position_limit": terms.position_limit,
        "instrument_class": InstrumentClass(terms.instrument_class).name.lower(),
        "margin_rule": MarginRule(terms.margin_rule).name.lower(),
        "auction_rule": AuctionRule(terms.auction_rule).name.lower(),
        "trade_price": "median" if instrument.median else "resting",
        "settlement_rule": SettlementRule(terms.settlement_rule).name.lower(),
    }
    for charge in ("margin_long", "margin_short", "open", "close", "close_today"):
        written[f"{charge}_rate"] = _decimal(getattr(terms, f"{charge}_rate"), RATE_SCALE)
        written[f"{charge}_amount"] = _decimal(getattr(terms, f"{charge}_amount"), MONEY_SCALE)
    for name in ("listing_day", "expiry_day"):
        number = getattr(terms, name)
        if number:
            written[name] = date(number // 10_000, number // 100 % 100, number % 100)
    return written


def _decimal(value: int, scale: int) -> Exact:
    return Exact(Exact(value) / scale)


def set_price_band(
    machine: Machine, principal: Principal, instrument_id: str, price_band_rate: Exact
) -> commands.SetPriceBand:
    """Build the command that sets a price band. Raises Malformed for an invalid rate."""
    check_rules(listing.check_bands, machine)
    try:
        rate = rate_units("price_band_rate", price_band_rate)
    except TermError as error:
        raise Malformed(str(error)) from None
    return commands.SetPriceBand(instrument_id, rate, principal.user_id)


def check_margin(context: ApiContext, terms: commands.Terms, pre_settlement_ticks: int = 0) -> str:
    """Return a warning if an instrument's margin does not cover the largest price move allowed in one day, or "".

    Raises Malformed instead if `market.margins_cover_a_day` is set.
    """
    thin = thin_margin(terms, pre_settlement_ticks)
    if thin and context.policy.margins_cover_a_day:
        raise Malformed(
            f"margin_long_rate, margin_short_rate: {thin}; market.margins_cover_a_day forbids this",
            zh="保证金低于一日涨跌停可能造成的亏损，交易所配置不允许",
        )
    return thin


def set_instrument_status(principal: Principal, instrument_id: str, body: schemas.SetInstrumentStatus) -> Command:
    status = InstrumentStatus[body.status.upper()]
    return commands.SetInstrumentStatus(instrument_id, int(status), body.reason, principal.user_id)


def set_session(principal: Principal, target: str, body: schemas.SetSession) -> Command:
    return commands.SetSession(target, int(Phase[body.phase.upper()]), principal.user_id)


def set_calendar(machine: Machine, principal: Principal, body: schemas.SetCalendar) -> Command:
    """Build the command that sets a calendar. An omitted night session or list of holidays stays as it is."""

    def phases(given: list[schemas.PhaseTimes]) -> list[tuple[int, int, int]]:
        return [(times.start, times.end, int(Phase[times.phase.upper()])) for times in given]

    existing = machine.calendars.get(body.calendar_id)
    night = [] if existing is None else list(existing.night)
    holidays = [] if existing is None else sorted(existing.holidays)
    if body.night is not None:
        night = phases(body.night)
    if body.holidays is not None:
        holidays = [day_number(day) for day in body.holidays]
    return commands.SetCalendar(body.calendar_id, body.exchange, phases(body.day), night, holidays, principal.user_id)


def add_holidays(machine: Machine, principal: Principal, body: schemas.AddHolidays) -> list[commands.SetCalendar]:
    """Build the commands that add the requested holidays, one for each trading calendar that lacks any of them.

    Raises Malformed for an invalid date.
    """
    days = [day_number(day) for day in body.holidays]
    for day in days:
        if not is_day(day):
            raise Malformed(f"holidays: {day} is not a valid date", zh=f"{day} 不是有效日期")
    weekdays = [day for day in days if is_weekday(number_of(day))]
    changed: list[commands.SetCalendar] = []
    for calendar in machine.calendars.values():
        if any(day not in calendar.holidays for day in weekdays):
            holidays = sorted({*calendar.holidays, *weekdays})
            changed.append(
                commands.SetCalendar(
                    calendar.calendar_id, calendar.exchange, calendar.day, calendar.night, holidays, principal.user_id
                )
            )
    return changed


# Risk


def set_position_limit(machine: Machine, principal: Principal, body: schemas.SetPositionLimit) -> Command:
    instrument = queries_state.contract(machine, body.instrument_id)
    return commands.SetPositionLimit(body.account_id, instrument.instrument_id, body.lots, principal.user_id)


def set_account_limits(
    machine: Machine, principal: Principal, account: Account, body: schemas.SetAccountLimits
) -> commands.SetAccountLimits:
    """Build the command that sets an account's limits. Those missing from the request keep their current values."""
    return commands.SetAccountLimits(
        account.account_id,
        account.orders_alive_max if body.orders_alive is None else body.orders_alive,
        account.order_turnover_max if body.order_turnover is None else int(body.order_turnover),
        account.order_volume_max if body.order_volume is None else body.order_volume,
        principal.user_id,
        rules=_changed_rules(machine, account, body),
    )


def _changed_rules(machine: Machine, account: Account, body: schemas.SetAccountLimits) -> commands.RuleValues | None:
    """Return the account's rules after a request, or None if it changes none. Raises Refused."""
    before = rules = account_rules.values_of(account)
    if body.daily_loss is not None:
        rules = rules._replace(daily_loss_units=int(body.daily_loss))
    if body.total_lots is not None:
        rules = rules._replace(total_lots=body.total_lots)
    if body.all_products and body.allowed_products is not None:
        raise Malformed("give allowed_products or all_products, not both", zh="不能同时指定品种列表和全部品种")
    if body.all_products:
        rules = rules._replace(products=None)
    elif body.allowed_products is not None:
        kept = before.products or []  # these may have no listed month now
        products = {code if code in kept else _product_named(machine, code) for code in body.allowed_products}
        rules = rules._replace(products=sorted(products))
    if rules == before:
        return None
    check_rules(partial(limit_changes.check_rules, values=rules), machine)
    return rules


def _product_named(machine: Machine, code: str) -> str:
    """Return the full name of a product, or of a contract that has no product. Raises Refused (404)."""
    contract = machine.resolve(code)
    if contract is None or contract.terms.product:
        contract = queries_state.product(machine, code)[0]
    return account_rules.product_of(contract)


def set_risk_parameters(machine: Machine, principal: Principal, body: schemas.SetRiskParameters) -> Command:
    """Build the command that sets the risk parameters. Those missing from the request keep their current values."""
    values = msgspec.structs.asdict(machine.risk)
    for name in schemas.SetRiskParameters.__struct_fields__:
        given = getattr(body, name)
        if given is not None and name != "preview_token":
            values["order_turnover_max_units" if name == "order_turnover_max" else name] = int(given)
    return commands.SetRiskParameters(**values, by=principal.user_id)


def set_fund(machine: Machine, principal: Principal, body: schemas.SetFund) -> Command:
    check_rules(insurance_fund.check_level, machine)
    return commands.SetFund(int(body.amount), principal.user_id)


def cover_debt(machine: Machine, principal: Principal, body: schemas.CoverDebt) -> Command:
    check_rules(insurance_fund.check_level, machine)
    return commands.CoverDebt(body.account_id, principal.user_id)


def force_liquidate(principal: Principal, body: schemas.ForceLiquidate) -> Command:
    return commands.ForceLiquidate(body.account_id, body.reason, principal.user_id, body.request_id)


# Announcements


def publish(principal: Principal, body: schemas.PublishAnnouncement) -> Command:
    return commands.PublishAnnouncement(
        body.title,
        body.content,
        int(AnnouncementKind[body.announcement_type.upper()]),
        int(AnnouncementPriority[body.priority.upper()]),
        body.expires_ns,
        principal.user_id,
        body.request_id,
    )


def withdraw_announcement(principal: Principal, announcement_id: str) -> Command:
    """Build the command that withdraws an announcement. Raises Refused for a malformed id."""
    number = numbered("A", announcement_id)
    if not number:
        raise Refused(rejects.ANNOUNCEMENT_NOT_FOUND, f"announcement_id {announcement_id!r}", zh=announcement_id)
    return commands.WithdrawAnnouncement(number, principal.user_id)
