"""JSON objects for administrators: users, accounts, risk, liquidations and announcements."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Any, Final

from api.access.identity.permissions import role_names
from api.operations.responses import objects as render
from node.exchange.admin import freeze_checks
from node.exchange.admin.announcements import Announcement
from node.exchange.commands import RuleValues
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds.account_rules import values_of
from node.exchange.funds.ledger import FEN, Account
from node.exchange.funds.liquidation import Liquidation, amount_below, amount_to_end
from node.exchange.funds.risk_monitor import Alert, level_of
from node.exchange.identity.credentials import LoginSource
from node.exchange.identity.users import User
from node.exchange.levels.wording import numbered
from node.exchange.machine import Machine
from node.exchange.queries import totals
from node.exchange.types import (
    AnnouncementKind,
    AnnouncementPriority,
    FreezeKind,
    LiquidationState,
    RiskLevel,
    UserStatus,
)
from node.views.messages.render import english

USER_STATUSES: Final = tuple(status.name.lower() for status in UserStatus)
FREEZES: Final = tuple(kind.name.lower() for kind in FreezeKind)
LEVELS: Final = render.RISK_LEVELS
LIQUIDATION_STATES: Final = tuple(state.name.lower() for state in LiquidationState)
ANNOUNCEMENT_KINDS: Final = tuple(kind.name.lower() for kind in AnnouncementKind)
PRIORITIES: Final = tuple(priority.name.lower() for priority in AnnouncementPriority)


def announcement_id(number: int) -> str:
    return numbered("A", number)


def liquidation_id(number: int) -> str:
    return numbered("L", number)


def alert_id(number: int) -> str:
    return numbered("R", number)


def user_row(user: User) -> dict[str, Any]:
    """Build a user's JSON object for administrators, without secrets.

    Failed logins are counted per IP address. The object shows the count of the address that is blocked the longest.
    """
    delayed: LoginSource | User = max(
        user.places.values(), key=attrgetter("blocked_until_ns", "failures"), default=user
    )
    if isinstance(delayed, LoginSource):
        failures, blocked_until_ns = delayed.failures, delayed.blocked_until_ns
    else:
        failures, blocked_until_ns = delayed.login_failures, delayed.blocked_until_ns
    return {
        "user_id": user.user_id,
        "username": user.username,
        "roles": role_names(user.roles),
        "status": USER_STATUSES[user.status],
        "status_reason": user.status_reason or None,
        "phone": user.phone or None,
        "email": user.email or None,
        "real_name": user.real_name or None,
        "accounts": list(user.accounts),
        "created_at_ns": user.created_ns,
        "login_failures": failures,
        "blocked_until_ns": blocked_until_ns or None,
        "second_factor": user.factor is not None,
        "has_password": bool(user.password_hash),
        "stopped": user.is_stopped,
        "block_token": freeze_checks.token_of_user(user),
    }


def owner_name(account: Account) -> str:
    """Return the name under which an account's owner entered its contest, or else their real name or user name."""
    entered_as = account.entrant and account.entrant.name
    return entered_as or account.user.real_name or account.user.username


def account_status(account: Account) -> str:
    if account.closed:
        return "closed"
    return "frozen" if account.freeze else "active"


def account_row(account: Account, names: bool = False) -> dict[str, Any]:
    """Render an account's funds, status and limits. With `names`, include its owner's user name and real name."""
    return {
        **render.account_body(account),
        "username": account.user.username if names else None,
        "real_name": (account.user.real_name or None) if names else None,
        "status": account_status(account),
        "owner_status": "stopped" if account.user.is_stopped else USER_STATUSES[account.user.status],
        "freeze_type": FREEZES[account.freeze],
        "allow_close": account.allow_close,
        "freeze_reason": account.freeze_reason or None,
        "block_token": freeze_checks.token_of_account(account),
        "orders_alive": len(account.live),
        "limits": order_limits(
            account.orders_alive_max, account.order_turnover_max, account.order_volume_max, values_of(account)
        ),
    }


def order_limits(orders_alive: int, turnover_units: int, volume: int, rules: RuleValues) -> dict[str, Any]:
    """Render an account's own order limits and rules. One that is 0 becomes null, because the default applies."""
    return {
        "orders_alive": orders_alive or None,
        "order_turnover": render.money(turnover_units) if turnover_units else None,
        "order_volume": volume or None,
        "daily_loss": render.money(rules.daily_loss_units) if rules.daily_loss_units else None,
        "total_lots": rules.total_lots or None,
        "allowed_products": rules.products,
    }


def level(parameters: RiskParameters, account: Account) -> int:
    """Return an account's risk level at the last prices. An account that uses no margin is always NORMAL."""
    return level_of(parameters, account.margin, account.balance()) if account.margin else int(RiskLevel.NORMAL)


def risk_row(parameters: RiskParameters, account: Account) -> dict[str, Any]:
    """Render an account's risk at the last prices. The risk level is recomputed, not read from the last risk check."""
    balance = account.balance()
    return {
        "account_id": account.account_id,
        "user_id": account.user.user_id,
        "balance": render.money(balance),
        "available": render.money(account.available()),
        "margin_used": render.money(account.margin),
        "unrealized_pnl": render.money(account.position_profit()),
        "position_count": sum(not position.empty for position in account.positions.values()),
        "risk_ratio": render.risk_ratio(account.margin, balance),
        "risk_level": LEVELS[level_of(parameters, account.margin, balance)],
        "liquidating": account.liquidating,
    }


def payment_needed(machine: Machine, account: Account) -> render.Number | None:
    """Return the payment that takes an account below the liquidation level, or None if its level is below HIGH.

    A liquidation that has begun to close lots ends at a lower ratio, so the payment is then the one that ends it. A
    debtor without margin must pay the debt.
    """
    running = machine.liquidations.running.get(account.account_id)
    if not account.margin and account.balance() < 0:
        units = -account.balance()
    elif running is not None and not running.everything:
        units = amount_to_end(machine, running)
    elif level(machine.risk, account) >= RiskLevel.HIGH:
        units = amount_below(account, machine.risk.liquidation_percent)
    else:
        return None
    return render.money(units + -units % FEN)


def alert_row(alert: Alert) -> dict[str, Any]:
    return {
        "alert_id": alert_id(alert.alert_id),
        "time_ns": alert.time_ns,
        "account_id": alert.account_id,
        "risk_level": LEVELS[alert.level],
        "previous_level": LEVELS[alert.previous_level],
        "margin": render.money(alert.margin_units),
        "balance": render.money(alert.balance_units),
        "risk_ratio": render.risk_ratio(alert.margin_units, alert.balance_units),
    }


def liquidation_row(liquidation: Liquidation) -> dict[str, Any]:
    """Render a forced liquidation. `loss` is the loss on its fills, including fees."""
    return {
        "liquidation_id": liquidation_id(liquidation.liquidation_id),
        "account_id": liquidation.account.account_id,
        "reason": english(liquidation.reason) or "risk ratio",
        "requested_by": liquidation.by or None,
        "status": LIQUIDATION_STATES[liquidation.state],
        "started_at_ns": liquidation.started_ns,
        "ended_at_ns": liquidation.ended_ns or None,
        "margin_before": render.money(liquidation.margin_before),
        "margin_after": render.money(liquidation.margin_after),
        "balance_before": render.money(liquidation.balance_before),
        "balance_after": render.money(liquidation.balance_after),
        "closed_volume": liquidation.lots,
        "loss": render.money(liquidation.loss),
        "steps": liquidation.steps,
        "retries": liquidation.retries,
        "order_ids": [render.order_id(number) for number in liquidation.order_ids],
    }


def margin_summary(machine: Machine, levels: Sequence[int]) -> dict[str, Any]:
    """Render the margin totals of all open accounts. `levels` holds the number of accounts at each risk level."""
    sums = totals(machine)
    return {
        "total_accounts": machine.sums.open,
        "total_balance": render.money(sums.balance),
        "total_margin_used": render.money(sums.margin),
        "total_available": render.money(sums.available),
        "risk_ratio": render.risk_ratio(sums.margin, sums.balance),
        "high_risk_count": levels[RiskLevel.HIGH],
        "critical_risk_count": levels[RiskLevel.CRITICAL] + levels[RiskLevel.LIQUIDATION],
        "by_level": dict(zip(LEVELS, levels, strict=True)),
    }


def fund(units: int, debts: int) -> dict[str, Any]:
    """Render the insurance fund, the total debt, and the debt that the fund does not cover."""
    return {
        "fund": render.money(units),
        "debts": render.money(debts),
        "uncovered": render.money(max(0, debts - units)),
    }


def debtor(account: Account) -> dict[str, Any]:
    return {
        "account_id": account.account_id,
        "user_id": account.user.user_id,
        "debt": render.money(account.debt),
        "liquidating": account.liquidating,
    }


def risk_parameters(parameters: RiskParameters) -> dict[str, Any]:
    """Render the exchange's risk parameters, with the same field names as the request that sets them."""
    turnover = parameters.order_turnover_max_units
    return {
        "elevated_percent": parameters.elevated_percent,
        "high_percent": parameters.high_percent,
        "critical_percent": parameters.critical_percent,
        "liquidation_percent": parameters.liquidation_percent,
        "release_percent": parameters.release_percent,
        "liquidation_step_ticks": parameters.liquidation_step_ticks,
        "liquidation_retry_ns": parameters.liquidation_retry_ns,
        "liquidation_retries_max": parameters.liquidation_retries_max,
        "alert_interval_ns": parameters.alert_interval_ns,
        "orders_alive_max": parameters.orders_alive_max,
        "order_turnover_max": render.money(turnover) if turnover else None,
    }


def announcement_row(announcement: Announcement, now_ns: int) -> dict[str, Any]:
    return {
        "announcement_id": announcement_id(announcement.announcement_id),
        "title": announcement.title,
        "content": announcement.content,
        "announcement_type": ANNOUNCEMENT_KINDS[announcement.kind],
        "priority": PRIORITIES[announcement.priority],
        "author": announcement.author or None,
        "published_at_ns": announcement.published_ns,
        "expires_at_ns": announcement.expires_ns or None,
        "is_active": announcement.in_force(now_ns),
    }


def term_value(name: str, stored: int) -> Any:
    """Render a stored margin, fee or limit, such as `open_rate`, as the API takes it."""
    if name.endswith("_rate"):
        return render.rate(stored)
    return render.money(stored) if name.endswith("_amount") else stored
