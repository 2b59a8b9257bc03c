"""One command halts the whole market, and resuming restores what was before."""

import pytest

from node.exchange import commands, invariants, rejects
from node.exchange.codes import BUY, GFS, LIMIT, OPEN, SELL
from node.exchange.events import CommandRejected, ConditionalEnded, OrderCancelled, TradeExecuted
from node.exchange.machine import Machine
from node.exchange.messages import Message
from node.exchange.trading_day import market_halt
from node.exchange.types import Comparison, ConditionType, InstrumentStatus, Phase
from tests.node.exchange.driver import Driver, code, copper, of, outcome, trades
from tests.node.exchange.stream.runner import Stream

NEAR, FAR, LATER = "SHFE.cu2701", "SHFE.cu2702", "SHFE.cu2703"
HALT, RESUME = commands.HaltMarket("news"), commands.ResumeMarket()


@pytest.fixture
def exchange():
    driver = Driver(copper(NEAR), copper(FAR))
    driver.begin_day()
    return driver


def phases(exchange):
    return [instrument.phase for instrument in exchange.machine.instruments.values()]


def stop(account_id):
    trigger = ConditionType.PRICE_TOUCH, Comparison.AT_OR_ABOVE, 7_100
    return commands.PlaceConditional(account_id, NEAR, BUY, OPEN, 1, LIMIT, 7_100, *trigger)


def test_a_halt_needs_level_15():
    assert code(Driver(level=14).do(HALT)) == rejects.RULES_NOT_RAISED.code


def test_a_resume_ends_only_the_halt_that_it_names(exchange):
    exchange.do(HALT)
    resume = commands.ResumeMarket(halted_index=exchange.machine.index)
    exchange.do(resume)
    assert phases(exchange) == [Phase.CONTINUOUS] * 2
    exchange.do(HALT)
    assert code(exchange.do(resume)) == rejects.HALT_CHANGED.code
    assert phases(exchange) == [Phase.CLOSED] * 2


def test_orders_are_rejected_and_cancels_are_accepted(exchange):
    alice = exchange.account()
    order_id = exchange.order_id(exchange.place(alice, BUY, 1, 6_900))
    exchange.do(HALT)
    told = exchange.machine.rules.words.record(Message("market_halted"))
    for events in (exchange.place(alice, BUY, 1, 6_900), exchange.do(commands.ModifyOrder(alice, order_id, 6_901))):
        assert (code(events), events[0].detail) == (rejects.INSTRUMENT_NOT_TRADING.code, told)
    assert of(OrderCancelled, exchange.do(commands.CancelOrder(alice, order_id)))


def test_a_halt_outlasts_a_settlement_and_a_snapshot_and_covers_new_listings(exchange):
    exchange.do(commands.SetInstrumentStatus(FAR, InstrumentStatus.SUSPENDED, "its own"))
    exchange.do(HALT)
    index = exchange.machine.index
    exchange.do(commands.HaltMarket())
    exchange.settle()
    exchange.machine = Machine.restore(exchange.machine.snapshot())
    exchange.do(copper(LATER))
    assert phases(exchange) == [Phase.CLOSED] * 3
    assert (exchange.machine.switch.halted_index, exchange.machine.switch.reason) == (index, "news")
    exchange.do(RESUME)
    assert phases(exchange) == [Phase.CONTINUOUS, Phase.CLOSED, Phase.CONTINUOUS]
    assert exchange.machine.instruments[FAR].status_reason == "its own"


def test_an_auction_that_is_ended_during_a_halt_matches_on_resuming(exchange):
    exchange.do(commands.SetInstrumentStatus(NEAR, InstrumentStatus.AUCTION))
    exchange.place(exchange.account(), BUY, 2, 7_000)
    exchange.place(exchange.account(), SELL, 2, 7_000)
    exchange.do(HALT)
    assert not trades(exchange.do(commands.SetInstrumentStatus(NEAR, InstrumentStatus.ACTIVE)))
    assert trades(exchange.do(RESUME)) == [(7_000, 2)]


def test_a_plain_halt_ends_only_the_orders_that_are_good_for_the_session(exchange):
    alice = exchange.account()
    kept = exchange.order_id(exchange.place(alice, BUY, 1, 6_900))
    exchange.place(alice, BUY, 1, 6_900, time_condition=GFS)
    exchange.do(HALT)
    assert list(exchange.machine.accounts[alice].live) == [kept]


def test_orders_are_cancelled_in_steps_before_the_market_reopens(exchange, monkeypatch):
    monkeypatch.setattr(market_halt, "STEPS_PER_COMMAND", 3)
    accounts = [exchange.account() for _ in range(3)]
    for account_id in accounts:
        assert not outcome(exchange.do(stop(account_id)))
        for _ in range(5):
            exchange.place(account_id, BUY, 1, 6_900)
    steps = [exchange.do(commands.HaltMarket("news", cancel_orders=True))]
    later = exchange.do(stop(accounts[-1]))[0].conditional_id
    steps.append(exchange.do(RESUME))
    while market_halt.has_work(exchange.machine):
        assert phases(exchange) == [Phase.CLOSED] * 2
        exchange.machine = Machine.restore(exchange.machine.snapshot())
        steps.append(exchange.do(commands.AdvanceClock()))
    counts = [len(of(OrderCancelled, events) + of(ConditionalEnded, events)) for events in steps]
    assert (sum(counts), max(counts)) == (18, 3)
    assert exchange.machine.accounts[accounts[-1]].conditionals[later].state == market_halt.PENDING
    assert phases(exchange) == [Phase.CONTINUOUS] * 2


class HaltedStream(Stream):
    """A random stream that follows the halt from its commands alone, and fails if anything trades during it."""

    is_halted = False
    halted_commands = 0

    def _draw(self):
        if self.rng.random() < 0.02:
            return commands.HaltMarket(cancel_orders=self.rng.random() < 0.1)
        command = super()._draw()
        if isinstance(command, commands.ResumeMarket) and self.rng.random() < 0.6:
            return commands.AdvanceClock()
        return command

    def _entry(self, batch, *, time_ns=0):
        results = super()._entry(batch, time_ns=time_ns)
        for command, events in zip(batch, results, strict=True):
            is_switch = isinstance(command, commands.HaltMarket | commands.ResumeMarket)
            if is_switch and not isinstance(events[0], CommandRejected):
                self.is_halted = isinstance(command, commands.HaltMarket)
            if self.is_halted:
                self.halted_commands += 1
                names = {type(event).__name__ for event in events}
                assert not names & {"TradeExecuted", "AuctionMatched", "OrderAccepted", "OrderModified"}, command
        return results


@pytest.mark.parametrize("seed", range(3))
def test_nothing_trades_in_a_random_stream_while_the_market_is_halted(seed, monkeypatch):
    monkeypatch.setattr(market_halt, "STEPS_PER_COMMAND", 5)
    stream = HaltedStream(seed)
    stream.upgrade()
    for _ in range(15):
        stream.run(100)
        invariants.check(stream.machine)
    assert stream.halted_commands > 100
    assert stream.told[TradeExecuted.__name__] > 10
