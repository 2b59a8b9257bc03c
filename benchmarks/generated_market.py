"""The generated market: its statistics beside those of real days, and what it costs `qaexchange up`.

    python -m benchmarks market, or python -m benchmarks.recorded_market --only statistics up

The statistics need the CTP ticks of rubber (`ctp_ru1901_*`) in $QAEXCHANGE_DATA/recordings. Each is the median of
several generated days, once with the typical profile for such a contract and once with the profile from `market fit`.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Final

import httpx

from benchmarks.environment import tree_cpu_seconds
from benchmarks.report import Figure
from node.exchange.types import MONEY_SCALE
from node.host.config import default as config_default
from node.host.config.loader import load_config, tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import LocalCluster
from node.prices.generator import fit
from node.prices.generator.profile import typical
from node.prices.generator.statistics import COMPARED, measure
from node.recordings.options import ReadOptions
from node.recordings.reader import open_recording

RUBBER_MINUTES: Final = 345  # trading minutes per day of the rubber contract
FULL_BARS: Final = {"1m": 500, "1d": 60}  # a chart loads 500 bars at a time
QUOTED: Final = 5  # the products of the shipped `[[contracts]]` tables, which are always quoted
PATIENCE_S: Final = 120.0
SETTLE_S: Final = 5.0  # excluded from the CPU measurement: the traders log in, and the history is flushed


def statistics_figures(files: list[Path], days: int = 9) -> list[Figure]:
    """Count the statistics of generated days that lie within the range of the real days."""
    with open_recording(files, ReadOptions(), None) as recording:
        contract = recording.days[0].contract
        snapshots = [recording.snapshots(day) for day in recording.days]
    real, pooled = [measure(day) for day in snapshots], measure(chain.from_iterable(snapshots))
    tick_value = contract.tick_units * contract.volume_multiple / MONEY_SCALE
    profiles = {"typical": typical(round(pooled.price), tick_value, RUBBER_MINUTES), "fitted": fit.fit(pooled)}
    figures = []
    for kind, profile in profiles.items():
        generated, inside, notes = fit.typical_statistics(profile, pooled.price, days, RUBBER_MINUTES), 0, []
        for name, title, form in COMPARED:
            value, low, high = (
                getattr(generated, name),
                *(pick(getattr(day, name) for day in real) for pick in (min, max)),
            )
            inside += low <= value <= high
            notes.append(f"{title} {value:{form}} ({low:{form}} to {high:{form}})")
        name = f"generator, {kind} profile: statistics within the range of {len(real)} real days"
        figures.append(Figure(name, inside, f"of {len(COMPARED)}", note="; ".join(notes)))
    return figures


def up_figures(seconds: float = 60) -> list[Figure]:
    """Run `qaexchange up` on a new cluster with the default demo, and no users."""
    with tempfile.TemporaryDirectory(prefix="qaexchange-up-") as folder:
        nodes = tables_of(LocalCluster.temporary(Path(folder, "ports")).config.path)["nodes"]
        path, tables = Path(folder, "cluster.toml"), tables_of(config_default.path())
        path.write_text(to_toml(tables | {"nodes": nodes, "demo": tables["demo"] | {"seed": 7}}), "utf-8")
        command = [sys.executable, "-m", "node", "up", "--plain", "--config", str(path)]
        began = time.monotonic()
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as up:
            try:
                count = wait_for_charts(load_config(path).nodes[0].api_url, up)
                full_s = time.monotonic() - began
                time.sleep(SETTLE_S)
                used, began = tree_cpu_seconds(up.pid), time.monotonic()
                time.sleep(seconds)
                cores = (tree_cpu_seconds(up.pid) - used) / (time.monotonic() - began)
            finally:
                up.terminate()
    return [
        Figure(f"up: until {count} products trade and a chart is full", full_s, "s"),
        Figure("up: CPU of all its processes, without users", cores, "cores"),
    ]


def wait_for_charts(url: str, up: subprocess.Popen[bytes]) -> int:
    """Wait until the first main contracts are generated, and the last has full charts. Return their number."""
    deadline = time.monotonic() + PATIENCE_S
    with httpx.Client(base_url=f"{url}/api/market", params={"level": "stale"}, trust_env=False, timeout=30) as http:
        while time.monotonic() < deadline and up.poll() is None:
            with suppress(httpx.HTTPError):
                answer = http.get("/instruments", params={"main": True, "page_size": QUOTED}).raise_for_status()
                listed = answer.json()["data"]["instruments"]
                own = [one for one in listed if one["exchange_id"] != "SIM"]
                if own and all(one["simulated"] for one in own) and _is_full(http, own[-1]["instrument_id"]):
                    return len(own)
            time.sleep(0.25)
    raise SystemExit("`qaexchange up` ended, or its charts did not fill")


def _is_full(http: httpx.Client, instrument_id: str) -> bool:
    return all(
        http.get(f"/kline/{instrument_id}", params={"period": period, "limit": bars})
        .raise_for_status()
        .json()["data"]["row_count"]
        == bars
        for period, bars in FULL_BARS.items()
    )
