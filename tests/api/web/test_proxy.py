"""The pages and the API reference behind nginx: they work under a sub-path and contact no other address."""

from __future__ import annotations

import re

import httpx
import pytest
import trio

from node.host.security import client_tls
from tests.api.web.conftest import PASSWORD, TIMEOUT_MS, call
from tests.deploy import nginx


@pytest.mark.slow
def test_the_pages_stay_on_the_proxy_through_a_leader_kill(browser, tmp_path):
    from playwright.sync_api import expect

    nginx.program()
    cluster = nginx.cluster_in(tmp_path / "cluster")
    cluster.start()
    try:
        leader = trio.run(cluster.wait_until_ready).leader.node
        with (
            nginx.in_front_of(cluster, tmp_path / "nginx") as url,
            httpx.Client(base_url=url, verify=client_tls.trust(cluster.config), timeout=60) as http,
            browser.new_context(locale="en-GB", ignore_https_errors=True) as context,
        ):
            call(http, "POST", "/api/auth/register", username="ada", password=PASSWORD)
            token = call(http, "POST", "/api/auth/login", username="ada", password=PASSWORD)["token"]
            context.add_init_script(f"sessionStorage.token ??= '{token}'")
            page = context.new_page()
            page.set_default_timeout(TIMEOUT_MS)
            requested, errors, logins = [], [], []

            def watch(socket):
                requested.append(socket.url.replace("wss:", "https:"))
                socket.on("framereceived", lambda frame: "auth_response" in frame and logins.append(frame))

            def wait_for_logins(count):
                for _ in range(TIMEOUT_MS // 100):
                    if len(logins) >= count:
                        return
                    page.wait_for_timeout(100)
                pytest.fail(f"the socket has logged in {len(logins)} times, not {count}")

            page.on("request", lambda request: requested.append(request.url))
            page.on("websocket", watch)
            page.on("pageerror", errors.append)

            page.goto(url)
            expect(page.locator("main")).to_contain_text("cu2701")
            wait_for_logins(1)
            page.screenshot(path=tmp_path / "market.png")
            page.goto(f"{url}/#/cluster")
            expect(page.locator(".member.follower")).to_have_count(2)
            cluster.kill(leader)
            expect(page.locator(".member.dead h2")).to_have_text([re.compile(f"^{leader} ")])
            expect(page.locator(".member.leader")).to_have_count(1)
            wait_for_logins(2)
            page.screenshot(path=tmp_path / "cluster.png")

            page.set_default_timeout(3 * TIMEOUT_MS)  # Swagger UI is slow to render on a busy machine
            page.goto(f"{url}/docs")
            page.locator(".opblock-tag", has_text="this node").first.click()
            page.locator(".opblock-summary", has_text="/api/time").click()
            page.get_by_role("button", name="Try it out").click()
            with page.expect_response(f"{url}/api/time?*") as response:
                page.get_by_role("button", name="Execute").click()
            assert response.value.ok
            page.screenshot(path=tmp_path / "docs.png")
            assert ([one for one in requested if not one.startswith((url, "data:", "blob:"))], errors) == ([], [])
    finally:
        trio.run(cluster.stop)
