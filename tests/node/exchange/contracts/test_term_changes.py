"""A change of terms or of settlement prices has the same result in steps as in one piece."""

import random
from collections import Counter

import pytest
from msgspec.structs import replace

from node.exchange import codec, commands, invariants, rejects
from node.exchange.admin import settlement_correction
from node.exchange.codes import BUY, SELL
from node.exchange.commands import SOURCE_LIMITS
from node.exchange.contracts import listing, term_changes
from node.exchange.events import ChangeContinued, ChangePaused, ClockAdvanced, CommandRejected, StatementCorrected
from node.exchange.funds import clearing
from node.exchange.machine import Machine
from node.exchange.types import RATE_SCALE, InstrumentStatus
from node.server.tasks.market.stepped_term_changes import is_change
from tests.node.exchange.driver import YUAN, Driver, code, copper, of, outcome
from tests.node.exchange.stream.instruments import about_instruments
from tests.node.exchange.stream.runner import Stream

NEAR, FAR = "SHFE.cu2701", "SHFE.cu2702"
REQUEST = {"by": "U00000001", "origin": "127.0.0.1"}
OF_STEPS = (ChangeContinued, ChangePaused, ClockAdvanced)


def run(machine, command):
    """Apply a change to a copy, which is restored from its snapshot after every step. Return it and the events."""
    happened = []
    while command is not None:
        machine = Machine.restore(machine.snapshot())
        happened += machine.apply(machine.index + 1, machine.real_ns + 1, [codec.encode_command(command)])[0]
        invariants.check(machine)
        command = None if machine.change is None else commands.AdvanceClock()
    return machine, happened


def result(machine, events):
    accounts = {}
    for account_id, account in machine.accounts.items():
        orders = [(one.order_id, one.left, one.frozen_margin, one.frozen_fee) for one in account.live.values()]
        funds = account.balance(), account.available(), account.margin, account.debt, account.withheld
        accounts[account_id] = orders, funds, account.liquidating, list(account.statements)
    instruments = {}
    for name, one in machine.instruments.items():
        queues = [[order.order_id for order in side.orders()] for side in one.book_sides()]
        instruments[name] = one.terms, one.phase, one.last_ticks, one.upper_limit_ticks, one.auction_volume, queues
    told = Counter(repr(event) for event in events if not isinstance(event, OF_STEPS))
    settlements = machine.settlements
    return accounts, instruments, told, settlements.listed, settlements.results, machine.fund.covered


def compare(machine, command, monkeypatch, origin="127.0.0.1"):
    """Check that both ways agree, and return the events of the steps."""
    command = replace(command, **REQUEST | {"origin": origin})
    with monkeypatch.context() as patch:
        patch.setattr(term_changes, "STEPS_PER_COMMAND", 3)
        stepped, events = run(machine, command)
        patch.setattr(listing, "works_in_steps", lambda *_: False)
        patch.setattr(settlement_correction, "comes_alone", lambda _: False)
        whole, whole_events = run(machine, command)
    assert not of(ChangePaused, whole_events)
    assert result(stepped, events) == result(whole, whole_events)
    return events


@pytest.mark.parametrize("seed", range(3))
def test_random_changes_of_terms(seed, monkeypatch):
    stream = Stream(seed, wild=0)
    stream.upgrade()
    pauses = 0
    for kind in (commands.ModifyInstrument, commands.ModifyProduct) * 3:
        stream.run(100)
        while stream.machine.is_busy():
            stream.run(1)
        command = about_instruments(stream.rng, stream.machine, kind)
        pauses += len(of(ChangePaused, compare(stream.machine, command, monkeypatch)))
    assert pauses > 0


def settled_exchange(rng):
    """Return an exchange with thinly funded holders and resting orders, just after a settlement far from the trades."""
    exchange = Driver(*(copper(name, margin_long_rate=10**8, margin_long_amount=0) for name in (NEAR, FAR)))
    exchange.begin_day()
    accounts = [exchange.account(rng.choice((80_000, 120_000, 250_000, 2_000_000))) for _ in range(8)]
    for _ in range(14):
        name, volume = rng.choice((NEAR, FAR)), rng.randint(1, 2)
        for account_id, direction in zip(rng.sample(accounts, 2), (BUY, SELL), strict=True):
            exchange.place(account_id, direction, volume, 7_000, instrument=name)
    exchange.settle({name: rng.randint(6_300, 7_700) for name in (NEAR, FAR)})
    exchange.let_pass(rng.choice((0, 2)))
    for _ in range(25):
        instrument = exchange.machine.instruments[rng.choice((NEAR, FAR))]
        price = instrument.lower_limit_ticks + rng.randint(0, 200)
        exchange.place(rng.choice(accounts), BUY, 1, price, instrument=instrument.instrument_id)
    return exchange


def test_random_corrections_and_margins(monkeypatch):
    seen = Counter()
    for seed in range(8):
        rng = random.Random(seed)
        machine = settled_exchange(rng).machine
        prices = [(name, rng.randint(6_300, 7_700)) for name in rng.sample((NEAR, FAR), rng.randint(1, 2))]
        correction = commands.CorrectSettlement(next(iter(machine.settlements.results)), prices, "typo")
        margin = commands.ModifyProduct("SHFE.cu", [("margin_long_amount", rng.randint(1, 90_000) * YUAN)])
        for command in (correction, margin):
            events = compare(machine, command, monkeypatch)
            seen.update(type(event).__name__ for event in events)
            seen.update(f"outcome {event.liquidation}" for event in of(StatementCorrected, events))
    assert all(seen[name] for name in ("ChangePaused", "OrderCancelled", "outcome 0", "outcome 1", "outcome 2")), seen


def with_orders_at_the_limits(rng):
    """Return a settled exchange whose near month collects orders for an auction, with some near either price limit."""
    exchange = settled_exchange(rng)
    exchange.do(commands.SetInstrumentStatus(NEAR, InstrumentStatus.AUCTION, ""))
    near = exchange.machine.instruments[NEAR]
    accounts = [exchange.account() for _ in range(4)]
    for _ in range(20):
        price = rng.choice((near.lower_limit_ticks + rng.randint(0, 99), near.upper_limit_ticks - rng.randint(0, 99)))
        exchange.place(rng.choice(accounts), rng.choice((BUY, SELL)), 1, price, instrument=NEAR)
    return exchange.machine


def test_a_feeds_correction_works_in_steps(monkeypatch):
    seen = Counter()
    for seed in range(6):
        rng = random.Random(seed)
        machine = with_orders_at_the_limits(rng)
        day = next(iter(machine.settlements.results))
        correction = commands.CorrectSettlement(day, [(NEAR, rng.randint(6_300, 7_700))], "the feed's price")
        seen.update(type(event).__name__ for event in compare(machine, correction, monkeypatch, SOURCE_LIMITS))
    assert all(seen[name] for name in ("ChangePaused", "OrderCancelled", "OrderModified")), seen
    assert is_change(codec.encode_command(replace(correction, by="U00000001", origin=SOURCE_LIMITS)))


def source_limits(machine, rate):
    terms = replace(machine.instruments[NEAR].terms, limit_down_rate=rate, limit_up_rate=rate)
    return replace(commands.modification(terms), origin=SOURCE_LIMITS)


def test_a_sources_limits_have_the_effect_of_visiting_every_holder(monkeypatch):
    def visit_everybody(state, instrument, old_limits, events):
        listing.move_to_limits(state, instrument, old_limits, events)
        listing.follow_terms(state, instrument, events)

    seen = Counter()
    for seed in range(6):
        rng = random.Random(seed)
        machine = with_orders_at_the_limits(rng)
        command = source_limits(machine, rng.randint(80, 105) * RATE_SCALE // 1_000)
        quick, events = run(machine, command)
        with monkeypatch.context() as patch:
            patch.setattr(listing, "_follow_source_limits", visit_everybody)
            thorough, expected = run(machine, command)
        assert events == expected
        assert list(quick.snapshot()) == list(thorough.snapshot())
        seen.update(type(event).__name__ for event in events)
    assert seen["OrderCancelled"] and seen["OrderModified"], seen


def test_a_sources_limits_leave_the_orders_within_them_alone(monkeypatch):
    exchange = Driver(copper(NEAR))
    exchange.begin_day()
    exchange.place(exchange.account(), BUY, 1, 6_900, instrument=NEAR)
    machine = exchange.machine
    monkeypatch.delattr(clearing, "reservation")
    command = source_limits(machine, RATE_SCALE // 20)
    machine.apply(machine.index + 1, machine.real_ns + 1, [codec.encode_command(command)])
    assert machine.instruments[NEAR].upper_limit_ticks == 7_350


def test_no_order_meets_a_half_applied_change_and_a_retry_gets_its_first_result(monkeypatch):
    monkeypatch.setattr(term_changes, "STEPS_PER_COMMAND", 1)
    exchange = Driver(copper())
    exchange.begin_day()
    alice, bob = exchange.account(), exchange.account()
    for account_id in (alice, bob):
        exchange.place(account_id, BUY, 1, 6_900, client_order_id="first")
    assert of(ChangePaused, exchange.do(commands.ModifyProduct("SHFE.cu", [("open_amount", YUAN)], **REQUEST)))
    assert code(exchange.place(bob, SELL, 1, 6_900)) == rejects.SETTLEMENT_IN_PROGRESS.code
    assert not of(CommandRejected, exchange.place(bob, BUY, 1, 6_900, client_order_id="first"))
    exchange.do(commands.AdvanceClock())
    assert exchange.machine.accounts[bob].frozen_fee == YUAN
    assert not outcome(exchange.place(bob, BUY, 1, 6_900))


def test_the_identity_can_be_renewed_during_a_change(monkeypatch):
    monkeypatch.setattr(term_changes, "STEPS_PER_COMMAND", 1)
    exchange = Driver(copper())
    exchange.begin_day()
    for account_id in (exchange.account(), exchange.account()):
        exchange.place(account_id, BUY, 1, 6_900)
    assert of(ChangePaused, exchange.do(commands.ModifyProduct("SHFE.cu", [("open_amount", YUAN)], **REQUEST)))
    assert not outcome(exchange.do(commands.RenewIdentity("renewal-1")))
    assert next(iter(exchange.machine.users.values())).registration_id == "renewal-1"
