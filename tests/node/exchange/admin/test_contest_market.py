"""On a played market, no user can pass money to an entrant or harm one (RULES.md, contest-markets).

Most tests run at level 8 too, where entrants share the market's book.
"""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from node.exchange import commands, rejects
from node.exchange.admin.contests import ONE, Status
from node.exchange.codec import encode_command
from node.exchange.events import MarketOrdersCleared, OrderCancelled, TradeExecuted
from node.exchange.levels.rules import NEWEST
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.trading_day import settlement_prices
from node.exchange.trading_day.scheduled_terms import locked_direction
from node.exchange.types import (
    RATE_SCALE,
    CancelReason,
    Comparison,
    ConditionType,
    InstrumentStatus,
    PriceType,
    SettlementRule,
    VolumeCondition,
)
from node.prices.generator.market import GeneratedMarket
from node.views.messages.render import english
from tests.node.exchange.admin.test_contests import CAPITAL, CU, FEE, Cup
from tests.node.exchange.driver import BUY, CLOSETODAY, IOC, OPEN, SELL, YUAN, code, copper, index_future, of

APART = CancelReason.CONTEST_MARKET_ONLY
RECORDING = "a" * 64
shared_book = pytest.mark.parametrize("cup", [8], indirect=True)


class PlayedCup(Cup):
    """The contest, on a market that bids 6,998 and asks 7,002 for five lots."""

    def __init__(self, **options: int) -> None:
        super().__init__(**options)
        self.friend = self.account()
        self.instrument = self.machine.instruments[CU]
        self.quote(6_998, 7_002, (7_000, 1, BUY))

    def quote(self, bid: int, ask: int, *trades: tuple[int, int, int]) -> list:
        sides = ([(price, 5)] if price else [] for price in (bid, ask))
        return play(self, *sides, list(trades))

    def allow(self, price: int) -> None:
        """Widen the price bound until the next snapshot, as a far quote of the source would."""
        played = self.instrument.played
        if played.high_ticks:
            played.set_range(min(played.low_ticks, price), max(played.high_ticks, price))

    def print_at(self, price: int, lots: int = 1) -> None:
        """Have two outsiders take the market's lots on one side, and trade with each other beyond them."""
        way = BUY if price > 7_000 else SELL
        self.allow(price)
        self.place(self.friend, -way, lots, price)
        self.place(self.outsider, way, 5 + lots, price, time_condition=IOC)
        assert self.instrument.last_ticks == price

    def lots(self, account_id: str) -> int:
        position = self.machine.accounts[account_id].positions[CU]
        return position.long.volume - position.short.volume


@pytest.fixture(params=[8, NEWEST.level])
def cup(request: pytest.FixtureRequest) -> PlayedCup:
    return PlayedCup(level=request.param)


def play(cup: Cup, *book: list) -> list:
    """Play a snapshot's bids, asks and trades as the current source would."""
    snapshot, at = commands.PlaySnapshot(CU, next_number(cup.machine, CU), *book), cup.machine.playback.position_ns
    return cup.do(
        commands.PlayMoment(RECORDING, at, at + 1, [snapshot]) if cup.machine.playback.plays(CU) else snapshot
    )


def start(cup: Cup, source: str, instrument_id: str = CU) -> list:
    now = cup.machine.time_ns
    recording = commands.StartPlayback(RECORDING, "r", [instrument_id], now, now + 10**13, False, 1_000, False)
    return cup.do(recording if source == "recording" else commands.SetGenerator(True))


def fills(events: list) -> list[tuple[int, int]]:
    return [(one.price_ticks, one.volume) for one in of(TradeExecuted, events)]


def reasons(events: list) -> list[int]:
    return [one.reason for one in of(OrderCancelled, events)]


@pytest.mark.parametrize("price", [7_001, 7_002, 7_600])
@shared_book
def test_no_user_reaches_an_entrants_order(cup: PlayedCup, price: int) -> None:
    cup.place(cup.ada, SELL, 1, price)
    events = cup.place(cup.outsider, BUY, 6, 7_600)
    assert (fills(events), reasons(events), cup.lots(cup.ada)) == ([(7_002, 5)], [APART], 0)
    assert reasons(cup.place(cup.bo, BUY, 1, 7_600)) == [APART]
    cup.check_snapshot()


@shared_book
def test_an_entrant_passes_over_a_cheap_offer(cup: PlayedCup) -> None:
    cup.place(cup.friend, SELL, 9, 6_999)
    assert fills(cup.place(cup.ada, BUY, 1, 7_010)) == [(7_002, 1)]
    assert reasons(cup.place(cup.ada, BUY, 1, 7_001)) == [APART]


@shared_book
def test_fill_or_kill_counts_only_the_lots_that_it_can_reach(cup: PlayedCup) -> None:
    cup.place(cup.friend, SELL, 1, 7_000)
    cup.place(cup.ada, SELL, 1, 7_001)
    whole = {"time_condition": IOC, "volume_condition": VolumeCondition.ALL}
    assert fills(cup.place(cup.outsider, BUY, 7, 7_010, **whole)) == []
    assert fills(cup.place(cup.outsider, BUY, 6, 7_010, **whole)) == [(7_000, 1), (7_002, 5)]


@pytest.mark.parametrize("price", [7_001, 7_002])
def test_a_resting_order_waits_for_the_opposite_quote_and_fills_at_its_price(cup: PlayedCup, price: int) -> None:
    cup.place(cup.ada, SELL, 1, price)
    assert fills(cup.quote(6_998, 7_002, (7_002, 50, BUY))) == [(7_002, 50)]
    assert cup.lots(cup.ada) == 0
    assert (fills(cup.quote(7_005, 7_009)), cup.lots(cup.ada)) == ([(7_005, 1)], -1)
    cup.check_snapshot()


@pytest.mark.parametrize("auction", [False, True])
def test_an_order_beyond_a_locked_price_does_not_jump_its_queue(cup: PlayedCup, auction: bool) -> None:
    cup.quote(7_200, 0)
    if auction:
        cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION))
    cup.place(cup.ada, BUY, 1, 7_201)
    cup.quote(7_200, 0, (7_200, 50, SELL))
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    assert cup.lots(cup.ada) == 0


@pytest.mark.parametrize("running", [True, False])
def test_a_book_that_missed_a_snapshot_during_a_halt_is_gone_when_trading_resumes(
    cup: PlayedCup, running: bool
) -> None:
    start(cup, "recording")
    cup.quote(6_998, 7_002)
    if not running:
        cup.do(commands.ResetContest(1, 1))
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.SUSPENDED))
    cup.quote(7_098, 7_102)
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    assert fills(cup.place(cup.ada if running else cup.outsider, BUY, 1, 7_010)) == []
    cup.check_snapshot()


def test_a_market_buy_without_a_price_limit_reserves_little_more_than_its_margin() -> None:
    cup, name = Cup(), "SHFE.cu2702"
    cup.do(replace(index_future(), instrument_id=name, product="cu", limit_up_rate=0, volume_multiple=10))
    price = cup.machine.instruments[name].pre_settlement_ticks
    cup.do(commands.PlaySnapshot(name, 1, [(price - 1, 5)], [(price, 5)], []))
    assert fills(cup.do(commands.PlaceOrder(cup.ada, name, BUY, OPEN, 1, PriceType.MARKET, 0))) == [(price, 1)]


def test_a_trade_far_from_the_market_liquidates_and_stops_no_entrant(cup: PlayedCup) -> None:
    cup.place(cup.ada, SELL, 2, 6_998)
    stop = (ConditionType.STOP_LOSS, Comparison.AT_OR_ABOVE, 7_100)
    cup.do(commands.PlaceConditional(cup.ada, CU, BUY, CLOSETODAY, 2, PriceType.MARKET, 0, *stop))
    cup.print_at(7_700)
    cup.let_pass(6)
    account = cup.machine.accounts[cup.ada]
    assert account.balance() < account.margin, "at the last price it would be liquidated"
    assert (account.liquidating, account.pending_conditionals(), cup.lots(cup.ada)) == (False, 1, -2)
    assert cup.scores()[0].equity_units == CAPITAL - 2 * FEE - 200 * YUAN


@shared_book
def test_a_stop_gets_out_although_others_have_emptied_the_book(cup: PlayedCup) -> None:
    cup.place(cup.ada, BUY, 2, 7_002)
    cup.place(cup.outsider, SELL, 5, 6_998)
    cup.place(cup.friend, BUY, 2, 6_400)
    stop = (ConditionType.STOP_LOSS, Comparison.AT_OR_BELOW, 7_000)
    events = cup.do(commands.PlaceConditional(cup.ada, CU, SELL, CLOSETODAY, 2, PriceType.MARKET, 0, *stop))
    assert (fills(events), cup.lots(cup.ada)) == ([(6_988, 2)], 0)


@shared_book
def test_a_liquidation_gets_out_although_others_have_emptied_the_book(cup: PlayedCup) -> None:
    cup.place(cup.ada, SELL, 2, 6_998)
    cup.place(cup.outsider, BUY, 5, 7_002)
    assert fills(cup.do(commands.ForceLiquidate(cup.ada, "test")) + cup.let_pass(1)) == [(7_012, 2)]


def test_nobody_gets_out_at_a_locked_limit(cup: PlayedCup) -> None:
    cup.place(cup.ada, BUY, 1, 7_002)
    cup.quote(0, 6_300, (6_300, 1, SELL))
    assert fills(cup.place(cup.ada, SELL, 1, 6_300, offset=CLOSETODAY)) == []


def test_an_old_last_price_gives_no_profit(cup: PlayedCup) -> None:
    cup.quote(6_948, 6_952)
    cup.place(cup.ada, BUY, 1, 6_952)
    assert cup.scores()[0].equity_units == CAPITAL - FEE


def test_users_cannot_move_the_settlement_price(cup: PlayedCup) -> None:
    cup.print_at(7_700, 20)
    cup.settle()
    assert cup.instrument.pre_settlement_ticks == 7_000


@pytest.mark.parametrize(("price", "expected"), [(7_600, ([], [APART])), (6_990, ([(6_998, 1)], []))])
@shared_book
def test_an_auction_gives_an_entrant_only_the_markets_price(cup: PlayedCup, price: int, expected: tuple) -> None:
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION))
    cup.quote(6_998, 7_002, (7_000, 3, BUY))
    cup.place(cup.ada, SELL, 1, price)
    cup.place(cup.outsider, BUY, 20, 7_600)
    events = cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    own = [one for one in of(TradeExecuted, events) if one.sell_account_id == cup.ada]
    assert (fills(own), reasons(events)) == expected


def test_the_lots_that_an_auction_leaves_over_do_not_stay_inside_the_spread(cup: PlayedCup) -> None:
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION))
    cup.quote(6_990, 7_010, (7_009, 3, BUY))
    cup.place(cup.outsider, BUY, 3, 7_010)
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    assert fills(cup.place(cup.ada, SELL, 1, 6_990)) == [(6_990, 1)]
    cup.check_snapshot()


def test_an_auction_without_trades_reports_the_quotes_that_it_removes(cup: PlayedCup) -> None:
    """The feeds publish a book only if an event names it."""
    instrument = cup.instrument
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION))
    cup.quote(6_998, 7_002)
    cup.do(
        commands.modification(
            replace(instrument.terms, limit_up_rate=instrument.terms.limit_up_rate + 10**7), instrument.version
        )
    )
    assert instrument.book.best_ticks(BUY) == 6_998
    events = cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    assert not instrument.book.best_ticks(BUY) and not of(TradeExecuted, events)
    assert (MarketOrdersCleared(CU) in events) == cup.machine.rules.reports_removed_quotes


def test_a_month_without_the_market_is_closed_unless_the_contest_names_it(cup: PlayedCup) -> None:
    other = "SHFE.cu2702"
    cup.do(copper(instrument_id=other))
    assert code(cup.place(cup.ada, BUY, 1, 7_000, instrument=other)) == rejects.NOT_IN_CONTEST.code
    cup.do(commands.ModifyContest(1, "cup", ["cu", other], 0, 0))
    cup.order_id(cup.place(cup.ada, BUY, 1, 7_000, instrument=other))


def test_an_instrument_that_leaves_the_contest_is_protected_while_an_entrant_holds_it(cup: PlayedCup) -> None:
    cup.place(cup.ada, BUY, 1, 7_002)
    before = cup.scores()[0].equity_units
    cup.do(commands.ModifyContest(1, "cup", ["IF"], 0, 0))
    cup.print_at(7_600)
    cup.let_pass(6)
    assert cup.scores()[0].equity_units == before
    cup.place(cup.friend, BUY, 1, 7_600)
    cup.check_snapshot()
    assert fills(cup.place(cup.ada, SELL, 1, 6_990, offset=CLOSETODAY)) == [(6_998, 1)]
    cup.let_pass(6)
    assert not cup.instrument.contested


def test_entrants_trade_with_users_again_after_the_round(cup: PlayedCup) -> None:
    cup.place(cup.ada, BUY, 1, 7_002)
    cup.status(Status.FINISHED)
    cup.place(cup.outsider, BUY, 1, 7_001)
    assert fills(cup.place(cup.ada, SELL, 1, 7_001, offset=CLOSETODAY)) == [(7_001, 1)]


@pytest.mark.parametrize("source", ["recording", "generator"])
def test_the_last_mark_holds_from_the_end_of_the_market_to_the_end_of_the_round(cup: PlayedCup, source: str) -> None:
    start(cup, source)
    cup.quote(6_998, 7_002)
    cup.place(cup.ada, SELL, 2, 6_998)
    cup.place(cup.bo, BUY, 2, 7_002)
    cup.quote(7_010, 7_014)
    before = cup.scores()
    if source == "recording":
        cup.do(commands.StopPlayback(RECORDING))
    else:
        cup.do(commands.SetGenerator(False))
        cup.quote(0, 0)
    cup.trade(cup.friend, cup.outsider, 1, 7_700)
    cup.let_pass(6)
    assert [one.equity_units for one in cup.scores()] == [one.equity_units for one in before]
    assert fills(cup.trade(cup.bo, cup.friend, 1, 6_300)) == []
    cup.check_snapshot()
    assert fills(cup.place(cup.bo, SELL, 2, 7_000, offset=CLOSETODAY)) == [(7_010, 2)]
    assert fills(cup.do(commands.ForceLiquidate(cup.ada, "test")) + cup.let_pass(1)) == [(7_010, 2)]
    cup.do(commands.ResetContest(1, 1))
    cup.status(Status.OPEN)
    assert not cup.instrument.contested


def test_a_quote_without_a_trade_starts_a_liquidation(cup: PlayedCup) -> None:
    cup.place(cup.ada, SELL, 2, 6_998)
    cup.let_pass(6)
    cup.quote(7_690, 7_694)
    assert fills(cup.let_pass(6))[0][0] == 7_694


def test_users_cannot_move_the_price_band(cup: PlayedCup) -> None:
    cup.do(commands.SetPriceBand(CU, RATE_SCALE // 50))
    cup.place(cup.ada, BUY, 2, 7_002)
    cup.print_at(7_140)
    for direction, price in ((BUY, 7_141), (SELL, 6_859)):
        (rejected,) = cup.place(cup.friend, direction, 1, price)
        assert "with the market's price at 70000" in english(rejected.detail)
    assert fills(cup.place(cup.ada, SELL, 1, 6_860, offset=CLOSETODAY)) == [(6_998, 1)]


@shared_book
def test_a_narrow_price_band_locks_no_entrant_in(cup: PlayedCup) -> None:
    cup.do(commands.SetPriceBand(CU, RATE_SCALE // 1_000))
    cup.place(cup.ada, BUY, 1, 7_002)
    cup.place(cup.outsider, SELL, 5, 6_998)
    assert fills(cup.do(commands.PlaceOrder(cup.ada, CU, SELL, CLOSETODAY, 1, PriceType.MARKET, 0))) == [(6_993, 1)]


@pytest.mark.parametrize(
    ("snapshot", "price", "expected"),
    [(True, 7_000, []), (True, 7_010, [(7_010, 3), (7_010, 5)]), (False, 7_000, []), (False, 7_010, [(7_010, 5)])],
)
@shared_book
def test_an_auction_gives_an_entrant_only_the_markets_lots(
    cup: PlayedCup, snapshot: bool, price: int, expected: list
) -> None:
    cup.do(commands.AdjustCash(cup.ada, 10**7 * YUAN, "enough for a large order"))
    cup.quote(6_990, 7_010, (6_990, 1, SELL))
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION))
    if snapshot:
        cup.quote(6_989, 7_010, (6_990, 3, SELL))
    cup.place(cup.ada, BUY, 200, price)
    cup.place(cup.friend, SELL, 1, 7_000)
    events = cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    own = [one for one in of(TradeExecuted, events) if one.buy_account_id == cup.ada]
    assert (fills(own), reasons(events)) == (expected, [APART])
    cup.check_snapshot()


@pytest.mark.parametrize("source", ["recording", "generator"])
def test_entrants_wait_for_the_first_snapshot(source: str) -> None:
    cup = Cup()
    cup.do(commands.ModifyContest(1, "cup", [CU], 0, 0))
    cup.place(cup.bo, SELL, 2, 6_300)
    start(cup, source)
    assert code(cup.place(cup.ada, BUY, 2, 6_300)) == rejects.CONTEST_NOT_OPEN.code
    assert reasons(cup.let_pass(1)) == [CancelReason.BY_ADMINISTRATOR]
    cup.check_snapshot()
    play(cup, [(6_998, 5)], [(7_002, 5)], [])
    assert fills(cup.place(cup.ada, BUY, 2, 7_002)) == [(7_002, 2)]


def test_nobody_trades_against_the_book_that_a_recording_is_about_to_replace(cup: PlayedCup) -> None:
    """The recording is moved to the previous settlement price, so the jump to its first price can be foreseen."""
    start(cup, "generator")
    cup.quote(7_098, 7_102, (7_100, 1, BUY))
    start(cup, "recording")
    assert fills(cup.place(cup.ada, SELL, 1, 7_098)) == []
    cup.quote(6_998, 7_002, (7_000, 1, BUY))
    assert cup.scores()[0].equity_units == CAPITAL
    cup.check_snapshot()


def test_entrants_wait_in_a_month_that_is_listed_after_the_start() -> None:
    cup, other = Cup(), "SHFE.cu2702"
    start(cup, "recording", other)
    cup.do(copper(instrument_id=other))
    assert code(cup.place(cup.ada, BUY, 1, 7_000, instrument=other)) == rejects.CONTEST_NOT_OPEN.code
    cup.do(commands.StopPlayback(RECORDING))
    cup.order_id(cup.place(cup.ada, BUY, 1, 7_000, instrument=other))


def test_a_liquidation_waits_at_the_mark_while_the_market_has_no_prices(cup: PlayedCup) -> None:
    start(cup, "recording")
    cup.quote(6_998, 7_002)
    cup.place(cup.ada, BUY, 2, 7_002)
    cup.quote(0, 0)
    cup.allow(6_400)
    cup.trade(cup.friend, cup.outsider, 1, 6_400)
    cup.do(commands.ForceLiquidate(cup.ada, "test"))
    assert [fills(cup.let_pass(1)) for _ in range(3)] == [[]] * 3
    assert fills(cup.quote(7_000, 7_004) + cup.let_pass()) == [(7_000, 2)]


def test_a_recording_cannot_start_under_an_entrants_position(cup: PlayedCup) -> None:
    start(cup, "generator")
    cup.quote(7_098, 7_102, (7_100, 1, BUY))
    cup.place(cup.ada, SELL, 1, 7_098)
    assert code(start(cup, "recording")) == rejects.PLAYBACK_REFUSED.code
    cup.status(Status.FINISHED)
    start(cup, "recording")
    assert cup.machine.playback.plays(CU)


def test_a_generated_snapshot_that_arrives_after_the_start_of_a_recording_is_rejected(cup: PlayedCup) -> None:
    start(cup, "generator")
    late = commands.PlaySnapshot(CU, next_number(cup.machine, CU), [(7_098, 5)], [(7_102, 5)], [])
    start(cup, "recording")
    cup.do(late)
    assert fills(cup.place(cup.ada, SELL, 1, 7_098)) == []


def generate(cup: PlayedCup, market: GeneratedMarket) -> int:
    """Play one step of the generator, and return its price."""
    for snapshot in market.step(cup.machine, cup.machine.time_ns):
        cup.do(snapshot)
    return cup.instrument.played.mark_ticks


def test_the_generator_continues_from_a_recording_that_played_between_two_of_its_steps(cup: PlayedCup) -> None:
    start(cup, "generator")
    generate(cup, market := GeneratedMarket(1))
    start(cup, "recording")
    cup.quote(7_298, 7_302, (7_300, 1, BUY))
    cup.do(commands.StopPlayback(RECORDING))
    assert generate(cup, market) == pytest.approx(7_300, abs=5)


def test_users_cannot_choose_where_the_generator_restarts_before_a_round(cup: PlayedCup) -> None:
    cup.do(commands.ResetContest(1, 1))
    cup.settle()
    cup.trade(cup.friend, cup.outsider, 1, 7_690)
    start(cup, "generator")
    assert generate(cup, GeneratedMarket(1)) == pytest.approx(7_000, abs=5)


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        (SettlementRule.DAY_AVERAGE, 7_010),
        (SettlementRule.LAST_HOUR_AVERAGE, 7_010),
        (SettlementRule.LAST_PRICE, 7_020),
    ],
)
def test_users_cannot_move_the_settlement_price_before_a_round(cup: PlayedCup, rule: int, expected: int) -> None:
    cup.do(commands.ResetContest(1, 1))
    cup.instrument.terms = replace(cup.instrument.terms, settlement_rule=int(rule))
    cup.quote(7_018, 7_022, (7_020, 1, BUY))
    cup.print_at(7_700, 20)
    cup.place(cup.friend, BUY, 1, 7_700)
    assert locked_direction(cup.instrument) == 0, "a locked day would widen the limits"
    cup.check_snapshot()
    cup.settle()
    assert cup.instrument.pre_settlement_ticks == expected
    cup.quote(7_098, 7_102, (7_100, 1, BUY))
    assert settlement_prices.from_trades(cup.instrument).ticks == 7_100


def test_a_loss_between_two_periodic_samples_stays_in_the_drawdown(cup: PlayedCup) -> None:
    cup.place(cup.ada, BUY, 2, 7_002)
    cup.quote(7_098, 7_102, (7_100, 1, BUY))
    peak = cup.scores()[0].equity_units
    cup.quote(6_898, 6_902, (6_900, 1, SELL))
    assert cup.scores()[0].drawdown == 20_000 * YUAN * ONE // peak
    cup.quote(7_098, 7_102, (7_100, 1, BUY))
    assert cup.scores()[0].drawdown == 20_000 * YUAN * ONE // peak
    cup.check_snapshot()


def test_months_that_move_together_give_a_spread_no_drawdown(cup: PlayedCup) -> None:
    months, machine = (CU, "SHFE.cu2702"), cup.machine
    cup.do(copper(instrument_id=months[1]))

    def move(price: int) -> None:
        book = [(price - 1, 5)], [(price + 1, 5)], [(price, 1, BUY)]
        raws = [encode_command(commands.PlaySnapshot(name, next_number(machine, name), *book)) for name in months]
        machine.apply(machine.index + 1, machine.real_ns + 6 * 10**9, raws)

    move(7_000)
    cup.place(cup.ada, BUY, 1, 7_001)
    cup.place(cup.ada, SELL, 1, 6_999, instrument=months[1])
    move(6_900)
    assert cup.scores()[0].drawdown == (2 * FEE + 100 * YUAN) * ONE // CAPITAL
