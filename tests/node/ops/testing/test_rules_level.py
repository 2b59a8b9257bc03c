"""A test exchange with the rules of an earlier release."""

import pytest

from qaexchange import NewOrder
from qaexchange.testing import Exchange

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(("level", "status"), [(11, "Filled"), (12, "PartiallyFilled")])
def test_the_price_bound_starts_at_level_12(level, status):
    with Exchange(rules_level=level) as exchange:
        maker = exchange.trader()
        taker = exchange.trader()
        exchange.quote("rb", 3000)
        exchange.advance(minutes=1)
        exchange.settle(roll="rb2705")
        assert exchange.quote("rb", 3000, volume=2) == "SHFE.rb2705"
        maker.client.submit(NewOrder(maker.account_id, "rb", "SELL", "OPEN", 1, 3020))
        assert taker.client.submit(NewOrder(taker.account_id, "rb", "BUY", "OPEN", 3, 3020)).status == status
        assert exchange.admin.cluster()["rules"]["level"] == level


@pytest.mark.parametrize(("level", "words"), [(10, "rules_level is 10; .* from 11 to"), ("12", "not '12'")])
def test_a_bad_level_is_rejected(level, words):
    with pytest.raises(ValueError, match=words), Exchange(rules_level=level):
        pass
