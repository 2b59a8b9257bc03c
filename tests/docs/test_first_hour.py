"""A new user follows the README and the guides that it links, in order, on one exchange."""

import re
import signal
import time
from functools import cache

import httpx
import pytest

from api.server.spec.subjects import SUBJECTS
from tests.docs.test_tutorials import ROOT, Reader
from tests.markdown_steps import Step, shell, steps_in

DAILY = [subject.name for subject in SUBJECTS[:7]]  # from "login" to "users"
# These need an email, an authenticator app, a debt or a node's own key. `test_descriptions` validates their examples.
UNSENT = re.compile("/forgot|/reset$|/second-factor/|/end-second-factor|/cover|/password-recovery")


@pytest.mark.integration
@pytest.mark.timeout(600)
def test_the_readme_and_the_guides_work_in_order(tmp_path, qaexchange):
    reader = Reader(tmp_path, qaexchange)
    screen = tmp_path / "up.txt"
    (tmp_path / "up.sh").write_text(f"source .venv/bin/activate\nexec > {screen} 2>&1\nexec qaexchange up")
    (tmp_path / ".venv/bin/qaexchange").write_text(f'#!/bin/bash\nexec {qaexchange} "$@" <<< "her own password"\n')
    screen.touch()
    with shell(tmp_path / "up.sh", reader.environ) as up:
        reader.wait_for_quotes(up, screen)
        printed = screen.read_text("utf-8")
        reader.password = re.findall(r"password: (\S+)", printed)[0]
        url = re.findall(r"Open (http://\S+)", printed)[0]

        def page(name):
            return reader.read(ROOT / name).replace("http://127.0.0.1:8100", url)

        follow_readme(reader, page("README.md"), qaexchange)
        assert "was killed, and restarts" in screen.read_text("utf-8")
        answers = "".join(reader.run("http", "guide", steps_in(page("docs/http.md"))))
        assert '"price":' not in steps_in(page("docs/http.md"))[0].commands, "it must fill at any price"
        assert answers.count('"success":true') == 13, answers
        assert all(text in answers for text in ('"Filled"', '"repeated":true', '"max_volume"', '"bid_price"')), answers
        retried = programs_in(page("docs/failover.md"))
        assert [printed.strip() for printed in reader.run("failover", "twice", retried * 2)] == ["Filled"] * 2
        reader.run("administration", "day", steps_in(page("docs/administration.md")))
        first, *others = programs_in(page("api/client/README.md"))
        _, placed, rejected, batch, *_ = reader.run("client", "guide", [first, first, *others])
        assert placed.startswith("Accepted")
        assert rejected.startswith("INSUFFICIENT_FUNDS")
        assert batch.count("Accepted") == 2
        with httpx.Client(base_url=url, timeout=60) as http:
            assert http.get("/docs").status_code == 200
            send_examples(http, reader.password)
        up.send_signal(signal.SIGINT)
        assert up.wait() == 0
    assert "still running" not in screen.read_text("utf-8"), "the next `up` could not start its nodes"


def programs_in(page):
    programs = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    return [Step(f"source .venv/bin/activate\npython - <<'END'\n{program}END\n") for program in programs]


def follow_readme(reader, readme, qaexchange):
    first_steps = readme[readme.index("## First steps") : readme.index("## Features")]
    buy, close, change, kill = map(Step, re.findall(r"```sh\n(.*?)```", first_steps, re.DOTALL))
    (bought,) = reader.run("readme", "buy", [buy])
    assert "Filled" in bought
    assert "--market" in buy.commands and 'price_type="MARKET"' in first_steps, "they must fill at any price"

    terminal = reader.folder / "watch.txt"
    terminal.touch()
    command = re.search(r"`(\S+ watch)`", first_steps)[1]
    (reader.folder / "watch.sh").write_text(f"exec {command} > {terminal} 2>&1")
    with shell(reader.folder / "watch.sh", reader.environ) as watch:

        def wait_for(pattern):
            while not re.search(pattern, terminal.read_text("utf-8")):
                assert watch.poll() is None, terminal.read_text("utf-8")
                time.sleep(0.1)

        wait_for("Watching")
        (program,) = programs_in(first_steps)
        change = Step(change.commands.replace(".venv/bin/qaexchange", str(qaexchange)))  # with the admin's password
        closed, python, again, changed, killed = reader.run("readme", "rest", [close, program, program, change, kill])
        wait_for(r"fill .* SELL CLOSETODAY 1 SHFE\.cu")
        reader.run("readme", "after-failover", [Step(buy.commands.splitlines(keepends=True)[-1])])
        wait_for(r"fill .* BUY OPEN 1 SHFE\.cu")
    assert "Filled" in closed and '"last_price"' in closed
    assert python.startswith("Filled [Fill(")
    assert again.startswith("Filled [Fill(")
    assert "0.15" in changed
    assert "all runs: 1 passed" in killed
    assert len(list(reader.folder.glob("chaos-*/report.html"))) == 1


def send_examples(http, password):
    """Send each example as it is, except for the ids, the day and the price, which only the exchange can supply."""

    def data(method, path, **options):
        response = http.request(method, path, **options)
        assert response.status_code == 200, f"{method} {path}: {response.text}"
        return response.json()["data"]

    @cache
    def log_in(username, password):
        token = data("POST", "/api/auth/login", json={"username": username, "password": password})["token"]
        return {"Authorization": f"Bearer {token}"}

    http.headers.update(log_in("admin", password))
    carol = data("GET", "/admin/users?search=carol")["users"][0]["user_id"]
    (account,) = data("GET", f"/api/user/{carol}/accounts")["accounts"]
    copper = data("GET", "/api/market/instrument/cu")
    order = {"instrument_id": "m", "direction": "BUY", "offset": "OPEN", "volume": 1}
    position = order | {"account_id": account["account_id"], "price_type": "MARKET"}
    ids = {"account_id": account["account_id"], "instrument_id": copper["instrument_id"]}
    price = {"instrument_id": copper["instrument_id"], "settlement_price": copper["pre_settlement"]}
    actual = ids | price | {"prices": [price], "trading_day": data("GET", "/admin/session")["trading_day"]}
    actual["own_password"] = password
    sent = 0
    for subject, method, path, example in examples(http.get("/openapi.json").json()):
        headers = {}
        user_id = carol
        if example.get("username") == "ada":
            example["username"] += "2"  # the README has taken the name
        elif subject == "login":
            headers = log_in("ada2", "correct horse")
        elif path == "/admin/users/{user_id}/keys":  # only for a user without a password
            user_id = data("POST", "/admin/users", json={"username": "dora"})["user_id"]
            new_key = {"name": "back end", "scopes": ["manage"], "password": password}
            headers = {"Authorization": f"Bearer {data('POST', '/api/auth/keys', json=new_key)['key']}"}
        elif path == "/admin/risk/force-liquidate":
            data("POST", "/api/order/submit", json=position, headers=log_in("carol", "correct horse"))
        if path != "/admin/instrument/create":
            example |= {name: actual[name] for name in example.keys() & actual.keys()}
        data(method, path.format(**ids, product="cu", user_id=user_id), json=example, headers=headers)
        sent += 1
    assert sent > 30


def examples(document):
    """Return the daily operations that have a body. Those that end sessions or halt trading come last."""
    found = [
        (operation["tags"][0], method, path, operation["requestBody"]["content"]["application/json"]["example"])
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
        if operation["tags"][0] in DAILY and "requestBody" in operation and not UNSENT.search(path)
    ]
    return sorted(found, key=lambda one: (one[2].endswith(("password", "execute")), DAILY.index(one[0])))
