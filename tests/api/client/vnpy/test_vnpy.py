"""Runs the other files of this folder, each in an environment with only the dependencies of vn.py's engine."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.api.diff.conftest import tqsdk_python  # noqa: F401 (a fixture)
from tests.install.pythons import ENVIRON, ROOT, run, uv

pytestmark = pytest.mark.integration

HERE = Path(__file__).parent
# vn.py also depends on packages for its GUI, backtests and notebooks. Its engine needs only these and requests, which
# is already installed.
PACKAGES = ("vnpy==4.5.0", "loguru", "numpy", "ta-lib", "tzlocal")
CTA_PACKAGES = ("vnpy_ctastrategy==1.4.1", "vnpy_sqlite", "peewee")
# What vn.py's backtester and empyrical import.
BACKTEST_PACKAGES = (
    "empyrical-reloaded==0.7.1",
    "deap",
    "moocore",
    "platformdirs",
    "narwhals",
    "pandas",
    "plotly",
    "python-dateutil",
    "pytz",
    "scipy",
    "tqdm",
)
BOTH_ENGINES = (*PACKAGES, *CTA_PACKAGES, *BACKTEST_PACKAGES, "vnpy_portfoliostrategy==1.3.0")


def run_with(
    packages: tuple[str, ...],
    tmp_path: Path,
    files: str,
    *variables: str,
    dependencies: bool = False,
    within: Path = HERE,
) -> None:
    """Install packages, and run test files of a folder, which spaces separate, with them."""
    folder = tmp_path / "packages"
    wanted = (
        "--quiet",
        *(() if dependencies else ("--no-deps",)),
        "--only-binary",
        ":all:",
        "--target",
        folder,
        *packages,
    )
    if not uv("pip", "install", "--python", sys.executable, *wanted):
        asked = (sys.executable, "-m", "pip", "install", "--retries", "0", "--no-compile", *wanted)
        done = subprocess.run(asked, env=ENVIRON, capture_output=True, text=True, check=False)
        if done.returncode:
            why = f"pip cannot install {packages}: {done.stderr.strip()[-300:]}"
            pytest.skip(f"cannot test the vn.py gateway: {why}")
    # Use a separate process: vn.py changes the working directory and logging, and writes to the home directory.
    surroundings = (f"PYTHONPATH={os.pathsep.join(map(str, (folder, ROOT)))}", f"HOME={tmp_path}", *variables)
    options = ("-q", "-n0", "-p", "no:cacheprovider")
    paths = [within / name for name in files.split()]
    reported = run("env", *surroundings, sys.executable, "-m", "pytest", *options, *paths, cwd=ROOT)
    assert "skipped" not in reported


@pytest.mark.timeout(600)
def test_the_gateway_trades_in_the_vnpy_engine(tmp_path: Path) -> None:
    run_with(PACKAGES, tmp_path, "vnpy_gateway.py gateway_outcomes.py")


@pytest.mark.slow
def test_stock_strategies_agree_with_the_exchange(tmp_path: Path, tqsdk_python: Path) -> None:  # noqa: F811
    run_with((*PACKAGES, *CTA_PACKAGES), tmp_path, "strategy_engines.py", f"TQSDK={tqsdk_python}")


def test_cta_strategies_run_in_a_backtest(tmp_path: Path) -> None:
    run_with((*PACKAGES, *CTA_PACKAGES), tmp_path, "cta_backtests.py cta_remainders.py cta_restarts.py")


def test_a_template_restarts_at_any_point_of_a_roll_or_with_other_products(tmp_path: Path) -> None:
    run_with(BOTH_ENGINES, tmp_path, "roll_restarts.py edited_templates.py slow_history.py warm_ups.py")


@pytest.mark.timeout(900)
@pytest.mark.slow
def test_a_template_trades_alike_with_and_without_restarts(tmp_path: Path) -> None:
    seeds = os.environ.get("QAEXCHANGE_SEEDS", "1..2")
    run_with((*PACKAGES, *CTA_PACKAGES), tmp_path, "restarted_templates.py", f"QAEXCHANGE_SEEDS={seeds}")


@pytest.mark.slow
def test_stock_strategies_trade_as_in_the_backtester_of_vnpy(tmp_path: Path) -> None:
    run_with(BOTH_ENGINES, tmp_path, "cta_judge.py portfolio_judge.py")


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_random_templates_see_what_the_backtesters_of_vnpy_show_them(tmp_path: Path) -> None:
    run_with(BOTH_ENGINES, tmp_path, "template_records.py template_accounts.py")


@pytest.mark.timeout(900)
@pytest.mark.slow
def test_a_live_run_gets_the_bars_of_its_backtest(tmp_path: Path) -> None:
    seeds = os.environ.get("QAEXCHANGE_SEEDS", "0..0")
    run_with(BOTH_ENGINES, tmp_path, "live_bars.py", f"QAEXCHANGE_SEEDS={seeds}")


def test_a_template_gets_either_bars_or_ticks_in_a_run(tmp_path: Path) -> None:
    run_with(BOTH_ENGINES, tmp_path, "live_templates.py")


@pytest.mark.slow
def test_backtests_agree_with_vnpy_and_empyrical(tmp_path: Path) -> None:
    run_with((*PACKAGES, *CTA_PACKAGES, *BACKTEST_PACKAGES), tmp_path, "backtest_peers.py")


@pytest.mark.slow
def test_a_cta_strategy_runs_on_a_cluster(tmp_path: Path) -> None:
    run_with(BOTH_ENGINES, tmp_path, "cta_cluster.py")
