"""Every request that can cause a trade meets the generated market's current quotes."""

import pytest

from node.exchange import commands
from node.exchange.codec import encode_command
from node.exchange.codes import BUY, LIMIT, OPEN
from node.exchange.events import TradeExecuted
from node.exchange.types import MARKET_ACCOUNT, Comparison, ConditionType, PriceType
from node.server.tasks.market.generator import INDIRECT
from tests.node.exchange.stream.mixed import MixedStream
from tests.node.prices.generator.test_whole_market import ACCOUNT, Exchange

pytestmark = pytest.mark.integration

NAME = "SHFE.hc2705"
TOUCH = PriceType.MARKET, 0, ConditionType.PRICE_TOUCH, Comparison.AT_OR_ABOVE
# The commands that get fresh quotes. Each is made from a price far below the market, and a resting order's id.
REQUESTS = {
    commands.PlaceOrder: lambda kind, low, _: kind(ACCOUNT, NAME, BUY, OPEN, 1, LIMIT, low),
    commands.PlaceFixOrder: lambda kind, low, _: kind(ACCOUNT, NAME, BUY, OPEN, 1, LIMIT, low),
    commands.PlaceBracketOrder: lambda kind, low, _: kind(ACCOUNT, NAME, BUY, OPEN, 1, LIMIT, low, stop_loss_ticks=1),
    commands.ModifyOrder: lambda kind, low, _: kind(ACCOUNT, 0, low + 1, client_order_id="bid"),
    commands.ReplaceFixOrder: lambda kind, low, order_id: kind(ACCOUNT, order_id, low + 1),
    commands.PlaceConditional: lambda kind, low, _: kind(ACCOUNT, NAME, BUY, OPEN, 1, *TOUCH, low),
    commands.PlaceClosingConditional: lambda kind, low, _: kind(ACCOUNT, NAME, BUY, OPEN, 1, *TOUCH, low),
    commands.ModifyConditional: lambda kind, low, _: kind(ACCOUNT, 1, trigger_ticks=low),
    commands.ModifyConditionalOnce: lambda kind, low, _: kind(ACCOUNT, 1, trigger_ticks=low),
    commands.AttachBracket: lambda kind, low, _: kind(ACCOUNT, 0, NAME, BUY, 0, low),
    commands.ForceLiquidate: lambda kind, *_: kind(ACCOUNT, "test"),
}
# These bring the quotes themselves, or run work whose moment no trader chooses.
OTHERS = {
    commands.PlaySnapshot, commands.PlayMoment, commands.AdvanceClock, commands.SetSession, commands.SetCalendar,
    commands.SetInstrumentStatus, commands.SetProductStatus, commands.SettleDay, commands.HaltMarket,
    commands.ResumeMarket, commands.SetMarketOpen, commands.PlayGeneratedSnapshot,
}  # fmt: skip


async def test_each_request_is_preceded_by_a_snapshot_of_a_contract_that_lags():
    exchange = await Exchange(20270105).start()
    coil = exchange.machine.instruments[NAME]
    low = coil.lower_limit_ticks + 5
    exchange.buy(NAME)
    order_id = exchange.do(commands.PlaceOrder(ACCOUNT, NAME, BUY, OPEN, 1, LIMIT, low, client_order_id="bid"))[
        0
    ].order_id
    exchange.do(commands.PlaceConditional(ACCOUNT, NAME, BUY, OPEN, 1, *TOUCH, coil.upper_limit_ticks))
    for kind, build in REQUESTS.items():
        exchange.task._market.advance(exchange.machine, exchange.now_ns, ())  # a step in which it has no turn
        number = coil.played.number
        exchange.task.before_proposal([encode_command(build(kind, low, order_id))])
        exchange.commit()
        assert coil.played.number == number + 1, kind
    assert REQUESTS.keys() >= set(INDIRECT)


@pytest.mark.parametrize("seed", range(2))
def test_no_other_command_trades_with_the_market(seed):
    trading = set()

    class Watched(MixedStream):
        def _entry(self, batch, *, time_ns=0):
            results = super()._entry(batch, time_ns=time_ns)
            for command, events in zip(batch, results, strict=True):
                trades = (event for event in events if isinstance(event, TradeExecuted))
                if any(MARKET_ACCOUNT in (trade.buy_account_id, trade.sell_account_id) for trade in trades):
                    trading.add(type(command))
            return results

    Watched(seed).run(3_000)
    assert commands.PlaceOrder in trading and trading <= REQUESTS.keys() | OTHERS
