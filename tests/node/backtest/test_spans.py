"""Bars are converted once, and played with any dates and fees."""

import pickle
from datetime import datetime

import polars as pl
import pytest

from node.backtest import markets
from node.host.config import default
from node.host.errors import OperatorError
from qaexchange.backtest import Data, backtest, sweep
from tests.node.backtest.test_bar_fills import CALM, frame, minutes
from tests.node.backtest.test_rolls import START, Protected, months, trades

pytestmark = pytest.mark.integration


def test_other_dates_and_fees_need_no_conversion(tmp_path, monkeypatch):
    backtest(Protected, files := months())
    monkeypatch.setattr(markets, "open_recording", lambda *_, **__: pytest.fail("converted again"))
    assert trades(backtest(Protected, Data(play=files, start=20240514))) == [(13, "2410", 2, 3850)]
    early = backtest(Protected, Data(play=files, end=20240509))
    assert (early.statistics.days, early.prices("SHFE.rb2405").height) == (2, 2)
    (config := tmp_path / "cluster.toml").write_text(
        default.path().read_text("utf-8")
        + '\n[[contracts]]\nexchange = "SHFE"\nproduct = "rb"\npre_settlement = 3500\nopen_amount = 70\n',
        "utf-8",
    )
    data = Data(play=files, start=20240514, config=config)
    assert backtest(Protected, data).statistics.fees == 140
    assert sweep(Protected, {"period": ["1d", "1m"]}, data, jobs=2).select("days", "fees").rows() == [(4, 140)] * 2
    with pytest.raises(OperatorError, match="the files have 20240508 to 20240517"):
        backtest(Protected, Data(play=files, start=20240511, end=20240512))


def test_the_dates_decide_the_contracts_and_the_length_of_their_bars():
    def played(**span):
        daily = {"rb2410": frame(*[CALM] * 2, start=datetime(2023, 11, 1)), "hc2410": frame(CALM, start=START)}
        index = markets.open_market(Data(play=[daily, {"rb2410": minutes(*[CALM] * 4)}], **span)).index
        return {name: index.periods[name] for name in index.products}

    assert played(end=20231102) == {"SHFE.rb2410": 86_400}
    assert played(start=20231103) == {"SHFE.rb2410": 60, "SHFE.hc2410": 86_400}


def test_copper_pays_the_fee_of_the_product_table_unless_the_user_has_set_one(tmp_path):
    def fee(config):
        data = Data(play={"cu2410": frame(*[(80_000,) * 4] * 2)}, config=config)
        return markets.open_market(data).terms("SHFE.cu2410")

    (own := tmp_path / "cluster.toml").write_text(default.path().read_text("utf-8").replace("17.5", "9"), "utf-8")
    assert (fee(None).open_amount, fee(None).open_rate > 0, fee(own).open_amount) == (0, True, 90_000)


def test_a_result_without_the_fields_of_rolls_still_saves(tmp_path):
    result = pickle.loads(pickle.dumps(backtest(Protected, months())))
    del result._pairs, result._series_warnings  # as 0.12.0 pickled it
    assert "rolls" not in result.save(tmp_path).read_text("utf-8").partition("<script")[0].lower()
    assert pl.read_csv(tmp_path / "rolls.csv").height == 0
