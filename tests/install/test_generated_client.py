"""A third-party tool can generate a typed client from the OpenAPI document."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import bcrypt
import pytest
import trio

from api import rest
from api.base.schemas import encoding
from api.operations.responses import objects as render
from api.server.spec.openapi import rest_document
from node.exchange.commands import AdvanceClock, RaiseRules, RegisterUser
from node.exchange.levels.rules import NEWEST
from node.exchange.types import Role
from tests.api.exchange import COPPER, PASSWORD, PASSWORD_COST, client, order
from tests.api.exchange import exchange as cluster_of
from tests.install.pythons import ENVIRON, environment, run
from tests.node.exchange.stream import run as exchange

pytestmark = pytest.mark.slow


GUIDE = Path(__file__).parents[2] / "docs/administration-reference.md"
GENERATOR = "openapi-python-client==0.29.1"
READ = """
import compileall, pathlib
import httpx
assert compileall.compile_dir("exchange", quiet=1)
from exchange import Client
from exchange.api.accounts import get_api_account_account_id as account
from exchange.models import Account, ClusterStatus, FundsMoved, OrderResult, TradeStatistics
reply = httpx.Response(200, content=pathlib.Path("answer.json").read_bytes())
answer = account._parse_response(client=Client(base_url="http://127.0.0.1"), response=reply)
assert type(answer.data) is Account
print(answer.data.account_id, answer.data.balance)
"""


@pytest.mark.usefixtures("registry")
def test_a_generated_client_reads_typed_responses_and_runs_a_day(tmp_path: Path) -> None:
    try:
        programs = environment(Path(sys.executable), tmp_path, GENERATOR, constrained=False)
    except AssertionError as error:
        pytest.skip(f"{GENERATOR} cannot be installed: {str(error)[-300:]}")
    (tmp_path / "openapi.json").write_bytes(rest_document(rest.ROUTES))
    given = ("--path", tmp_path / "openapi.json", "--output-path", tmp_path / "exchange", "--meta", "none")
    asked = (programs / "openapi-python-client", "generate", *given)
    made = subprocess.run(asked, env=ENVIRON, capture_output=True, text=True, check=True)
    left_out = [line for line in made.stderr.splitlines() if line.startswith(("WARNING parsing", "Unable to"))]
    tar_streams = ("backup", "log")
    assert sorted(left_out) == [f"WARNING parsing POST /admin/cluster/{name} within cluster." for name in tar_streams]
    account = next(iter(exchange(3, 50)[0].accounts.values()))
    body = render.account_body(account)
    (tmp_path / "answer.json").write_bytes(encoding.encode({"success": True, "data": body, "error": None}))
    shown = run(programs / "python", "-c", READ, cwd=tmp_path).split()
    assert (shown[0], float(shown[1])) == (account.account_id, float(body["balance"]))
    (tmp_path / "margin.py").write_text(re.findall(r"```python\n(.*?)```", GUIDE.read_text("utf-8"), re.DOTALL)[0])
    shutil.copy(Path(__file__).with_name("generated_day.py"), tmp_path)
    assert trio.run(run_the_day, programs / "python", tmp_path).splitlines() == [f"['{COPPER}']", "0.12"]


async def run_the_day(python: Path, folder: Path) -> str:
    async with cluster_of(folder / "nodes") as cluster:
        node = await cluster.leader()
        password_hash = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(PASSWORD_COST)).decode()
        await node.apply(RegisterUser("admin", password_hash, int(Role.ADMIN)))
        await node.apply(*map(RaiseRules, range(2, NEWEST.level + 1)), AdvanceClock())
        for name, direction in (("ada", "BUY"), ("bob", "SELL")):
            user_id, account_id = await node.add_trader(name)
            async with client(node, user_id) as http:
                await http.post("/api/order/submit", json=order(account_id, direction=direction))
        return await trio.to_thread.run_sync(lambda: run(python, "generated_day.py", node.url, PASSWORD, cwd=folder))
