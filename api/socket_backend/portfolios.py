"""Builds serializable account snapshots for clients that keep a local copy, such as TqSdk (the DIFF protocol)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice, takewhile
from typing import Final

from api.access.identity.principal import order_number
from api.access.limits import request_cost
from api.context.parts import ApiContext
from api.operations.responses import objects as render
from api.operations.responses.qifi import charged_margins
from api.socket_backend import queries as backend_queries
from api.socket_backend.contracts import Contracts
from api.socket_backend.publishing.private import UserStream
from api.socket_backend.publishing.saved_orders import SavedOrders
from api.socket_backend.values import Contract, Ended, Holding, OrderLookup, OwnFill, OwnOrder, Portfolio, Statement
from node.exchange.admin.trade_bust import trade_key
from node.exchange.contracts.listing import ENDED
from node.exchange.execution.orders import Order
from node.exchange.funds.cash_flows import newest_first
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import Position
from node.exchange.machine import Machine
from node.exchange.queries import Lots, account_figures, lots, retained_expiries, statements
from node.views.messages.render import chinese
from node.views.tape import Fill
from qaexchange.bodies.conditionals import ConditionalRow

FINISHED_MAX: Final = 1_000  # finished orders in the first snapshot, unless more have finished today
NO_LOTS: Final = Lots(1, 0, 0, 0, 0, 0, 0, 0, 0), Lots(-1, 0, 0, 0, 0, 0, 0, 0, 0)  # long and short
ContractOf = Callable[[str], Contract]


def portfolio(context: ApiContext, query: backend_queries.PortfolioOf) -> Portfolio:
    machine, contract_of = context.machine, context.hub.market.contracts.of
    account = machine.accounts[query.account_id]
    stream = context.hub.private.of(account.user.user_id)
    if query.after_event < 0:
        finished = [*islice(reversed(account.finished), _finished_at_login(context, account))]
        changed = [order.order_id for order in reversed(finished)] + [*account.live]
    else:
        changed = _changed(stream, account, query.after_event)
    alive = None
    if changed is None:
        changed, alive = _updated(account, query.after_ns), [*account.live]
    orders: dict[int, OwnOrder | None] = {}
    for number in changed:
        order = machine.orders.get(number)
        orders[number] = OwnOrder(render.view(order), order.frozen_margin) if order is not None else None
    kept = context.tape.fills(query.account_id)
    fills = [*takewhile(lambda fill: fill.number > query.after_fill, reversed(kept))]
    flows = takewhile(lambda flow: flow.index > query.after_flow, newest_first(account))
    return Portfolio(
        stream.seq,
        machine.time_ns,
        machine.trading_day,
        orders,
        alive,
        [_fill(machine, account, contract_of, fill) for fill in fills][::-1],
        [*flows][::-1],
        [_holding(contract_of, position) for position in account.positions.values()],
        account_figures(account),
        [_fill(machine, account, contract_of, fill) for fill in _busted(context, query)],
        (machine.busted_day, len(machine.busted)),
        machine.index,
        _whole_from_ns(account, fills, kept.length_max),
    )


def _finished_at_login(context: ApiContext, account: Account) -> int:
    """Return the number of finished orders in an account's first snapshot."""
    candles = context.hub.market.candles
    today = sum(1 for _ in _finished_after(account, candles.day_began_ns))
    return max(today, min(len(account.finished), FINISHED_MAX))


def _whole_from_ns(account: Account, newest_first: list[Fill], length_max: int) -> int:
    """Return the time from which memory has all of the requested fills with their orders, or 0 if it lacks none."""
    for fill in newest_first:
        trade = fill.trade
        sides = (trade.buy_account_id, trade.buy_order_id), (trade.sell_account_id, trade.sell_order_id)
        for account_id, number in sides:
            if account_id == account.account_id and number > 0 and number not in account.orders:
                return fill.time_ns + 1
    if newest_first and len(newest_first) == length_max:
        return newest_first[-1].time_ns + 1
    return 0


def _busted(context: ApiContext, query: backend_queries.PortfolioOf) -> list[Fill]:
    """Return the account's fills up to `after_fill` that were busted since the client's previous snapshot."""
    machine, tape, (day, count) = context.machine, context.tape, query.after_bust
    keys = machine.busted[count if day == machine.busted_day else 0 :]
    if not keys or not query.after_fill:
        return []
    fills = tape.fills(query.account_id)
    own = {trade_key(fill.trade.instrument_id, fill.trade.trade_id): fill for fill in fills if fill.busted}
    found = (own.get(key) or tape.trade(key.partition(".")[0], int(key.rpartition("/")[2])) for key in keys)
    return [
        fill
        for fill in found
        if fill is not None
        and fill.number <= query.after_fill
        and query.account_id in (fill.trade.buy_account_id, fill.trade.sell_account_id)
    ]


def ended(context: ApiContext, query: backend_queries.EndedSince) -> Ended:
    machine = context.machine
    account = machine.accounts[query.account_id]
    fills = list(context.tape.fills(query.account_id))
    # An order creates a position even if it never trades.
    ordered = {order.instrument.instrument_id for order in _finished_after(account, query.positions_ns)}
    traded = {fill.trade.instrument_id for fill in fills if fill.time_ns > query.positions_ns}
    # The client may still show lots of these, so it needs their empty position even if the contract has expired.
    changed = {fill.trade.instrument_id for fill in fills if fill.time_ns > query.orders_ns}
    holdings = []
    for name in sorted((ordered | traded) - account.positions.keys()):
        instrument = machine.instruments[name]
        if instrument.status not in ENDED or name in changed:
            holdings.append(Holding(context.hub.market.contracts.of(name), instrument.last_ticks, *NO_LOTS, 0, 0))
    finished = [*_finished_after(account, query.orders_ns)]
    return Ended({order.order_id: OwnOrder(render.view(order), 0) for order in reversed(finished)}, holdings)


def _finished_after(account: Account, time_ns: int) -> Iterator[Order]:
    """Yield the orders in memory that finished after a given time, newest first."""
    return takewhile(lambda order: order.update_ns > time_ns, reversed(account.finished))


def size(context: ApiContext, query: backend_queries.SizeOf) -> int:
    account = context.machine.accounts[query.account_id]
    finished = _finished_at_login(context, account)
    if query.ended_after_ns is not None:
        finished = max(finished, sum(1 for _ in _finished_after(account, query.ended_after_ns)))
    orders = len(account.live) + finished
    return orders + len(context.tape.fills(query.account_id)) + request_cost.POSITION * len(account.positions)


def _changed(stream: UserStream, account: Account, after: int) -> list[int] | None:
    """Return the ids of the orders that changed after sequence number `after` in the user's event stream, or None if
    those events are no longer kept.
    """
    missing = stream.seq - after
    if not 0 <= missing <= len(stream.kept):
        return None
    newest = zip(range(stream.seq, after, -1), reversed(stream.kept), strict=False)
    orders = (event.order_of(seq) for seq, event in newest if isinstance(event, SavedOrders))
    found = {number: None for account_id, number in orders if account_id == account.account_id}
    return [*found][::-1]


def _updated(account: Account, after_ns: int) -> list[int]:
    """Return the ids of the orders changed after a given time. Scans all live orders."""
    finished = _finished_after(account, after_ns)
    return [order.order_id for order in finished][::-1] + [
        order.order_id for order in account.live.values() if order.update_ns > after_ns
    ]


def _fill(machine: Machine, account: Account, contract_of: ContractOf, fill: Fill) -> OwnFill:
    trade = fill.trade
    names = []
    for account_id, number in (
        (trade.buy_account_id, trade.buy_order_id),
        (trade.sell_account_id, trade.sell_order_id),
    ):
        order = machine.orders.get(number)
        name = order.client_order_id if order is not None else ""
        names.append((name or render.order_id(number)) if account_id == account.account_id else "")
    return OwnFill(fill, contract_of(trade.instrument_id), *names)


def _holding(contract_of: ContractOf, position: Position) -> Holding:
    instrument, long, short = position.instrument, position.long, position.short
    return Holding(
        contract_of(instrument.instrument_id),
        instrument.last_ticks,
        lots(long),
        lots(short),
        *charged_margins(position),
    )


def held(machine: Machine, query: backend_queries.LotsHeld) -> tuple[int, int]:
    position = machine.accounts[query.account_id].positions.get(query.instrument_id)
    return (0, 0) if position is None else (position.long.volume, position.short.volume)


def look_up_order(machine: Machine, query: backend_queries.LookUpOrder) -> OrderLookup:
    account = machine.accounts[query.account_id]
    request = account.client_orders.get(query.order_id)
    number = request.order_id if request is not None else order_number(query.order_id)
    order = account.orders.get(number)
    if request is None and order is None:
        number = 0
    detail = (chinese(request.detail) or request.detail) if request is not None else ""
    return OrderLookup(machine.time_ns, request is not None, number, order is not None and order.alive, detail)


def statement(machine: Machine, query: backend_queries.StatementOf) -> Statement | None:
    account = machine.accounts[query.account_id]
    kept = [one for one in statements(account) if query.trading_day in (0, one.trading_day)]
    if not kept:
        return None
    closes, contracts = retained_expiries(account, kept[-1].trading_day) or [], Contracts(machine)
    return Statement(account.account_name, kept[-1], tuple((one, contracts.of(one.instrument_id)) for one in closes))


def conditionals(machine: Machine, query: backend_queries.ConditionalsOf) -> list[ConditionalRow]:
    account = machine.accounts[query.account_id]
    found = [
        one
        for one in account.conditionals.values()
        if query.order_id is None
        or query.order_id == (one.client_order_id or render.conditional_id(one.conditional_id))
    ]
    request_cost.count(request_cost.CONDITIONAL * len(found))
    return [ConditionalRow(**render.conditional_body(one)) for one in found]


def margin(machine: Machine, query: backend_queries.MarginOf) -> int:
    instrument = machine.instruments[query.instrument_id]
    charge = instrument.margin_long if query.direction > 0 else instrument.margin_short
    return charge.of((query.price_ticks or instrument.pre_settlement_ticks) * query.volume, query.volume)
