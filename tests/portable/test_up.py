"""`qaexchange up` and the commands around it, as real processes."""

import json
import os
import re
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import httpx
import pytest
import trio
from websockets.sync.client import connect

from qaexchange import NewOrder, TrioClient
from tests.node.prices.playback import ticks
from tests.portable.up import WAIT_S, Folder, wait_until

pytestmark = pytest.mark.timeout(900)

EXAMPLES = Path(__file__).parents[2] / "examples"
PASSWORD = "a good password"
STOPPING = "received a stop signal"


def buy(account):
    return NewOrder(account, "cu", "BUY", "OPEN", 1, price_type="MARKET")


def lots(client, account):
    return sum(position.volume_long for position in client.positions(account))


async def buy_on_a_socket(urls, token, account):
    async with TrioClient(urls, timeout_s=WAIT_S) as client:
        client.use_token(token)
        async with client.open_socket() as socket:
            await socket.submit(buy(account))


def see_a_position_over_diff(url):
    with connect(url.replace("http", "ws") + "/ws/diff", proxy=None, max_size=None, open_timeout=WAIT_S) as socket:
        socket.send(json.dumps({"aid": "req_login", "bid": "qaexchange", "user_name": "ada", "password": PASSWORD}))
        while "volume_long" not in socket.recv(WAIT_S):
            socket.send(json.dumps({"aid": "peek_message"}))


def order_over_fix(addresses, token):
    command = [sys.executable, EXAMPLES / "fix_order.py", "--address", *addresses]
    environ = os.environ | {"QAEXCHANGE_TOKEN": token}
    done = subprocess.run(command, env=environ, input="", capture_output=True, text=True, timeout=WAIT_S)
    assert "cancelled" in done.stdout, done.stderr


def test_three_nodes_keep_their_trades_through_a_failover_and_a_kill(tmp_path):
    folder = Folder(tmp_path, nodes=3)
    with folder.client() as admin, folder.client() as ada:
        with folder.up() as up:
            admin.login("admin", up.expect(r"password: (\S+)")[1])
            address = up.expect(r"Open (\S+) in a browser")[1]
            page = httpx.get(address, headers={"Accept": "text/html"}, trust_env=False, timeout=WAIT_S)
            assert "<html" in page.text
            up.expect(r" [1-9]\d* acknowledged")  # the demo trader

            ada.register("ada", PASSWORD)
            ada.login("ada", PASSWORD)
            account = ada.open_account("main", init_cash=Decimal(10_000_000)).account_id
            wait_until(lambda: ada.orderbook("cu").asks)
            ada.submit(buy(account))
            trio.run(buy_on_a_socket, folder.urls, ada.token, account)
            see_a_position_over_diff(address)
            order_over_fix(folder.fix_addresses, ada.token)
            first_day = admin.session_state().trading_day
            folder.run("settle", first_day, token=admin.token)
            assert admin.session_state().trading_day > first_day
            for url in folder.urls:
                headers = {"Authorization": f"Bearer {admin.token}"}
                snapshot = httpx.post(f"{url}/admin/cluster/snapshot", headers=headers, trust_env=False, timeout=WAIT_S)
                snapshot.raise_for_status()

            assert "was killed" in folder.run("chaos", "inject", "kill", "--seconds", 600)
            wait_until(lambda: ada.orderbook("cu").asks)
            ada.submit(buy(account))
            assert lots(ada, account) == 3

        with folder.up("--no-demo") as up:
            assert lots(ada, account) == 3
            assert ada.sql("SELECT SUM(volume) FROM fills").rows == [[3]]
            for name in ("first.tar", "backup.tar"):
                folder.run("backup", "--to", name, token=admin.token)
            earlier = up.logs().count(STOPPING)  # a node may have noticed that the first `up` was killed
            up.interrupt()
            assert up.wait() == 0
            assert up.logs().count(STOPPING) == earlier + 3
    advice = folder.run("restore", "backup.tar", "--to", "restored class")
    assert "--classroom" in advice
    assert re.search(r"--config '.*restored class.cluster.toml'", advice)


def test_a_class_trades_on_a_recording_without_the_settings_that_need_linux(tmp_path):
    folder = Folder(tmp_path, nodes=1, api={"workers": 1, "shared_memory": "/dev/shm/unused"})
    with folder.up("--classroom", "--play", ticks.one_day(tmp_path), "--speed", "max") as up:
        for key in ("api.workers", "api.shared_memory"):
            up.expect(f"Warning: {key} needs Linux")
        port = up.expect(r"Students: http://[\d.]+:(\d+)")[1]
        with folder.client() as admin:
            admin.login("admin", up.expect(r"password: (\S+)")[1])
            wait_until(lambda: admin.sql("SELECT * FROM trades").rows)
        assert httpx.get(f"http://127.0.0.1:{port}/api/cluster", trust_env=False, timeout=WAIT_S).is_success
        assert len(up.processes()) > 1
        up.process.kill()
        up.wait()  # the node stops by itself
        assert "the parent process has exited" in up.logs()


def test_a_backtest_writes_its_report(tmp_path):
    folder = Folder(tmp_path, nodes=1)
    folder.run("backtest", EXAMPLES / "moving_average.py", "--play", ticks.one_day(tmp_path))
    assert list(folder.path.rglob("*.html"))


def test_the_fixture_injects_its_faults(tmp_path):
    """These are the manual's examples: a settlement, a lost reply and a failover."""
    (tmp_path / "test_bot.py").write_bytes((EXAMPLES / "test_bot.py").read_bytes())
    command = [sys.executable, "-m", "pytest", "--basetemp", tmp_path / "tmp", "-p", "no:schemathesis"]
    done = subprocess.run(command, cwd=tmp_path, input="", capture_output=True, text=True)
    assert "3 passed" in done.stdout, done.stdout + done.stderr
    logs = "".join(path.read_text("utf-8") for path in tmp_path.glob("tmp/*/data/*/log/node.log"))
    assert "dropped the reply" in logs
