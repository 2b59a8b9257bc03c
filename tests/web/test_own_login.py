"""What protects a login, in the pages: the second factor, a password that others know, a login from a new address."""

from __future__ import annotations

import re
import time
from typing import Any

import httpx
import pyotp
from playwright.sync_api import expect

from tests.web.conftest import PASSWORD, Market, Open, sent


def code_of(secret: str, later: int = 0) -> str:
    return pyotp.TOTP(secret).generate_otp(int(time.time()) // 30 + later)


def test_a_second_factor_is_set_up_and_asked_for(look: Open, market: Market) -> None:
    name, http, _ = market.trader()
    page = look("me", http)
    panel = page.locator("section", has=page.get_by_role("heading", name="Second factor"))
    panel.get_by_label("Password").fill(PASSWORD)
    panel.get_by_role("button", name="Set up").click()
    expect(panel.get_by_role("img")).to_be_visible()
    secret = panel.locator("code").inner_text()
    panel.get_by_label("Code").fill(code_of(secret))
    panel.get_by_role("button", name="Turn on").click()
    expect(panel.locator("li code")).to_have_count(10)
    panel.get_by_role("button", name="I have noted them").click()
    expect(panel).to_contain_text("recovery codes left: 10")
    page = look()
    page.get_by_label("Username").fill(name)
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Log in").click()
    page.get_by_label("Code").fill(code_of(secret, 1))
    page.get_by_role("button", name="Log in").click()
    expect(page.locator("#link")).to_have_text("connected")


def test_a_login_from_a_new_address_is_shown_at_once_and_ended_there(look: Open, market: Market) -> None:
    name, http, _ = market.trader()
    page = look("market", http)
    expect(page.locator("#link")).to_have_text("connected")
    elsewhere = httpx.HTTPTransport(local_address="127.0.0.2")
    with httpx.Client(base_url=market.leader()[1], timeout=60, transport=elsewhere) as thief:
        token = sent(thief, "POST", "/api/auth/login", username=name, password=PASSWORD)["token"]
        bar = page.locator(".news", has_text="127.0.0.2")
        bar.get_by_role("button", name="End").click()
        expect(bar).to_have_count(0)
        refused = thief.get("/api/auth/me", headers={"Authorization": f"Bearer {token}"})
        assert refused.json()["error"]["name"] == "TOKEN_REVOKED"


def test_whoever_was_given_a_password_is_led_to_change_it(look: Open, market: Market) -> None:
    admin = market.login("admin", market.cluster.administrator_password or "")
    name, _, _ = market.trader()
    user_id = sent(admin, "GET", f"/admin/users?search={name}")["users"][0]["user_id"]
    sent(admin, "POST", f"/admin/users/{user_id}/reset-password", new_password="a given horse 7")
    page = look()
    page.get_by_label("Username").fill(name)
    page.get_by_label("Password").fill("a given horse 7")
    page.get_by_role("button", name="Log in").click()
    panel = page.locator("section", has=page.get_by_role("heading", name="Password"))
    expect(panel).to_contain_text("Somebody else chose your password")
    for label, text in (
        ("Old password", "a given horse 7"),
        ("New password", "my own horse 7"),
        ("Once more", "my own horse 7"),
    ):
        panel.get_by_label(label).fill(text)
    panel.get_by_role("button", name="Change").click()
    expect(page.get_by_text("Somebody else chose your password")).to_have_count(0)


def test_a_key_that_was_made_elsewhere_is_shown_and_ends_with_a_new_password(look: Open, market: Market) -> None:
    _, http, _ = market.trader()
    for name in ("his first", "his second"):
        sent(http, "POST", "/api/auth/keys", name=name, scopes=["withdraw"])
    page = look("me", http)
    bars = page.locator(".news", has_text="A key for a program was made")
    keys = page.locator("section", has=page.get_by_role("heading", name="Keys for programs"))
    keys.get_by_label("Name").fill("my own")
    keys.locator("form button").click()
    expect(keys).to_contain_text("qxk_")
    bars.filter(has_text="his first").get_by_role("button", name="End").click()
    expect(bars).to_have_text([re.compile("his second read, Withdraw")])
    panel = page.locator("section", has=page.get_by_role("heading", name="Password"))

    def change(old: str, new: str) -> None:
        for label, text in (("Old password", old), ("New password", new), ("Once more", new)):
            panel.get_by_label(label).fill(text)
        panel.get_by_role("button", name="Change").click()

    change(PASSWORD, "my own horse 7")
    expect(panel).to_contain_text("old password: his second, my own")
    expect(bars).to_have_count(1)
    expect(page.locator("#link")).to_have_text("connected")
    panel.get_by_label("End all keys").check()
    change("my own horse 7", "my last horse 7")
    expect(bars).to_have_count(0)
    expect(page.locator("#link")).to_have_text("connected")
    expect(page.get_by_text("his second")).to_have_count(0)


def test_the_password_is_asked_for_a_key_where_the_exchange_needs_it(look: Open, market: Market) -> None:
    def needed(route: Any) -> None:
        if route.request.method == "GET":
            route.fulfill(json={"success": True, "data": {"keys": [], "password_needed": True}, "error": None})
        else:
            route.continue_()

    page = look("me", market.trader()[1], before=lambda page: page.route("**/api/auth/keys*", needed))
    keys = page.locator("section", has=page.get_by_role("heading", name="Keys for programs"))
    keys.get_by_label("Name").fill("desk")
    for password, said in (("wrong horse", "password is wrong"), (PASSWORD, "qxk_")):
        keys.get_by_label("Password").fill(password)
        keys.locator("form button").click()
        expect(keys).to_contain_text(said)
