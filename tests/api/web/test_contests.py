"""A teacher runs a class in the console, and a student takes part."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
import trio
from playwright.sync_api import Page, Request, expect

from node.ops.local.cluster import LocalCluster
from tests.api.web.conftest import COPPER, Market, OpenPage, call, order, set_copper_price
from tests.api.web.test_pages import check
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


ENTRANTS = "/admin/contests/K1/entrants"
IMPORT = "/admin/contests/K1/import-entrants"


@pytest.fixture(scope="module")
def market(browser: object, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Market]:
    """One node, which starts faster than three."""
    cluster = LocalCluster.temporary(tmp_path_factory.mktemp("cluster"), 1, raft=RELAXED_TIMINGS)
    cluster.start()
    try:
        yield Market(cluster)
    finally:
        trio.run(cluster.stop)


def correct(page: Page) -> None:
    """Complete the form of a correction that a row has opened."""
    page.get_by_label("Reason").fill("mistake")
    page.get_by_role("button", name="Preview").click()
    page.get_by_role("button", name="Confirm correction").click()
    expect(page.get_by_text("The correction was made")).to_be_visible()


def is_second(request: Request) -> bool:
    """Return True for the request that begins with the roster's second student."""
    return request.url.endswith(IMPORT) and request.post_data_json["rows"][0]["username"] == "008"


def enter_only_first(route) -> None:
    """Make the exchange stop after the first row, as it does when hashing is slow."""
    route.continue_(post_data={"rows": route.request.post_data_json["rows"][:1]})


def test_a_class_from_roster_to_result(open_page: OpenPage, market: Market, tools: Path) -> None:
    admin = market.admin()
    page = open_page("admin/contests", admin)
    page.on("dialog", lambda dialog: dialog.accept("copied a classmate's orders"))
    page.evaluate((tools / "axe-core" / "axe.min.js").read_text("utf-8"))
    page.get_by_label("Name", exact=True).fill("Finance 101")
    page.get_by_label("Contracts or products").fill("cu")
    page.get_by_role("button", name="Create").press("Enter")
    page.get_by_role("textbox", name="Roster").fill("007\t张伟\n007\t李娜")
    expect(page.get_by_role("alert")).to_contain_text("also on line 1")
    roster = "学号,姓名,班级\r\n007,张 伟,1班\r\n008,=<b>Li</b>,2班\r\n".encode("gbk")
    page.get_by_label("Choose a CSV file").set_input_files({"name": "a.csv", "mimeType": "text/csv", "buffer": roster})
    expect(page.get_by_text("The file is read as GBK.")).to_be_visible()
    held = []
    page.route(
        f"**{IMPORT}",
        lambda route: held.append(route) if is_second(route.request) and not held else enter_only_first(route),
    )
    with page.expect_request(is_second):
        page.get_by_role("button", name="Enter 2 entrants").click()
    expect(page.get_by_role("button", name="Print slips")).to_be_disabled()
    while not held:
        page.evaluate("0")  # lets Playwright run the route's handler
    held[0].continue_()
    expect(page.get_by_role("button", name="Print slips")).to_be_enabled()
    expect(page.locator(".slips li b")).to_have_text(["张伟", "=<b>Li</b>"])
    for name in ("张韦", "张伟"):
        page.get_by_role("textbox", name="Roster").fill(f"学号,姓名,班级\n007,{name},1班")
        expect(page.locator("main")).to_contain_text(f"to 007 {name}")
        page.get_by_role("button", name="Enter 1 ").click()
        expect(page.locator(".slips li b")).to_have_text([name, "=<b>Li</b>"])
        expect(page.get_by_role("button", name="Print slips")).to_be_enabled()
    check(page, "entrants", "main")
    slips = [slip.locator("dd").all_text_contents()[1:] for slip in page.locator(".slips li").all()]
    page.emulate_media(media="print")
    expect(page.locator("main button:visible, table:visible")).to_have_count(0)
    page.emulate_media(media="screen")

    student = open_page("login", viewport={"width": 390, "height": 800})
    student.get_by_label("Username").fill(slips[0][0])
    student.get_by_label("Password").fill(slips[0][1])
    student.get_by_label("Password").press("Enter")
    expect(student.locator("main")).to_contain_text("Not started")
    page.get_by_role("button", name="Start").click()
    zhang, li = (one["account_id"] for one in call(admin, "GET", ENTRANTS)["entrants"])
    expect(page.get_by_role("button", name="Pause")).to_be_visible()
    buyer, seller = (market.login(*slip) for slip in slips)
    for price in (70_200, 70_000):
        order(buyer, zhang, "BUY", 1, price)
        order(seller, li, "SELL", 1, price)
    mistake = call(buyer, "GET", f"/api/trades/account/{zhang}")["trades"][-1]["trade_id"]
    call(buyer, "GET", "/api/data/statistics/trades")  # start the query process, which the page would not wait for
    page.get_by_role("cell", name="张伟").click()
    page.get_by_role("button", name="Trades", exact=True).click()
    row = page.get_by_role("row").filter(has_text=mistake)
    expect(row).to_contain_text(re.compile(r"70200.*=<b>Li</b> \(008\)"))
    row.get_by_role("link", name="Bust").click()
    correct(page)
    page.evaluate("location.hash = '#/admin/contests/K1'")
    page.locator("main .tools").get_by_role("link", name="Risk").click()
    expect(page.locator("main select")).to_have_value("K1")
    expect(page.locator("main")).to_contain_text("张伟 (007)")
    page.go_back()
    page.get_by_role("button", name="Pause").click()
    expect(student.get_by_role("status").filter(has_text="Finance 101")).to_contain_text("Paused")
    assert call(admin, "GET", f"/api/market/instrument/{COPPER}")["status"] == "suspended"
    page.get_by_role("button", name="Resume").click()
    set_copper_price(admin, 70_100)
    page.get_by_role("button", name="Settle the day").click()
    expect(student.locator("tbody tr").first).to_contain_text(re.compile(r"1张伟 \(you\)1班\+0\.04"))
    assert student.evaluate("document.documentElement.scrollWidth") <= 390
    page.get_by_label("Standings").select_option(index=1)
    expect(page.locator("tbody tr").last).to_contain_text("-0.05")
    check(page, "leaderboard", "main")
    clock = call(admin, "GET", "/api/time")
    clock["state_time_ns"] += 3_600 * 10**9  # as on a recording's dates, where it differs from the node's clock
    student.route("**/api/time?*", lambda route: route.fulfill(json={"success": True, "data": clock}))
    with student.expect_request(re.compile(r"/kline/.*end_ns=")) as bars:
        student.get_by_role("link", name="My report").click()
    assert abs(int(bars.value.url.rpartition("=")[2]) - clock["state_time_ns"]) < 2_000_000
    student.unroute("**/api/time?*")
    student.get_by_role("button", name="Leaderboard").click()

    page.get_by_role("button", name="Trades with each other").click()
    page.get_by_role("link", name="张伟").click()
    expect(page.locator("tbody tr")).to_contain_text(["Buy to open", "Buy to open (busted)"])
    page.get_by_role("button", name="Positions").click()
    expect(page.locator("tbody tr")).to_contain_text([f"{COPPER}long1"])
    page.get_by_role("button", name="Statements").click()
    expect(page.locator(".statement")).to_contain_text(re.compile(r"张伟 \(007\).*\+500\.00"))
    page.go_back()
    page.get_by_role("button", name="Finish and freeze").click()
    expect(page.get_by_text("The result was frozen")).to_be_visible()
    with page.expect_download() as saved:
        page.get_by_role("button", name="Export result").click()
    rows = list(csv.reader(Path(saved.value.path()).read_text("utf-8-sig").splitlines()))
    assert [row[:3] for row in rows[1:]] == [["1", '="007"', "张伟"], ["2", '="008"', "'=<b>Li</b>"]]

    with page.expect_popup() as opened:
        page.get_by_role("link", name="Projector").click()
    projector = opened.value
    expect(projector.get_by_role("listitem")).to_have_text([re.compile(r"^1张伟 1班\+0"), re.compile(r"^2=.* 2班-0")])
    expect(projector.locator("a:visible, button:visible, input:visible")).to_have_count(0)
    page.get_by_role("button", name="Entrants").click()
    page.get_by_role("row", name="张伟").get_by_role("button", name="Disqualify").click()
    expect(projector.get_by_role("listitem")).to_contain_text(["1=<b>Li</b>", "张伟 disqualified"])
    expect(student.locator("tbody tr").last).to_contain_text("张伟 (disqualified: copied a classmate's orders)")
    expect(student.locator("tbody tr").last.get_by_role("cell", name="+482.50")).to_be_in_viewport(ratio=0.99)
    page.evaluate(f"location.hash = '#/admin/contests/K1?view=report&account={li}'")
    expect(page.locator(".pairs").first).to_contain_text("Rank1 / 1")
    page.go_back()
    page.get_by_role("button", name="Reinstate").click()
    expect(projector.get_by_role("listitem").first).to_contain_text("1张伟")
    page.get_by_role("row", name="008").get_by_role("button", name="Adjust").click()
    page.get_by_label("Amount").fill("2000")
    correct(page)
    expect(projector.get_by_role("listitem").first).to_contain_text("1=<b>Li</b> 2班+0.14")
    projector.close()

    order(buyer, zhang, "SELL", 1, 70_300, offset="CLOSE")  # after the finish, so the reports leave it out
    order(seller, li, "BUY", 1, 70_300, offset="CLOSE")
    with (
        student.expect_request(re.compile(r"/kline/.*end_ns=")) as bars,
        student.expect_request(re.compile(r"/statistics/trades\?")) as parts_of_profit,
    ):
        student.get_by_role("link", name="My report").click()
    finished_ns = call(admin, "GET", "/api/contests/K1/leaderboard")["finished_ns"]
    assert parts_of_profit.value.url.endswith(f"&end_ns={finished_ns}")  # on a recording, commands are 1 ns apart
    assert abs(int(bars.value.url.rpartition("=")[2]) - finished_ns) < 2_000_000  # the chart ends at the finish
    expect(student.locator(".pairs").first).to_contain_text("Rank2 / 2")
    expect(student.locator(".report")).to_contain_text(f"Open at the finish: {COPPER} long 1 lot")
    expect(student.get_by_role("img", name=f"Chart {COPPER}").locator(".mark")).to_have_text(["▲1"])
    assert student.evaluate("document.documentElement.scrollWidth") <= 390
    page.evaluate("location.hash = '#/admin/contests/K1'")
    page.get_by_role("row", name="008").get_by_role("link", name="Report").click()
    parts = "Realized P&L0.00Fees-17.50Unrealized P&L-500.00Adjustment+2,000.00P&L+1,482.50"
    expect(page.locator(".report")).to_contain_text(f"{parts}Open at the finish: {COPPER} short 1 lot")
    expect(page.locator("tbody tr")).to_contain_text(["(busted)", "Sell to open70000"])
    check(page, "report", "main")
    page.get_by_role("button", name="Leaderboard").click()
    page.get_by_role("link", name="All reports").click()
    expect(page.get_by_role("button", name="Print or save as PDF")).to_be_enabled()
    expect(page.locator(".sheet")).to_contain_text([f"Open at the finish: {COPPER} long 1 lot", parts])  # by number
    assert len(re.findall(rb"/Type\s*/Page\b", page.pdf(format="A4"))) == 2  # each starts on its own sheet of paper
    finished = datetime.fromtimestamp(finished_ns // 10**9, ZoneInfo("Asia/Shanghai"))
    about = f"Report · Finance 101 · Round 1 · {finished:%Y-%m-%d %H:%M}"
    page.emulate_media(media="print")
    expect(page.locator(".paper-heading:visible")).to_have_text([f"张伟 007{about}", f"=<b>Li</b> 008{about}"])
    expect(page.locator(".paper-heading").first).to_have_css("display", "table-header-group")  # repeated on each sheet
    page.emulate_media(media="screen")
    page.get_by_role("button", name="Leaderboard").click()

    page.get_by_role("button", name="Make final").click()
    expect(page.get_by_label("Standings")).to_contain_text("Final result")
    page.get_by_role("button", name="New round").click()
    expect(student.get_by_role("status").filter(has_text="Finance 101")).to_contain_text("Not started")
    page.get_by_label("Standings").select_option(label="Total of all rounds")
    expect(page.locator("tbody tr")).to_contain_text(["1=<b>Li</b>2班008+0.14", "2张伟1班007+0.04"])
    page.get_by_role("button", name="Start").click()
    page.get_by_role("button", name="Finish and freeze").click()
    expect(page.get_by_text("The result was frozen")).to_be_visible()
    page.get_by_label("Standings").select_option(label="Total of all rounds")
    expect(page.get_by_role("cell", name="Round 2")).to_have_count(2)
    expect(page.get_by_role("cell", name="no trade")).to_have_count(2)
    student.get_by_role("link", name="Funds", exact=True).click()
    expect(student.locator("h1")).to_contain_text("Finance 101")  # an earlier round's account would show its id
    expect(student.locator("header .user summary")).to_have_text("张伟")
    expect(student.get_by_role("link", name="Cluster")).to_have_count(0)
    expect(student.get_by_role("button", name="Withdraw")).to_have_count(0)
    expect(student.locator("header select")).to_have_count(0)  # the old account is not offered


def test_a_teacher_sees_how_two_classes_share_the_market(open_page, market):
    admin = market.admin()
    username, student, _ = market.trader()
    paths = {}
    for name, product in (("Monday", "cu"), ("Tuesday", "cu"), ("Friday", "m")):
        contest = call(admin, "POST", "/admin/contests", name=name, capital=500_000, instruments=[product])
        paths[name] = f"/admin/contests/{contest['contest_id']}"
        call(admin, "POST", f"{paths[name]}/entrants", username=username, name="Ada")
        call(admin, "POST", f"{paths[name]}/open")
        call(admin, "POST", f"{paths[name]}/pause")
    page = open_page(paths["Tuesday"][1:], admin)
    questions = []
    page.on("dialog", lambda dialog: (questions.append(dialog.message), dialog.accept()))
    expect(page.get_by_text("A halt also stops the market of: Monday.")).to_be_visible()
    page.get_by_role("button", name="Resume").click()
    expect(page.get_by_text(re.compile("cannot resume.*Monday"))).to_be_visible()
    lift = page.get_by_role("button", name="Lift the halt of Monday")
    lift.click()
    expect(lift).to_have_count(0)
    page.get_by_role("button", name="Resume").click()
    expect(page.get_by_role("button", name="Pause")).to_be_visible()
    assert call(admin, "GET", f"/api/market/instrument/{COPPER}")["status"] == "active"
    assert call(admin, "GET", paths["Monday"].replace("admin", "api"))["status"] == "paused"

    call(admin, "POST", "/admin/generator/start", seed=918273, history_days=0)
    page.get_by_role("button", name="Settle the day").click()
    expect(page.get_by_text("is settled")).to_be_visible()
    assert questions[-1].endswith("This also affects: Friday, Monday.")
    page.evaluate("location.hash = '#/admin/simulation'")
    for product, names in (("SHFE.cu", "Tuesday, Monday"), ("DCE.m", "Friday"), ("", "Friday, Tuesday, Monday")):
        page.locator("select[name=product]").select_option(product)
        expect(page.get_by_text(f"This affects these classes: {names}.")).to_be_visible()
    expect(page.get_by_text("918273")).to_be_hidden()
    page.get_by_text("Show the seed").click()
    expect(page.get_by_text("918273")).to_be_visible()
    call(admin, "POST", "/admin/generator/stop")

    page = open_page("curve", student, locale="zh-CN")
    expect(page.locator(".curve .values").first).to_have_text("500,000.00")
    expect(page.locator(".curve .axis").first).to_contain_text("期初")
    page.evaluate("location.hash = '#/account'")
    expect(page.get_by_role("cell", name="初始资金")).to_be_visible()


def test_users_who_are_created_after_a_rejected_row_get_their_slips(open_page, market):
    admin = market.admin()
    contest = call(admin, "POST", "/admin/contests", name="Slips", capital=1_000)["contest_id"]
    page = open_page(f"admin/contests/{contest}?view=entrants", admin)

    def lose_the_second_name(route):
        """Do what the exchange does if somebody else takes the second row's name while it creates the users."""
        first, second, third = route.request.post_data_json["rows"]
        call(admin, "POST", "/admin/users", username=second["username"], password="another person 7")
        call(admin, "POST", f"/admin/contests/{contest}/import-entrants", rows=[third])
        route.continue_(post_data={"rows": [first]})

    page.route("**/import-entrants", lose_the_second_name, times=1)
    page.get_by_role("textbox", name="Roster").fill("301\tAda\n302\tEve\n303\tKim")
    page.get_by_role("button", name="Enter 3 entrants").click()
    expect(page.get_by_role("alert")).to_contain_text("Stopped at line 2")
    expect(page.get_by_role("button", name="Print slips")).to_be_enabled()
    assert page.locator(".slips li b").all_text_contents() == ["Ada", "Kim"]
    market.login(*page.locator(".slips li").last.locator("dd").all_text_contents()[1:])
