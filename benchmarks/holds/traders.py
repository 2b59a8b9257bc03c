"""The requests of traders, and every read."""

from __future__ import annotations

import re
import time
from typing import Any, Final

import pyotp

from api.base.schemas.changes import LIMIT_MAX
from api.base.schemas.trading import BATCH_MAX
from benchmarks.holds import sockets
from benchmarks.holds.driver import BY_NAME, TIMERS_S, Driver, require
from benchmarks.holds.exchange import ACID, COPPER, HELD, MEAL, PASSWORD

REALM: Final = "/auth/realms/shinnytech"
LAGGED_BATCHES: Final = 20  # each gives 2,000 changes
# Each read is sent once with each of these queries, or else without one.
QUERIES: Final[dict[str, list[dict[str, Any]]]] = {
    "GET /api/market/quotes": [{"instruments": ",".join(HELD)}],
    "GET /api/data/history/ticks": [{"instrument_id": COPPER}],
    "GET /api/data/history/klines": [{"instrument_id": COPPER}],
    "GET /api/data/export": [{"table": "fills", "format": name} for name in ("csv", "json", "parquet")],
    "GET /api/data/changes": [{"limit": 20_000}],
    "GET /api/data/statistics/rankings": [{"rank_by": name, "limit": 200} for name in ("pnl", "pnl_ratio", "volume")],
    "GET /api/contests/<contest_id>/leaderboard": [{}, {"top": 100}],
    "GET /admin/users": [{}, {"search": "user9"}],
    "GET /admin/accounts": [{}, {"search": "user9"}],
    "GET /admin/names": [{"ids": "U00000002"}],
    "GET /admin/risk/accounts": [{}, {"riskiest_first": True}],
    "GET /admin/market/orders": [{}, {"instrument_id": MEAL}],
}
UNMEASURED: Final = {
    "GET /api/ctp/libraries/<system>/<version>": "needs a CTP library",
    "POST /api/auth/forgot": "needs a mail server",
    "POST /api/auth/reset": "needs a mail server",
    "POST /admin/cluster/members": "needs another node",
    "POST /admin/cluster/transfer": "needs another node",
    "POST /admin/history/day": "needs an archived day",
}


def log_in(driver: Driver) -> None:
    driver.ids["user_id"] = driver.log_in("trader")["user_id"]
    driver.ids["account_id"] = driver.send("GET /api/user/<user_id>/accounts")["accounts"][0]["account_id"]


def start_trading(driver: Driver) -> None:
    """Give the user `trader` a thousand resting orders, and up to a thousand trades."""
    log_in(driver)
    driver.send("POST /api/account/deposit", amount=10**8)
    order = {"instrument_id": MEAL, "direction": "SELL", "offset": "OPEN", "volume": 1}
    crossing = [order | {"price": 2_900, "time_condition": "IOC"}] * BATCH_MAX
    resting = [order | {"price": 3_100 + number % 50, "time_condition": "GTC"} for number in range(BATCH_MAX)]
    for orders in (crossing, resting):
        _send_batch(driver, "POST /api/order/batch", orders=orders)


def _send_batch(driver: Driver, name: str, **fields: Any) -> Any:
    batch = driver.send(name, **fields)
    require(not batch["failed_count"], f"{name} had {batch['failed_count']} rejections")
    return batch["results"]


def trade(driver: Driver) -> None:
    send = driver.send
    send("POST /api/order/submit", direction="SELL")
    send("POST /api/account/withdraw")
    send("POST /api/account/transfer", bank_id="icbc")
    bid = {"price_type": "LIMIT", "price": 69_000}
    driver.ids["client_order_id"] = "first"
    driver.ids["order_id"] = send("POST /api/order/submit", **bid, client_order_id="first")["order_id"]
    send("PUT /api/order/modify/<order_id>")
    send("POST /api/order/cancel")
    order = {"instrument_id": MEAL, "direction": "BUY", "offset": "OPEN", "volume": 1, "price": 2_850}
    placed = _send_batch(driver, "POST /api/order/batch", orders=[order] * BATCH_MAX)
    _send_batch(driver, "POST /api/order/batch-cancel", order_ids=[row["data"]["order_id"] for row in placed])
    send("POST /api/order/bracket", price=69_500)
    send("POST /api/order/bracket/attach", instrument_id=COPPER, side="SHORT", stop_loss=75_000)
    driver.ids["conditional_order_id"] = send("POST /api/order/conditional")["conditional_order_id"]
    send("PUT /api/order/conditional/<conditional_order_id>")
    send("DELETE /api/order/conditional/<conditional_order_id>")
    send("POST /api/order/read-table")
    send("POST /api/data/query", query_type={"Sql": {"query": "SELECT * FROM fills LIMIT 10000"}})
    send("POST /api/data/export", query_type={"Sql": {"query": "SELECT * FROM orders"}}, query={"format": "json"})


def catch_up_on_changes(driver: Driver) -> None:
    """Read the change feed from before many large batches, while the node still has them in memory."""
    name = "GET /api/data/changes"
    cursor = driver.send(name, by="trader", query={"after": "now"})["cursor"]
    order = {"instrument_id": MEAL, "direction": "BUY", "offset": "OPEN", "volume": 1, "price": 2_850}
    for _ in range(LAGGED_BATCHES):
        _send_batch(driver, "POST /api/order/batch", orders=[order | {"time_condition": "IOC"}] * BATCH_MAX)
    for user in ("admin", "trader"):
        for limit in (1_000, LIMIT_MAX):
            page = driver.send(name, by=user, query={"after": cursor, "limit": limit}, case="behind large batches")
            require(page["has_more"], "the consumer of the change feed was not behind")


def trigger_stops(driver: Driver) -> None:
    """Trade at a price that triggers the stops of all users."""
    case = "with a price that triggers everybody's stop"
    driver.send("POST /api/order/submit", instrument_id=ACID, direction="SELL", case=case, quiet_s=TIMERS_S)
    require(count_stops(driver)["triggered"] == 1, "the last user's stop did not trigger")


def count_stops(driver: Driver) -> Any:
    """Count the conditional orders of `trader` by status, once none is pending. Theirs is the last in the queue."""
    deadline = time.monotonic() + sockets.WAIT_S
    while (counts := driver.send("GET /api/order/conditional/statistics"))["pending"]:
        require(time.monotonic() < deadline, "the last user's stop is still pending")
    return counts


def read_everything(driver: Driver) -> None:
    """Send every GET of the route table."""
    send = driver.send
    driver.ids["announcement_id"] = send("POST /admin/announcements")["announcement_id"]
    driver.ids["log_id"] = send("GET /admin/audit/logs")["logs"][0]["log_id"]
    driver.ids["index"] = send("GET /api/cluster")["applied_index"]
    driver.ids["asset"] = re.findall(r'assets/([^"]+)', driver.client.get("/", headers={"Accept": "text/html"}).text)[0]
    for name, route in BY_NAME.items():
        if route.method != "GET" or name in UNMEASURED:
            continue
        fields = getattr(route.query, "__struct_fields__", ())
        largest = {"page_size": 200} if "page_size" in fields else {}
        if name in ("GET /api/order/conditional/list", "GET /api/data/statistics/pnl"):
            largest["account_id"] = driver.ids["account_id"]
        for query in QUERIES.get(name, [{}]):
            send(name, query=largest | query, by="admin" if "contests" in name else "")


def use_sockets(driver: Driver) -> None:
    sockets.use_ws(driver)
    sockets.log_on_to_fix(driver)
    driver.send("POST /admin/fix-sessions", action="delete")
    sockets.use_diff(driver)
    driver.send("POST /api/order/cancel-all")


def set_up_second_factor(driver: Driver, user: str) -> list[str]:
    """Turn on a user's two-factor authentication, and return the recovery codes."""
    factor = driver.send("POST /api/auth/second-factor", by=user, password=PASSWORD)
    code = pyotp.TOTP(factor["secret"]).now()
    confirmed = driver.send("POST /api/auth/second-factor/confirm", by=user, setup=factor["setup"], code=code)
    driver.tokens[user] = confirmed["token"]
    return list(confirmed["recovery_codes"])


def manage_login(driver: Driver) -> None:
    """Use the routes for passwords, keys and sessions, as `user0`."""

    def send(name: str, **fields: Any) -> Any:
        data = driver.send(name, by="user0", **fields)
        if isinstance(data, dict) and "token" in data:
            driver.tokens["user0"] = data["token"]
        return data

    driver.send("POST /api/auth/register", username="newcomer", password=PASSWORD)
    driver.log_in("user0")
    driver.log_in("user0")
    sessions = send("GET /api/auth/sessions")["sessions"]
    driver.ids["session_id"] = next(session["session_id"] for session in sessions if not session["current"])
    send("DELETE /api/auth/sessions/<session_id>")
    driver.ids["key_id"] = send("POST /api/auth/keys")["key_id"]
    send("DELETE /api/auth/keys/<key_id>")
    send("POST /api/auth/refresh")
    send("PUT /api/auth/email", password=PASSWORD)
    codes = set_up_second_factor(driver, "user0")
    send("POST /api/auth/second-factor/end", password=PASSWORD, code=codes[0])
    send(f"POST {REALM}/protocol/openid-connect/token", username="user0", password=PASSWORD)
    driver.ids["username"] = "user0"
    send(f"PUT {REALM}/rest/update-grant-accounts/<account_id>")
    send(f"PUT {REALM}/rest/update-grant-accounts/<username>/<account_id>")
    del driver.ids["username"]
    send("POST /api/auth/password", old_password=PASSWORD, new_password=sockets.NEW_PASSWORD)
    send("POST /api/auth/logout")
