"""A month that is listed after a Close of the market starts closed."""

import pytest

from node.exchange.commands import SetMarketOpen, SetProductStatus
from node.exchange.types import InstrumentStatus
from tests.node.exchange.driver import Driver, copper

ACTIVE, CLOSED = InstrumentStatus.ACTIVE, InstrumentStatus.CLOSED
NEW = "SHFE.cu2702"


@pytest.mark.parametrize(
    ("level", "later", "status"),
    [
        (16, [], CLOSED),
        (15, [], ACTIVE),
        (16, [SetMarketOpen(True)], ACTIVE),
        (16, [SetProductStatus("SHFE.cu", ACTIVE)], ACTIVE),
    ],
)
def test_a_new_month_follows_the_market(level, later, status):
    exchange = Driver(copper(), level=level)
    exchange.begin_day()
    for command in (SetMarketOpen(False), *later, copper(NEW)):
        exchange.do(command)
    assert exchange.machine.instruments[NEW].status == status
    exchange.do(SetMarketOpen(True))
    assert exchange.machine.instruments[NEW].status == ACTIVE
