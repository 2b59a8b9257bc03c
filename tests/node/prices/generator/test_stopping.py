"""Stopping the generated market removes all of its quotes."""

from consensus.ports import Receipt
from node.exchange.codec import encode_command
from node.exchange.commands import PlaySnapshot, SetGenerator, SetLive
from node.exchange.levels.rules import NEWEST
from node.exchange.markets.live_prices import has_real_prices
from node.exchange.markets.snapshot_orders import next_number
from node.server.tasks.market.generator import MarketGenerator
from node.server.tasks.market.live_prices import LivePrices
from tests.node.exchange.driver import copper
from tests.node.prices.generator.test_task import FAR, INDEX, NEAR, Exchange

NEW = "SHFE.cu2703"


class Leader(Exchange):
    """Runs the generator beside the live prices' task, as a node does."""

    def __init__(self):
        super().__init__(level=NEWEST.level)
        self.overtakes = False  # a stop enters the log just before the next snapshot of `NEW`
        self.do(SetGenerator(True, 7))

    def elect(self):
        self.live = LivePrices(self, self.machine, self)
        self.task = MarketGenerator(self, self.machine, self, lambda: not self.live.is_following, self.demo, str)

    async def submit(self, raws):
        if not (self.overtakes and any(NEW.encode() in raw for raw in raws)):
            return await super().submit(raws)
        self.overtakes = False
        machine = self.machine
        _, *results = machine.apply(
            machine.index + 1, machine.time_ns + 1, [encode_command(SetGenerator(False)), *raws]
        )
        return [Receipt(machine.index, 1, machine.time_ns, b"", events) for events in results]


async def test_a_first_snapshot_that_is_applied_after_the_stop_leaves_no_quotes(caplog):
    leader = Leader()
    await leader.play(1)
    assert leader.levels(NEAR) == (5, 5)
    leader.do(copper(NEW, expiry_day=20270315))
    leader.overtakes = True
    while leader.machine.generator.running:
        await leader.task.step()
    await leader.live.check()
    await leader.play(1)
    assert [leader.levels(name) for name in (NEAR, FAR, INDEX, NEW)] == [(0, 0)] * 4
    assert not has_real_prices(leader.machine)
    assert "rejected" not in caplog.text


async def test_a_live_feed_keeps_only_its_own_contracts_quoted():
    leader = Leader()
    await leader.play(1)
    leader.do(SetGenerator(False))
    price = leader.machine.instruments[NEAR].last_ticks
    leader.do(PlaySnapshot(NEAR, next_number(leader.machine, NEAR), [(price - 1, 1)], [(price + 1, 1)], []))
    leader.do(SetLive([NEAR], True))
    await leader.live.check()
    assert leader.live.is_following
    await leader.play(1)
    assert [leader.levels(name) for name in (NEAR, FAR, INDEX)] == [(1, 1), (0, 0), (0, 0)]
