"""Tests of the ledger against the reference model (RULES.md, funds).

After every command, all account and position values must match exactly. The model also recomputes the fees and profits
in trades and statements.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import asdict

from node.exchange import commands, invariants, rejects
from node.exchange.contracts.schedule import scheduled_event, values_of
from node.exchange.events import DaySettled, Event, ProductTermsApplied, TradeExecuted
from node.exchange.funds.ledger import FEN
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.queries import account_figures, position_figures
from node.exchange.types import (
    InstrumentStatus,
    Offset,
    PriceType,
    RiskLevel,
    SelfTrade,
    TimeCondition,
    VolumeCondition,
)
from tests.node.exchange.driver import (
    BUY,
    MONDAY_NS,
    SELL,
    YUAN,
    Driver,
    copper,
    index_future,
    outcome,
    risk_parameters,
)
from tests.node.exchange.model.ledger import LONG, SHORT, Books, Outlook, Standing
from tests.node.exchange.stream import Stream

pytestmark = pytest.mark.integration


INSTRUMENTS = (
    copper(close_amount=100_000, close_today_amount=250_000),  # SHFE: CLOSE takes only history lots; charged per lot
    copper("SHFE.cu2702", expiry_day=20261126, margin_long_rate=70_000_001, margin_short_rate=90_000_003,
           open_rate=33_333),
    index_future(),  # charged by turnover; CLOSE takes history lots, then today's
    copper("DCE.m2701", product="m", margin_rule=1, tick_units=3, margin_long_amount=7, margin_short_rate=123_456_789,
           open_rate=5_555_555, close_rate=7_777_777, close_today_rate=1, settlement_rule=2),
)  # fmt: skip
CASH = (100_000_000, 2_000_000, 300_000, 50_000)


class Place(NamedTuple):
    account: int
    instrument: int
    direction: int
    offset: int
    volume: int
    away: int  # ticks beyond the last price
    price_type: int
    time_condition: int
    volume_condition: int
    self_trade: int


class Close(NamedTuple):
    """A step that closes one of the held sides."""

    pick: int
    offset: int
    volume: int
    away: int
    time_condition: int


class Modify(NamedTuple):
    pick: int
    move: int
    volume: int


class Cancel(NamedTuple):
    pick: int


class Move(NamedTuple):
    account: int
    amount: int  # negative: withdraw


class Reprice(NamedTuple):
    """A step that changes an instrument's rates immediately."""

    instrument: int
    rate: int
    amount: int


class Settle(NamedTuple):
    """Settle the day with every price this many ticks from the last; None uses each instrument's rule."""

    moves: tuple[int, int, int, int] | None


Step = Place | Close | Modify | Cancel | Move | Reprice | Settle


@pytest.fixture(autouse=True, scope="module")
def settlements_are_cut_up() -> Iterator[None]:
    """Settle a few accounts per command, so that values are also compared while only some accounts are settled."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 2)
        yield


def standing_of(machine: Machine, account_id: str) -> Standing:
    account = machine.accounts[account_id]
    others = (other for other in account.user.accounts.values() if other is not account and other.entrant is None)
    return Standing(account.entrant is not None, account.liquidating, any(other.debt for other in others))


def outlook_of(machine: Machine, instrument_id: str) -> Outlook | None:
    month = machine.instruments[instrument_id]
    if month.schedule is None:
        return None
    reached, announced = month.schedule.reached, month.schedule.announced
    return Outlook(
        plan=month.schedule.plan,
        ordinary=asdict(month.schedule.ordinary),
        has_announced_step=announced != reached,
        announced_rate=announced.margin_rate,
        announced_scope=announced.margin_scope if announced.margin_scope > reached.margin_scope else 0,
        locked_days=month.schedule.locked_days,
        closing_price=month.closing_ticks,
        lower_limit=month.lower_limit_ticks,
        upper_limit=month.upper_limit_ticks,
    )


def compare(machine: Machine, books: Books) -> None:
    """Compare every value of every account and position with the model's."""
    assert list(books.accounts) == list(machine.accounts)
    for account_id, account in machine.accounts.items():
        assert account_figures(account) == books.figures(account_id), account_id
        for instrument_id, position in account.positions.items():
            told = position_figures(position)
            assert told.long == books.side_figures(account_id, instrument_id, LONG), (account_id, instrument_id)
            assert told.short == books.side_figures(account_id, instrument_id, SHORT), (account_id, instrument_id)
        held = {name for (name, _), side in books.accounts[account_id].sides.items() if side.volume}
        assert held <= set(account.positions)


class Exchange:
    """The machine with its events, compared against the model."""

    def __init__(self, level: int = NEWEST.level) -> None:
        self.driver = Driver(level=1)
        self.machine = self.driver.machine
        self.told: list[Event] = []
        self.books = Books(
            lambda order_id: self.machine.orders[order_id].price_ticks,
            lambda account_id: standing_of(self.machine, account_id),
        )
        for following in range(2, level + 1):
            self.do(commands.RaiseRules(following))
        self.do(commands.AdvanceClock(), time_ns=MONDAY_NS)
        for terms in INSTRUMENTS:
            self.do(terms)
        self.accounts: list[str] = []
        for n, cash in enumerate(CASH):
            user_id = self.do(commands.RegisterUser(f"user{n}", "hash"))[0].user_id
            self.accounts.append(self.do(commands.OpenAccount(user_id, "a", 0))[0].account_id)
            self.do(commands.Deposit(self.accounts[-1], cash * YUAN))

    def do(self, command: commands.Command, *, time_ns: int | None = None) -> list[Event]:
        events = self.driver.do(command, time_ns=time_ns)
        self.told += events
        self.books.apply(command, events)
        return events

    def take(self, step: Step) -> None:
        """Apply one step and compare with the model after each of its commands."""
        for command in self.commands_of(step):
            self.do(command)
            compare(self.machine, self.books)
        while self.machine.settlements.running is not None:
            self.do(commands.AdvanceClock())
            compare(self.machine, self.books)

    def commands_of(self, step: Step) -> list[commands.Command]:
        if isinstance(step, Place):
            return [self.order(step)]
        if isinstance(step, Close):
            return self.close(step)
        if isinstance(step, Move):
            kind = commands.Deposit if step.amount > 0 else commands.Withdraw
            return [kind(self.accounts[step.account], abs(step.amount))]
        if isinstance(step, Reprice):
            terms = INSTRUMENTS[step.instrument]
            old = {field: getattr(terms, field) for field in commands.Terms.__struct_fields__}
            new = {"margin_long_rate": step.rate, "margin_short_amount": step.amount, "close_rate": step.rate // 1_000}
            return [commands.ModifyInstrument(**(old | new))]
        if isinstance(step, Settle):
            return self.settlement(step)
        alive = [order for order in self.machine.orders.values() if order.alive]
        if not alive:
            return []
        order = alive[step.pick % len(alive)]
        if isinstance(step, Cancel):
            return [commands.CancelOrder(order.account.account_id, order.order_id)]
        price = order.price_ticks + step.move if step.move else 0
        return [commands.ModifyOrder(order.account.account_id, order.order_id, price, step.volume)]

    def order(self, step: Place) -> commands.PlaceOrder:
        instrument = self.machine.instruments[INSTRUMENTS[step.instrument].instrument_id]
        return commands.PlaceOrder(
            self.accounts[step.account],
            instrument.instrument_id,
            step.direction,
            step.offset,
            step.volume,
            step.price_type,
            instrument.last_ticks + step.direction * step.away if step.price_type == PriceType.LIMIT else 0,
            step.time_condition,
            step.volume_condition,
            1 if step.volume_condition == VolumeCondition.MIN else 0,
            self_trade=step.self_trade,
        )

    def close(self, step: Close) -> list[commands.Command]:
        held = [
            (account_id, position.instrument, side)
            for account_id, account in self.machine.accounts.items()
            for position in account.positions.values()
            for side in (position.long, position.short)
            if side.volume
        ]
        if not held:
            return []
        account_id, instrument, side = held[step.pick % len(held)]
        price = instrument.last_ticks - side.direction * step.away
        name = instrument.instrument_id
        volume = min(step.volume, side.volume)
        return [
            commands.PlaceOrder(
                account_id, name, -side.direction, step.offset, volume, 0, price, time_condition=step.time_condition
            )
        ]

    def settlement(self, step: Settle) -> list[commands.Command]:
        day = self.machine.trading_day
        if step.moves is None:
            return [commands.SettleDay(day)]
        prices = [
            (name, instrument.last_ticks + move)
            for (name, instrument), move in zip(self.machine.instruments.items(), step.moves, strict=True)
            if instrument.status != InstrumentStatus.EXPIRED
        ]
        return [commands.SetSettlementPrices(day, prices), commands.SettleDay(day)]


def random_step(rng: random.Random) -> Step:
    draw = rng.randint(0, 99)
    if draw < 45:
        return Place(
            rng.randint(0, len(CASH) - 1),
            rng.choice((0, 0, 1, 1, 2, 2, 3)),
            rng.choice((BUY, SELL)),
            Offset.OPEN,
            rng.randint(1, 5),
            rng.randint(-1, 2),
            rng.choice((PriceType.LIMIT, PriceType.LIMIT, PriceType.LIMIT, *PriceType)),
            rng.choice((TimeCondition.GFD, TimeCondition.GFD, TimeCondition.GTC, TimeCondition.IOC)),
            rng.choice((VolumeCondition.ANY, VolumeCondition.ANY, VolumeCondition.ANY, VolumeCondition.MIN)),
            rng.choice(tuple(SelfTrade)),
        )
    if draw < 78:
        return Close(
            rng.randint(0, 30),
            rng.choice((Offset.CLOSE, Offset.CLOSETODAY, Offset.CLOSEYESTERDAY)),
            rng.choice((1, 2, 4, 6)),
            rng.randint(-1, 2),
            rng.choice((TimeCondition.GFD, TimeCondition.GFD, TimeCondition.GTC, TimeCondition.IOC)),
        )
    if draw < 84:
        return Modify(rng.randint(0, 30), rng.randint(-2, 2), rng.randint(0, 6))
    if draw < 88:
        return Cancel(rng.randint(0, 30))
    if draw < 91:
        return Move(rng.randint(0, len(CASH) - 1), rng.choice((1, -1)) * rng.randint(1, 10**9))
    if draw < 98:
        return Reprice(rng.randint(0, len(INSTRUMENTS) - 1), rng.randint(0, 2 * 10**8), rng.randint(0, 10**8))
    moves = tuple(rng.randint(-50, 50) for _ in INSTRUMENTS)
    return Settle(moves if rng.randint(0, 2) else None)


SHRINKING = st.randoms(use_true_random=False)


@settings(max_examples=30, deadline=None)
@given(steps=st.lists(st.builds(random_step, SHRINKING), min_size=30, max_size=60))
def test_the_ledger_matches_the_model(steps: list[Step]) -> None:
    exchange = Exchange()
    for step in steps:
        exchange.take(step)


@pytest.mark.parametrize("seed", range(2))
def test_the_ledger_matches_the_model_over_many_days(seed: int) -> None:
    rng = random.Random(seed)
    exchange = Exchange()
    for _ in range(800):
        exchange.take(random_step(rng))
    told = exchange.told
    fills = [event for event in told if isinstance(event, TradeExecuted)]
    assert len(fills) > 30
    assert {fill.buy_offset for fill in fills} | {fill.sell_offset for fill in fills} == set(Offset) - {Offset.CLOSEANY}
    assert sum(isinstance(event, DaySettled) for event in told) >= 3
    assert any(side.volume for account in exchange.books.accounts.values() for side in account.sides.values())


@pytest.mark.parametrize("seed", range(6))
def test_the_shown_quota_is_paid_to_the_fen_and_starts_no_liquidation(seed: int) -> None:
    rng = random.Random(seed)
    exchange = Exchange()
    machine, books = exchange.machine, exchange.books
    exchange.do(commands.SetFund(10**12 * YUAN))  # the model withholds no profits
    exchange.do(risk_parameters(critical_percent=rng.choice((85, 95, 100))))
    with_margin = 0
    for _ in range(25):
        for _ in range(12):
            exchange.take(random_step(rng))
        account = machine.accounts[rng.choice(exchange.accounts)]
        account_id = account.account_id
        shown = account_figures(account).withdraw_quota
        assert shown == books.figures(account_id).withdraw_quota
        for excess in (FEN, 1):
            refusal = outcome(exchange.do(commands.Withdraw(account_id, shown + excess)))
            assert refusal in (rejects.WITHDRAWAL_FAILED.code, rejects.DEBT.code)
        if not shown:
            continue
        assert not outcome(exchange.do(commands.Withdraw(account_id, shown)))
        assert account_figures(account).withdraw_quota == 0
        after = books.figures(account_id)
        if after.margin:
            with_margin += 1
            assert shown % FEN == 0
            assert after.margin + after.frozen_margin < (after.balance - after.frozen_commission) * books.critical_ratio
        exchange.do(commands.AdvanceClock(), time_ns=machine.time_ns + 2 * 10**9)
        assert account.assessed_round == machine.monitor.round
        assert not account.liquidating and account.risk_level < RiskLevel.CRITICAL
        exchange.take(Move(exchange.accounts.index(account_id), shown))
    assert with_margin >= 5


@pytest.mark.parametrize(
    ("level", "rates"), [(1, (23_000, 23_000, 345_000, 345_000)), (2, (345_000, 345_000, 345_000, 23_000))]
)
def test_partial_fills_of_a_close_take_the_buckets_in_order(level: int, rates: tuple[int, ...]) -> None:
    """The fees tell the buckets apart: close for the two lots of history, close-today for the three others."""
    exchange = Exchange(level)
    buyer, seller = exchange.accounts[:2]

    def trade(account: str, direction: int, offset: Offset, volume: int, price: int = 19_000) -> list[Event]:
        events = exchange.do(
            commands.PlaceOrder(account, "CFFEX.IF2701", direction, offset, volume, 0, price, time_condition=2)
        )
        compare(exchange.machine, exchange.books)
        return events

    def both(volume: int) -> None:
        trade(seller, SELL, Offset.OPEN, volume)
        trade(buyer, BUY, Offset.OPEN, volume)

    both(2)
    exchange.take(Settle((0, 0, 1, 0)))
    both(3)
    trade(buyer, SELL, Offset.CLOSE, 4)
    fees = []
    for _ in range(4):
        (fill,) = (e for e in trade(seller, BUY, Offset.OPEN, 1) if isinstance(e, TradeExecuted))
        fees.append(fill.sell_fee_units)
    turnover = 19_000 * 2_000 * 300
    assert fees == [turnover * rate // 10**9 for rate in rates]


class WatchedStream(Stream):
    """A stream of all command types that is compared with the model after each entry."""

    def __init__(self, seed: int) -> None:
        self.books = Books(
            lambda order_id: self.machine.orders[order_id].price_ticks,
            lambda account_id: standing_of(self.machine, account_id),
            lambda: {name: one.margin_scope for name, one in self.machine.instruments.items()},
            lambda instrument_id: outlook_of(self.machine, instrument_id),
        )
        super().__init__(seed)

    def _entry(self, batch: list[commands.Command], *, time_ns: int = 0) -> list[list[Event]]:
        results = super()._entry(batch, time_ns=time_ns)
        for command, events in zip(batch, results, strict=True):
            self.books.apply(command, [*events, *self._stricter_schedules(events)])
        compare(self.machine, self.books)
        return results

    def _stricter_schedules(self, events: list[Event]) -> Iterator[Event]:
        """The model learns scheduled terms from events, and a product's change has none where they override it."""
        for event in events:
            if isinstance(event, ProductTermsApplied):
                month = self.machine.instruments[event.instrument_id]
                if month.schedule is not None and month.schedule.ordinary != values_of(month.terms):
                    yield scheduled_event(month.terms)


@pytest.mark.parametrize("seed", range(2))
def test_the_ledger_matches_the_model_for_all_commands(seed: int) -> None:
    """Cover liquidations, conditional orders, auctions, expiries, frozen accounts, changed terms and arbitrary
    values.
    """
    stream = WatchedStream(seed)
    stream.run(1_500)
    assert stream.told["TradeExecuted"] > 30


def test_the_ledger_matches_the_model_after_corrections() -> None:
    stream = WatchedStream(2)
    stream.upgrade()
    stream.run(2_000)
    invariants.check(stream.machine)
    assert stream.told["TradeBusted"] > 3
