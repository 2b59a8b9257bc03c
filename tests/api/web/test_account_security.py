"""Account security pages: two-factor authentication, passwords, sessions and API keys."""

from __future__ import annotations

import re
import time
from typing import Any

import httpx
import pyotp
import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import PASSWORD, Market, OpenPage, call

pytestmark = pytest.mark.integration


def code_of(secret: str, later: int = 0) -> str:
    return pyotp.TOTP(secret).generate_otp(int(time.time()) // 30 + later)


def test_two_factor_setup_login_and_logout(open_page: OpenPage, market: Market) -> None:
    name, http, _ = market.trader()
    page = open_page("me", http)
    panel = page.locator("section", has=page.get_by_role("heading", name="Two-factor authentication"))
    panel.get_by_label("Password").fill(PASSWORD)
    panel.get_by_role("button", name="Set up").click()
    expect(panel.get_by_role("img")).to_be_visible()
    secret = panel.locator("code").inner_text()
    panel.get_by_label("Code").fill(code_of(secret))
    panel.get_by_role("button", name="Turn on").click()
    expect(panel.locator("li code")).to_have_count(10)
    panel.get_by_role("button", name="I have saved them").click()
    expect(panel).to_contain_text("recovery codes left: 10")
    page = open_page()
    page.get_by_label("Username").fill(name)
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Log in").click()
    expect(page.get_by_label("Code")).to_be_focused()
    page.get_by_label("Code").fill(code_of(secret, 1))
    page.get_by_role("button", name="Log in").click()
    expect(page.locator("#link")).to_have_text("connected")
    http.headers["Authorization"] = f"Bearer {page.evaluate('sessionStorage.token')}"
    page.locator("summary", has_text=name).click()
    with page.expect_response(lambda response: response.request.method == "DELETE"):
        page.get_by_role("button", name="Log out").click()
    assert http.get("/api/auth/me").json()["error"]["name"] == "TOKEN_REVOKED"


def test_a_login_from_a_new_address_is_shown_and_can_be_revoked(open_page: OpenPage, market: Market) -> None:
    name, http, _ = market.trader()
    page = open_page("market", http)
    expect(page.locator("#link")).to_have_text("connected")
    elsewhere = httpx.HTTPTransport(local_address="127.0.0.2")
    with httpx.Client(base_url=market.leader()[1], timeout=60, transport=elsewhere) as intruder:
        token = call(intruder, "POST", "/api/auth/login", username=name, password=PASSWORD)["token"]
        bar = page.locator(".news", has_text="127.0.0.2")
        bar.get_by_role("button", name="Revoke").click()
        expect(bar).to_have_count(0)
        refused = intruder.get("/api/auth/me", headers={"Authorization": f"Bearer {token}"})
        assert refused.json()["error"]["name"] == "TOKEN_REVOKED"


def test_a_reset_password_prompts_for_a_change(open_page: OpenPage, market: Market) -> None:
    admin = market.admin()
    name, _, _ = market.trader()
    user_id = call(admin, "GET", f"/admin/users?search={name}")["users"][0]["user_id"]
    call(admin, "POST", f"/admin/users/{user_id}/reset-password", new_password="a given horse 7")
    page = open_page()
    page.get_by_label("Username").fill(name)
    page.get_by_label("Password").fill("a given horse 7")
    page.get_by_role("button", name="Log in").click()
    panel = page.locator("section", has=page.get_by_role("heading", name="Password"))
    expect(panel).to_contain_text("Your password was assigned to you")
    for label, text in (
        ("Current password", "a given horse 7"),
        ("New password", "my own horse 7"),
        ("Confirm password", "my own horse 7"),
    ):
        panel.get_by_label(label).fill(text)
    panel.get_by_role("button", name="Update").click()
    expect(page.get_by_text("Your password was assigned to you")).to_have_count(0)


def test_new_api_keys_are_shown_and_can_be_revoked(open_page: OpenPage, market: Market) -> None:
    _, http, _ = market.trader()
    for name in ("his first", "his second"):
        call(http, "POST", "/api/auth/keys", name=name, scopes=["withdraw"])
    page = open_page("me", http)
    bars = page.locator(".news", has_text="A new API key was created")
    keys = page.locator("section", has=page.get_by_role("heading", name="API keys"))
    keys.get_by_label("Name").fill("my own")
    keys.locator("form button").click()
    expect(keys).to_contain_text("qxk_")
    bars.filter(has_text="his first").get_by_role("button", name="Revoke").click()
    expect(bars).to_have_text([re.compile("his second Read, Withdraw")])
    panel = page.locator("section", has=page.get_by_role("heading", name="Password"))

    def change(old: str, new: str) -> None:
        for label, text in (("Current password", old), ("New password", new), ("Confirm password", new)):
            panel.get_by_label(label).fill(text)
        panel.get_by_role("button", name="Update").click()

    change(PASSWORD, "my own horse 7")
    expect(panel).to_contain_text("still valid: his second, my own")
    expect(bars).to_have_count(1)
    expect(page.locator("#link")).to_have_text("connected")
    panel.get_by_label("revoke all API keys").check()
    change("my own horse 7", "my last horse 7")
    expect(bars).to_have_count(0)
    expect(page.locator("#link")).to_have_text("connected")
    expect(page.get_by_text("his second")).to_have_count(0)


def test_creating_an_api_key_asks_for_the_password_if_required(open_page: OpenPage, market: Market) -> None:
    def needed(route: Any) -> None:
        if route.request.method == "GET":
            route.fulfill(json={"success": True, "data": {"keys": [], "password_needed": True}, "error": None})
        else:
            route.continue_()

    page = open_page("me", market.trader()[1], before=lambda page: page.route("**/api/auth/keys*", needed))
    keys = page.locator("section", has=page.get_by_role("heading", name="API keys"))
    keys.get_by_label("Name").fill("desk")
    for password, messages in (("wrong horse", "password is wrong"), (PASSWORD, "qxk_")):
        keys.get_by_label("Password").fill(password)
        keys.locator("form button").click()
        expect(keys).to_contain_text(messages)


def test_an_administrator_revokes_a_users_key_and_session(open_page: OpenPage, market: Market) -> None:
    _, http, _ = market.trader()
    key = call(http, "POST", "/api/auth/keys", name="leaked")
    page = open_page(f"admin/users/{key['user_id']}", market.admin())
    row = page.get_by_role("row").filter(has_text="leaked")
    row.get_by_role("button").click()
    expect(row).to_have_count(0)
    assert call(http, "GET", "/api/auth/keys")["keys"] == []
    row = page.get_by_role("row").filter(has_text="httpx")
    row.get_by_role("button").click()
    expect(row).to_have_count(0)
    assert http.get("/api/auth/me").status_code == 401


def test_an_administrator_takes_over_suspended_keys_with_the_password(open_page: OpenPage, market: Market) -> None:
    def as_with_an_old_login(route):
        if "own_password" in route.request.post_data_json:
            proofs.append(route.request.post_data_json)
            route.continue_(post_data="{}")
            return
        error = {"code": 9010, "name": "PERMISSION_DENIED", "message": "requires the password", "message_zh": ""}
        error |= {"outcome": "not_executed", "retry": "no", "details": {"needs": "password"}}
        route.fulfill(status=403, json={"success": False, "data": None, "error": error})

    proofs = []
    admin = market.admin()
    name, http, _ = market.trader()
    carl = call(http, "GET", "/api/auth/me")["user_id"]
    call(admin, "POST", f"/admin/users/{carl}/roles", roles=["Admin"])
    login = call(http, "POST", "/api/auth/login", username=name, password=PASSWORD)
    http.headers["Authorization"] = f"Bearer {login['token']}"
    http.headers["Authorization"] = f"Bearer {call(http, 'POST', '/api/auth/keys', name='a', scopes=['manage'])['key']}"
    customer = call(http, "POST", "/admin/users", username=f"customer of {name}")["user_id"]
    call(http, "POST", f"/admin/users/{customer}/keys", name="app")

    page = open_page(
        f"admin/users/{carl}", admin, before=lambda page: page.route("**/take-over*", as_with_an_old_login)
    )
    page.get_by_role("button", name="Freeze", exact=True).click()
    panel = page.locator("section", has=page.get_by_role("heading", name="Keys issued to customers"))
    expect(panel).to_contain_text("Issued: 1. Suspended: 1.")
    panel.get_by_role("button", name="Take over").click()
    panel.get_by_label("Your own password").fill(PASSWORD)
    panel.get_by_role("button", name="Take over").click()
    expect(panel).to_have_count(0)
    assert proofs == [{"own_password": PASSWORD}]
    assert not call(admin, "GET", f"/admin/users/{customer}/keys")["keys"][0]["suspended"]


def test_closed_registration_is_not_offered(open_page: OpenPage) -> None:
    def close(route):
        if route.request.is_navigation_request():
            route.continue_()
            return
        body = route.fetch().json()
        body["data"] |= {"open_registration": False, "demo": True, "mail": True}
        route.fulfill(json=body)

    page = open_page("register", before=lambda page: page.route(re.compile(r":\d+/(\?.*)?$"), close))
    expect(page.locator("a[href='#/forgot']")).to_be_visible()  # the response has arrived
    expect(page.get_by_role("button", name="Log in")).to_be_visible()
    expect(page.get_by_role("button", name="Try it now")).to_have_count(0)
    expect(page.locator("a[href='#/register']")).to_have_count(0)
