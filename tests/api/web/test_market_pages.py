"""Every row of Market has its bid and ask, however many contracts there are."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import call, order
from tests.api.web.terminal import market as market

pytestmark = pytest.mark.integration


def test_a_contract_beyond_the_first_hundred_has_its_bid(open_page, market):
    admin, (_, http, account) = market.admin(), market.trader()
    names = [f"SHFE.cu{year}{month:02}" for year in range(40, 49) for month in range(1, 13)]
    for name in names:
        call(admin, "POST", "/admin/instrument/create", instrument_id=name, pre_settlement=70_000, sessions="always")
    order(http, account, "BUY", 1, 69_120, instrument_id=names[-1])
    page = open_page("market?months=all", http)
    page.get_by_role("button", name="Next").click()
    expect(page.locator("tr", has_text=names[-1])).to_contain_text("69120")
