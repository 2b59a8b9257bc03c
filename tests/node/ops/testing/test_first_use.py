"""The one test of the fixture's exchange that is quick enough for the default run."""

from qaexchange import NewOrder
from qaexchange.testing import Exchange


def test_a_day_settles_at_its_last_quote_unless_the_administrator_chose_a_price():
    with Exchange() as exchange:
        trader = exchange.trader()
        exchange.quote("rb", 3000)
        coil = exchange.quote("hc", 3200)
        trader.client.submit(NewOrder(trader.account_id, "rb", "BUY", "OPEN", 2, 2990))
        exchange.admin.set_settlement_price(coil, 3230)
        exchange.quote("rb", 2990)
        exchange.quote("rb", 3020)
        exchange.quote("hc", 3210)
        exchange.settle()

        assert [(trade.price, trade.volume) for trade in trader.trades()] == [(2990, 2)]
        assert [trader.client.instrument(product).pre_settlement for product in ("rb", "hc")] == [3020, 3230]

        exchange.admin.set_settlement_price(coil, 3240)  # the test need not name a later day either
        exchange.settle()
        assert trader.client.instrument(coil).pre_settlement == 3240
        exchange.admin.correct_settlement([{"instrument_id": coil, "settlement_price": 3250}], "a typo")
        assert trader.client.instrument(coil).pre_settlement == 3250
