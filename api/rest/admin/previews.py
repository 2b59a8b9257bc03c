"""Routes that preview a settlement, or a change of margins, limits or risk thresholds. They change nothing.

Accounts are visited in batches (`api.operations.queries.all_accounts`), so a large exchange keeps trading meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from api.access.identity.permissions import P, any_of
from api.base.schemas import previews as schemas
from api.base.schemas.trading import BodyReader, ReadQuery
from api.operations.commands import admin as admin_commands
from api.operations.commands import trading as trading_commands
from api.operations.queries import state as queries_state
from api.operations.queries import term_changes
from api.operations.queries.ranking import Ranking
from api.operations.responses import admin as admin_views
from api.operations.responses import objects as render
from api.rest.admin import confirmations
from api.rest.admin.exchange_checks import exchange_checks
from api.rest.admin.instruments import about_change, warned
from api.rest.route import Access, Call, Result, Route
from node.exchange import rejects
from node.exchange.admin import consequences
from node.exchange.commands import ModifyInstrument, SetRiskParameters, SetSettlementPrices
from node.exchange.contracts import listing
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.revisions import Revision, revise
from node.exchange.funds import risk_monitor
from node.exchange.funds.ledger import Account
from node.exchange.funds.what_if import Effect, Scenario, effect_on, starts_liquidation
from node.exchange.machine import Machine
from node.exchange.messages import Message
from node.exchange.trading_day import settlement
from node.exchange.trading_day.settlement_forecast import SettlementForecast
from node.views.messages.render import english

SETTLE: Final = any_of(P.SET_SETTLEMENT_PRICE, P.EXECUTE_SETTLEMENT)
MODIFY: Final = any_of(P.MODIFY_INSTRUMENT)


def _check_not_settling(machine: Machine, trading_day: int) -> None:
    if machine.settlements.running is not None or machine.trading_day != trading_day:
        with exchange_checks(machine):
            raise rejects.Refused(
                rejects.SETTLEMENT_IN_PROGRESS, Message("settlement_running", trading_day=trading_day)
            )


async def _scan(call: Call, visit: Callable[[Account], None]) -> None:
    """Call `visit` on every account that holds or has held a position.

    Raises Refused if a settlement runs during the scan.
    """
    machine, scanner = call.context.machine, call.services.scanner
    trading_day = machine.trading_day

    def visit_batch(accounts: list[Account]) -> None:
        _check_not_settling(machine, trading_day)
        for account in accounts:
            if account.positions:
                visit(account)

    await scanner.scan(scanner.accounts(), visit_batch)


def _row(effect: Effect) -> dict[str, Any]:
    account, before, after = effect
    return {
        "account_id": account.account_id,
        "user_id": account.user.user_id,
        "balance_before": render.money(before.balance),
        "balance": render.money(after.balance),
        "balance_change": render.money(after.balance - before.balance),
        "margin_before": render.money(before.margin),
        "margin": render.money(after.margin),
        "risk_ratio": render.risk_ratio(after.margin, after.balance),
        "risk_level_before": admin_views.LEVELS[before.level],
        "risk_level": admin_views.LEVELS[after.level],
        "username": account.user.username,
    }


# Settlement


async def settle(call: Call) -> Result:
    """Preview the settlement of the current trading day: prices, each account's change, and who would be liquidated."""
    body: schemas.PreviewSettlement = call.body
    machine = call.context.machine
    day = machine.trading_day
    _check_not_settling(machine, day)
    given = trading_commands.set_settlement_prices(machine, call.principal, body.trading_day, body.prices)
    assert isinstance(given, SetSettlementPrices)
    with exchange_checks(machine):
        prices = settlement.preview_prices(machine, given)
    forecast = SettlementForecast(machine, prices)
    expected = consequences.of_settlement(machine, forecast)
    accounts, liquidations = Ranking(body.limit), Ranking(body.limit)

    def visit(account: Account) -> None:
        if not any(one.long.volume or one.short.volume or one.order_fee() for one in account.positions.values()):
            return
        effect = effect_on(account, forecast.scenario, machine.risk)
        accounts.add(effect, abs(effect.after.balance - effect.before.balance))
        if forecast.liquidates(effect):
            liquidations.add(effect, -forecast.free_funds(effect))

    def price_row(name: str) -> dict[str, Any]:
        instrument, ticks, source = machine.instruments[name], prices[name].ticks, prices[name].source
        return {
            "instrument_id": name,
            "pre_settlement": render.price(instrument, instrument.pre_settlement_ticks),
            "last_price": render.price(instrument, instrument.last_ticks),
            "settlement_price": render.price(instrument, ticks),
            "rule": render.price_source(source),
            "open_interest": instrument.open_interest,
            "expires": name in forecast.scenario.expiring,
        }

    price_rows = await call.written(prices, price_row)
    _check_not_settling(machine, day)
    await _scan(call, visit)
    return Result(
        {
            "trading_day": render.day(day),
            "next_trading_day": render.day(forecast.next_day),
            "blocked": _blocked(machine),
            "prices": price_rows,
            "accounts": await call.written(accounts.highest_first(), _row),
            "accounts_total": accounts.count,
            "liquidations": await call.written(liquidations.highest_first(), _row),
            "liquidations_total": liquidations.count,
            "consequences": await confirmations.describe(call, expected),
        }
    )


def _blocked(machine: Machine) -> str | None:
    try:
        settlement.check_sessions_over(machine)
    except rejects.Refused as refused:
        return english(machine.rules.words.record(refused.message))
    return None


# Margins, limits and risk thresholds


async def modify_instrument(call: Call) -> Result:
    """Preview a change of an instrument's terms: old and new values, and the accounts whose risk level would change."""
    machine = call.context.machine
    old = queries_state.contract(machine, call.path["instrument_id"])
    command = admin_commands.modify_instrument(call.principal, old, call.body)
    assert isinstance(command, ModifyInstrument)
    thin = admin_commands.check_margin(call.context, command, old.pre_settlement_ticks)
    with exchange_checks(machine):
        terms = listing.checked_terms(machine, command)
    warnings = about_change(call, old, command)
    revision = revise(old, terms)
    return warned(await of_terms(call, [revision], revision), thin, *warnings)


async def of_terms(call: Call, revisions: Sequence[Revision], shown: Revision) -> Result:
    """Return the preview of giving instruments new terms. Its `changes` are those of `shown`."""
    outside = 0
    for old, new in revisions:
        lower, upper = new.lower_limit_ticks, new.upper_limit_ticks
        levels = (level for side in old.book_sides() for level in side.levels.values())
        outside += sum(level.count for level in levels if not lower <= level.price_ticks <= upper)
    values = {
        "changes": term_changes.of_instrument(shown),
        "orders_outside_limits": outside,
        "month_changes": term_changes.by_month(revisions),
        "consequences": await confirmations.describe(call, consequences.of_revisions(call.context.machine, revisions)),
    }
    changed = [revision.new for revision in revisions]
    margins = {new.instrument_id: (new.margin_long, new.margin_short) for new in changed}
    crossings = await _crossings(call, Scenario(call.context.machine.risk, margins=margins), changed)
    return Result(crossings | values)


async def set_risk_parameters(call: Call) -> Result:
    """Preview a change of the risk parameters: old and new values, and the accounts whose risk level would change."""
    machine = call.context.machine
    command = admin_commands.set_risk_parameters(machine, call.principal, call.body)
    assert isinstance(command, SetRiskParameters)
    with exchange_checks(machine):
        new = risk_monitor.checked_parameters(machine, command)
    changes = term_changes.value_changes(admin_views.risk_parameters(machine.risk), admin_views.risk_parameters(new))
    values = {
        "changes": changes,
        "orders_outside_limits": 0,
        "consequences": await confirmations.describe_command(call, command),
    }
    return Result(await _crossings(call, Scenario(new), ()) | values)


async def _crossings(call: Call, scenario: Scenario, changed: Sequence[Instrument]) -> dict[str, Any]:
    """Find the accounts whose risk level would change after the hypothetical change `scenario`.

    If `changed` has instruments, only their holders are checked. Otherwise all accounts are.
    """
    crossing, liquidations, over_limit = Ranking(call.body.limit), 0, 0

    def visit(account: Account) -> None:
        nonlocal liquidations, over_limit
        held = [new for new in changed if new.instrument_id in account.positions]
        if changed and not held:
            return
        over_limit += any(_is_over_limit(account, new) for new in held)
        effect = effect_on(account, scenario, call.context.machine.risk)
        if effect.after.level != effect.before.level:
            crossing.add(effect, effect.after.level, effect.after.margin - effect.after.balance)
        liquidations += starts_liquidation(effect, scenario, call.context.machine.risk)

    await _scan(call, visit)
    return {
        "accounts": await call.written(crossing.highest_first(), _row),
        "accounts_total": crossing.count,
        "liquidations_total": liquidations,
        "accounts_over_position_limit": over_limit,
    }


def _is_over_limit(account: Account, instrument: Instrument) -> bool:
    position = account.positions[instrument.instrument_id]
    limit = account.position_limits.get(instrument.instrument_id) or instrument.terms.position_limit
    return 0 < limit < max(position.long.volume, position.short.volume)


ROUTES: Final[tuple[Route, ...]] = tuple(
    Route("POST", path, allow, Access.READ, handler, ReadQuery, BodyReader(body))
    for path, allow, handler, body in (
        ("/admin/settlement/preview", SETTLE, settle, schemas.PreviewSettlement),
        ("/admin/instrument/<instrument_id>/preview", MODIFY, modify_instrument, schemas.PreviewInstrument),
        ("/admin/risk/parameters/preview", MODIFY, set_risk_parameters, schemas.PreviewRiskParameters),
    )
)
