"""The pages of a node that serves TLS itself."""

import httpx
import pytest
import trio
from playwright.sync_api import expect

from node.host.security import client_tls
from node.ops.local.cluster import LocalCluster
from tests.api.web.conftest import COPPER, PASSWORD, Market, call, order
from tests.api.web.test_trading import go
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


@pytest.fixture
def market(browser, tmp_path):
    cluster = LocalCluster.temporary(tmp_path, 1, tls={"clients": "tls"}, raft=RELAXED_TIMINGS)
    cluster.start()
    try:
        yield Market(cluster)
    finally:
        trio.run(cluster.stop)


def test_a_trader_logs_in_and_gets_pushes_over_tls(open_page, market):
    url = market.leader()[1]
    assert url.startswith("https://")
    sockets = []
    with httpx.Client(base_url=url, verify=client_tls.trust(market.cluster.config), timeout=60) as http:
        user = call(http, "POST", "/api/auth/register", username="ada", password=PASSWORD)["user_id"]
        token = call(http, "POST", "/api/auth/login", username="ada", password=PASSWORD)["token"]
        http.headers["Authorization"] = f"Bearer {token}"
        account = call(http, "POST", "/api/account/open", user_id=user, account_name="main", init_cash=1_000_000)

        page = open_page("login", ignore_https_errors=True)  # Chromium does not know the cluster's CA
        page.on("websocket", lambda socket: sockets.append(socket.url))
        page.get_by_label("Username").fill("ada")
        page.get_by_label("Password", exact=True).fill(PASSWORD)
        page.keyboard.press("Enter")
        expect(page.locator("#link.live")).to_be_attached()
        go(page, f"trade/{COPPER}")
        page.get_by_role("tab", name="Working").click()
        order(http, account["account_id"], "BUY", 1, 69_000)
        page.locator(".own tbody tr", has_text="69000").get_by_role("button", name="Cancel").click()
        expect(page.locator(".own tbody tr")).to_have_count(0)
    go(page, "cluster")
    expect(page.locator(".member.leader")).to_have_count(1)
    assert {socket.split("/ws")[0] for socket in sockets} == {url.replace("https", "wss")}
