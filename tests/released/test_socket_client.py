"""The last release's socket client reads every message of this server.

A client that cannot decode a message reconnects and still gets the right results, so only `reconnects` shows it.
"""

import json
import os
import sys
from pathlib import Path

import pytest
import trio

from chaos.lab import released
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import order

TRADER = Path(__file__).with_name("behaviour") / "socket_trader.py"


@pytest.mark.integration
async def test_it_trades_in_batches_without_reconnecting(node, tmp_path):  # noqa: F811
    if missing := released.why_not():
        pytest.skip(missing)
    program = await trio.to_thread.run_sync(released.unpack, released.versions()[-1], tmp_path)
    await node.raise_rules()
    command = [sys.executable, "-P", TRADER, node.url, order("")["instrument_id"]]
    for name in ("ada", "bob"):
        user_id, account_id = await node.add_trader(name)
        command += [node.token(user_id), account_id]
    done = await trio.run_process(command, env=os.environ | released.environ(program), capture_stdout=True)
    seen = json.loads(done.stdout)
    assert Path(seen["client"]).is_relative_to(program)
    assert seen["reconnects"] == 0
    assert seen["lots"] == [[1, 1], [2, 2], [30, 30]] * 2
