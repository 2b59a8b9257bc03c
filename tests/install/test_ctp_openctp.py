"""An unmodified program for openctp-ctp, under `qaexchange ctp run`."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path

import pytest
import trio

from node.exchange.commands import PlaceOrder
from tests.api.diff.market import newest_exchange
from tests.api.exchange import COPPER
from tests.install.ctp_clients import install
from tests.install.pythons import ENVIRON, FOR_OPENCTP, ROOT, find
from tests.node.exchange.driver import OPEN, SELL

pytestmark = pytest.mark.integration

# QAEXCHANGE_OPENCTP="6.5.1.7 6.7.2.8" tests other releases.
OPENCTP = os.environ.get("QAEXCHANGE_OPENCTP", "6.3.15.7 6.7.11.0").split()


@pytest.mark.parametrize("release", OPENCTP)
async def test_openctp_trades(tmp_path: Path, release: str) -> None:
    python = find(FOR_OPENCTP)
    packages = tmp_path / "packages"
    install(packages, "--only-binary", ":all:", f"openctp-ctp=={release}")
    before = {path: path.stat().st_mtime_ns for path in packages.rglob("*.so")}
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (user, _), (_, maker) = [await node.add_trader(name) for name in ("ada", "maker")]
        await node.apply(PlaceOrder(maker, COPPER, SELL, OPEN, 1, 0, 7_000))
        variables = {
            "QAEXCHANGE_URL": node.url,
            "QAEXCHANGE_TOKEN": node.token(user),
            "PYTHONPATH": f"{packages}:{ROOT}",
        }
        program = (python, Path(__file__).with_name("openctp_program.py"))
        command = (sys.executable, "-m", "node", "ctp", "run", "--config", ROOT / "cluster.toml", "--", *program)
        done = await trio.run_process(
            command, cwd=tmp_path, env=ENVIRON | variables, capture_stdout=True, capture_stderr=True, check=False
        )
        assert done.returncode == 7, done.stderr.decode()
    assert json.loads(done.stdout) == {
        "version": f"v{release.rpartition('.')[0]}_qaexchange",
        "vendor": [],
        "ask": 70_000,
        "name": "沪铜2701",
        "trade": [70_000, 1],
        "states": "aa115",
        "errors": [50, 27],
        "position": 1,
        "balance": 10_000_000 - 17.5,
    }
    assert before == {path: path.stat().st_mtime_ns for path in packages.rglob("*.so")}
