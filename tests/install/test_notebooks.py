"""Backtests work with the packages that notebooks use."""

from pathlib import Path

import pytest

from tests.api.client.vnpy.test_vnpy import run_with

pytestmark = pytest.mark.integration


@pytest.mark.slow
def test_backtests_take_pandas_frames_and_sweep_on_dask(tmp_path: Path) -> None:
    run_with(("distributed", "pandas"), tmp_path, "notebooks.py", dependencies=True, within=Path(__file__).parent)
