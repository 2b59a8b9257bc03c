"""The console's control of the simulated market, recordings, FIX sessions and the cluster's members."""

import os
import re
import socket
import subprocess
import sys
import time

import pytest
import trio
from playwright.sync_api import expect

from chaos.workload.fix_initiator import encode, now
from node.ops.local.cluster import LocalCluster, loopback_nodes
from tests.api.web.conftest import COPPER, TIMEOUT_MS, Market, call
from tests.node.prices.playback import ticks
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def market(browser, tmp_path_factory):
    nodes = loopback_nodes(3, fix=True)
    cluster = LocalCluster.temporary(tmp_path_factory.mktemp("cluster"), nodes, raft=RELAXED_TIMINGS)
    cluster.start()
    try:
        yield Market(cluster)
    finally:
        trio.run(cluster.stop)


def panel(page, title):
    return page.locator("section", has=page.get_by_role("heading", name=title, exact=True))


def token_of(http):
    return http.headers["Authorization"].removeprefix("Bearer ")


def test_the_simulated_market_and_a_recording_leave_no_quotes(open_page, market, tmp_path):
    admin = market.admin()
    terminal = open_page(f"trade/{COPPER}", admin)

    def bids():
        return call(admin, "GET", f"/api/market/orderbook/{COPPER}")["bids"]

    page = open_page("admin/simulation", admin)
    page.get_by_label("Days of history").fill("0")
    page.get_by_role("button", name="Start the market").click()
    expect(terminal.locator(".ladder")).to_contain_text(re.compile(r"\d{5}.*\d{5}.*\d{5}"))
    assert bids()
    terminal.close()
    page.get_by_role("button", name="Stop and remove its quotes").click()
    expect(page.get_by_text("Not running.")).to_be_visible()
    deadline = time.monotonic() + TIMEOUT_MS / 1000
    while bids() and time.monotonic() < deadline:  # the leader withdraws the quotes in steps, after the stop
        time.sleep(0.1)
    assert bids() == []

    play = [
        "market",
        "play",
        ticks.one_day(tmp_path),
        "--on",
        COPPER,
        "--paused",
        "--config",
        market.cluster.config.path,
    ]
    environ = os.environ | {"QAEXCHANGE_TOKEN": token_of(admin)}
    subprocess.run([sys.executable, "-m", "node", *play], env=environ, check=True, capture_output=True)
    call(admin, "POST", "/admin/playback/step", seconds=70)
    recording = panel(page, "Recording")
    expect(recording).to_contain_text("rubber.csv")
    assert bids()
    recording.get_by_label("Type to confirm").fill("stop")
    recording.get_by_role("button", name="End the playback").click()
    expect(recording).to_contain_text("No recording is being played")
    assert bids() == []


def test_a_fix_session_is_disconnected_and_deleted(open_page, market):
    _, trader, _ = market.trader()
    user_id = call(trader, "GET", "/api/auth/me")["user_id"]
    address = market.cluster.config.node(market.leader()[0]).fix_bind
    logon = {35: "A", 49: "desk", 56: "QAEXCHANGE", 34: 1, 52: now(), 98: 0, 108: 300, 554: token_of(trader)}
    with socket.create_connection((address.host, address.port), TIMEOUT_MS / 1000) as connection:
        connection.sendall(encode(tuple(logon.items())))
        assert b"\x0135=A\x01" in connection.recv(4096)
        sessions = panel(open_page(f"admin/users/{user_id}", market.admin()), "FIX sessions")
        expect(sessions.locator("tbody")).to_contain_text("desk QAEXCHANGEConnected")
        sessions.get_by_role("button", name="Update").click()
        expect(sessions.locator("tbody")).to_contain_text("Not connected")
        assert connection.recv(4096) == b""
    sessions.locator("[name=action]").select_option("delete")
    sessions.get_by_role("button", name="Update").click()
    expect(sessions).to_have_count(0)


def test_a_node_that_is_down_has_its_name_and_can_be_removed_and_added(open_page, market):
    admin, leader = market.admin(), market.leader()[0]
    page = open_page("admin/nodes", admin)
    gone = next(node for node in market.cluster.config.nodes if node.name != leader)
    market.cluster.kill(gone.name)
    expect(page.locator("tbody tr", has_text=gone.name)).to_contain_text("unreachable", ignore_case=True)
    page.evaluate("location.hash = '#/cluster'")
    expect(page.locator(".member.dead h2")).to_contain_text(f"{gone.name} ")
    page.go_back()

    removal = panel(page, "Remove a node").locator("details", has_text=gone.name)
    removal.locator("summary").click()
    removal.get_by_label("Type to confirm").fill(gone.name)
    removal.get_by_role("button").click()
    expect(page.locator("tbody tr")).to_have_count(2)

    form = panel(page, "Add a node")
    fields = {"name": "n4", "host": gone.raft_bind.host, "port": gone.raft_bind.port, "api_url": gone.api_url}
    for name, value in (fields | {"disk": "ab" * 16}).items():
        form.locator(f"[name={name}]").fill(str(value))
    form.get_by_role("button").click()
    expect(page.locator("tbody tr", has_text="n4")).to_be_visible()
    members = call(admin, "GET", "/api/cluster")["members"]
    assert [member["name"] for member in members if not member["voter"]] == ["n4"]
