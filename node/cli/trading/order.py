"""`qaexchange order`: orders, trades and conditional orders."""

from __future__ import annotations

from decimal import Decimal
from typing import Annotated, Any, Literal

import typer
from msgspec import UNSET

from node.cli.cluster import RequestFailed
from node.cli.numbers import decimal
from node.cli.subcommands import AccountOption, Limit, RequestId, group, own_account, pages, subcommand
from node.cli.trading import bracket
from node.cli.trading.order_notes import note_on
from node.cli.trading.order_options import (
    RESULT,
    ConditionalArgument,
    Instrument,
    Lots,
    OffsetOption,
    OrderArgument,
    PriceOption,
    SideArgument,
)
from node.host.terminal.screen import say
from qaexchange import Modify, NewOrder, SyncClient
from qaexchange.models import ConditionalOffset, TimeCondition

app = group("Submit, cancel, modify and list orders, including conditional orders.")

ROW = "order_id instrument_id direction offset? price volume filled_volume? average_price?? status insert_time_ns??"


@subcommand(app, RESULT)
def submit(
    client: SyncClient,
    side: SideArgument,
    lots: Lots,
    instrument: Instrument,
    price: PriceOption = None,
    market: Annotated[bool, typer.Option("--market", help="Submit a market order instead of giving --price.")] = False,
    offset: OffsetOption = "OPEN",
    time: Annotated[
        TimeCondition,
        typer.Option("--time", help="Time in force, such as GFD (good for day) or IOC (immediate or cancel)."),
    ] = "GFD",
    dry_run: Annotated[
        bool,
        typer.Option("--dry-run", help="Show the margin and fees that the order would reserve, without submitting it."),
    ] = False,
    account: AccountOption = None,
    request_id: RequestId = None,
) -> Any:
    """Submit an order."""
    if (price is None) is not market:
        raise RequestFailed("an order needs either --price PRICE or --market")
    order = NewOrder(
        own_account(client, account),
        instrument,
        "BUY" if side == "buy" else "SELL",
        offset,
        lots,
        UNSET if price is None else price,
        price_type="MARKET" if market else "LIMIT",
        time_condition="IOC" if market else time,
        client_order_id=request_id or UNSET,
    )
    if dry_run:
        return client.dry_run(order)
    result = client.submit(order)
    if note := note_on(client, order, result):
        say(note, err=True)
    return result


@subcommand(app, RESULT)
def cancel(
    client: SyncClient,
    orders: Annotated[list[str], typer.Argument(metavar="ORDER...", help="Ids of the orders to cancel.")],
    account: AccountOption = None,
    request_id: RequestId = None,
) -> Any:
    """Cancel orders."""
    owner = own_account(client, account)
    if len(orders) == 1:
        return client.cancel(owner, orders[0], request_id=request_id)
    return client.cancel_many(owner, orders, request_id=request_id)


@subcommand(app)
def cancel_all(
    client: SyncClient,
    instrument: Annotated[
        str | None,
        typer.Option("--instrument", "-i", metavar="ID", help="Cancel only the orders in this contract or product."),
    ] = None,
    account: AccountOption = None,
    request_id: RequestId = None,
) -> Any:
    """Cancel every live order of an account."""
    return client.cancel_all(own_account(client, account), instrument, request_id=request_id)


@subcommand(app, RESULT)
def modify(
    client: SyncClient,
    order: OrderArgument,
    price: PriceOption = None,
    lots: Annotated[
        int | None, typer.Option("--lots", min=1, help="New total volume, including the filled part.")
    ] = None,
    account: AccountOption = None,
    request_id: RequestId = None,
) -> Any:
    """Change the price or the volume of a live order."""
    owner = own_account(client, account)
    return client.modify(
        Modify(owner, order, UNSET if price is None else price, UNSET if lots is None else lots, request_id or UNSET)
    )


@subcommand(app, ROW)
def list_(
    client: SyncClient,
    every: Annotated[bool, typer.Option("--all", help="Include finished orders.")] = False,
    instrument: Annotated[
        str | None, typer.Option("--instrument", "-i", metavar="ID", help="Show only orders for this instrument.")
    ] = None,
    account: AccountOption = None,
    limit: Limit = 50,
) -> Any:
    """List live orders, newest first."""
    alive = None if every else True
    return pages(client.orders, limit, own_account(client, account), alive=alive, instrument_id=instrument)


@subcommand(app)
def show(client: SyncClient, order: OrderArgument) -> Any:
    """Show an order."""
    return client.order(order)


@subcommand(
    app,
    "trade_time_ns trade_id?? order_id?? instrument_id direction offset price volume commission? close_profit? busted!",
)
def trades(client: SyncClient, account: AccountOption = None, limit: Limit = 50) -> Any:
    """List an account's trades, newest first."""
    return pages(client.trades, limit, own_account(client, account))


conditional = group("Manage conditional orders: stop-loss, take-profit and price touch.")
app.add_typer(conditional, name="conditional")
app.add_typer(bracket.app, name="bracket")


@subcommand(conditional)
def place(
    client: SyncClient,
    side: SideArgument,
    lots: Lots,
    instrument: Instrument,
    when: Annotated[
        Literal["above", "below"],
        typer.Argument(
            metavar="above|below", help="Trigger when the last price is at or above TRIGGER, or at or below it."
        ),
    ],
    trigger: Annotated[
        Decimal,
        typer.Argument(
            parser=decimal, metavar="TRIGGER", help="Last price at which the conditional order is submitted."
        ),
    ],
    price: PriceOption = None,
    offset: Annotated[
        ConditionalOffset,
        typer.Option(
            "--offset",
            help="Open or close a position. CLOSEANY closes the lots held when the order triggers, whether they were "
            "opened today or earlier.",
        ),
    ] = "CLOSE",
    kind: Annotated[
        Literal["STOP_LOSS", "TAKE_PROFIT", "PRICE_TOUCH"], typer.Option("--kind", help="Type of conditional order.")
    ] = "STOP_LOSS",
    account: AccountOption = None,
    request_id: RequestId = None,
) -> Any:
    """Place an order that is submitted when the last price reaches TRIGGER. Without --price it is a market order."""
    return client.place_conditional(
        own_account(client, account),
        instrument,
        "BUY" if side == "buy" else "SELL",
        offset,
        lots,
        condition_type=kind,
        trigger_condition="GE" if when == "above" else "LE",
        trigger_price=trigger,
        limit_price=price,
        order_type="MARKET" if price is None else "LIMIT",
        client_order_id=request_id,
    )


@subcommand(
    conditional,
    "conditional_order_id instrument_id direction offset? volume trigger_condition trigger_price status bracket_id??",
)
def list__(client: SyncClient, account: AccountOption = None, limit: Limit = 50) -> Any:
    """List pending and recently finished conditional orders."""
    return pages(client.conditionals, limit, own_account(client, account))


@subcommand(conditional)
def modify_(
    client: SyncClient,
    order: ConditionalArgument,
    lots: Annotated[int | None, typer.Option("--lots", min=1, help="New volume in lots.")] = None,
    when: Annotated[
        Literal["above", "below"] | None,
        typer.Option(
            "--when", metavar="above|below", help="New condition: last price above or below the trigger price."
        ),
    ] = None,
    trigger: Annotated[
        Decimal | None, typer.Option("--trigger", parser=decimal, metavar="PRICE", help="New trigger price.")
    ] = None,
    price: PriceOption = None,
    request_id: RequestId = None,
) -> Any:
    """Modify a pending conditional order."""
    condition: Literal["GE", "LE"] | None = None if when is None else "GE" if when == "above" else "LE"
    return client.modify_conditional(
        order, volume=lots, trigger_condition=condition, trigger_price=trigger, limit_price=price, request_id=request_id
    )


@subcommand(conditional)
def cancel_(client: SyncClient, order: ConditionalArgument, request_id: RequestId = None) -> Any:
    """Cancel a pending conditional order."""
    return client.cancel_conditional(order, request_id=request_id)
