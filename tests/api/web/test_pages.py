"""Content, accessibility and small-screen layout of every page, and table imports."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.api.web.conftest import COPPER, Market, OpenPage, call, order
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration


RULES = [
    "color-contrast",
    "label",
    "button-name",
    "link-name",
    "select-name",
    "aria-required-attr",
    "duplicate-id-aria",
    "link-in-text-block",
    "tabindex",
]
TRADER_PAGES = {
    "market": COPPER, "orders": "70000", "trades": "Buy to open", "positions": "long", "account": "Bank transfer",
    "conditional": "pending", "batch": "Send all", "curve": "No day has been settled",
    "statements": "No day has been settled", "costs": "Margin per lot", "rankings": "P&L",
    "announcements": "<b>Not bold</b>", "query": "PARQUET", "me": "Current password", "words": "Open interest",
    "cluster": "is leader", "ctp": "BrokerID",
}  # fmt: skip
ADMIN_PAGES = {
    "overview": "Orders/s", "market": "O0000000001", "instruments": COPPER, f"instruments/{COPPER}": "A change affects",
    "sessions": "Trading day", "users": "New user", "accounts": "main", "risk": "Alerts", "settlement": "Override",
    "announcements": "Publish", "audit": "Register user", "nodes": "Backup", "corrections": "Cancel orders",
}  # fmt: skip


def check(page: Page, where: str, part: str) -> None:
    found = page.evaluate("([part, rules]) => axe.run(part, { runOnly: rules })", [part, RULES])
    assert [(where, one["id"], [node["html"][:120] for node in one["nodes"]]) for one in found["violations"]] == []


def test_every_page_shows_its_content_and_is_accessible(open_page: OpenPage, market: Market, tools: Path) -> None:
    axe = (tools / "axe-core" / "axe.min.js").read_text("utf-8")
    admin = market.admin()
    call(admin, "POST", "/admin/announcements", title="<b>Not bold</b>", content="<img src=x onerror=alert(1)>")
    _, trader, account = market.trader()
    order(trader, account, "BUY", 2, 70_000)
    _, other, theirs = market.trader()
    order(other, theirs, "SELL", 1, 70_000)
    stop = {"instrument_id": COPPER, "direction": "SELL", "offset": "CLOSE", "volume": 1, "order_type": "MARKET"}
    when = {"condition_type": "STOP_LOSS", "trigger_condition": "LE", "trigger_price": 69_000}
    call(trader, "POST", "/api/order/conditional", account_id=account, **stop, **when)
    for number, (http, prefix, pages) in enumerate(((trader, "", TRADER_PAGES), (admin, "admin/", ADMIN_PAGES))):
        page = open_page("market", http, color_scheme="light" if number else "dark")
        page.evaluate(axe)
        part = "html"
        for path, text in pages.items():
            go(page, prefix + path)
            expect(page.locator("main")).to_contain_text(text)
            check(page, path, part)
            part = "main"  # the frame is the same on every page


@pytest.mark.parametrize("width", [390, 768])
def test_pages_fit_a_small_screen(open_page: OpenPage, market: Market, width: int) -> None:
    _, trader, _ = market.trader()
    page = open_page(f"trade/{COPPER}", trader, viewport={"width": width, "height": 800}, locale="zh-CN")
    expect(page.locator("#link")).to_have_text("已连接")
    for path, text in (("market", "沪铜"), ("account", "银期转账"), ("cluster", "主节点"), (f"trade/{COPPER}", "买开")):
        go(page, path)
        expect(page.locator("main")).to_contain_text(text)
        assert page.evaluate("document.documentElement.scrollWidth") <= width, path
    if width < 600:
        expect(page.locator("button.buy")).to_be_in_viewport(ratio=1)


def test_a_table_from_a_spreadsheet_becomes_orders(open_page: OpenPage, market: Market, tmp_path: Path) -> None:
    _, trader, account = market.trader()
    page = open_page("batch", trader)
    table = tmp_path / "委托.csv"
    table.write_bytes(
        "今日计划;;;;\r\n合约;方向;开平;手数;价格\r\n\r\nｃｕ２７０１;买入;开仓;２;69500,0\r\ncu2701;卖;开;1;70.500,00\r\n".encode(
            "gbk"
        )
    )
    page.locator("input[type=file]").set_input_files(table)
    page.get_by_role("button", name="Preview").click()
    expect(page.get_by_role("status").filter(has_text="Nothing has been sent yet")).to_be_visible()
    assert call(trader, "GET", f"/api/order/account/{account}")["total"] == 0
    page.get_by_role("button", name="Send all").click()
    expect(page.get_by_role("status").filter(has_text="Sent: 2")).to_be_visible()
    placed = call(trader, "GET", f"/api/order/account/{account}")["orders"]
    assert sorted((one["direction"], one["volume"], one["price"]) for one in placed) == [
        ("BUY", 2, 69_500),
        ("SELL", 1, 70_500),
    ]
    page.locator("textarea").fill("instrument,side,lots,price\ncu2701,buy,many,1")
    page.get_by_role("button", name="Preview").click()
    expect(page.locator("li.wrong")).to_have_text(["Line 2, lots, “many”: expected a number like 70010 or 12.5"])


def test_a_table_sends_no_market_order_without_confirmation(open_page: OpenPage, market: Market) -> None:
    _, trader, account = market.trader()
    page = open_page("batch", trader)
    send = page.get_by_role("button", name="Send all")
    page.locator("textarea").fill("Symbol\tSide\tQty\tLimit price\tDesk\ncu2701\tBuy\t2\t69000\tA\n\ncu2701\tBuy\t1")
    page.get_by_role("button", name="Preview").click()
    expect(page.locator("li.wrong")).to_contain_text("Line 1, “Desk”: unknown column")
    expect(send).to_be_disabled()
    page.get_by_role("button", name="Ignore these columns: Desk").click()
    confirmation = page.get_by_label("These rows have no price. Send them as market orders: row 4")
    expect(confirmation).to_be_visible()
    expect(send).to_be_disabled()
    confirmation.check()
    send.click()
    expect(page.get_by_role("status").filter(has_text="Sent: 2")).to_be_visible()
    placed = call(trader, "GET", f"/api/order/account/{account}")["orders"]
    assert {one["volume"]: one["price_type"] for one in placed} == {2: "LIMIT", 1: "MARKET"}
    assert [one["price"] for one in placed if one["volume"] == 2] == [69_000]


def test_pasted_holidays_reach_the_calendar(open_page: OpenPage, market: Market) -> None:
    admin = market.admin()
    hours = [{"start": 32_400, "end": 36_000, "phase": "continuous"}]
    call(admin, "POST", "/admin/calendar", calendar_id="SHFE.short", exchange="SHFE", day=hours)
    page = open_page("admin/sessions", admin)
    page.locator("textarea[name=days]").fill("10/1/2037")
    page.get_by_role("button", name="Add", exact=True).click()
    expect(page.get_by_role("alert").filter(has_text="ambiguous; write 2037-01-10 or 2037-10-01")).to_be_visible()
    page.locator("textarea[name=days]").fill("日期\t说明\n2037年4月6日\t清明节（前一晚无夜盘）")
    page.get_by_role("button", name="Add", exact=True).click()
    expect(page.get_by_role("status").filter(has_text="SHFE.short")).to_be_visible()
    calendars = call(admin, "GET", "/admin/calendar")["calendars"]
    assert [one["holidays"] for one in calendars if one["calendar_id"] == "SHFE.short"] == [["2037-04-06"]]
