"""The mixed stream with many openings: thin auctions on each kind of played market, and large orders at the limits.
Between openings, such orders empty a thin book that jumps, beside stops and far orders of the same and other users.

Check many seeds with `python -m tests.chaos.test_played_fills FIRST LAST`.
"""

from __future__ import annotations

from msgspec.structs import asdict, replace

from node.exchange import commands
from node.exchange.levels.rules import NEWEST
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import RATE_SCALE, Comparison, ConditionType, Offset, Phase, PriceType, TimeCondition
from tests.node.exchange.driver import BUY, OPEN, SELL, YUAN, copper
from tests.node.exchange.stream import markets
from tests.node.exchange.stream.mixed import MixedStream

SOURCES = ("generated", "recorded", "live")
CALENDAR = "DCE.day"  # it has a night session, two kinds of auction and a holiday
PLAIN, MEDIAN = "DCE.m2701", "DCE.i2701"
UNPRICED = (PriceType.MARKET, PriceType.BEST, PriceType.FIVELEVEL)
COLLECTING = (Phase.AUCTION_ORDER, Phase.AUCTION_NO_CANCEL)


class OpeningStream(MixedStream):
    def __init__(self, seed: int, source: str, level: int = NEWEST.level) -> None:
        self.source = source
        super().__init__(seed, level=level, recorded=source == "recorded")
        self._entry([commands.ListMedianInstrument(**asdict(copper(MEDIAN, product="i", calendar=CALENDAR)))])
        self.traders = [self._trader(number) for number in range(3)]

    def _trader(self, number: int) -> str:
        user_id = self._entry([commands.RegisterUser(f"opener{number}", "hash")])[0][0].user_id
        account_id = self._entry([commands.OpenAccount(user_id, "main", 0)])[0][0].account_id
        self._entry([commands.Deposit(account_id, 10**10 * YUAN)])
        return account_id

    def _recording(self, start_ns: int) -> commands.StartPlayback:
        return replace(super()._recording(start_ns), instruments=["SHFE.cu2701", PLAIN, MEDIAN])

    def _step(self) -> None:
        if self.rng.random() < 0.03:
            self._open()
        elif self.rng.random() < 0.03:
            self._sweep(self.rng.choice((PLAIN, MEDIAN)))
        else:
            super()._step()

    def _sweep(self, name: str) -> None:
        rng = self.rng
        if not self._reach((Phase.CONTINUOUS,)):
            return
        for _ in range(rng.randint(2, 5)):
            self._send(name, jump=rng.choice((0, 0, 8, -8, 30, -30)))
            instrument = self.machine.instruments[name]
            last, limits = instrument.last_ticks, (instrument.lower_limit_ticks, instrument.upper_limit_ticks)
            for account_id in rng.choices(self.traders, k=3):
                side, lots = rng.choice((BUY, SELL)), rng.choice((1, 3, 60))
                price = rng.choice((limits[side == BUY], rng.choice(limits), last - side * rng.randint(5, 40)))
                order = commands.PlaceOrder(account_id, name, side, OPEN, lots, PriceType.LIMIT, price)
                if rng.random() < 0.2:
                    order = replace(order, price_ticks=0, price_type=rng.choice(UNPRICED))
                self._mix(replace(order, self_trade=rng.randrange(4)))
            side, comparison = rng.choice(((BUY, Comparison.AT_OR_ABOVE), (SELL, Comparison.AT_OR_BELOW)))
            terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, comparison, last + side * rng.randint(1, 9)
            self._mix(commands.PlaceConditional(rng.choice(self.traders), name, side, Offset.CLOSEANY, 20, *terms))

    def _open(self) -> None:
        """Go on to the next auction, and trade through it."""
        if not self._reach(COLLECTING):
            self._end_of_day()
            if not self._reach(COLLECTING):
                return
        if self.source != "recorded":
            self._entry([commands.SetGenerator(self.source == "generated")])
        is_late = self.source == "live"
        for name in (PLAIN, MEDIAN):
            self._order_for_the_opening(name)
            if self.source != "generated" and self.rng.random() < 0.3:
                self._correct_limits(name)
        for phases in ((Phase.AUCTION_MATCH, Phase.CONTINUOUS) if is_late else COLLECTING, (Phase.CONTINUOUS,)):
            self._reach(phases)
            for name in (PLAIN, MEDIAN):
                self._send(name)

    def _reach(self, phases: tuple[Phase, ...]) -> bool:
        """Move the clock from one change of session to the next. Return False if the day ends first."""
        for _ in range(10):
            calendar = self.machine.calendars[CALENDAR]
            if calendar.phase in phases:
                return True
            if not calendar.next_ns:
                break
            self._skip_to(max(calendar.next_ns, self.machine.time_ns + 1))
            self._check_due_work()
        return False

    def _order_for_the_opening(self, name: str) -> None:
        """Order more than the auction will trade. Others hunt for a bargain, or trade the other way."""
        rng, instrument = self.rng, self.machine.instruments[name]
        side = rng.choice((BUY, SELL))
        limit = instrument.upper_limit_ticks if side == BUY else instrument.lower_limit_ticks
        lasting = rng.choice((TimeCondition.GFD, TimeCondition.GFD, TimeCondition.GFA))
        lots = rng.choice((2, 12, 90))
        self._mix(commands.PlaceOrder(self.traders[0], name, side, OPEN, lots, PriceType.LIMIT, limit, lasting))
        for account_id in rng.sample(self.traders[1:], rng.randint(0, 2)):
            price = instrument.last_ticks + side * rng.choice((-20, 2, 40))
            self._mix(commands.PlaceOrder(account_id, name, -side, OPEN, rng.randint(1, 3), PriceType.LIMIT, price))
        trigger = ConditionType.PRICE_TOUCH, Comparison.AT_OR_ABOVE, instrument.last_ticks + 3
        self._mix(commands.PlaceConditional(self.traders[1], name, side, OPEN, 1, PriceType.LIMIT, limit, *trigger))

    def _correct_limits(self, name: str) -> None:
        instrument, rate = self.machine.instruments[name], RATE_SCALE * self.rng.randint(4, 10) // 100
        change = commands.modification(replace(instrument.terms, limit_down_rate=rate, limit_up_rate=rate))
        self._mix(replace(change, origin=commands.SOURCE_LIMITS))

    def _send(self, name: str, jump: int = 0) -> None:
        snapshot = markets.snapshot(self.rng, self.machine, self.machine.instruments[name], jump)
        if self.source == "recorded":
            self._play(self.machine.time_ns + 10**8, [snapshot])
        else:
            self._entry([replace(snapshot, number=next_number(self.machine, name))])
        if self.source == "live":
            self._mix(commands.SetLive([name], True))
        self._check_due_work()

    def _mix(self, command: commands.Command) -> None:
        self._entry([command])
        if self.rng.random() < 0.3:
            self._entry([self._draw()])
