"""Random days on generated, recorded and live markets pass the reopening checker, and fail it under the old rules."""

import random

import pytest
from msgspec.structs import asdict

from chaos.checkers.book import Book
from chaos.checkers.ledger import Ledger
from chaos.checkers.reopening import Reopening
from chaos.checkers.trade_prices import TradePrices
from node.exchange import commands
from node.exchange.admin.contests import Status
from node.exchange.codec import encode_command
from node.exchange.events import CommandRejected, ExpiryClosed, LiquidationStarted
from node.exchange.levels.rules import NEWEST, NINE
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import Comparison, ConditionType, Offset, PriceType, TimeCondition
from node.prices.generator.market import GeneratedMarket
from tests.chaos.test_feature_checkers import problems
from tests.node.exchange.driver import BUY, MONDAY_NS, SELL, YUAN, Driver, copper, of
from tests.node.exchange.stream.mixed import MixedStream, small_budgets

DAYS = 4
MARGIN = 35_000
NEAR, FAR = "SHFE.cu2611", "SHFE.cu2701"


def within(instrument, price):
    return min(max(price, instrument.lower_limit_ticks + 9), instrument.upper_limit_ticks - 9)


class Days(Driver):
    """Leveraged traders with stops, and two entrants, trade two months. The near one expires on the third day."""

    def __init__(self, source, seed, level=NEWEST.level):
        terms = copper(NEAR, expiry_day=20261125), copper(FAR, expiry_day=20270115)
        super().__init__(*(commands.ListMedianInstrument(**asdict(one)) for one in terms), level=level)
        self.source, self.rng, self.events = source, random.Random(seed), []
        self.do(commands.RegisterUser("root", "$2b$hash", 0x80))
        self.begin_day()
        self.traders = [self.account(cash) for cash in (10**8, 10**8, *[10 * MARGIN] * 4)]
        self.prices, self.market = dict.fromkeys((NEAR, FAR), 7_000), GeneratedMarket(seed)
        if source == "generated":
            self.do(commands.SetGenerator(True, seed))
        elif source == "recorded":
            self.do(commands.StartPlayback("a", "ticks", [NEAR, FAR], MONDAY_NS, 2 * MONDAY_NS, False, 1_000))
        if seed % 2:
            self.open_contest()
        for _ in range(DAYS):
            self.trade_day()

    def do(self, command, *, time_ns=None):
        machine = self.machine
        entry = machine.index + 1, time_ns or machine.real_ns + 1_000, encode_command(command)
        self.log.append(entry)
        (events,) = machine.apply(entry[0], entry[1], [entry[2]])
        getattr(self, "events", []).extend(events)
        return events

    def open_contest(self):
        root = next(iter(self.machine.users))
        self.do(commands.CreateContest("cup", 10 * MARGIN * YUAN, instruments=["cu2701"], by=root))
        for name in ("Ada", "Bo"):
            user_id = self.do(commands.RegisterUser(name, "$2b$hash"))[0].user_id
            self.traders.append(self.do(commands.AddEntrant(1, user_id, name, ""))[0].account_id)
        assert not isinstance(self.do(commands.SetContestStatus(1, 1, Status.OPEN))[0], CommandRejected)

    @property
    def listed(self):
        return [one for one in self.machine.instruments.values() if one.terms.expiry_day >= self.machine.trading_day]

    def trade_day(self):
        rng = self.rng
        self.wait_for_quotes()
        for step in range(12):
            self.play(trend=step > 5)
            for _ in range(2):
                self.act()
            self.let_pass(0.5)
            if self.source != "generated" and rng.random() < 0.08:
                self.send([self.snapshot(one, [], [], []) for one in self.listed])
                self.wait_for_quotes()
        given = {one.instrument_id: within(one, one.last_ticks + rng.choice((-140, 140))) for one in self.listed}
        self.settle(given if rng.random() < 0.5 else None)

    def wait_for_quotes(self):
        """Orders at the price limit wait, a bargain hunter lurks, and a real market moves meanwhile."""
        for one in self.listed:
            way, name = self.rng.choice((BUY, SELL)), one.instrument_id
            limit = one.upper_limit_ticks if way == BUY else one.lower_limit_ticks
            self.place(self.traders[0], way, self.rng.choice((1, 30)), limit, instrument=name)
            self.place(self.traders[1], BUY, 5, one.lower_limit_ticks + 1, instrument=name)
            self.prices[name] += self.rng.randint(-100, 100)
        self.let_pass(2)

    def act(self):
        rng = self.rng
        account_id, one = rng.choice(self.traders[2:]), rng.choice(self.listed)
        way, account = rng.choice((BUY, SELL)), self.machine.accounts[account_id]
        lots = int(0.94 * account.available() / (MARGIN * YUAN))
        if lots < 1:
            return
        name = one.instrument_id
        self.place(account_id, way, lots, one.last_ticks + 5 * way, instrument=name, time_condition=TimeCondition.IOC)
        comparison = Comparison.AT_OR_BELOW if way == BUY else Comparison.AT_OR_ABOVE
        terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, comparison, one.last_ticks - way * rng.randint(30, 120)
        self.do(commands.PlaceConditional(account_id, name, -way, Offset.CLOSEANY, 1, *terms))

    def play(self, *, trend):
        machine, rng = self.machine, self.rng
        if self.source == "generated":
            self.do(commands.SetScenario("", int(trend), rng.choice((-8_000, 8_000)) * trend, int(trend)))
            self.send(self.market.step(machine, machine.time_ns + 1))
            return
        snapshots = []
        for one in self.listed:
            price = self.prices[one.instrument_id] + rng.randint(-2, 2) + trend * rng.choice((-20, 20))
            price = self.prices[one.instrument_id] = within(one, price)
            trades = [
                (price + rng.randint(-3, 3), rng.randint(1, 20), rng.choice((1, -1))) for _ in range(rng.randrange(3))
            ]
            snapshots.append(self.snapshot(one, [(price - 1, 20)], [(price + 1, 20)], trades))
        self.send(snapshots)

    def snapshot(self, one, bids, asks, trades):
        name = one.instrument_id
        return commands.PlaySnapshot(name, next_number(self.machine, name), bids, asks, trades, 0, 1, 10)

    def send(self, snapshots):
        at_ns = self.machine.playback.position_ns
        moment = commands.PlayMoment("a", at_ns, at_ns + 10**9, snapshots)
        for command in [moment] if self.source == "recorded" else snapshots:
            assert not isinstance(self.do(command)[0], CommandRejected)
        if self.source == "live" and self.machine.rules.reopens_at_market:
            self.do(commands.SetLive([one.instrument_id for one in snapshots], True))


@pytest.mark.parametrize("source", ["generated", "recorded", "live"])
def test_a_market_reopens_at_its_own_prices(source):
    events, fills = [], 0
    for seed in range(8):
        days, checker = Days(source, seed), Reopening()
        assert problems(checker, days) == [], seed
        events += days.events
        fills += checker.fills
    assert fills > 40 and len(of(LiquidationStarted, events)) > 4 and of(ExpiryClosed, events)


@pytest.mark.parametrize("source", ["generated", "recorded", "live"])
def test_the_other_checkers_agree(source):
    days = Days(source, 1)
    assert problems(Book(), days) == problems(Ledger(), days) == []


@pytest.mark.parametrize("source", ["generated", "recorded", "live"])
def test_the_checker_finds_the_faults_of_the_old_rules(source):
    logs = [Days(source, seed, NINE.level) for seed in range(4)]
    found = " ".join(problem for days in logs for problem in problems(Reopening(every_level=True), days))
    assert "a waiting order filled at" in found and "a stop with that trigger fired" in found
    assert "a liquidation order was entered" in found or source == "live"  # the old log does not name a live feed
    assert problems(Reopening(), logs[0]) == []


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(4))
def test_the_stream_that_mixes_all_features_passes(seed):
    stream = MixedStream(seed, recorded=seed % 2 == 1)
    stream.run(1_500)
    assert problems(Reopening(), stream) == []


@pytest.mark.integration
@pytest.mark.parametrize("seed", [0, 2, 3, 5])
def test_halts_and_changes_that_take_many_steps_pass(seed):
    with small_budgets():
        stream = MixedStream(seed, recorded=seed % 2 == 1)
        stream.run(1_500)
        assert stream.told["ChangeContinued"] and stream.accepted["HaltMarket"]
        assert problems(Reopening(), stream) + problems(Book(), stream) == []


@pytest.mark.parametrize(
    "change",
    [
        commands.ModifyProduct("SHFE.cu", [("margin_long_rate", 10**8)]),
        commands.SetSchedule(FAR, [(20261120, 5 * 10**8, 0, 0)]),
    ],
)
def test_the_book_checker_knows_that_new_terms_pause_a_market_without_quotes(change):
    driver, prices = Driver(copper(FAR), level=NEWEST.level), TradePrices()
    driver.begin_day()
    driver.do(commands.PlaySnapshot(FAR, 1, [], [], [(7_000, 1, 1)]))
    prices.read_missing(driver.machine)
    assert not prices.may_reopen(FAR)
    for event in driver.do(change):
        prices.follow(event, change)
    assert not driver.machine.instruments[FAR].played.is_quoting
    assert prices.may_reopen(FAR)
