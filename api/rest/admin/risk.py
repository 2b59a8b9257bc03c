"""Routes for risk managers: account risk, limits, alerts, the insurance fund and forced liquidation."""

from __future__ import annotations

import math
from typing import Any, Final

from msgspec.structs import replace

from api.access.identity import actions
from api.access.identity.permissions import ADMINISTER_FUNDS, P, any_of
from api.base.errors import Refused
from api.base.schemas import admin as schemas
from api.base.schemas.trading import ListQuery
from api.operations.commands import admin as admin_commands
from api.operations.commands import liquidation_warnings
from api.operations.queries.state import account_id, paged
from api.operations.responses import admin as admin_views
from api.rest.admin import confirmations
from api.rest.admin.instruments import warned
from api.rest.admin.serial import serial
from api.rest.route import Call, Result, Route, read, write
from node.exchange import rejects
from node.exchange.admin.contests import public_id
from node.exchange.commands import SetRiskParameters
from node.exchange.funds.ledger import Account
from node.exchange.funds.what_if import Scenario

VIEW: Final = actions.VIEW_RISK
LIQUIDATE: Final = any_of(P.FORCE_LIQUIDATE)
SET: Final = any_of(P.FREEZE_ACCOUNT)
FUND: Final = ADMINISTER_FUNDS
PARAMETERS: Final = any_of(P.MODIFY_INSTRUMENT)


def _contest_id(account: Account) -> str | None:
    if account.entrant is None or account.entrant.contest is None:
        return None
    return public_id(account.entrant.contest.contest_id)


def _risk_ratio(account: Account) -> float:
    balance = account.balance()
    if balance > 0:
        return account.margin / balance
    return math.inf if account.margin or balance < 0 else 0


async def accounts(call: Call) -> Result:
    """List the risk of open accounts, oldest or riskiest first, optionally for one risk level or contest."""
    query: schemas.RiskQuery = call.query
    machine, scanner = call.context.machine, call.services.scanner

    def wanted(account: Account) -> bool:
        if query.contest_id and query.contest_id != _contest_id(account):
            return False
        return not account.closed and (
            not query.risk_level or query.risk_level == admin_views.LEVELS[admin_views.level(machine.risk, account)]
        )

    def row(account: Account) -> dict[str, Any]:
        owner: dict[str, str | None] = {"owner_name": None, "username": None, "contest_id": _contest_id(account)}
        if call.principal.may(P.VIEW_USERS):
            owner.update(owner_name=admin_views.owner_name(account), username=account.user.username)
        payment = {"payment_needed": admin_views.payment_needed(machine, account)}
        return admin_views.risk_row(machine.risk, account) | owner | payment

    if query.riskiest_first:
        return Result(await scanner.ranked_page(query, row, wanted, _risk_ratio))
    total = None if query.risk_level or query.contest_id else machine.sums.open
    return Result(await scanner.page("accounts", scanner.accounts(), query, row, wanted, total))


async def margin_summary(call: Call) -> Result:
    """Get the total margin of all open accounts, and the number of accounts at each risk level."""
    levels = (await call.services.scanner.census()).levels
    return Result(admin_views.margin_summary(call.context.machine, levels))


async def alerts(call: Call) -> Result:
    """List recent risk alerts, newest first."""
    query: schemas.AccountIdQuery = call.query
    only = account_id(call.context.machine, query.account_id)
    found = [
        alert
        for alert in reversed(call.context.machine.monitor.alerts)
        if only in ("", alert.account_id) and query.start_ns <= alert.time_ns <= query.end_ns
    ]
    return Result(paged("alerts", found, query.page, query.page_size, admin_views.alert_row))


async def liquidations(call: Call) -> Result:
    """List running liquidations, then recently finished ones, newest first."""
    query: schemas.AccountIdQuery = call.query
    only = account_id(call.context.machine, query.account_id)
    state = call.context.machine.liquidations
    found = [
        one
        for one in (*state.running.values(), *reversed(state.finished))
        if only in ("", one.account.account_id) and query.start_ns <= one.started_ns <= query.end_ns
    ]
    return Result(paged("liquidations", found, query.page, query.page_size, admin_views.liquidation_row))


async def fund(call: Call) -> Result:
    """Get the insurance fund and list the accounts in debt, oldest account first."""
    query: ListQuery = call.query
    machine, scanner = call.context.machine, call.services.scanner
    accounts = scanner.accounts() if machine.fund.debts else ()
    page = await scanner.page("debtors", accounts, query, admin_views.debtor, lambda account: account.debt > 0)
    return Result(page | admin_views.fund(machine.fund.units, machine.fund.debts))


async def set_fund(call: Call) -> Result:
    """Set the balance of the insurance fund."""
    return await call.submit(admin_commands.set_fund(call.context.machine, call.principal, call.body))


async def cover_debt(call: Call) -> Result:
    """Pay an account's entire debt from the insurance fund."""
    return await call.submit(admin_commands.cover_debt(call.context.machine, call.principal, call.body))


async def force_liquidate(call: Call) -> Result:
    """Close all positions of an account. Track the progress by the returned `liquidation_id`."""
    body: schemas.ForceLiquidate = call.body
    if body.account_id not in call.context.machine.accounts:
        raise Refused(rejects.ACCOUNT_NOT_FOUND, f"account_id {body.account_id!r}", zh=body.account_id)
    return await call.submit(admin_commands.force_liquidate(call.principal, body))


async def position_limits(call: Call) -> Result:
    """List the position limits of instruments, and per-account overrides."""
    query: schemas.PositionLimitsQuery = call.query
    machine, scanner = call.context.machine, call.services.scanner
    only = account_id(machine, query.account_id)
    accounts = iter([[machine.accounts[only]]]) if only else scanner.accounts()
    limits = (
        [(account, instrument_id) for account in piece for instrument_id in account.position_limits]
        for piece in accounts
    )
    page = await scanner.page("accounts", limits, query, _position_limit)
    page["instruments"] = [
        {"instrument_id": one.instrument_id, "lots": one.terms.position_limit}
        for one in machine.instruments.values()
        if one.terms.position_limit
    ]
    return Result(page)


def _position_limit(limit: tuple[Account, str]) -> dict[str, Any]:
    account, instrument_id = limit
    lots = account.position_limits[instrument_id]
    return {"account_id": account.account_id, "instrument_id": instrument_id, "lots": lots}


async def set_position_limit(call: Call) -> Result:
    """Override an instrument's position limit for one account."""
    return await call.submit(admin_commands.set_position_limit(call.context.machine, call.principal, call.body))


async def parameters(call: Call) -> Result:
    """Get the risk parameters."""
    return Result(admin_views.risk_parameters(call.context.machine.risk))


@serial("risk parameters")
async def set_parameters(call: Call) -> Result:
    """Change the given risk parameters. A `warning` counts the accounts that this liquidates."""
    machine = call.context.machine
    command = admin_commands.set_risk_parameters(machine, call.principal, call.body)
    assert isinstance(command, SetRiskParameters)
    warning = ""
    if command.liquidation_percent < machine.risk.liquidation_percent:
        scenario = Scenario(replace(machine.risk, liquidation_percent=command.liquidation_percent))
        warning = await liquidation_warnings.about_scenario(machine, call.services.scanner, scenario)
        call.check_again()
    command = await confirmations.confirmed(call, command)
    return warned(await call.submit(command), warning)


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/risk/accounts", VIEW, accounts, query=schemas.RiskQuery),
    read("/admin/risk/margin-summary", VIEW, margin_summary),
    read("/admin/risk/alerts", VIEW, alerts, query=schemas.AccountIdQuery),
    read("/admin/risk/liquidation", VIEW, liquidations, query=schemas.AccountIdQuery),
    read("/admin/risk/position-limits", VIEW, position_limits, query=schemas.PositionLimitsQuery),
    read("/admin/risk/parameters", VIEW, parameters),
    read("/admin/risk/fund", VIEW, fund, query=ListQuery),
    write("PUT", "/admin/risk/fund", FUND, set_fund, schemas.SetFund),
    write("POST", "/admin/risk/fund/cover", FUND, cover_debt, schemas.CoverDebt),
    write("PUT", "/admin/risk/position-limits", SET, set_position_limit, schemas.SetPositionLimit),
    write("PUT", "/admin/risk/parameters", PARAMETERS, set_parameters, schemas.SetRiskParameters),
    write("POST", "/admin/risk/force-liquidate", LIQUIDATE, force_liquidate, schemas.ForceLiquidate),
)
