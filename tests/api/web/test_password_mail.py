"""A user who has forgotten her password gets a link by email, from a real local SMTP server."""

from __future__ import annotations

import re

import pytest
import trio
from aiosmtpd.controller import Controller
from playwright.sync_api import expect

from node.ops.local.cluster import LocalCluster
from node.ops.local.ports import free_ports
from tests.api.access.identity.test_mail import Mailbox
from tests.api.web.conftest import PASSWORD, Market, call, page_opener

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture
def mailing(browser, tmp_path):
    """Yield an exchange that sends mail, and the mailbox that gets it."""
    box, (port,) = Mailbox(), free_ports(1)
    server = Controller(box, "127.0.0.1", port)
    mail = {"host": "127.0.0.1", "port": port, "tls": "none", "sender": "exchange@example.com"}
    cluster = LocalCluster.temporary(tmp_path, 1, mail=mail)
    server.start()
    cluster.start()
    yield Market(cluster), box
    trio.run(cluster.stop)
    server.stop()


def test_the_mailed_link_sets_a_new_password(browser, mailing):
    market, box = mailing
    name, http, _ = market.trader()
    call(http, "PUT", "/api/auth/email", email="alice@example.com", password=PASSWORD)
    with page_opener(browser, market) as open_page:
        page = open_page("login")
        page.get_by_role("link", name="Forgot").click()
        expect(page.get_by_label("Password")).to_have_count(0)
        page.get_by_label("Username").fill(name)
        page.locator("form button").dblclick()
        mail = trio.run(box.next)
        assert mail["To"] == "alice@example.com"
        page.goto(re.findall(r"http\S+/#/reset\S+", mail.get_content())[0])
        for field in ("new_password", "repeated"):
            page.locator(f"input[name={field}]").fill("another horse 8")
        page.keyboard.press("Enter")
        expect(page.get_by_role("button", name="Log in")).to_be_visible()
    assert call(market.login(name, "another horse 8"), "GET", "/api/auth/me")["username"] == name
    assert sum("/#/reset" in one.get_content() for one in box.mails) == 1
