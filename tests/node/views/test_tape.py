"""The packed tape answers like one plain list of all trades, through busts, expiries, closings and snapshots."""

from __future__ import annotations

import inspect
from random import Random

import msgspec
import pytest

from node.backup.rebuild import Rebuilt
from node.exchange.codec import encode_command
from node.exchange.commands import OpenAccount, RegisterUser
from node.exchange.events import DaySettled, ExpiryClosed, FillReversed, TradeExecuted
from node.exchange.levels.rules import THIRTEEN, TWELVE
from node.exchange.types import MARKET_ACCOUNT, InstrumentStatus
from node.history.snapshots import views
from node.views import tape
from node.views.fill import Fill
from tests.api.exchange import copper

NAMES = [f"{exchange}.cu27{month:02}" for exchange in ("SHFE", "INE") for month in (1, 2, 3)]


def event(kind, **given):
    return kind(**dict.fromkeys(kind.__struct_fields__, 0) | given)


class Market:
    """Feeds made-up events to a tape, and keeps every trade in `plain`."""

    def __init__(self, seed):
        self.rng = Random(seed)
        self.node = Rebuilt()
        self.machine = self.node.machine
        setup = [copper(instrument_id=name) for name in NAMES]
        setup += [RegisterUser("alice", "$2b$12$" + "." * 53)]
        setup += [OpenAccount("U00000001", f"account {number}", 0) for number in range(5)]
        self.machine.apply(1, 10**18, list(map(encode_command, setup)))
        self.machine.rules = TWELVE
        self.accounts = list(self.machine.accounts)
        self.open = list(self.accounts)
        self.listed = list(NAMES)
        self.limits = dict.fromkeys([*NAMES, *self.accounts], 1_000)
        self.trade_ids = {"SHFE": 0, "INE": 0}
        self.plain = []
        self.index = 1
        self.time_ns = 10**18

    def observe(self, events):
        self.node.tape.observe(self.index, self.time_ns, [events])
        self.index += 1
        self.time_ns += self.rng.choice((0, 1, 30, 100, -100)) * 10**9

    def record(self, trade):
        self.plain.append(Fill(trade, self.time_ns, self.index, len(self.plain) + 1))

    def trade(self):
        rng = self.rng
        trades = []
        name = rng.choice(self.listed)
        exchange = name.partition(".")[0]
        for _ in range(rng.choice((1, 19, 64, 500))):
            self.trade_ids[exchange] += rng.choice((1, 1, 3))
            buyer, seller = rng.choices([MARKET_ACCOUNT, *self.open], k=2)
            sides = buyer, 1, 0, 0, 5, -rng.getrandbits(60), seller, 2, 1, 3, 4, 0
            trades.append(TradeExecuted(self.trade_ids[exchange], name, rng.randrange(9_000), 1, 1, *sides))
            self.record(trades[-1])
        self.observe(trades)

    def bust(self):
        fill = self.rng.choice(self.plain[-self.rng.choice((1, 200, 3_000)) :])
        trade = fill.trade
        users = [account for account in self.accounts if account in (trade.buy_account_id, trade.sell_account_id)]
        if users and trade.trade_id > 0:
            fill.busted = True
            named = {"instrument_id": trade.instrument_id, "trade_id": trade.trade_id}
            self.observe([event(FillReversed, account_id=account, **named) for account in users])

    def settle(self):
        rng = self.rng
        if len(self.listed) > 1 and rng.random() < 0.5:
            name = self.listed.pop(rng.randrange(len(self.listed)))
            self.machine.instruments[name].status = int(InstrumentStatus.EXPIRED)
            closed = event(ExpiryClosed, expiry_id=self.index, account_id=self.open[0], instrument_id=name, direction=1)
            self.record(tape.expiry_trade(closed))
            self.observe([closed])
        if len(self.open) > 1 and rng.random() < 0.5:
            self.machine.accounts[self.open.pop()].closed = True
        if self.machine.rules is THIRTEEN:
            for key in self.limits.keys() - {*self.listed, *self.open}:
                self.limits[key] = min(self.limits[key], 20)
            if self.accounts[-2] not in self.open:
                self.machine.accounts.pop(self.accounts[-1], None)
                self.limits[self.accounts[-1]] = 0
        self.observe([event(DaySettled)])

    def snapshot(self):
        return list(views.write(self.node.hub, self.node.tape, self.node.candles, self.node.quotes))

    def restart(self):
        chunks = self.snapshot()
        node = self.node = Rebuilt()
        node.tape = tape.Tape(self.machine)
        assert not list(views.restore(node.hub, node.tape, node.candles, node.quotes, chunks))
        assert self.snapshot() == chunks

    def check(self):
        recent = self.node.tape
        assert recent.count == len(self.plain)
        newest_first = self.plain[::-1]
        public = [fill for fill in newest_first if fill.trade.trade_id > 0]
        kept = []
        for name in NAMES:
            expected = [fill for fill in public if fill.trade.instrument_id == name][: self.limits[name]]
            assert recent.public(name, 2_000) == expected
            assert recent.public(name, 70) == expected[:70]
            assert recent.has_shortened_instrument(name) == (self.limits[name] == 20 and len(expected) == 20)
            kept += expected
        for account in self.accounts:
            own = [fill for fill in newest_first if account in (fill.trade.buy_account_id, fill.trade.sell_account_id)]
            expected = own[: self.limits[account]]
            assert list(reversed(recent.fills(account))) == expected
            assert list(recent.fills(account)) == expected[::-1]
            assert len(recent.fills(account)) == len(expected)
            assert not expected or recent.fills(account).length_max == self.limits[account]
            kept += expected
        for exchange, last in self.trade_ids.items():
            expected = [fill for fill in public if fill.trade.instrument_id.startswith(exchange)]
            by_id = {fill.trade.trade_id: fill for fill in expected[: tape.TRADES_BY_ID_MAX]}
            busted = [fill.trade.trade_id for fill in expected if fill.busted]
            for trade_id in (*self.rng.choices(range(last + 2), k=30), *busted, last, last + 1):
                assert recent.trade(exchange, trade_id) == by_id.get(trade_id)
            kept += by_id.values()
        # Earlier releases read every block like this. At level 13, they must get far enough to report the level.
        blocks = [msgspec.msgpack.decode(chunk[4:], type=list[Fill]) for chunk in self.snapshot()[1:-1]]
        if self.machine.rules is TWELVE:
            numbers = {fill.number for fill in kept}
            stored = [fill for block in blocks for fill in block]
            assert stored == [fill for fill in self.plain if fill.number in numbers]


SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.integration) for seed in (1, 2))]
SEEDS += [pytest.param(seed, marks=pytest.mark.slow) for seed in range(3, 60)]


@pytest.mark.parametrize("seed", SEEDS)
def test_the_tape_agrees_with_a_plain_list(seed, monkeypatch):
    if inspect.isfunction(tape.expiry_trade):  # compiled code has inlined the limit
        monkeypatch.setattr(tape, "TRADES_BY_ID_MAX", 700)
    market = Market(seed)
    market.trade()
    steps = [market.trade, market.bust, market.settle, market.restart]
    for rules in (TWELVE, THIRTEEN, THIRTEEN):
        market.machine.rules = rules
        for _ in range(3):
            for step in market.rng.choices(steps, (10, 6, 2, 1), k=15):
                step()
            market.check()
        market.restart()
    market.check()


def test_trades_are_packed_after_a_minute_and_not_before():
    recent = tape.Tape()
    sides = (MARKET_ACCOUNT, 0, 0, 0, 0, 0) * 2
    recent.observe(1, 0, [[TradeExecuted(number, NAMES[0], 7_000, 1, 1, *sides) for number in range(1, 200)]])
    recent.observe(2, 59 * 10**9, [])
    assert recent.packed_bytes == 0
    recent.observe(3, 60 * 10**9, [])
    assert recent.packed_bytes == sum(len(block[-1]) for packed in recent.packed() for block in packed.blocks) > 0
