"""A live run that loses its access cannot cancel its orders, so it must say so."""

from __future__ import annotations

import pytest

from qaexchange import errors, strategy
from qaexchange.testing import Exchange


@pytest.mark.integration
def test_a_run_warns_of_the_orders_that_it_leaves(tmp_path, capsys):
    class Demoted(strategy.Strategy):
        def on_start(self):
            self.submit("cu2703", "SELL", "OPEN", 1, 71_000)

        def on_order(self, order):
            exchange.admin.set_roles(trader.account().user_id, ["ReadOnly"])
            raise RuntimeError("end the run")

    with Exchange(trading_day="2027-01-05", directory=tmp_path / "exchange") as exchange:
        trader = exchange.trader(cash=1_000_000)
        with pytest.raises((errors.Unauthenticated, errors.Forbidden)):
            strategy.run(Demoted, trader.client, instruments=["cu2703"])
    assert "stops have ended, and its orders may be live" in capsys.readouterr().out
