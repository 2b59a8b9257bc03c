"""Logs that run at this release's own rules level, for `record`.

The mixed stream reaches most rules. Add a script here for a rule that it misses.
"""

from __future__ import annotations

import msgspec

from node.exchange import commands
from node.exchange.codec import encode_command
from node.exchange.levels.rules import NEWEST
from node.exchange.types import ORDER_MATCHES_MAX, InstrumentStatus
from tests.node.exchange.admin.test_contest_market import PlayedCup
from tests.node.exchange.contracts import test_added_contracts, test_source_limits
from tests.node.exchange.driver import ALL, BUY, CLOSETODAY, IOC, OPEN, SELL, Driver, copper, index_future
from tests.node.exchange.funds.test_locked_positions import OTHER_PRODUCT, Trapped
from tests.node.exchange.funds.test_waiting_hedges import FAR, NEAR, Spread
from tests.node.exchange.levels.test_broken_invariants import band_outside_the_limits, holiday_during_an_auction
from tests.node.exchange.markets import test_played_auctions
from tests.node.exchange.markets.test_pauses import Market
from tests.node.exchange.markets.test_price_bound import LIMIT, Thin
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
        waiting_hedge, price_bound, locked_position,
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


def _entries(exchange: Driver, *batches: list[commands.Command]) -> Entries:
    """Return an exchange's log, and one more entry for each batch."""
    index, time_ns = exchange.machine.index, exchange.machine.time_ns
    later = [(index + n, time_ns + n, list(map(encode_command, batch))) for n, batch in enumerate(batches, 1)]
    return [(index, time_ns, [raw]) for index, time_ns, raw in exchange.log] + later
