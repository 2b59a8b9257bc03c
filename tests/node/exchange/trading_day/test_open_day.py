"""A removed price and a delisted month leave nothing behind in the open day."""

from __future__ import annotations

import pytest

from node.exchange import commands, rejects
from node.exchange.types import Phase
from tests.node.exchange.admin.test_trade_bust import Market
from tests.node.exchange.driver import CLOSETODAY, code


def test_the_computed_price_applies_after_a_removal():
    market = Market()
    day = market.machine.trading_day
    market.trade(market.a, market.b, 1, 5)
    market.do(commands.SetSettlementPrices(day, [(market.name, 7_100)]))
    assert code(market.do(commands.RemoveSettlementPrice(day + 1, market.name))) == rejects.WRONG_TRADING_DAY.code
    removal = commands.RemoveSettlementPrice(day, market.name)
    assert [market.do(removal)[0].count for _ in range(2)] == [1, 0]
    market.settle()
    assert market.machine.instruments[market.name].pre_settlement_ticks == 7_005
    assert code(Market(level=12).do(removal)) == rejects.RULES_NOT_RAISED.code


@pytest.mark.parametrize(("level", "day"), [(12, 20261124), (13, 20261125)])
def test_a_delisted_months_old_volume_does_not_keep_a_holiday_open(level, day):
    market = Market(level=level)
    market.trade(market.a, market.b, 1, 0)
    market.trade(market.b, market.a, 1, 0, CLOSETODAY, CLOSETODAY)
    market.do(commands.DelistInstrument(market.name))
    market.settle()
    market.do(commands.SetCalendar("day", "SHFE", [(9 * 3_600, 15 * 3_600, Phase.CONTINUOUS)], [], [20261124]))
    assert market.machine.trading_day == day
