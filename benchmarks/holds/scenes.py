"""The order of the steps. Each scene starts from a copy of the same exchange, because some steps empty its books."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import httpx
import trio

from benchmarks.holds import exchange, probe, staff, traders
from benchmarks.holds.driver import BY_NAME, TIMERS_S, Driver, Hold, require
from node.exchange.admin.contests import public_id
from node.ops.local.cluster import Launch, LocalCluster

Scene = Sequence[Callable[[Driver], None]]

SCENES: Final[Sequence[Scene]] = (
    (
        staff.change_terms,
        traders.start_trading,
        traders.trade,
        traders.read_everything,
        traders.use_sockets,
        traders.manage_login,
        staff.settle,
        staff.manage_accounts,
        staff.manage_users,
        staff.operate_node,
        staff.manage_market,
        staff.import_history,
        staff.call_everybody,
    ),
    (staff.play_live, staff.generate_market, staff.cancel_everything),
    (staff.run_contest, staff.play_recording),
    (traders.log_in, traders.trigger_stops, staff.narrow_live_limits),
    (traders.log_in, traders.catch_up_on_changes, staff.expire_contract),
)
IDS: Final = {"instrument_id": exchange.COPPER, "product": "cu", "exchange": "SHFE", "contest_id": public_id(1)}
START: Final = "the start"


def measure(folder: Path, users: int) -> dict[str, Hold]:
    """Return the longest hold of each step on an exchange with that many users. Exits if a route has no step."""
    cluster = exchange.create(folder / "cluster", users)
    directory = cluster.config.node_dir("n1")
    original = directory.rename(folder / "original")
    holds: dict[str, Hold] = {}
    for scene in SCENES:
        shutil.copytree(original, directory)
        _play(cluster, scene, folder / "holds", holds)
        shutil.rmtree(directory)
    sent = {name.partition(",")[0] for name in holds}
    if missing := [name for name in BY_NAME if name not in sent and name not in traders.UNMEASURED]:
        raise SystemExit(f"benchmarks/holds has no request for {', '.join(missing)}")
    del holds[START]  # before the node serves anybody
    return holds


def _play(cluster: LocalCluster, scene: Scene, path: Path, holds: dict[str, Hold]) -> None:
    path.write_text("")
    cluster.launches = {"n1": Launch(module=probe.__name__, environ={probe.PATH: str(path)})}
    client = httpx.Client(base_url=cluster.config.nodes[0].api_url, timeout=300, trust_env=False)
    with client, path.open(encoding="utf-8") as lines:
        driver = Driver(cluster.config, client, lines, holds)
        driver.ids |= IDS
        cluster.start()
        try:
            with driver.step(START, TIMERS_S):
                trio.run(cluster.wait_until_ready, 300)
            require(holds[START].seconds > 0, "the probe reported nothing, although the node has started")
            driver.log_in("admin")
            for part in scene:
                part(driver)
        finally:
            trio.run(cluster.stop)
