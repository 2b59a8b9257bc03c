"""The commands of docs/administration.md, and the OpenAPI examples of the daily tasks, work on a default exchange."""

import re
import signal
from functools import cache

import httpx
import pytest

from api.spec.subjects import SUBJECTS
from tests.docs.test_tutorials import ROOT, Reader
from tests.markdown_steps import shell, steps_in

DAILY = [subject.name for subject in SUBJECTS[:7]]  # from "login" to "users"
# These need an email, an authenticator app, a debt or a node's own key. `test_descriptions` validates their examples.
UNSENT = re.compile("/forgot|/reset$|/second-factor/|/cover|/password-recovery")


@pytest.mark.integration
@pytest.mark.timeout(400)
def test_an_administrator_follows_the_guide_and_sends_the_examples(tmp_path, qaexchange):
    reader, screen = Reader(tmp_path, qaexchange), tmp_path / "up.txt"
    (tmp_path / "up.sh").write_text(f"source .venv/bin/activate\nexec > {screen} 2>&1\nexec qaexchange up")
    screen.touch()
    with shell(tmp_path / "up.sh", reader.environ) as up:
        reader.wait_for_quotes(up, screen)
        printed = screen.read_text("utf-8")
        reader.password = re.findall(r"password: (\S+)", printed)[0]
        url = re.findall(r"Open (http://\S+)", printed)[0]
        guide = reader.read(ROOT / "docs/administration.md").replace("http://127.0.0.1:8100", url)
        reader.run("administration", "day", steps_in(guide))
        with httpx.Client(base_url=url, timeout=60) as http:
            send_examples(http, reader.password)
        up.send_signal(signal.SIGINT)
        assert up.wait() == 0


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
    ada = data("GET", "/admin/users?search=ada")["users"][0]["user_id"]
    (account,) = data("GET", f"/api/user/{ada}/accounts")["accounts"]
    copper = data("GET", "/api/market/instrument/cu")
    order = {"instrument_id": "m", "direction": "BUY", "offset": "OPEN", "volume": 1}
    position = order | {"account_id": account["account_id"], "price_type": "MARKET"}
    ids = {"account_id": account["account_id"], "instrument_id": copper["instrument_id"]}
    price = {"instrument_id": copper["instrument_id"], "settlement_price": copper["pre_settlement"]}
    actual = ids | price | {"prices": [price], "trading_day": data("GET", "/admin/session")["trading_day"]}
    sent = 0
    for subject, method, path, example in examples(http.get("/openapi.json").json()):
        headers = {}
        if path == "/api/auth/register":
            example["username"] += "2"  # the guide has taken the name
        elif subject == "login" and path != "/api/auth/login":
            headers = log_in("ada2", "correct horse")
        elif path == "/admin/risk/force-liquidate":
            data("POST", "/api/order/submit", json=position, headers=log_in("ada", "correct horse"))
        if path != "/admin/instrument/create":
            example |= {name: actual[name] for name in example.keys() & actual.keys()}
        data(method, path.format(**ids, product="cu", user_id=ada), json=example, headers=headers)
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
