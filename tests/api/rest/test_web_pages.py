"""Server support for the web pages: serving their files, and CORS between members."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest
from websockets.exceptions import InvalidStatus

from api.rest import pages
from node.exchange.commands import AdvanceClock, SetSettlementPrices
from node.exchange.types import Role
from tests.api.exchange import COPPER, Node, client, exchange
from tests.api.rest.test_history_queries import traded
from tests.api.sockets import connect

BROWSER = {"Accept": "text/html,application/xhtml+xml;q=0.9"}


@pytest.fixture
def built(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Provide a fake build of the web pages."""
    (tmp_path / "assets").mkdir()
    (tmp_path / "index.html").write_text("<!doctype html>ours")
    (tmp_path / "assets" / "main-1.js").write_text("let a")
    monkeypatch.setattr(pages, "DIST", tmp_path)
    for cached in (pages.assets, pages._index):
        cached.cache_clear()
        monkeypatch.setattr(pages, cached.__name__, cached.__wrapped__)


async def test_the_root_serves_html_to_browsers_and_json_to_programs(node: Node, built: None) -> None:
    async with client(node) as http:
        page = await http.get("/", headers=BROWSER)
        assert (page.status_code, page.text) == (200, "<!doctype html>ours")
        policy = page.headers["Content-Security-Policy"]
        assert "script-src 'self';" in policy and "unsafe" not in policy
        assert f"connect-src 'self' {node.url} {node.ws_url.removesuffix('/ws')};" in policy
        for headers in ({}, {"Accept": "application/json"}):
            assert (await http.get("/", headers=headers)).json()["data"]["node"] == node.name
        script = await http.get("/assets/main-1.js")
        assert (script.text, script.headers["Content-Type"]) == ("let a", "text/javascript; charset=utf-8")
        assert "immutable" in script.headers["Cache-Control"]
        for name in ("main-2.js", "..%2Findex.html"):
            assert (await http.get(f"/assets/{name}")).status_code == 404


@pytest.mark.usefixtures("server")
async def test_the_page_is_compressed_only_for_clients_that_accept_gzip(node: Node, built: None) -> None:
    expected = {"br, GZIP": "gzip", "*": "gzip", "": None, "identity": None, "gzip;q=0, *": None, "gzip;q=x": None}
    async with client(node) as http:
        replies = {
            accepted: await http.get("/", headers={"Accept": "text/html", "Accept-Encoding": accepted})
            for accepted in expected
        }
    assert {accepted: reply.headers.get("Content-Encoding") for accepted, reply in replies.items()} == expected
    assert len({reply.text for reply in replies.values()}) == 1
    assert all("Accept-Encoding" in reply.headers["Vary"] for reply in replies.values())


async def test_the_root_explains_when_the_pages_are_not_built(
    node: Node, built: None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pages, "DIST", tmp_path / "nothing")
    async with client(node) as http:
        assert "pip install" in (await http.get("/", headers=BROWSER)).text


@pytest.mark.integration
async def test_one_members_pages_may_call_other_members(tmp_path: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        leader, follower = await cluster.leader(), (await cluster.followers())[0]
        own_port = f"http://localhost:{leader.port}"
        async with client(leader) as http:
            for origin in (follower.url, leader.url, follower.url.replace("127.0.0.1", "localhost"), own_port):
                answer = await http.get("/api/cluster", headers={"Origin": origin})
                assert answer.headers["Access-Control-Allow-Origin"] == origin
                asked = {"Origin": origin, "Access-Control-Request-Method": "POST"}
                before = await http.request("OPTIONS", "/api/order/submit", headers=asked)
                assert (before.status_code, before.headers["Access-Control-Allow-Origin"]) == (204, origin)
                assert "Content-Length" not in before.headers
                assert "Authorization" in before.headers["Access-Control-Allow-Headers"]
            # pages must be able to read errors too
            refused = await http.get("/api/auth/me", headers={"Origin": follower.url})
            assert (refused.status_code, refused.headers["Access-Control-Allow-Origin"]) == (401, follower.url)
            for path in ("/api/cluster", "/api/auth/me", "/nowhere"):
                foreign = await http.get(path, headers={"Origin": "http://evil.example"})
                assert "Access-Control-Allow-Origin" not in foreign.headers
        async with connect(leader.ws_url, origin=follower.url, proxy=None):  # type: ignore[arg-type]
            pass
        with pytest.raises(InvalidStatus):
            async with connect(leader.ws_url, origin="http://evil.example", proxy=None):  # type: ignore[arg-type]
                pass


async def data_of(http: httpx.AsyncClient, path: str) -> dict:
    answer = await http.get(path)
    assert answer.status_code == 200, answer.text
    return answer.json()["data"]


async def test_administrators_search_users_and_accounts_by_substring(node: Node) -> None:
    admin, _ = await node.add_trader("admin", role=Role.ADMIN)
    alice, hers = await node.add_trader("Alice")
    async with client(node, admin) as http:
        assert [one["user_id"] for one in (await data_of(http, "/admin/users?search=ALI"))["users"]] == [alice]
        assert [one["account_id"] for one in (await data_of(http, "/admin/accounts?search=ali"))["accounts"]] == [hers]
        assert (await data_of(http, "/admin/accounts?search=nobody"))["total"] == 0


async def price_of(http: httpx.AsyncClient, instrument_id: str) -> dict:
    prices = (await data_of(http, "/admin/settlement/prices"))["prices"]
    return next(one for one in prices if one["instrument_id"] == instrument_id)


async def test_settlement_prices_can_be_previewed(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await traded(node)
        clerk, _ = await node.add_trader("clerk", role=Role.SETTLEMENT)
        async with client(node, clerk) as http:
            copper = await price_of(http, COPPER)
            assert (copper["default_price"], copper["settlement_price"], copper["needed"]) == (70_000, None, False)
            await node.apply(AdvanceClock())
            await node.apply(SetSettlementPrices(node.machine.trading_day, [(COPPER, 7_010)], clerk))
            copper = await price_of(http, COPPER)
            assert (copper["default_price"], copper["settlement_price"]) == (70_000, 70_100)
