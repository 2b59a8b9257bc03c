"""Warnings about changes to an account that are valid, but probably not meant. Refusing them would break programs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import takewhile

from api.context import ApiContext
from api.render import admin as admin_views
from api.render import objects as render
from api.schemas import admin as schemas
from node.exchange.funds.cash_flows import newest_first
from node.exchange.funds.ledger import Account
from node.exchange.messages import Message


def about_freeze(account: Account, body: schemas.FreezeAccount) -> str:
    """Return a warning if a freeze allows something that the current one blocks."""
    current = admin_views.FREEZES[account.freeze]
    still_blocked = set(_blocked(body.freeze_type, body.allow_close))
    lifted = [action for action in _blocked(current, account.allow_close) if action not in still_blocked]
    if not lifted:
        return ""
    return (
        f"this replaced the {current} freeze (reason: {account.freeze_reason!r}), "
        f"so {account.account_id} can {' and '.join(lifted)} again"
    )


def _blocked(freeze_type: str, allow_close: bool) -> Iterator[str]:
    if freeze_type in ("trading", "full"):
        yield "open positions"
        if not allow_close:
            yield "close positions"
    if freeze_type in ("withdraw", "full"):
        yield "withdraw"
    if freeze_type == "full":
        yield "deposit"


def about_limits(account: Account, body: schemas.SetAccountLimits) -> str:
    """Return a warning if new limits remove one that the account has."""
    current = {
        "orders_alive": account.orders_alive_max,
        "order_turnover": render.money(account.order_turnover_max),
        "order_volume": account.order_volume_max,
    }
    removed = [f"{name} (was {value})" for name, value in current.items() if value and not getattr(body, name)]
    if not removed:
        return ""
    return f"this request replaced all limits of {account.account_id}, and removed {' and '.join(removed)}"


def about_fund_payments(context: ApiContext, account_ids: Iterable[str]) -> Iterator[str]:
    """Yield a warning for each corrected account whose debt the insurance fund has paid on the open day."""
    machine, candles = context.machine, context.hub.market.candles
    candles.catch_up()
    remark = machine.rules.words.record(Message("remark_paid_by_fund"))
    for account_id in account_ids:
        if account_id not in machine.accounts:
            continue
        today = takewhile(lambda flow: flow.time_ns >= candles.opened_ns, newest_first(machine.accounts[account_id]))
        paid = sum(flow.moved.amount_units for flow in today if flow.moved.remark == remark)
        if paid:
            yield (
                f"{account_id} keeps the {render.money(paid)} yuan that the insurance fund paid for its debt. "
                "To return them, debit the account with a cash adjustment and raise the fund's balance"
            )
