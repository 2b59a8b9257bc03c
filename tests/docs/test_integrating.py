"""The program of docs/integrating.md runs on a real `qaexchange up`, and its functions survive kills at scale."""

import ast
import json
import re
import signal
import subprocess
import sys
from collections import Counter
from decimal import Decimal
from pathlib import Path

import pytest

from qaexchange import SyncClient
from tests.docs.test_tutorials import PORTS, ROOT, Reader
from tests.markdown_steps import Step, says, shell

CUSTOMERS = 200


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```$", page, re.M | re.S)


def definitions(program):
    """Return a program's imports, constants, classes and functions, without the examples that call them."""
    tree = ast.parse(program)
    tree.body = [
        one
        for one in tree.body
        if isinstance(one, ast.Import | ast.ImportFrom | ast.FunctionDef | ast.ClassDef)
        or (isinstance(one, ast.Assign) and ast.unparse(one.targets[0]).isupper())
    ]
    return ast.unparse(tree)


@pytest.mark.integration
@pytest.mark.timeout(600)
def test_a_back_end_from_the_guide_matches_every_statement(tmp_path, qaexchange, monkeypatch):
    reader, screen = Reader(tmp_path, qaexchange), tmp_path / "up.txt"
    page = reader.read(ROOT / "docs/integrating.md")
    program = "\n\n".join(blocks(page, "python"))
    create_key, revoke_key = (Step(f"source .venv/bin/activate\n{commands}") for commands in blocks(page, "sh"))
    (tmp_path / "up.sh").write_text(f"source .venv/bin/activate\nexec > {screen} 2>&1\nexec qaexchange up")
    screen.touch()
    with (
        shell(tmp_path / "up.sh", reader.environ) as up,
        SyncClient([f"http://127.0.0.1:{reader.ports[port]}" for port in PORTS[:3]], timeout_s=60) as admin,
    ):
        reader.wait_for_quotes(up, screen)
        reader.password = re.findall(r"password: (\S+)", screen.read_text("utf-8"))[0]
        (created,) = reader.run("integrating", "key", [create_key])
        monkeypatch.setenv("BACKEND_KEY", re.findall(r"qxk_[\w=-]+", created)[0])
        monkeypatch.setenv("no_proxy", "127.0.0.1")

        ran = subprocess.run([sys.executable, "-I", "-S", "-c", program], cwd=tmp_path, capture_output=True, text=True)
        assert ran.returncode == 0, ran.stdout + ran.stderr
        for line in "".join(blocks(page, "text")).splitlines():
            assert says(ran.stdout, line), f"{line!r} is not in:\n{ran.stdout}"

        admin.login("admin", reader.password)
        run_at_scale(reader, admin, definitions(program))

        reader.run("integrating", "leak", [revoke_key])
        assert not any(admin.user_keys(user.user_id) for user in admin.users(search="client-1").items)
        up.send_signal(signal.SIGINT)
        assert up.wait() == 0


def run_at_scale(reader, admin, source):
    """Trade for two days, with a kill of the back end, a kill of the leader, and an administrator's corrections."""
    folder = reader.folder
    (folder / "guide.py").write_text(source, "utf-8")
    (folder / "back_end.py").write_text(Path(__file__).with_name("back_end_at_scale.py").read_text("utf-8"), "utf-8")
    guide = {}
    exec(source, guide)
    call = guide["call"]

    def back_end(day):
        command = [sys.executable, "-S", "back_end.py", str(CUSTOMERS), day]
        return subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    first_day = call("GET", "/admin/session")["trading_day"]
    with back_end(first_day) as killed:
        assert f"{CUSTOMERS // 3}\n" in killed.stdout  # reads up to that line
        killed.kill()
    term = call("GET", "/api/cluster/leader")["term"]
    with back_end(first_day) as restarted:
        assert f"{CUSTOMERS // 2}\n" in restarted.stdout
        reader.run("integrating", "kill", [Step(".venv/bin/qaexchange chaos inject kill\n")])
        restarted.stdin.close()
        assert restarted.wait() == 0
    assert call("GET", "/api/cluster/leader")["term"] > term
    held = call("GET", "/api/market/instrument/cu")["instrument_id"]  # the settlement may choose another main contract
    admin.halt_market()  # or a demo trader could trade copper, and so make its settlement price final
    guide["settle"](first_day)

    copper = call("GET", f"/api/market/instrument/{held}")
    price = {"instrument_id": copper["instrument_id"], "settlement_price": copper["pre_settlement"] + 10}
    admin.correct_settlement([price], "a typo", trading_day=first_day)
    admin.resume_market()
    second_day = call("GET", "/admin/session")["trading_day"]
    with back_end(second_day) as next_day:
        next_day.stdin.close()
        assert next_day.wait() == 0
    database = guide["open_copy"](folder / "scale.db")
    fill = [one for one in changes_in(database, guide) if one["table"] == "fills"][-1]
    admin.bust_trade(fill["instrument_id"], fill["trade_id"], "a mistake")
    admin.adjust_cash(fill["account_id"], Decimal("-12.34"), "a fee")
    guide["settle"](second_day)

    changes = changes_in(database, guide)
    matching, differing = guide["reconcile"](database)
    assert differing == []
    accounts = {one["account_id"] for one in changes if (one.get("request_id") or "").startswith("account-client-")}
    assert len(accounts) == CUSTOMERS
    assert Counter(one["account_id"] for one in matching if one["account_id"] in accounts) == dict.fromkeys(accounts, 2)
    deposits = [one for one in changes if one["table"] == "funds" and (one["request_id"] or "").startswith("in-")]
    assert len(deposits) == CUSTOMERS
    assert {one["kind"] for one in changes if one["table"] == "corrections"} == {"TRADE_BUST", "SETTLEMENT_PRICE"}
    for statement in matching[-20:]:  # the feed's statements are those that the exchange serves
        served = call("GET", f"/api/account/{statement['account_id']}/statement/{second_day}")
        assert served["balance"] == Decimal(statement["balance"])
    print(len(matching), "statements match;", dict(Counter(one["table"] for one in changes)))
    database.close()


def changes_in(database, guide):
    guide["catch_up"](database)
    return [json.loads(text) for (text,) in database.execute("SELECT change FROM changes ORDER BY number")]
