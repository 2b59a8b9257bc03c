"""Logs that run at this release's own rules level, for `record`.

The mixed stream reaches most rules. Add a script here for a rule that it misses.
"""

from __future__ import annotations

import msgspec

from node.exchange import commands
from node.exchange.admin.contests import Status
from node.exchange.codec import encode_command
from node.exchange.contracts.term_changes import STEPS_PER_COMMAND
from node.exchange.identity.credentials import BEFORE_KEY, LOGINS_MAX
from node.exchange.levels.rules import NEWEST
from node.exchange.types import (
    FINISHED_ORDERS_PER_ACCOUNT_MAX,
    ORDER_MATCHES_MAX,
    FreezeKind,
    InstrumentStatus,
    Phase,
    Role,
)
from tests.node.exchange.admin import test_trade_bust
from tests.node.exchange.admin.test_contest_market import PlayedCup
from tests.node.exchange.admin.test_contest_suspensions import School
from tests.node.exchange.admin.test_settlement_correction import (
    correct,
    settled,
    settled_against_the_market,
    settled_within_narrowed_limits,
)
from tests.node.exchange.contracts import test_added_contracts, test_source_limits
from tests.node.exchange.contracts.test_main_contracts import MAR, roll_from_february_to_april
from tests.node.exchange.driver import ALL, BUY, CLOSETODAY, HOUR_NS, IOC, OPEN, SELL, Driver, copper, index_future
from tests.node.exchange.funds.test_duplicate_payments import Office
from tests.node.exchange.funds.test_locked_positions import OTHER_PRODUCT, Trapped
from tests.node.exchange.funds.test_margin_calls import called_again, margin_call
from tests.node.exchange.funds.test_waiting_hedges import FAR, NEAR, Spread
from tests.node.exchange.identity import test_lost_rights
from tests.node.exchange.levels.test_broken_invariants import band_outside_the_limits, holiday_during_an_auction
from tests.node.exchange.markets import test_played_auctions
from tests.node.exchange.markets.test_pauses import Market
from tests.node.exchange.markets.test_price_bound import LIMIT, Thin, stop_behind_a_large_order
from tests.node.exchange.markets.test_queue_places import lots_ahead, queued
from tests.node.exchange.stream.mixed import run_seed
from tests.node.exchange.stream.runner import Entries

CU = "SHFE.cu2701"
SEEDS = (0, 2, 4, 6, 8, 10)  # odd seeds patch the work limits, so their logs would replay differently
COMMANDS = 2_000


def logs() -> dict[str, Entries]:
    """Return the logs by name."""
    found = {f"own-{seed}": run_seed(seed, COMMANDS).log for seed in SEEDS}
    scripts = (
        narrowed_limits, relisting, derived_price, large_book, narrowed_band, auction_holiday, added_contract,
        large_listing, generated_settlement, feed_listing, listing_in_a_contest, thin_auction, source_limits,
        waiting_hedge, price_bound, locked_position, queued_stop, kept_edge, passed_order, queue_place, paid_call,
        second_call, traded_price, corrected_result,
        busted_day, delisted_volume, lost_role, deleted_entrant, shared_halt, overdue_roll, key_logins,
        evicted_order, colleagues_payment, debtor_without_lots, late_retry, settled_margin, close_in_a_break,
        removed_quotes, frozen_owner, stepped_change,
    )  # fmt: skip
    return found | {f"own-{script.__name__.replace('_', '-')}": script() for script in scripts}


def narrowed_limits() -> Entries:
    """Settle a day whose only trade is outside the price limits, because they were narrowed after it."""
    exchange = Driver(copper())
    exchange.begin_day()
    exchange.place(exchange.account(), BUY, 1, 7_500)
    exchange.place(exchange.account(), SELL, 1, 7_500)
    terms = msgspec.structs.asdict(copper(limit_up_rate=50_000_000))
    exchange.do(commands.ModifyInstrument(**terms))
    exchange.settle()
    return _entries(exchange)


def relisting() -> Entries:
    """Delist and relist an instrument in which only the played market has traded today, and settle it."""
    exchange = Driver(copper())
    exchange.begin_day()
    exchange.account()
    exchange.do(commands.PlaySnapshot(CU, 1, [], [], [(7_100, 1, BUY)], 0, 1))
    exchange.do(commands.DelistInstrument(CU))
    exchange.do(commands.RelistInstrument(CU, "a mistake", by="U00000001"))
    exchange.settle()
    return _entries(exchange)


def derived_price() -> Entries:
    """Correct a settlement price from which that of another month was derived."""
    exchange = Driver(copper(expiry_day=20270115), copper("SHFE.cu2702", expiry_day=20270215))
    day = exchange.begin_day()
    exchange.place(exchange.account(), BUY, 1, 7_100)
    exchange.place(exchange.account(), SELL, 1, 7_100)
    exchange.settle()
    exchange.do(commands.CorrectSettlement(day, [(CU, 7_200)], "a typo", by="U00000001"))
    return _entries(exchange)


def large_book() -> Entries:
    """Let an order, and then an auction, meet more resting orders than one command may match."""
    count = ORDER_MATCHES_MAX + 4
    exchange = Driver(copper(volume_max=count))
    exchange.begin_day()
    buyer, *sellers = (exchange.account(10**9) for _ in range(5))
    batches = [[commands.PlaceOrder(seller, CU, SELL, OPEN, 1, 0, 7_000)] * (count // 4) for seller in sellers]
    batches += [
        [commands.PlaceOrder(buyer, CU, BUY, OPEN, count, 0, 7_000, IOC, ALL)],
        [commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION)],
        [commands.PlaceOrder(buyer, CU, BUY, OPEN, count, 0, 7_000)],
        [commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE)],
        [commands.AdvanceClock()],
    ]
    return _entries(exchange, *batches)


def narrowed_band() -> Entries:
    """Sell at the best bid after the price limits were narrowed past the price band."""
    exchange, order = band_outside_the_limits(NEWEST.level)
    return _entries(exchange, [order])


def auction_holiday() -> Entries:
    """Let a new holiday end a GTD order during an auction."""
    exchange, calendar = holiday_during_an_auction(NEWEST.level)
    return _entries(exchange, [calendar])


def added_contract() -> Entries:
    """Give an automatically listed contract a margin step that has passed, and then list it again by hand."""
    return _entries(test_added_contracts.exchange(NEWEST.level), [test_added_contracts.OWN])


def large_listing() -> Entries:
    """List more instruments than rules level 8 allows."""
    return _entries(Driver(), [copper(f"SHFE.cu{number}") for number in range(10_001)])


def generated_settlement() -> Entries:
    """Settle a generated day whose current price is far from its average, and order before the next quotes."""
    market = Market("generated")
    market.quote(7_000, (7_000, 99, SELL))
    market.quote(7_200, (7_200, 1, SELL))
    market.settle()
    return _entries(market, [commands.PlaceOrder(market.ada, CU, BUY, OPEN, 1, 0, 7_300, IOC)])


def feed_listing() -> Entries:
    """Let a live feed list an administrator's unused contract again, at its own price."""
    return _entries(Driver(copper()), [copper(pre_settlement_ticks=7_500, by="U00000001", origin=commands.ADDED)])


def listing_in_a_contest() -> Entries:
    """List a contract after the last entrant has left a contest's only played market, and open in another."""
    cup, other = PlayedCup(), index_future()
    cup.place(cup.ada, BUY, 1, 7_002)
    cup.do(commands.ModifyContest(1, "cup", ["IF"], 0, 0))
    cup.place(cup.ada, SELL, 1, 6_998, offset=CLOSETODAY)
    order = commands.PlaceOrder(cup.ada, other.instrument_id, BUY, OPEN, 1, 0, other.pre_settlement_ticks)
    return _entries(cup, [copper("SHFE.cu2702"), order])


def thin_auction() -> Entries:
    """Buy more in a live auction than its source traded, beside other users' offers."""
    market = test_played_auctions.in_auction("live")
    market.place(market.ada, BUY, 9, 7_700)
    market.place(market.bob, SELL, 1, 6_906)
    market.place(market.bob, SELL, 1, 7_600)
    test_played_auctions.match(market, (6_900, 1, BUY), filler_lots=3)
    market.quote(6_910)
    return _entries(market)


def source_limits() -> Entries:
    """Let a live feed narrow the price limit at which an order waits."""
    market = Market("live")
    market.place(market.ada, BUY, 2, 7_700)
    test_source_limits.narrow(market)
    market.quote(7_000, (7_000, 9, BUY))
    return _entries(market)


def waiting_hedge() -> Entries:
    """Liquidate a spread whose months reopen one after the other."""
    spread = Spread()
    spread.quote(NEAR)
    spread.quote(FAR)
    return _entries(spread)


def price_bound() -> Entries:
    """Let an order wait at a live market's bound, and then behind the queue of a locked reopening."""
    market = Thin(BUY)
    market.offer(market.bob, 1, 52)
    market.take(market.ada, 9)
    market.play([(50, 1)])
    market.play([])
    for _ in range(2):
        market.play([], [(LIMIT, 50)], [(LIMIT, 6, SELL)])
    return _entries(market)


def locked_position() -> Entries:
    """Liquidate an account whose largest position is locked at a price limit."""
    return _entries(Trapped(OTHER_PRODUCT))


def queued_stop() -> Entries:
    """Trigger a stop while a large order waits at a live market's bound."""
    market = Thin(BUY)
    stop_behind_a_large_order(market)
    market.take(market.bob, 30)
    market.play([(1, 3)])
    return _entries(market)


def kept_edge() -> Entries:
    """Trade inside a wide spread after the source's offers have gone."""
    market = Thin(BUY)
    market.play([(100, 1)], [(-100, 1)])
    market.take(market.ada, 2, 50)
    market.play([], [(-101, 1)])
    market.offer(market.bob, 1, 50)
    return _entries(market)


def passed_order() -> Entries:
    """Let a small quote pass a large resting order by ten ticks."""
    market = Thin(BUY)
    market.take(market.ada, 20, -5)
    market.play([(-15, 1)])
    return _entries(market)


def queue_place() -> Entries:
    """Trade through the queue of an order that has waited through a break."""
    market = queued(BUY)
    market.play([])
    market.play([], [(-1, 50)])
    lots_ahead(market)
    return _entries(market)


def paid_call() -> Entries:
    """Pay a margin call while the market is closed."""
    market = settled(6_800)
    market.do(commands.SetInstrumentStatus(market.name, InstrumentStatus.CLOSED))
    market.let_pass(2)
    market.do(commands.Deposit(market.thin, margin_call(market)))
    market.let_pass(2)
    return _entries(market)


def second_call() -> Entries:
    """Pay a margin call after a day on which the liquidation sold nothing."""
    market = called_again(NEWEST.level)
    market.do(commands.Deposit(market.thin, margin_call(market)))
    market.let_pass(2)
    return _entries(market)


def traded_price() -> Entries:
    """Correct a settlement price to a trade's price beyond the narrowed limits."""
    market = settled_within_narrowed_limits(600, NEWEST.level)
    correct(market, 7_600)
    return _entries(market)


def corrected_result() -> Entries:
    """Repeat a settlement after a correction has changed its total profit."""
    market = settled_against_the_market(NEWEST.level)
    correct(market, 7_000)
    return _entries(market, [commands.SettleDay(market.day)])


def busted_day() -> Entries:
    """Correct a settlement price after the next day's only trade is busted."""
    market = settled(7_000)
    market.trade(market.a, market.d, 1, 0)
    for _, trade_id in list(market.day_trades.trades):
        market.bust(trade_id)
    correct(market, 7_010)
    return _entries(market)


def delisted_volume() -> Entries:
    """Make the open day a holiday while a delisted month still has its old volume."""
    market = test_trade_bust.Market()
    market.trade(market.a, market.b, 1, 0)
    market.trade(market.b, market.a, 1, 0, CLOSETODAY, CLOSETODAY)
    market.do(commands.DelistInstrument(market.name))
    market.settle()
    hours = [(9 * 3_600, 15 * 3_600, Phase.CONTINUOUS)]
    return _entries(market, [commands.SetCalendar("day", "SHFE", hours, [], [market.machine.trading_day])])


def lost_role() -> Entries:
    """Take the trading role from a user who has an opening order."""
    exchange, account = test_lost_rights.with_orders(NEWEST.level)
    return _entries(exchange, [commands.SetRoles(account.user.user_id, int(Role.READ_ONLY))])


def deleted_entrant() -> Entries:
    """Delete an entrant after the round."""
    exchange, _, delete = test_lost_rights.open_contest(NEWEST.level)
    return _entries(exchange, [commands.SetContestStatus(1, 1, Status.FINISHED), delete])


def shared_halt() -> Entries:
    """Resume one of two classes that have halted the same contracts."""
    school = School()
    school.halt(1)
    school.halt(2)
    return _entries(school, [commands.SetContestStatus(1, 1, Status.OPEN)])


def overdue_roll() -> Entries:
    """Replace the main contract that an overdue settlement chose."""
    return _entries(roll_from_february_to_april(days_off=7), [commands.RollMainContracts([MAR])])


def key_logins() -> Entries:
    """Log in with a password, and then fill the session list with an API key's logins."""
    exchange = Driver()
    user_id = exchange.do(commands.RegisterUser("ada", "hash"))[0].user_id
    for number, origin in enumerate(["home", *[f"home{BEFORE_KEY}key"] * LOGINS_MAX]):
        exchange.do(commands.RecordAttempt(user_id, place="home", success=True, login_id=str(number), origin=origin))
    return _entries(exchange)


def evicted_order() -> Entries:
    """Finish more orders than an account keeps in memory."""
    exchange = Driver(copper())
    exchange.begin_day()
    order = commands.PlaceOrder(exchange.account(), CU, BUY, OPEN, 1, 0, 7_000, IOC)
    entries = _entries(exchange, [order] * FINISHED_ORDERS_PER_ACCOUNT_MAX)
    index, time_ns, _ = entries[-1]
    return [*entries, (index + 1, time_ns + HOUR_NS, [encode_command(order)])]  # a young order is never evicted


def colleagues_payment() -> Entries:
    """Let two administrators book the same deposit."""
    office = Office()
    office.deposit(office.admins[0])
    office.deposit(office.admins[1])
    return _entries(office)


def debtor_without_lots() -> Entries:
    """Settle an account that has a debt and no position."""
    exchange = Driver(copper())
    exchange.begin_day()
    exchange.debit(exchange.account(0), 10_000)
    exchange.settle()
    return _entries(exchange)


def late_retry() -> Entries:
    """Send a live order again after its idle client session has ended."""
    exchange = Driver(copper())
    exchange.begin_day()
    account = exchange.account()
    resting = commands.PlaceOrder(account, CU, BUY, OPEN, 1, 0, 6_900, client_order_id="~first-000000010000")
    exchange.do(resting)
    exchange.let_pass(61)
    exchange.place(account, BUY, 1, 6_800, client_order_id="~second-000000010000")
    return _entries(exchange, [resting])


def settled_margin() -> Entries:
    """Raise a margin rate, and then correct the last settlement price."""
    market = settled(7_000)
    terms = market.machine.instruments[market.name].terms
    market.do(commands.modification(msgspec.structs.replace(terms, margin_short_rate=2 * 10**8)))
    correct(market, 7_100)
    return _entries(market)


def close_in_a_break() -> Entries:
    """Let an entrant close while a live market has withdrawn its quotes."""
    cup = PlayedCup()
    cup.do(commands.SetLive([CU], True))
    cup.quote(6_998, 7_002)
    cup.place(cup.ada, BUY, 1, 7_002)
    cup.quote(0, 0)
    cup.place(cup.ada, SELL, 1, 6_900, offset=CLOSETODAY)
    return _entries(cup)


def removed_quotes() -> Entries:
    """End an auction without a trade in a contest's contract, after a change of its price limits."""
    cup = PlayedCup()
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION))
    cup.quote(6_998, 7_002)
    wider = msgspec.structs.replace(cup.instrument.terms, limit_up_rate=110_000_000)
    cup.do(commands.modification(wider, cup.instrument.version))
    return _entries(cup, [commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE)])


def frozen_owner() -> Entries:
    """Open a second account for a user whose first one is frozen."""
    exchange = Driver()
    frozen = exchange.machine.accounts[exchange.account()]
    exchange.do(commands.FreezeAccount(frozen.account_id, FreezeKind.FULL))
    exchange.account(user=frozen.user.user_id)
    return _entries(exchange)


def stepped_change() -> Entries:
    """Raise a margin for more resting orders than one step reaches."""
    exchange = Driver(copper())
    exchange.begin_day()
    orders = [commands.PlaceOrder(exchange.account(10**9), CU, BUY, OPEN, 1, 0, 6_900) for _ in range(4)]
    change = commands.modification(copper(margin_long_amount=400_000_000))
    request = msgspec.structs.replace(change, by="U00000001", origin="127.0.0.1")
    return _entries(exchange, orders * (STEPS_PER_COMMAND // 2), [request], [commands.AdvanceClock()] * 3)


def _entries(exchange: Driver, *batches: list[commands.Command]) -> Entries:
    """Return an exchange's log, and one more entry for each batch."""
    index, time_ns = exchange.machine.index, exchange.machine.time_ns
    later = [(index + n, time_ns + n, list(map(encode_command, batch))) for n, batch in enumerate(batches, 1)]
    return [(index, time_ns, [raw]) for index, time_ns, raw in exchange.log] + later
