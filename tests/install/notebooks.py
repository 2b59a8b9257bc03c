"""Backtests on pandas frames, and sweeps on Dask. `test_notebooks.py` runs this file with both installed."""

import pandas as pd
import pytest
from distributed import Client, LocalCluster

from qaexchange.backtest import backtest
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)
from tests.node.backtest.test_results import from_cell, volumes
from tests.node.backtest.test_rolls import Protected, months, trades

LAYOUTS = {
    "columns": lambda frame: frame,
    "two indexes": lambda frame: frame.set_index(["symbol", "datetime"]),
    "index without a name": lambda frame: frame.set_index("datetime").rename_axis(None),
    "index and column": lambda frame: frame.set_index("datetime", drop=False),
    "time zone": lambda frame: frame.set_index("datetime").tz_localize("Asia/Shanghai"),
    "other types": lambda frame: frame.astype({"symbol": "category", "close": "float32", "open": object}),
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_pandas_frame_gives_the_same_trades(layout):
    frame = pd.concat(one.to_pandas().assign(symbol=code) for code, one in months().items())
    assert trades(backtest(Protected, LAYOUTS[layout](frame))) == trades(backtest(Protected, months())) != []


def test_a_sweep_runs_on_dask_workers_with_a_cache_of_their_own(tmp_path):
    local = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0", "threads_per_worker": 2}
    with (
        LocalCluster(n_workers=2, env={"XDG_CACHE_HOME": str(tmp_path / "remote")}, **local) as cluster,
        Client(cluster) as client,
    ):
        assert volumes(from_cell(), executor=client.get_executor()) == [6, 12, 18]
    assert len(list(tmp_path.glob("remote/qaexchange/markets/*"))) == 1
