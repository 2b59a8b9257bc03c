"""The exchange settles by itself while the console is open."""

import time

import pytest
import trio
from playwright.sync_api import expect

from chaos.lab import clocks
from node.ops.local.cluster import Launch, LocalCluster
from tests.api.web.conftest import COPPER, TIMEOUT_MS, Market, call, order, skip_or_fail
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration
EARLY_S = 600


@pytest.fixture
def clock(tmp_path):
    return tmp_path / "clock"


@pytest.fixture
def market(browser, tmp_path, clock):
    if reason := clocks.why_not():
        skip_or_fail(reason)
    cluster = LocalCluster.temporary(tmp_path / "cluster", 1, market={"settle_at": "15:30"}, raft=RELAXED_TIMINGS)
    cluster.launches["n1"] = Launch(environ=clocks.wrong_clock(clocks.build(tmp_path), clock))
    cluster.start()
    try:
        yield Market(cluster)
    finally:
        trio.run(cluster.stop)


def seconds_until_settlement(admin):
    """Wait until the open day has at least a minute left, because a node that starts after 15:30 settles at once."""
    for _ in range(90):
        due_ns = call(admin, "GET", "/admin/session")["settles_at_ns"] or 0
        seconds = (due_ns - call(admin, "GET", "/api/time")["time_ns"]) // 10**9
        if seconds > 2 * TIMEOUT_MS // 1_000:
            return seconds
        time.sleep(1)
    pytest.fail("the exchange has no settlement ahead")


def test_nothing_typed_for_the_settled_day_reaches_the_next(open_page, market, clock):
    seconds = seconds_until_settlement(market.admin())
    clocks.set_clock(clock, max(0, seconds - EARLY_S))  # before the logins, which a weekend would end
    admin, (_, buyer, hers), (_, seller, his) = market.admin(), market.trader(), market.trader()
    order(seller, his, "SELL", 1, 70_000)
    order(buyer, hers, "BUY", 1, 70_000)
    day = call(admin, "GET", "/admin/session")["trading_day"]
    page = open_page("admin/settlement", admin)
    page.get_by_label(f"Price {COPPER}").fill("70500")
    page.get_by_label("Type to confirm").fill(day)

    clocks.set_clock(clock, seconds + 1)
    expect(page.locator("main")).to_contain_text(f"{day} was settled automatically")
    expect(page.get_by_role("region", name="settled").locator("tbody tr").first).to_contain_text(day)
    next_day = call(admin, "GET", "/admin/session")["trading_day"]
    expect(page.locator("h1")).to_contain_text(next_day)
    expect(page.get_by_label(f"Price {COPPER}")).to_have_value("")
    page.get_by_role("button", name="Settle the day").click()
    expect(page.get_by_role("alert")).to_contain_text(next_day)
    assert call(admin, "GET", "/admin/session")["trading_day"] == next_day != day
