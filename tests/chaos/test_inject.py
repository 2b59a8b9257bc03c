"""`chaos inject` on a real `up`."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import httpx
import pytest

from node.cli.cluster import fetch_overview
from node.host.config.loader import load_config
from node.host.status.cluster_status import NodeView
from qaexchange import SyncClient
from tests.docs.test_tutorials import Reader
from tests.markdown_steps import shell


@pytest.mark.integration
@pytest.mark.timeout(600)
@pytest.mark.slow
def test_each_fault_takes_effect_and_heals(tmp_path: Path, qaexchange: Path) -> None:
    reader, screen = Reader(tmp_path, qaexchange), tmp_path / "up.txt"
    path = tmp_path / "cluster.toml"
    path.write_text(re.sub(r'(?m)^settle_at = "[^"]*"', 'settle_at = ""', path.read_text("utf-8")), "utf-8")
    config = load_config(path, {})

    def healthy() -> NodeView:
        """Wait until all three nodes follow one leader, and return it."""
        while True:
            overview = fetch_overview(config)
            if overview.leader and [one.leader for one in overview.views] == [overview.leader.node] * 3:
                return overview.leader
            time.sleep(0.1)

    def inject(*words: str) -> str:
        """Inject a fault, and return the node that it hit."""
        while healthy():
            command = [qaexchange, "chaos", "inject", *words]
            done = subprocess.run(command, cwd=tmp_path, env=reader.environ, capture_output=True, text=True)
            if "no leader" not in done.stderr and "wait for that" not in done.stderr:  # as on a busy machine
                break
        assert done.returncode == 0, done.stderr
        return done.stdout.split()[0]

    (tmp_path / "up.sh").write_text(f"exec {sys.executable} -m node up > {screen} 2>&1")  # forks cannot be paused
    screen.touch()
    with (
        shell(tmp_path / "up.sh", reader.environ) as up,
        SyncClient([n.api_url for n in config.nodes], timeout_s=60) as client,
    ):
        reader.wait_for_quotes(up, screen)
        client.register("ada", "a good password")
        client.login("ada", "a good password")
        order = {"instrument_id": "m", "direction": "BUY", "offset": "OPEN", "volume": 1, "price_type": "MARKET"}
        account_id = order["account_id"] = client.open_account("main", init_cash=1_000_000).account_id

        headers = {"Authorization": f"Bearer {client.token}"}
        with pytest.raises(httpx.TransportError):
            while True:  # an error means that the leader has changed
                url = f"{config.node(inject('drop-reply')).api_url}/api/order/submit"
                assert httpx.post(url, json=order, headers=headers, timeout=60, trust_env=False).is_error
        assert client.orders(account_id).total >= 1

        for fault in ("isolate", "pause", "kill"):
            term = healthy().term
            for _ in range(10):  # on a busy machine, a fault may end before the followers have noticed it
                inject(fault, "--seconds", "3")
                time.sleep(3)
                if healthy().term > term:
                    break
            else:
                pytest.fail(f"{fault} caused no election")
        inject("pause", "--seconds", "600")  # the killed node is back, and Ctrl-C does not wait for this fault
        while "resumes after 600 s" not in screen.read_text("utf-8"):
            time.sleep(0.1)
        up.send_signal(signal.SIGINT)
        assert up.wait() == 0
    assert not fetch_overview(config).views
