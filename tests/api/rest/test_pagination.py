"""In-memory pagination matches a full sort, at a cost proportional to the page."""

from __future__ import annotations

import random
from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from api.access.limits import chunking
from api.base.schemas.trading import INT64_MAX, PageQuery
from api.operations.queries import merged_pages, pagination
from api.operations.queries import state as queries_state
from api.operations.responses import objects as render
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine
from node.views.tape import Fill, Tape
from tests.node.exchange.stream import run

Pages = list[tuple[int, int]]


@pytest.fixture(scope="module")
def traded() -> tuple[Machine, Tape]:
    """Return a random market and the tape of its trades."""
    machine, log = run(7, 4_000)
    tape, again = Tape(), Machine()
    for index, time_ns, commands in log:
        tape.observe(index, time_ns, again.apply(index, time_ns, commands))
    assert tape.count > 100 and len(machine.orders) > 300
    return machine, tape


def sorted_trades(machine: Machine, tape: Tape, accounts: Iterable[Account], start_ns: int, end_ns: int) -> list[Any]:
    def sides(fill: Fill, account_id: str) -> list[Any]:
        trade = fill.trade
        instrument = machine.instruments[trade.instrument_id]
        return [
            render.OwnTrade(*render.own_trade_fields(trade, side, instrument, fill.time_ns, fill.log_index))
            for side, owner in ((1, trade.buy_account_id), (-1, trade.sell_account_id))
            if owner == account_id
        ]

    found = [
        trade
        for account in accounts
        for fill in reversed(tape.fills(account.account_id))
        if start_ns <= fill.time_ns <= end_ns
        for trade in sides(fill, account.account_id)
    ]
    return sorted(found, key=lambda trade: -trade.log_index)


def pages(rng: random.Random, total: int) -> Pages:
    sizes = [rng.choice((1, 3, 50, 200)) for _ in range(6)]
    return [(rng.randint(1, total // size + 2), size) for size in sizes]


@pytest.mark.integration
@pytest.mark.parametrize("walked", [0, 5, merged_pages.WALKED_MAX])
async def test_a_page_matches_a_full_sort(
    traded: tuple[Machine, Tape], walked: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(merged_pages, "WALKED_MAX", walked)
    monkeypatch.setattr(pagination, "ROWS_PER_SLICE", 10)
    machine, tape = traded
    context: Any = SimpleNamespace(machine=machine, tape=tape)
    rng = random.Random(walked)
    moments = [order.insert_ns for order in machine.orders.values()]
    for user in machine.users.values():
        accounts = list(user.accounts.values())
        for start_ns, end_ns in ((0, INT64_MAX), tuple(sorted(rng.sample(moments, 2)))):
            trades = sorted_trades(machine, tape, accounts, start_ns, end_ns)
            for page, size in pages(rng, len(trades)):
                asked = PageQuery(page=page, page_size=size, start_ns=start_ns, end_ns=end_ns)
                found = await pagination.trades(context, asked).of_accounts(accounts)
                assert found["trades"] == trades[(page - 1) * size : page * size]
                assert found["total"] == len(trades)
            for alive in (None, True, False):
                for name in ("", rng.choice(list(machine.instruments))):
                    orders = [
                        order
                        for account in accounts
                        for order in account.orders.values()
                        if alive in (None, order.alive)
                        and name in ("", order.instrument.instrument_id)
                        and start_ns <= order.insert_ns <= end_ns
                    ]
                    orders.sort(key=lambda order: -order.order_id)
                    for page, size in pages(rng, len(orders)):
                        asked = PageQuery(page=page, page_size=size, start_ns=start_ns, end_ns=end_ns)
                        found = await pagination.orders(machine, asked, alive=alive, instrument_id=name).of_accounts(
                            accounts
                        )
                        assert found["orders"] == [
                            render.order_body(order) for order in orders[(page - 1) * size : page * size]
                        ]
                        assert found["total"] == len(orders)


async def test_only_the_page_is_rendered(traded: tuple[Machine, Tape], monkeypatch: pytest.MonkeyPatch) -> None:
    machine, tape = traded
    context: Any = SimpleNamespace(machine=machine, tape=tape)
    rendered = []
    fields = render.own_trade_fields
    monkeypatch.setattr(render, "own_trade_fields", lambda *terms: rendered.append(1) or fields(*terms))
    accounts = max((list(user.accounts.values()) for user in machine.users.values()), key=len)
    assert (await pagination.trades(context, PageQuery(page_size=2)).of_accounts(accounts))["total"] > 2
    assert len(rendered) == 2


async def test_a_reset_snapshot_is_consistent_and_yields_to_other_tasks(
    traded: tuple[Machine, Tape], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chunking, "CHUNK_SIZE", 1)
    machine, _ = traded
    user = max(machine.users.values(), key=lambda user: len(user.accounts))
    funds = [render.account_body(account) for account in user.accounts.values()]
    account = next(iter(user.accounts.values()))
    before = account.deposit

    async def pay() -> None:
        account.deposit += 1

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pay)
            snapshot = await queries_state.snapshot(user, 500)
            assert account.deposit == before + 1
    finally:
        account.deposit = before
    assert snapshot["accounts"] == funds
    assert snapshot["positions"] == queries_state.positions(user.accounts.values())["positions"]
    assert snapshot["orders_total"] == sum(len(account.live) for account in user.accounts.values())
