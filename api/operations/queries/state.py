"""Queries of the in-memory state, for REST and WebSocket.

Orders and trades are in `api.operations.queries.pagination`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice
from typing import Any, Final

from api.access.identity.principal import order_number
from api.access.limits import request_cost
from api.access.limits.chunking import render_in_chunks
from api.base.errors import Refused
from api.context.parts import ApiContext
from api.operations.queries import products
from api.operations.queries.instrument_index import INDEX, product_codes
from api.operations.queries.merged_pages import NUMBER, newest
from api.operations.responses import book
from api.operations.responses import objects as render
from node.exchange import rejects
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import ENDED
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.identity.users import User
from node.exchange.limits import idempotency
from node.exchange.machine import Machine
from node.exchange.queries import AccountFigures, PositionFigures, account_figures, position_figures

Held = tuple[str, str, Instrument, PositionFigures]  # the arguments of `render.position_fields`

GROUP_SIZE: Final = 500  # accounts and positions valued in one event loop iteration


def paged[T](key: str, items: Collection[T], page: int, page_size: int, body: Any) -> dict[str, Any]:
    """Return one page of a list that has a stable order. The function `body` converts each item to its API form."""
    start = (page - 1) * page_size
    shown = [body(item) for item in islice(items, start, start + page_size)] if start < len(items) else []
    return {key: shown, "total": len(items), "page": page, "page_size": page_size}


def product_contracts(machine: Machine, code: str) -> list[Instrument]:
    """Return all contracts of the product with this code, oldest first. Empty if `code` is not a product code."""
    return [] if code.casefold() in INDEX.of(machine).names else contracts_of(machine, code)


def contracts_of(machine: Machine, product_code: str) -> list[Instrument]:
    """Return all contracts of the product with this code, oldest first, even if a contract has the same code."""
    requested = product_code.casefold()
    contracts = (machine.instruments[name] for name in INDEX.of(machine).products.get(requested, ()))
    return [one for one in contracts if requested in product_codes(one)]


def product(machine: Machine, code: str) -> list[Instrument]:
    """Return all contracts of one product (`cu` or `SHFE.cu`), oldest first, including those that have ended.

    Raises Refused (404) if the code is ambiguous, or the product has no listed month.
    """
    contracts = contracts_of(machine, code)
    names = list(dict.fromkeys(one.product_key for one in contracts if one.status not in ENDED))
    if len(names) == 1:
        return [one for one in contracts if one.product_key == names[0]]
    problem = f"may be {' or '.join(names)}" if names else "has no listed month; name a product such as cu or SHFE.cu"
    raise Refused(rejects.INSTRUMENT_NOT_FOUND, f"product {code!r} {problem}", zh=code)


def instrument(machine: Machine, instrument_id: str, *, ended_codes: bool = True) -> Instrument:
    """Find an instrument by its id (`SHFE.cu2701`), its code (`cu2701`) or its product (`cu`).

    A product means its main (most active) contract. Letter case does not matter where the name is unambiguous. With
    `ended_codes`, a name that means nothing else may be the code of an ended contract. Raises Refused (404).
    """
    found = machine.resolve(instrument_id)
    if found is not None:
        return found
    requested = instrument_id.casefold()
    named = instruments_named(machine, instrument_id)
    candidates = [one for one in named if one.instrument_id.casefold() == requested or one.status not in ENDED]
    if len(candidates) == 1:
        return candidates[0]
    names = [one.instrument_id for one in candidates]
    if not candidates:
        contracts = product_contracts(machine, instrument_id)
        names = list(dict.fromkeys(one.product_key for one in contracts if one.status not in ENDED))
        if len(names) == 1 and (main := products.main_contract(contracts)) is not None:
            return main
    if ended_codes and not names:
        if len(named) == 1:
            return named[0]
        names = [one.instrument_id for one in named]
    problem = f"may be {' or '.join(names)}" if names else "is not listed"
    raise Refused(rejects.INSTRUMENT_NOT_FOUND, f"instrument_id {instrument_id!r} {problem}", zh=instrument_id)


def instruments_named(machine: Machine, name: str) -> list[Instrument]:
    """Return the instruments with this id or code in any letter case, including those that have ended."""
    return [machine.instruments[found] for found in INDEX.of(machine).names.get(name.casefold(), ())]


def contract(machine: Machine, instrument_id: str, *, ended_codes: bool = False) -> Instrument:
    """Find one specific contract by its id or code. A product code such as `cu` is rejected. Raises Refused (404).

    Use this for administrative changes, which have no idempotency key: a retried "delist cu" would also delist the next
    month's contract.
    """
    found = instrument(machine, instrument_id, ended_codes=ended_codes)
    if product_contracts(machine, instrument_id):
        detail = f"instrument_id {instrument_id!r} is a product; name one contract, such as {found.instrument_id}"
        raise Refused(
            rejects.INSTRUMENT_NOT_FOUND,
            detail,
            zh=f"{instrument_id} 是品种代码，请指定具体合约，例如 {found.instrument_id}",
        )
    return found


def account_id(machine: Machine, asked: str) -> str:
    """Return the account id that a query filters by, which may be empty. Raises Refused (404) if it is unknown."""
    if asked and asked not in machine.accounts:
        raise Refused(rejects.ACCOUNT_NOT_FOUND, f"account_id {asked!r}", zh=asked)
    return asked


def order_of(account: Account, order_id: str | int) -> Order:
    """Return an order of an account. Raises Refused (404)."""
    order = account.orders.get(order_number(order_id))
    if order is None:
        raise Refused(rejects.ORDER_NOT_FOUND, f"order_id {order_id!r}", zh=str(order_id))
    return order


def _live_by_client_id(account: Account, client_order_id: str) -> Order:
    """Search an account's live orders for a client order id that is too old to be in the index of recent requests.

    If none matches, raise Refused. Its status is not 404, because the order may have existed and already finished.
    """
    for order in account.live.values():
        if order.client_order_id == client_order_id:
            return order
    refusal = idempotency.outdated(client_order_id)
    raise Refused(refusal.reject, refusal.detail)


def by_client_id(account: Account, client_order_id: str, machine: Machine) -> Order:
    """Find an order by its client order id, so that a client whose response was lost can learn the outcome.

    Raises Refused with the original rejection, if there was one. Raises Refused (404) if the id was never seen, or if
    the order was executed and is no longer in memory; `details.executed` marks the second case.
    """
    request = account.client_orders.get(client_order_id)
    if request is None and account.client_orders.is_outdated(client_order_id):
        return _live_by_client_id(account, client_order_id)
    if request is None:
        raise Refused(rejects.ORDER_NOT_FOUND, f"client_order_id {client_order_id!r}", zh=client_order_id)
    if request.code:
        raise Refused(request.code, request.detail, {"repeated": True})
    order = machine.orders.get(request.order_id)
    if order is None:
        name = render.order_id(request.order_id)
        raise Refused(
            rejects.ORDER_NOT_FOUND,
            f"client_order_id {client_order_id!r} was executed at log index {request.index} as {name}, with "
            f"{request.filled_volume} lots filled immediately; the order is finished and no longer in memory",
            {"executed": True, "order_id": name, "log_index": request.index},
            zh=f"委托 {name} 已执行完毕，已不在内存中",
        )
    return order


def positions(accounts: Iterable[Account], only: Instrument | None = None) -> dict[str, Any]:
    """Render every position that the accounts hold or have held, without yielding to other tasks.

    Raises ApiError (429) if the caller's rate limit is exceeded.
    """
    found = [
        (account, position)
        for account in accounts
        for position in account.positions.values()
        if only is None or position.instrument is only
    ]
    request_cost.count(request_cost.POSITION * len(found))
    return {"positions": [render.position_body(*one) for one in found]}


def held(accounts: Collection[Account]) -> Iterator[Held]:
    """Iterate over the accounts' positions, for callers that render them in batches.

    Raises ApiError (429) if the caller's rate limit is exceeded.
    """
    request_cost.count(request_cost.POSITION * sum(len(account.positions) for account in accounts))
    return _in_groups(list(accounts), _held)


def funds(accounts: Collection[Account]) -> Iterator[tuple[Account, AccountFigures]]:
    """Iterate over the accounts with their funds, for callers that render them in batches.

    Raises ApiError (429) if the caller's rate limit is exceeded.
    """
    request_cost.count(_rows_of_funds(accounts))
    return _in_groups(list(accounts), lambda account: [(account, account_figures(account))])


def _held(account: Account) -> list[Held]:
    return [
        (account.account_id, account.user.user_id, position.instrument, position_figures(position))
        for position in account.positions.values()
    ]


def _rows_of_funds(accounts: Collection[Account]) -> int:
    """Return the rate limit cost of computing these accounts' funds. Five positions cost as much as one result row."""
    return request_cost.ACCOUNT * len(accounts) + sum(len(account.positions) for account in accounts) // 5


def _in_groups[T](accounts: list[Account], figures: Callable[[Account], list[T]]) -> Iterator[T]:
    """Yield the items that the function `figures` returns for each account, computing a batch of accounts at a time.

    A batch is computed without a pause, so its items reflect the same state of the exchange.
    """
    taken: list[T] = []
    size = 0
    for account in accounts:
        if size >= GROUP_SIZE:
            yield from taken
            taken, size = [], 0
        taken += figures(account)
        size += 1 + len(account.positions)
    yield from taken


def orderbook(context: ApiContext, found: Instrument, depth: int) -> book.BookBody:
    """Return the best `depth` price levels on both sides of an order book, as the `orderbook` channel sends them."""
    seq = context.hub.market.version(found.instrument_id)
    bids, asks = book.levels(found, 1, depth), book.levels(found, -1, depth)
    request_cost.count((len(bids) + len(asks)) // 2)
    return book.BookBody(**book.body_fields(found, bids, asks, seq, context.machine.index))


async def snapshot(user: User, orders_max: int) -> dict[str, Any]:
    """Return a user's accounts, positions and newest `orders_max` open orders, for a WebSocket `reset` message.

    The values are captured at the time of the call and then rendered in batches, yielding to other tasks in between.
    """
    accounts = user.accounts.values()
    live = [account.live.values() for account in accounts]
    orders = [render.view(order) for _, order in newest(live, NUMBER, 1, orders_max)]
    figures = [(account, account_figures(account)) for account in accounts]
    lots = [one for account in accounts for one in _held(account)]
    request_cost.count(len(orders) + _rows_of_funds(accounts) + request_cost.POSITION * len(lots))
    return {
        "orders_total": sum(map(len, live)),
        "accounts": await render_in_chunks(figures, lambda one: render.account_figures_body(*one)),
        "orders": await render_in_chunks(orders, lambda one: render.OrderBody(*render.order_fields(one))),
        "positions": await render_in_chunks(lots, lambda one: render.position_fields(*one)),
    }
