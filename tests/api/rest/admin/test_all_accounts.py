"""Scans over all accounts run in small batches, and their sums are still consistent."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import pytest
import trio

from api.base.schemas.trading import ListQuery
from api.operations.queries.all_accounts import AccountScanner
from node.exchange.commands import Deposit, OpenAccount, PlaceOrder, RegisterUser, Withdraw
from node.exchange.funds.ledger import Account
from node.exchange.types import Role
from tests.api.exchange import COPPER, PASSWORD_HASH, Node, client
from tests.node.exchange.driver import BUY, SELL, YUAN, Driver

IN_ONE_TURN = 250  # accounts
ACCOUNTS = 600
ROUTES = (
    "/admin/risk/accounts",
    "/admin/risk/accounts?risk_level=normal",
    "/admin/risk/accounts?risk_level=high&page=2",
    "/admin/risk/margin-summary",
    "/admin/monitoring/accounts",
    "/admin/monitoring/capital",
    "/api/data/statistics/risk",
    "/api/data/statistics/rankings",
)


async def many_accounts(node: Node) -> tuple[str, list[str]]:
    """Create an administrator and many accounts, alternately long and short."""
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    registered = await node.apply(*(RegisterUser(name, PASSWORD_HASH, int(Role.TRADER)) for name in ("alice", "bob")))
    owners: list[str] = [event.user_id for event, *_ in registered]  # type: ignore[attr-defined]
    opened = await node.apply(*(OpenAccount(owners[n % 2], "one of many", 0) for n in range(ACCOUNTS)))
    names: list[str] = [event.account_id for event, *_ in opened]  # type: ignore[attr-defined]
    await node.apply(*(Deposit(name, 100_000 * YUAN) for name in names))
    sides = [PlaceOrder(name, COPPER, (BUY, SELL)[n % 2], 0, 1, 0, 7_000) for n, name in enumerate(names)]
    await node.apply(*sides)
    assert all(account.margin for account in node.machine.accounts.values() if account.account_id in names)
    return admin, names


class Looked(trio.abc.Instrument):
    """A record of the accounts whose positions were read in each event loop iteration."""

    def __init__(self) -> None:
        self.now: dict[str, None] = {}
        self.longest = 0

    def before_io_wait(self, timeout: float) -> None:
        self.longest = max(self.longest, len(self.now))
        self.now.clear()


class Positions(dict[str, Any]):
    """An account's positions, which record when they are iterated."""

    def __init__(self, account: Account, looked: Looked) -> None:
        super().__init__(account.positions)
        self._account_id, self._looked = account.account_id, looked

    def values(self) -> Any:
        self._looked.now[self._account_id] = None
        return super().values()


@pytest.mark.integration
async def test_each_loop_iteration_scans_only_one_batch(node: Node) -> None:
    admin, names = await many_accounts(node)
    looked = Looked()
    for name in names:
        account = node.machine.accounts[name]
        account.positions = Positions(account, looked)
    trio.lowlevel.add_instrument(looked)
    longest = {}
    async with client(node, admin) as http:
        for route in ROUTES:
            looked.longest = 0

            async def ask(route: str = route) -> None:
                assert (await http.get(route)).status_code == 200

            async with trio.open_nursery() as nursery:
                for _ in range(3):
                    nursery.start_soon(ask)
            longest[route] = looked.longest
    trio.lowlevel.remove_instrument(looked)
    assert {route: count for route, count in longest.items() if count > IN_ONE_TURN} == {}
    assert longest["/admin/risk/margin-summary"] > 0


async def test_money_that_moves_during_a_scan_counts_once(node: Node) -> None:
    admin, names = await many_accounts(node)
    paid = ACCOUNTS * 100_000
    fees = sum(account.commission for account in node.machine.accounts.values()) / YUAN
    told: list[float] = []

    async def move() -> None:
        while True:  # from the last account to the first, and back
            for source, target in pairwise((names[-1], names[0], names[-1])):
                await node.apply(Withdraw(source, 50_000 * YUAN), Deposit(target, 50_000 * YUAN))

    async with client(node, admin) as http, trio.open_nursery() as nursery:
        nursery.start_soon(move)
        for route in ("/admin/risk/margin-summary", "/admin/monitoring/capital", "/api/data/statistics/risk") * 5:
            told.append((await http.get(route)).json()["data"]["total_balance"])
        nursery.cancel_scope.cancel()
    assert told == [paid - fees] * 15


async def test_a_census_starts_after_the_request_and_is_shared(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    _, names = await many_accounts(node)
    everybody = AccountScanner(node.machine)
    looks = 0
    accounts = everybody.accounts

    def counted() -> Iterator[list[Account]]:
        nonlocal looks
        looks += 1
        yield from accounts()

    monkeypatch.setattr(everybody, "accounts", counted)
    found: list[int] = []

    async def ask() -> None:
        found.append((await everybody.census()).with_orders)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        while not looks:
            await trio.lowlevel.checkpoint()
        with trio.move_on_after(0):  # a cancelled caller must not affect the others
            await everybody.census()
        await node.apply(PlaceOrder(names[0], COPPER, BUY, 0, 1, 0, 6_900))
        for _ in range(5):
            nursery.start_soon(ask)
    assert found[1:] == [1] * 5 and looks == 2


async def test_pages_list_every_account_once_despite_gaps_in_ids() -> None:
    exchange = Driver()
    user = exchange.do(RegisterUser("alice", "$2b$hash"))[0].user_id  # type: ignore[attr-defined]
    names = [exchange.account(0, user=user) for _ in range(330)]
    machine = exchange.machine
    for name in (*names[:5], *names[100:200], names[-1]):
        del machine.accounts[name]
        machine.sums.open -= 1
    everybody = AccountScanner(machine)

    async def pages(**known: int) -> list[str]:
        rows: list[str] = []
        for number in range(1, 7):
            asked = ListQuery(page=number, page_size=50)
            page = await everybody.page("rows", everybody.accounts(), asked, lambda one: one.account_id, **known)
            assert page["total"] == len(machine.accounts)
            rows += page["rows"]
        return rows

    assert await pages() == await pages(total=len(machine.accounts)) == list(machine.accounts)
    names.append(exchange.account(0, user=user))
    assert await pages() == list(machine.accounts) and names[-1] in machine.accounts


class Levels(dict[int, Any]):
    """The price levels of one side of a book, which may number a million."""

    def values(self) -> Any:
        raise AssertionError("somebody goes through all prices")


async def test_book_totals_are_reported_without_scanning_price_levels(node: Node) -> None:
    admin, theirs = await node.add_trader("root", role=Role.ADMIN)
    _, ours = await node.add_trader("alice")
    await node.apply(*(PlaceOrder(ours, COPPER, BUY, 0, 3, 0, ticks) for ticks in (7_000, 6_999, 6_999, 6_998)))
    await node.apply(PlaceOrder(theirs, COPPER, SELL, 0, 4, 0, 6_999))
    bids = node.machine.instruments[COPPER].book.bids
    bids.levels = Levels(bids.levels)
    async with client(node, admin) as http:
        assert (await http.get("/admin/market/statistics")).json()["data"]["total_bids"] == 3
        book, _ = (await http.get("/admin/monitoring/orderbooks")).json()["data"]["orderbooks"]
    assert (book["bid_levels"], book["bid_orders"], book["bid_volume"], book["ask_volume"]) == (2, 3, 8, 0)
