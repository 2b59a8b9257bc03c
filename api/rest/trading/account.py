"""Routes for trading accounts and their funds."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from api.access.identity import actions
from api.access.identity.permissions import P, any_of
from api.access.limits import request_cost
from api.base.errors import RECORD_NOT_FOUND, ApiError, NotServed
from api.base.schemas import trading as trading_schemas
from api.base.schemas.trading import day_number
from api.operations.commands import trading as trading_commands
from api.operations.queries import evicted_orders, evicted_trades, flow_values, history_lists, statement_details
from api.operations.queries import state as queries_state
from api.operations.queries.history_pages import gap_header, gaps
from api.operations.responses import objects as render
from api.operations.responses import qifi, statement_tables, statement_text
from api.rest.admin.cash import move_cash
from api.rest.admin.exchange_checks import exchange_checks
from api.rest.route import Call, Result, Route, read, write
from node.exchange import queries
from node.exchange.commands import OpenAccount
from node.exchange.events import AccountSettled
from node.exchange.execution.evictions import may_lack_orders
from node.exchange.funds import restrictions
from node.exchange.funds.cash_flows import flows
from node.exchange.funds.ledger import Account
from node.exchange.limits.budget_checks import is_duplicate
from node.exchange.machine import Machine
from node.exchange.types import FUNDS_FLOWS_KEPT

VIEW: Final = actions.VIEW_ACCOUNT
OPEN: Final = any_of(P.TRADE, P.OPEN_ACCOUNT)
FUND: Final = actions.MOVE_MONEY


async def open_account(call: Call) -> Result:
    """Open an account, and deposit `init_cash` into it if given. An API key needs the scope `withdraw` for that.

    Opening and depositing are separate commands. If the response is lost, a retry with the same `request_id` finishes
    the work without repeating either. If the deposit fails, the error names the opened account in `details.account_id`.

    While a user has a frozen or limited account, only an administrator can open another for that user. It inherits the
    freeze and the limits. If that freeze would forbid the deposit, no account is opened.
    """
    body: trading_schemas.OpenAccount = call.body
    command = trading_commands.open_account(call.context, call.principal, body)
    if body.init_cash:
        _check_first_deposit(call.context.machine, command)
    opened = await call.submit(command)
    account_id = opened.data["account_id"]
    if warning := inheritance_warning(call.context.machine, opened):
        opened.data["warning"] = warning
    if not body.init_cash:
        return opened
    try:
        call.check_again()
        first_deposit = trading_commands.initial_deposit(
            call.principal, account_id, int(body.init_cash), body.request_id
        )
        funded = await call.submit(first_deposit)
    except ApiError as error:
        error.body = replace(
            error.body,
            message=f"{error.body.message}; the account {account_id} was opened before this error",
            message_zh=f"{error.body.message_zh}；此前已开立账户 {account_id}",
            details=error.body.details | {"account_id": account_id},
        )
        raise
    return Result({**opened.data, "init_cash": render.money(body.init_cash)}, funded.receipt)


def _check_first_deposit(machine: Machine, command: OpenAccount) -> None:
    """Raise Refused if the new account could not be funded. A retry gets its first result instead."""
    if is_duplicate(machine, command):
        return
    with exchange_checks(machine):
        user = machine.user(command.user_id)
        restricted = restrictions.restricted_accounts(machine, user)
        restrictions.check_opener(user, command.by, restricted)
        restrictions.check_deposit(restricted)


def inheritance_warning(machine: Machine, opened: Result) -> str:
    """Return a warning if an account that has just been opened is frozen or limited."""
    account_id = opened.data["account_id"]
    if opened.data.get("repeated") or not restrictions.is_restricted(machine, machine.accounts[account_id]):
        return ""
    return f"{account_id} has inherited a freeze or a limit from its owner's other accounts"


async def deposit(call: Call) -> Result:
    """Deposit money into an account."""
    return await move_cash(call, trading_commands.deposit(call.context, call.principal, call.body))


async def withdraw(call: Call) -> Result:
    """Withdraw money from an account. Profit from the current trading day cannot be withdrawn yet."""
    return await move_cash(call, trading_commands.withdraw(call.context, call.principal, call.body))


async def transfer(call: Call) -> Result:
    """Transfer money between a bank and an account."""
    return await move_cash(call, trading_commands.bank_transfer(call.context, call.principal, call.body))


async def banks(call: Call) -> Result:
    """List the banks available for transfers."""
    _viewed(call)
    known = [{"id": bank.id, "name": bank.name} for bank in call.context.policy.funding.banks]
    may_deposit = call.context.policy.funding.self_service_funding or call.principal.may(P.DEPOSIT_WITHDRAW)
    return Result({"banks": known, "total": len(known), "may_deposit": may_deposit})


async def commission(call: Call) -> Result:
    """Get an account's fees for the current trading day, and each instrument's fee rates by turnover and by lot.

    `order_fees` lists what the next settlement will charge for the orders and cancels so far.
    """
    found = _viewed(call)
    rates, _ = await call.of_instruments(call.context.machine.instruments.values(), render.commission_body)
    due = [
        {"instrument_id": name, "messages": one.messages, "traded_orders": one.traded_orders,
         "fee": render.money(one.order_fee())}
        for name, one in found.positions.items() if one.messages
    ]  # fmt: skip
    today = render.money(found.commission)
    return Result({"account_id": found.account_id, "today_commission": today, "rates": rates, "order_fees": due})


async def account(call: Call) -> Result:
    """Get an account's funds at the last prices."""
    found = call.principal.account_of(call.context.machine, call.path["account_id"], P.VIEW_ALL_ACCOUNTS)
    return Result(render.account_body(found))


async def accounts(call: Call) -> Result:
    """List a user's accounts with their funds."""
    user = call.principal.user_of(call.context.machine, call.path["user_id"], P.VIEW_ALL_ACCOUNTS)
    found = [one for one in user.accounts.values() if not one.retired]
    bodies = await call.written(queries_state.funds(found), lambda one: render.account_figures_body(*one))
    return Result({"accounts": bodies, "total": len(found)})


def _viewed(call: Call) -> Account:
    return call.principal.account_of(call.context.machine, call.path["account_id"], P.VIEW_ALL_ACCOUNTS)


async def qifi_document(call: Call) -> Result:
    """Get an account's funds, positions, orders and today's trades in QIFI, the format of the QUANTAXIS tools."""
    found = call.principal.account_of(call.context.machine, call.path["account_id"], P.VIEW_ALL_ORDERS)
    evicted = await evicted_orders.newest(call.context, found, qifi.FINISHED_ORDERS_MAX)
    headers = gaps(call.context) if may_lack_orders(call.context.machine, found) else {}
    candles = call.context.hub.market.candles
    document = await qifi.document(
        call.context.machine,
        call.context.tape,
        found,
        encode=call.encode,
        evicted=evicted,
        began_ns=candles.day_began_ns,
        read_evicted_trades=partial(evicted_trades.of_today, call.context, found, candles.day_began_ns),
        for_quantaxis=call.query.dialect == "quantaxis",
    )
    return Result(document, headers=headers | gap_header())


async def equity_curve(call: Call) -> Result:
    """Get an account's equity curve over its last 180 settled days, with statistics.

    Returns are time-weighted. Deposits and withdrawals before the account's newest 200 count from the start of their
    day.
    """
    found = _viewed(call)
    revalued = await flow_values.of_account(call.context, found)
    earlier = await history_lists.evicted_statements(call.context, found)
    return Result(render.equity_curve_body(found, queries.equity_curve(found, earlier, revalued)))


async def statement(call: Call) -> Result:
    """Get an account's statement for one settled trading day. Older statements are read from the history database."""
    found = _viewed(call)
    settled = await _settled(call, found)
    closes = await history_lists.expiries(call.context, found, settled.trading_day)
    expiries = [render.expiry_body(closed, call.context.machine.instruments[closed.instrument_id]) for closed in closes]
    return Result(render.statement_body(settled) | {"expiries": expiries})


async def statement_as_text(call: Call) -> Result:
    """Get an account's statement for one settled day as the text that brokers send, with its trades and lots.

    Each of its tables lists at most 2,000 rows. The summary, positions, trades and order fees also come as data.
    """
    view_all = P.VIEW_SETTLEMENT_HISTORY if call.principal.may(P.VIEW_SETTLEMENT_HISTORY) else P.VIEW_ALL_ORDERS
    found = call.principal.account_of(call.context.machine, call.path["account_id"], view_all)
    settled = await _settled(call, found)
    details = await statement_details.of_day(call.context, found.account_id, settled.trading_day)
    text = statement_text.text(settled, render.account_name(found), details, call.context.machine.instruments)
    body = {"account_id": found.account_id, "trading_day": render.day(settled.trading_day), "text": text}
    return Result(body | statement_tables.tables(settled, details), headers=gaps(call.context))


async def _settled(call: Call, found: Account) -> AccountSettled:
    requested = call.path["trading_day"]
    day = day_number(requested)
    if (settled := await history_lists.statement(call.context, found, day)) is not None:
        return settled
    if "X-Pruned" in gaps(call.context):
        raise NotServed(
            RECORD_NOT_FOUND,
            f"trading_day {requested!r}: the statements of that day were pruned from this node's archive",
            zh=f"{requested} 的结算单已从本节点的归档中清理",
        )
    if gap_header():
        raise NotServed(
            RECORD_NOT_FOUND,
            f"trading_day {requested!r}: this node lacks a part of its history, which may hold that statement",
            zh=f"本节点缺少部分历史记录，{requested} 的结算单可能在其中",
        )
    raise NotServed(
        RECORD_NOT_FOUND,
        f"trading_day {requested!r}: {found.account_id} has no statement for that day",
        zh=f"账户 {found.account_id} 没有 {requested} 的结算单",
    )


async def margin(call: Call) -> Result:
    """Get an account's margin by instrument and by product. The product margins add up to the account's margin."""
    found = _viewed(call)
    request_cost.count(request_cost.POSITION * len(found.positions))
    rows = [render.margin_body(row) for row in queries.margin_figures(found)]
    return Result({"account_id": found.account_id, "margin": render.money(found.margin), "positions": rows})


async def transactions(call: Call) -> Result:
    """List an account's deposits and withdrawals, newest first."""
    return await _flows(call, only_banks=False)


async def transfers(call: Call) -> Result:
    """List an account's bank transfers, newest first."""
    return await _flows(call, only_banks=True)


async def _flows(call: Call, *, only_banks: bool) -> Result:
    query: trading_schemas.PageQuery = call.query
    viewed = _viewed(call)
    kept = flows(viewed)
    position = {"applied_index": call.context.machine.index}
    found = [flow for flow in kept if flow.moved.bank or not only_banks]
    inside = [flow for flow in reversed(found) if query.start_ns <= flow.time_ns <= query.end_ns]
    page = queries_state.paged("records", inside, query.page, query.page_size, render.flow_body)
    if len(kept) < FUNDS_FLOWS_KEPT or query.start_ns > kept[0].time_ns:  # memory has them all
        return Result(page | position)
    stored = await history_lists.own_transactions(call.context, query, viewed.account_id, only_banks=only_banks)
    if stored["total"] > len(inside):  # a pruned history can have fewer than memory
        page = stored
    return Result(page | position, headers=gaps(call.context))


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/api/account/open", OPEN, open_account, trading_schemas.OpenAccount),
    write("POST", "/api/account/deposit", FUND, deposit, trading_schemas.MoveFunds),
    write("POST", "/api/account/withdraw", FUND, withdraw, trading_schemas.MoveFunds),
    write("POST", "/api/account/transfer", FUND, transfer, trading_schemas.BankTransfer),
    read("/api/account/<account_id>", VIEW, account),
    read("/api/account/<account_id>/banks", VIEW, banks),
    read("/api/account/<account_id>/commission", VIEW, commission),
    read("/api/account/<account_id>/qifi", VIEW, qifi_document, query=trading_schemas.QifiQuery),
    read("/api/account/<account_id>/equity-curve", VIEW, equity_curve),
    read("/api/account/<account_id>/statement/<trading_day>", VIEW, statement),
    read("/api/account/<account_id>/statement/<trading_day>/text", VIEW, statement_as_text),
    read("/api/account/<account_id>/margin", VIEW, margin),
    read("/api/account/<account_id>/transactions", VIEW, transactions, query=trading_schemas.PageQuery),
    read("/api/account/<account_id>/transfers", VIEW, transfers, query=trading_schemas.PageQuery),
    read("/api/user/<user_id>/accounts", VIEW, accounts),
)
