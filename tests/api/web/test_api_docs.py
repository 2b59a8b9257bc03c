"""`/docs` shows a copy of the OpenAPI document in the terms of version 3.0."""

from __future__ import annotations

import pytest

from tests.api.web.conftest import TIMEOUT_MS

pytestmark = pytest.mark.integration


def test_the_docs_start_with_a_first_order_and_show_choices_and_nullable_fields(browser, market):
    from playwright.sync_api import expect

    with browser.new_context() as context:
        page = context.new_page()
        page.set_default_timeout(TIMEOUT_MS)
        page.goto(f"{market.leader()[1]}/docs#/orders/post_api_order_submit")
        page.locator('.opblock-section-request-body button[data-name="model"]').click()
        groups = page.eval_on_selector_all(".opblock-tag", "tags => tags.map((tag) => tag.dataset.tag)")
        assert groups[:3] == ["login", "accounts", "orders"]
        price_type = page.locator("tr.property-row", has=page.get_by_role("cell", name="price_type", exact=True))
        for text in ("string", "nullable: true", "Enum"):
            expect(price_type).to_contain_text(text)
        expect(page.get_by_role("button", name="Authorize", exact=True)).to_be_visible()
