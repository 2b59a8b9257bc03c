"""The console's overview shows the nodes' problems."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from api.context.monitoring.problems import KINDS

pytestmark = pytest.mark.integration


def test_the_overview_shows_each_problem_once_and_as_text(open_page, market):
    def with_problem(route):
        response = route.fetch()
        answer = response.json()
        problem = {"kind": "disk_full", "severity": "critical", "text": "<b>no space</b>", "node": "n2"}
        answer["data"]["problems"] = [problem, problem]
        route.fulfill(response=response, json=answer)

    page = open_page("admin/overview", market.login("admin", market.cluster.administrator_password or ""))
    page.route("**/api/cluster*", with_problem)
    page.reload()
    expect(page.get_by_role("region", name="Cluster")).to_contain_text("1 problem")
    expect(page.locator("p.wrong", has_text="no space")).to_have_text(["n2: <b>no space</b>"])
    page.unroute_all(behavior="wait")


def test_the_chinese_overview_names_every_kind_of_problem_in_chinese(open_page, market):
    def with_problems(route):
        response = route.fetch()
        answer = response.json()
        answer["data"]["problems"] = [{"kind": kind, "severity": "warning", "text": f"about {kind}"} for kind in KINDS]
        route.fulfill(response=response, json=answer)

    page = open_page(
        "admin/overview", market.admin(), lambda page: page.route("**/api/cluster*", with_problems), locale="zh-CN"
    )
    card = page.get_by_role("region", name="集群")
    expect(card.locator("summary")).to_have_count(len(KINDS))
    assert "about" not in card.inner_text()
    card.get_by_text("磁盘已满").click()
    expect(card.get_by_text("about disk_full")).to_be_visible()
    page.unroute_all(behavior="wait")
