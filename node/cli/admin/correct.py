"""`qaexchange correct`: correct an administrator's mistakes. Each command shows a preview and asks before it acts."""

from __future__ import annotations

import sys
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Annotated, Any, Final

import typer
from rich.text import Text

from node.cli.admin.settle import parse_price
from node.cli.cluster import RequestFailed
from node.cli.numbers import decimal
from node.cli.output import format_value
from node.cli.subcommands import Reason, RequestId, group, subcommand
from node.host.terminal.screen import say
from qaexchange import SyncClient
from qaexchange.bodies.admin.corrections import CashAdjusted, LiquidationCalledOff, OrdersCancelled, Relisted
from qaexchange.bodies.admin.previews import Consequences
from qaexchange.bodies.admin.trade_corrections import SettlementCorrection, TradeBust
from qaexchange.errors import Conflict

app = group("Correct mistakes. Each command shows a preview and asks before it changes anything.")

NAMED_MAX: Final = 10  # ids listed in a description

Account = Annotated[str, typer.Argument(metavar="ACCOUNT", help="Account id, such as ACC_00000007.")]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Preview the correction without making it.")]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]


def confirmed(
    send: Callable[..., Any], describe: Callable[[Any], str], dry_run: bool, yes: bool, request_id: str | None
) -> Any:
    """Preview an administrator's correction, such as a cash adjustment, ask for confirmation, and submit it. Raises
    RequestFailed if the user does not confirm.
    """
    if dry_run:
        return _warned(send(dry_run=True, request_id=request_id))
    if yes:
        return _warned(send(request_id=request_id))
    while True:
        preview = _warned(send(dry_run=True, request_id=request_id))
        consequences = getattr(preview, "consequences", None)
        _ask(describe(preview) + _harm(consequences))
        token = {"preview_token": consequences.preview_token} if consequences else {}
        try:
            return _warned(send(request_id=request_id, **token))
        except Conflict as error:
            if error.name != "PREVIEW_OUTDATED":
                raise
        say("Nothing was changed, because the correction would now do more than the preview showed.", err=True)


def _ask(preview: str) -> None:
    """Show a preview. Raises RequestFailed unless the user confirms it."""
    interactive = sys.stdin.isatty()
    say(preview, err=interactive)
    if not interactive:
        raise RequestFailed("nothing was changed; add --yes to make this correction")
    if not typer.confirm("Make this correction?", err=True):
        raise RequestFailed("nothing was changed")


def _harm(consequences: Consequences | None) -> str:
    """Return a line about the liquidations, debts and cancelled orders of a preview, if it has any."""
    if consequences is None or not (consequences.account_ids or consequences.cancelled_orders):
        return ""
    counts = (
        f"liquidations: {consequences.liquidations:,}, accounts in debt: {consequences.debts:,}, "
        f"cancelled orders: {consequences.cancelled_orders:,}"
    )
    return f"\nIn all, {counts}"


def _warned(result: Any) -> Any:
    """Print a result's warning, if it has one, and return the result."""
    if warning := getattr(result, "warning", None):
        say(f"warning: {warning}", err=True)
    return result


def outcome(describe: Callable[[Any], str]) -> Callable[[Any], Text]:
    """Return a function that renders the preview or result of an administrator's correction, such as a cash
    adjustment.
    """

    def draw(result: Any) -> Text:
        if result.dry_run:
            return Text(f"{describe(result)}\nThis is a preview; nothing was changed.")
        if result.repeated:
            return Text(f"already done, at log index {result.receipt.log_index}; nothing was changed now")
        return Text(f"{describe(result)}\ndone, at log index {result.receipt.log_index}")

    return draw


def _ids(ids: list[str]) -> str:
    more = f" and {len(ids) - NAMED_MAX:,} more" if len(ids) > NAMED_MAX else ""
    return ", ".join(ids[:NAMED_MAX]) + more or "none"


def _number(value: Decimal | None) -> str:
    return format_value("", value)


def _cancelled(result: OrdersCancelled) -> str:
    return f"Orders of {result.account_id} to cancel: {_ids(result.order_ids + result.conditional_order_ids)}"


@subcommand(app, draw=outcome(_cancelled))
def cancel(
    client: SyncClient,
    target: Annotated[
        str,
        typer.Argument(
            metavar="ORDER|ACCOUNT", help="An order or conditional order id, or an account id for all of its orders."
        ),
    ],
    reason: Reason,
    dry_run: DryRun = False,
    yes: Yes = False,
    request_id: RequestId = None,
) -> Any:
    """Cancel any order, or all orders of an account."""
    account, order = (target, None) if target.startswith("ACC_") else (None, target)
    send = partial(client.admin_cancel, reason, account_id=account, order_id=order)
    return confirmed(send, _cancelled, dry_run, yes, request_id)


def _adjusted(result: CashAdjusted) -> str:
    lines = [
        f"{'Credit' if result.amount > 0 else 'Debit'} {result.account_id} with {_number(abs(result.amount))}: "
        f"balance {_number(result.balance_before)} -> {_number(result.balance)}, "
        f"available {_number(result.available)}, risk level {result.risk_level}"
    ]
    if result.debt:
        lines.append(f"The account owes {_number(result.debt)} afterwards.")
    if result.order_ids:
        lines.append(f"Orders to cancel for lack of funds: {_ids(result.order_ids)}")
    return "\n".join(lines)


@subcommand(app, draw=outcome(_adjusted))
def cash(
    client: SyncClient,
    account: Account,
    amount: Annotated[
        Decimal,
        typer.Option(
            "--amount",
            parser=decimal,
            metavar="YUAN",
            help="Amount to credit to the account, in yuan; a negative amount debits it.",
        ),
    ],
    reason: Reason,
    corrects: Annotated[
        int | None,
        typer.Option(
            "--corrects",
            min=1,
            metavar="INDEX",
            help="Raft log index of the mistaken command that this adjustment corrects.",
        ),
    ] = None,
    dry_run: DryRun = False,
    yes: Yes = False,
    request_id: RequestId = None,
) -> Any:
    """Credit or debit an account, even a frozen one. A debit may create a debt."""
    send = partial(client.adjust_cash, account, amount, reason, corrects=corrects)
    return confirmed(send, _adjusted, dry_run, yes, request_id)


def _relisted(result: Relisted) -> str:
    return (
        f"Relist {result.instrument_id} as {result.status}: previous settlement {_number(result.pre_settlement)}, "
        f"limits {_number(result.lower_limit)} to {_number(result.upper_limit)}"
    )


@subcommand(app, draw=outcome(_relisted))
def relist(
    client: SyncClient,
    instrument: Annotated[str, typer.Argument(metavar="INSTRUMENT", help="Instrument id, such as SHFE.cu2701.")],
    reason: Reason,
    suspended: Annotated[
        bool, typer.Option("--suspended", help="Relist the instrument with trading suspended until you resume it.")
    ] = False,
    dry_run: DryRun = False,
    yes: Yes = False,
    request_id: RequestId = None,
) -> Any:
    """Undo the delisting of an instrument."""
    send = partial(client.relist_instrument, instrument, reason, suspended=suspended)
    return confirmed(send, _relisted, dry_run, yes, request_id)


def _called_off(result: LiquidationCalledOff) -> str:
    return (
        f"Call off liquidation {result.liquidation_id} of {result.account_id}. "
        f"Lots already closed: {result.closed_volume}. Orders to cancel: {_ids(result.order_ids)}"
    )


@subcommand(app, draw=outcome(_called_off))
def liquidation(
    client: SyncClient,
    account: Account,
    reason: Reason,
    dry_run: DryRun = False,
    yes: Yes = False,
    request_id: RequestId = None,
) -> Any:
    """Stop an account's forced liquidation. Trades that were already executed are not reversed."""
    return confirmed(partial(client.call_off_liquidation, account, reason), _called_off, dry_run, yes, request_id)


def _busted(result: TradeBust) -> str:
    lines = [
        f"Bust {result.trade_id}: {result.volume} {result.instrument_id} at {_number(result.price)}. "
        f"Afterwards: last price {_number(result.last_price)}, open interest {result.open_interest}"
    ]
    for one in result.accounts:
        orders = f", closing orders to cancel: {one.cancelled_orders}" if one.cancelled_orders else ""
        lines.append(
            f"{one.account_id} ({one.direction} {one.offset}): balance {_number(one.balance - one.balance_change)} -> "
            f"{_number(one.balance)}, margin {_number(one.margin)}, fee refund {_number(one.fee_refunded)}{orders}"
        )
    return "\n".join(lines)


@subcommand(app, draw=outcome(_busted), timeout_s=30.0)
def bust(
    client: SyncClient,
    instrument: Annotated[str, typer.Argument(metavar="INSTRUMENT", help="Instrument id, such as SHFE.cu2701.")],
    trade: Annotated[str, typer.Argument(metavar="TRADE", help="Trade id, such as T0000000042.")],
    reason: Reason,
    dry_run: DryRun = False,
    yes: Yes = False,
    request_id: RequestId = None,
) -> Any:
    """Cancel a trade of the current trading day, reversing both sides' positions, fees and profit."""
    return confirmed(partial(client.bust_trade, instrument, trade, reason), _busted, dry_run, yes, request_id)


def _resettled(result: SettlementCorrection) -> str:
    lines = [
        f"{one.instrument_id} on {result.trading_day}: settlement price {_number(one.old_price)} -> "
        f"{_number(one.settlement_price)}, limits {_number(one.lower_limit)} to {_number(one.upper_limit)}, "
        f"orders to cancel: {one.cancelled_orders}"
        for one in result.prices
    ]
    for account in result.accounts[:NAMED_MAX]:
        liquidation = f", liquidation {account.liquidation.replace('_', ' ')}" if account.liquidation else ""
        lines.append(
            f"{account.account_id}: balance {_number(account.balance - account.balance_change)} -> "
            f"{_number(account.balance)}, margin {_number(account.margin)}{liquidation}"
        )
    lines.append(
        f"Accounts affected: {result.accounts_total:,}. Liquidations to call off: {result.liquidations_called_off:,}, "
        f"to start: {result.liquidations_started:,}"
    )
    return "\n".join(lines)


@subcommand(app, draw=outcome(_resettled), timeout_s=30.0)
def settlement(
    client: SyncClient,
    prices: Annotated[
        list[str],
        typer.Argument(metavar="INSTRUMENT=PRICE...", help="The corrected settlement price of each instrument."),
    ],
    reason: Reason,
    day: Annotated[
        str | None,
        typer.Option(
            "--day",
            metavar="YYYY-MM-DD",
            help="The trading day to correct, which must be the last settled one. Give it with --yes.",
        ),
    ] = None,
    dry_run: DryRun = False,
    yes: Yes = False,
    request_id: RequestId = None,
) -> Any:
    """Correct prices of the last settlement. If users have traded an instrument since, bust those trades first."""
    send = partial(client.correct_settlement, [parse_price(text) for text in prices], reason)
    if day is None and not (yes or dry_run):
        day = send(dry_run=True).trading_day  # the user confirms a preview that names it
    return confirmed(partial(send, trading_day=day), _resettled, dry_run, yes, request_id)
