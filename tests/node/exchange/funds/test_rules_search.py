"""Random orders, prices, settlements, corrections and restarts under an account's rules, against a ledger of trades.

QAEXCHANGE_SEEDS=1..500 chooses other seeds. With `-s`, each seed prints how far its losses went beyond the limit.
"""

import os
import random
from collections import Counter

import pytest

from node.exchange import commands, events, rejects
from node.exchange.machine import Machine
from tests.node.exchange.busts import DayTrades
from tests.node.exchange.driver import BUY, CLOSETODAY, OPEN, SELL, YUAN, Driver, copper, outcome

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..6").split(".."))
CU, AL = "SHFE.cu2701", "SHFE.al2701"
TICK, FEE = 50 * YUAN, 175_000  # per lot
JUMP_MAX = 20  # ticks
DEPTH_TICKS = 2  # from the last price to the quotes that a liquidation finds


class Ledger:
    """Values one account by what it paid and received for its lots. Payments do not enter."""

    def __init__(self, account_id):
        self.account_id = account_id
        self.settled = {CU: 7_000, AL: 7_000}
        self.trades = {}  # today's
        self.carried = Counter()  # lots by instrument and side
        self.resting = {}  # opening orders: id -> [instrument, lots]
        self.limit, self.total_lots, self.products = 0, 0, None
        self.is_locked = self.must_close = False

    def observe(self, happened):
        for event in happened:
            match event:
                case events.OrderAccepted(account_id=self.account_id, offset=0):
                    self.resting[event.order_id] = [event.instrument_id, event.volume]
                case events.OrderModified() if event.order_id in self.resting:
                    self.resting[event.order_id][1] = event.volume_left
                case events.OrderCancelled():
                    self.resting.pop(event.order_id, None)
                case events.TradeExecuted():
                    self.trades[event.instrument_id, event.trade_id] = event
                    for order_id in {event.buy_order_id, event.sell_order_id} & self.resting.keys():
                        self.resting[order_id][1] -= event.volume
                case events.TradeBusted():
                    del self.trades[event.instrument_id, event.trade_id]
        self.resting = {order_id: order for order_id, order in self.resting.items() if order[1]}

    def fills(self):
        for trade in self.trades.values():
            if trade.buy_account_id == self.account_id:
                yield trade, BUY, trade.buy_offset
            if trade.sell_account_id == self.account_id:
                yield trade, SELL, trade.sell_offset

    def price(self, name):
        prices = [trade.price_ticks for trade in self.trades.values() if trade.instrument_id == name]
        return prices[-1] if prices else self.settled[name]

    def held(self):
        lots = self.carried.copy()
        for trade, direction, offset in self.fills():
            if offset == OPEN:
                lots[trade.instrument_id, direction] += trade.volume
            else:
                lots[trade.instrument_id, -direction] -= trade.volume
        return lots

    def loss(self):
        moves = {name: self.price(name) - self.settled[name] for name in self.settled}
        ticks = sum(side * lots * moves[name] for (name, side), lots in self.carried.items())
        fees = 0
        for trade, direction, _ in self.fills():
            ticks += direction * trade.volume * (self.price(trade.instrument_id) - trade.price_ticks)
            fees += trade.volume * FEE
        return fees - ticks * TICK

    def lots_used(self):
        return self.held().total() + sum(lots for _, lots in self.resting.values())

    def allows(self, name):
        return self.products is None or name[:7] in self.products

    def may_open(self, name, lots):
        has_room = not self.total_lots or self.lots_used() + lots <= self.total_lots
        return has_room and self.allows(name) and not (self.is_locked or self.must_close)


class Run(Driver):
    def __init__(self, seed):
        self.day_trades, self.ledger = DayTrades(), Ledger("")
        super().__init__(copper(), copper(AL, product="al"))
        self.begin_day()
        self.rng = random.Random(seed)
        self.me, self.maker, self.taker = (self.account(10**9) for _ in range(3))
        self.ledger.account_id = self.me
        self.beyond = []  # yuan when the account was flat again; "at once" if a trade reached the limit, with quotes
        self.change_rules()

    def do(self, command, **options):
        happened = super().do(command, **options)
        self.day_trades.observe(happened)
        self.ledger.observe(happened)
        return happened

    def change_rules(self):
        rng, ledger = self.rng, self.ledger
        limit = rng.choice((0, 2_000, 5_000, 5_000)) * YUAN
        if not limit or limit > max(ledger.limit, ledger.loss()):
            ledger.is_locked = ledger.must_close = False
        ledger.limit, ledger.total_lots = limit, rng.choice((0, 6, 10))
        ledger.products = rng.choice((None, None, None, None, ["SHFE.cu"], []))
        rules = commands.RuleValues(limit, ledger.total_lots, ledger.products)
        assert not outcome(self.do(commands.SetAccountLimits(self.me, 0, 0, rules=rules)))
        assert all(ledger.allows(name) for name, _ in ledger.resting.values())

    def open(self):
        rng = self.rng
        name, direction, lots = rng.choice((CU, AL)), rng.choice((BUY, SELL)), rng.randint(1, 4)
        price = self.ledger.price(name) - direction * rng.choice((0, 0, 0, 15))
        is_allowed = self.ledger.may_open(name, lots)
        code = outcome(self.place(self.me, direction, lots, price, instrument=name))
        assert code in ((0,) if is_allowed else (rejects.ACCOUNT_RULE.code, rejects.RISK_RATIO_TOO_HIGH.code))
        if price == self.ledger.price(name):
            self.place(self.maker, -direction, lots, price, instrument=name)

    def amend(self):
        for order_id, (name, _) in list(self.ledger.resting.items())[:1]:
            is_allowed = self.ledger.may_open(name, 2)
            volume = self.machine.orders[order_id].volume + 2
            assert (outcome(self.do(commands.ModifyOrder(self.me, order_id, volume=volume))) == 0) == is_allowed

    def close(self):
        for (name, side), lots in self.ledger.held().items():
            if lots:
                offset = 1 if self.machine.accounts[self.me].positions[name].side(side).his else CLOSETODAY
                price = self.ledger.price(name)
                code = outcome(self.place(self.me, -side, 1, price, instrument=name, offset=offset))
                assert code in (0, rejects.INSUFFICIENT_POSITION.code)
                self.place(self.maker, side, 1, price, instrument=name)
                return

    def move(self):
        name = self.rng.choice((CU, AL))
        price = self.ledger.price(name) + self.rng.randint(-JUMP_MAX, JUMP_MAX)
        self.place(self.maker, SELL, 1, price, instrument=name)
        self.place(self.taker, BUY, 1, price, instrument=name)

    def pay(self):
        self.do(commands.AdjustCash(self.me, self.rng.choice((-9_000, 9_000)) * YUAN, "a payment"))

    def end_day(self):
        ledger = self.ledger
        prices = {name: ledger.price(name) + self.rng.randint(-60, 60) for name in (CU, AL)}
        self.settle(prices)
        ledger.carried, ledger.trades, ledger.settled, ledger.is_locked = ledger.held(), {}, prices, False
        if self.rng.random() < 0.5:
            prices[CU] += 50
            day = self.machine.instruments[CU].settled_day
            correction = commands.CorrectSettlement(day, [(CU, prices[CU])], "a wrong price", by="U00000001")
            assert not outcome(self.do(correction))

    def bust(self):
        ledger = self.ledger
        for trade, _, _ in list(ledger.fills())[-1:]:
            was_busted = not outcome(self.do(self.day_trades.bust(self.machine, trade.instrument_id, trade.trade_id)))
            if was_busted and ledger.is_locked and ledger.loss() < ledger.limit:
                ledger.is_locked = ledger.must_close = False

    def fail_over(self):
        self.machine = Machine.restore(list(self.machine.snapshot()))

    def pass_round(self, step):
        """Let the risk monitor run, in most cases with quotes on which a liquidation can close."""
        ledger = self.ledger
        is_reached = 0 < ledger.limit <= ledger.loss() and not ledger.is_locked
        if is_reached:
            ledger.is_locked = ledger.must_close = True
        had_lots = ledger.held().total() > 0
        is_liquid = self.rng.random() < 0.8
        for other in (self.maker, self.taker):
            self.do(commands.CancelAll(other))
        if is_liquid and (ledger.is_locked or ledger.must_close):
            for name in (CU, AL):
                price = ledger.price(name)
                self.place(self.maker, BUY, 500, price - DEPTH_TICKS, instrument=name)
                self.place(self.maker, SELL, 500, price + DEPTH_TICKS, instrument=name)
        self.let_pass(4 if ledger.must_close or ledger.is_locked else 1.1)
        self.do(commands.CancelAll(self.maker))
        if 0 < ledger.limit <= ledger.loss():  # the closing trades of yesterday's liquidation can reach it
            ledger.is_locked = True
        account = self.machine.accounts[self.me]
        assert bool(account.rules and account.rules.is_locked) == ledger.is_locked
        if ledger.is_locked or ledger.must_close:
            ledger.must_close = ledger.held().total() > 0
            assert not ledger.resting and not (is_liquid and ledger.must_close)
            if had_lots and ledger.is_locked and not ledger.must_close:
                is_prompt = is_reached and step in (self.move, self.open)
                self.beyond.append(("at once" if is_prompt else "otherwise", (ledger.loss() - ledger.limit) / YUAN))
        assert account.liquidating == ledger.must_close


@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
def test_the_rules_hold(seed):
    run = Run(seed)
    weights = {
        run.move: 40, run.open: 25, run.amend: 4, run.close: 4, run.pay: 3, run.end_day: 3, run.bust: 4,
        run.change_rules: 4, run.fail_over: 2,
    }  # fmt: skip
    for step in run.rng.choices(list(weights), list(weights.values()), k=120):
        step()
        run.pass_round(step)
    print("beyond the limit:", *run.beyond)
