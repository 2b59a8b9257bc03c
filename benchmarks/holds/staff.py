"""The requests of administrators, and the work of the leader that they cause."""

from __future__ import annotations

import base64
import time
from typing import Any, Final

from api.access.identity import node_tokens
from api.access.identity.node_keys import NodeKeys
from api.access.identity.tokens import TokenKeys
from benchmarks.holds.driver import TIMERS_S, Driver, require
from benchmarks.holds.exchange import ACID, CASH, COPPER, MEAL, PASSWORD
from benchmarks.holds.traders import count_stops, set_up_second_factor
from node.exchange.admin.contests import ENTRANTS_MAX
from node.exchange.markets.history_import import BARS_MAX, LEVELS_MAX, TICKS_MAX
from node.exchange.types import MONEY_SCALE
from node.host.security import secrets, token_key
from node.prices.playback.packing import Packer
from node.recordings.model import Contract, Day, Snapshot
from qaexchange.bodies.admin.imports import ROWS_MAX

RECORDED_NS: Final = 1_795_399_200 * 10**9  # 2026-11-23 10:00 in Shanghai


def settle(driver: Driver) -> None:
    driver.ids["trading_day"] = driver.send("GET /api/market/session")["trading_day"]
    driver.send("POST /admin/settlement/set-price")
    driver.send("POST /admin/settlement/remove-price")
    driver.send("POST /admin/settlement/batch-set-prices")
    driver.send("POST /admin/settlement/preview", limit=10_000)
    driver.send("POST /admin/settlement/execute", quiet_s=TIMERS_S)
    driver.send("GET /api/account/<account_id>/statement/<trading_day>")
    driver.send("GET /api/account/<account_id>/statement/<trading_day>/text")


def expire_contract(driver: Driver) -> None:
    """Settle the last day of a contract in which every user has a position, resting orders and a stop."""
    day = driver.ids["trading_day"] = driver.send("GET /api/market/session")["trading_day"]
    driver.ids["instrument_id"] = ACID
    driver.send("PUT /admin/instrument/<instrument_id>", margin_rate=None, expiry_day=day)
    driver.send("POST /admin/settlement/execute", case="with an expiry that concerns everybody", quiet_s=TIMERS_S)
    require(count_stops(driver)["cancelled"] == 1, "the expiry cancelled no stop")
    require(not _count_resting(driver, ACID), "the expiry left orders")


def _count_resting(driver: Driver, instrument_id: str) -> int:
    query = {"instrument_id": instrument_id, "status": "Accepted"}
    return int(driver.send("GET /admin/market/orders", query=query)["total"])


def change_terms(driver: Driver) -> None:
    send = driver.send
    send("POST /admin/products/<product>/preview", limit=10_000)
    send("PUT /admin/products/<product>", quiet_s=TIMERS_S)
    send("POST /admin/instrument/<instrument_id>/preview", margin_rate=0.11, limit=10_000)
    send("PUT /admin/instrument/<instrument_id>", margin_rate=0.11, quiet_s=TIMERS_S)
    send("PUT /admin/instrument/<instrument_id>/price-band")
    send("POST /admin/risk/parameters/preview", limit=10_000)
    send("PUT /admin/risk/parameters", quiet_s=TIMERS_S)
    prices = [{"instrument_id": COPPER, "settlement_price": 70_100}]
    day = send("GET /admin/settlement/history")["settlements"][0]["settlement_date"]
    driver.ids |= {"trading_day": day, "date": day}
    send("POST /admin/corrections/settlement", prices=prices, trading_day=day, case="as a dry run")
    send("POST /admin/corrections/settlement", prices=prices, trading_day=day, dry_run=False, quiet_s=TIMERS_S)


def manage_market(driver: Driver) -> None:
    send = driver.send
    for name in ("POST /admin/products/<product>/status", "POST /admin/instrument/<instrument_id>/status"):
        send(name)
        send(name, status="active")
    send("POST /admin/market/halt")
    send("POST /admin/market/resume", halted_index=None)
    send("POST /admin/market/close")
    send("POST /admin/market/open")
    send("POST /admin/calendar")
    send("POST /admin/session/<exchange>")
    send("POST /admin/session/<exchange>", phase="continuous")
    send("POST /admin/holidays/read-table", text="2027-01-01\n" * 1_000)
    send("POST /admin/holidays", holidays=["2035-01-01"])
    driver.ids["instrument_id"] = "SHFE.ag3512"
    send("POST /admin/instrument/create")
    send("DELETE /admin/instrument/<instrument_id>")
    send("POST /admin/corrections/relist", dry_run=False)
    driver.ids["instrument_id"] = COPPER


def import_history(driver: Driver) -> None:
    """Import as many bars and ticks as one request may have."""
    monday_ns = 1_606_060_800 * 10**9  # 2020-11-23 00:00 in Shanghai
    prices = {"open": 70_000, "high": 70_050, "low": 69_990, "close": 70_020, "volume": 85}
    bars = [
        {"trading_day": f"2020-11-{23 + minute // 1_440}", "start_ns": monday_ns + minute * 60 * 10**9, **prices}
        for minute in range(BARS_MAX)
    ]
    driver.send("POST /admin/market/history/bars", bars=bars)
    driver.send("POST /admin/market/history/remove", first_day="2020-11-23")
    bids = [{"price": 70_000 - 10 * level, "volume": 5} for level in range(LEVELS_MAX)]
    ticks = [{"time_ns": monday_ns + second * 10**9, "bids": bids} for second in range(TICKS_MAX)]
    driver.send("POST /admin/market/history/ticks", trading_day="2020-11-23", ticks=ticks)


def import_users(driver: Driver) -> None:
    """Import as many users, accounts and entrants as one request may have."""
    names = [f"imported{number}" for number in range(ROWS_MAX)]
    driver.send("POST /admin/import/check", rows=[{"username": name} for name in names])
    rows = [{"username": name, "password": PASSWORD, "request_id": name} for name in names]
    users = _import_all(driver, "POST /admin/import/users", rows)
    rows = [{"user_id": user["user_id"], "account_name": "main", "first_deposit": CASH} for user in users]
    _import_all(driver, "POST /admin/import/accounts", rows)
    rows = [{"username": user["username"], "name": user["username"], "request_id": user["user_id"]} for user in users]
    _import_all(driver, "POST /admin/contests/<contest_id>/import-entrants", rows)


def _import_all(driver: Driver, name: str, rows: list[Any]) -> list[Any]:
    """Send the rows until all are done. A request succeeds even if it ends before a row that fails."""
    done: list[Any] = []
    while len(done) < len(rows):
        done += driver.send(name, rows=rows[len(done) :])["rows"]
    return done


def manage_accounts(driver: Driver) -> None:
    send = driver.send
    send("POST /admin/deposit")
    send("POST /admin/withdraw")
    send("POST /admin/corrections/cash", dry_run=False)
    send("POST /admin/accounts/<account_id>/freeze")
    send("POST /admin/accounts/<account_id>/unfreeze")
    send("PUT /admin/accounts/<account_id>/limits")
    send("PUT /admin/risk/position-limits")
    send("PUT /admin/risk/fund")
    send("POST /api/order/submit", direction="SELL")
    trade_id = send("GET /api/trades/account/<account_id>")["trades"][0]["trade_id"]
    send("POST /admin/corrections/bust", trade_id=trade_id, dry_run=False)
    send("POST /api/order/submit", price_type="LIMIT", price=69_000)
    send("POST /admin/corrections/cancel", dry_run=False)
    send("POST /admin/risk/force-liquidate")
    send("POST /admin/corrections/liquidation", dry_run=False)
    send("DELETE /admin/announcements/<announcement_id>")


def manage_users(driver: Driver) -> None:
    send = driver.send
    driver.ids["user_id"] = send("POST /admin/users", password=PASSWORD, roles=["Trader"])["user_id"]
    driver.log_in("grace")
    driver.ids["account_id"] = send("POST /api/account/open", by="grace", init_cash=None)["account_id"]
    send("POST /admin/corrections/cash", dry_run=False)
    send("POST /admin/risk/fund/cover")
    send("POST /admin/accounts/<account_id>/close")
    driver.ids["session_id"] = send("GET /admin/users/<user_id>/sessions")["sessions"][0]["session_id"]
    send("DELETE /admin/users/<user_id>/sessions/<session_id>")
    driver.log_in("grace")
    set_up_second_factor(driver, "grace")
    send("POST /admin/users/<user_id>/end-second-factor", own_password=None)
    for action in ("roles", "freeze", "unfreeze", "lift-delays"):
        send(f"POST /admin/users/<user_id>/{action}")
    send("POST /admin/users/<user_id>/reset-password", new_password=PASSWORD)
    driver.ids["user_id"] = send("POST /admin/users", username="customer", password=None, roles=["Trader"])["user_id"]
    driver.tokens["back end"] = send("POST /api/auth/keys", by="admin", scopes=["manage"])["key"]
    driver.ids["key_id"] = send("POST /admin/users/<user_id>/keys", by="back end")["key_id"]
    send("DELETE /admin/users/<user_id>/keys/<key_id>")
    send("POST /admin/users/<user_id>/keys", by="back end")
    customer_id = driver.ids["user_id"]
    driver.ids["user_id"] = send("GET /api/auth/me")["user_id"]
    send("POST /admin/users/<user_id>/issued-keys/take-over", own_password=None)
    send("DELETE /admin/users/<user_id>/issued-keys")
    driver.ids["user_id"] = customer_id
    send("POST /admin/users/<user_id>/stop")
    send("DELETE /admin/users/<user_id>")


def operate_node(driver: Driver) -> None:
    send = driver.send
    send("POST /admin/cluster/snapshot")
    send("POST /admin/cluster/backup")
    send("POST /admin/cluster/log")
    send("POST /admin/cluster/rules", level=None)
    config = driver.config
    shared = secrets.load_signing_keys(config)
    keys = TokenKeys(shared.active, shared.keys, NodeKeys(token_key.load(config, "n1")))
    driver.tokens["n1"] = node_tokens.issue(keys, cluster=config.id, node="n1", now_s=time.time())
    send("POST /admin/history/rows", by="n1", first_index=1, last_index=driver.ids["index"], end="ff")
    digest = send("POST /admin/recordings/write", by="n1")["digest"]
    send("POST /admin/recordings/read", by="n1", digest=digest)
    driver.tokens["admin"] = send("POST /admin/password-recovery", by="n1", new_password=PASSWORD)["token"]


def run_contest(driver: Driver) -> None:
    send = driver.send
    roster = "".join(f"Student {number},{2026000 + number}\n" for number in range(ENTRANTS_MAX))
    class_id = driver.ids["contest_id"]
    driver.ids["contest_id"] = send("POST /admin/contests", instruments=[])["contest_id"]
    send("POST /admin/contests/<contest_id>/read-roster", text=f"name,student number\n{roster}")
    driver.ids["user_id"] = send("POST /admin/contests/<contest_id>/entrants", password=PASSWORD)["user_id"]
    send("DELETE /admin/contests/<contest_id>/entrants/<user_id>")
    import_users(driver)
    driver.ids["contest_id"] = class_id
    driver.ids["user_id"] = "U00000002"
    send("PUT /admin/contests/<contest_id>")
    send("POST /admin/contests/<contest_id>/entrants/<user_id>/disqualify")
    send("POST /admin/contests/<contest_id>/entrants/<user_id>/reinstate")
    send("POST /admin/contests/<contest_id>/pause", halt_market=True)
    send("POST /admin/contests/<contest_id>/open")
    send("POST /admin/contests/<contest_id>/finish")
    send("POST /admin/contests/<contest_id>/finalize")
    send("POST /admin/contests/<contest_id>/reset", case="after the round", quiet_s=TIMERS_S)
    send("DELETE /admin/contests/<contest_id>")


def generate_market(driver: Driver) -> None:
    send = driver.send
    send("POST /admin/generator/start", quiet_s=TIMERS_S)
    send("PUT /admin/generator/profile/<product>")
    send("DELETE /admin/generator/profile/<product>")
    send("POST /admin/generator/scenario")
    send("POST /admin/contests/<contest_id>/reset", quiet_s=TIMERS_S)
    send("POST /admin/generator/stop")


def play_recording(driver: Driver) -> None:
    send = driver.send
    packer = Packer(lambda content: send("POST /admin/recordings", content=base64.b64encode(content).decode()))
    day = Day(contract=Contract(COPPER, "cu", 10 * MONEY_SCALE, 5), trading_day=20261123, pre_settlement=7_000)
    ticks = [Snapshot(RECORDED_NS + second * 10**9, [(7_000, 5)], [(7_001, 5)], []) for second in range(600)]
    packer.add_days([day], lambda _: ticks)
    send("POST /admin/playback", recording=packer.finish("copper", recorded_time=False))
    send("POST /admin/playback/speed")
    send("POST /admin/playback/pause")
    send("POST /admin/playback/step")
    send("POST /admin/playback/resume")
    send("POST /admin/playback/stop")


def play_live(driver: Driver) -> None:
    """Play snapshots whose settlement price and price limits differ from the contract's."""
    for case, limit in (("with another settlement price", 7_711), ("with other price limits", 7_500)):
        _play_snapshot(driver, case, pre_settlement=7_010, upper_limit=limit)
        copper = driver.send("GET /api/market/instrument/<instrument_id>")
        require((copper["pre_settlement"], copper["upper_limit"]) == (70_100, limit * 10), f"the feed left {copper}")
    _play_snapshot(driver, pre_settlement=7_010)
    driver.send("POST /admin/live/stop")


def narrow_live_limits(driver: Driver) -> None:
    require(_count_resting(driver, COPPER) > 0, "the feed has no orders to cancel")
    _play_snapshot(driver, "with a limit that cancels every order", lower_limit=6_990)
    require(not _count_resting(driver, COPPER), "the feed's limit left orders")


def _play_snapshot(driver: Driver, case: str = "", **prices: int) -> None:
    day = driver.send("GET /api/market/session")["trading_day"]
    snapshot = {"instrument_id": COPPER, "bids": [[6_999, 5]], "asks": [[7_000, 3]], "trades": [], **prices}
    skipped = driver.send("POST /admin/live", trading_day=day, snapshots=[snapshot], case=case)["skipped"]
    require(not skipped, f"the feed's snapshot was skipped: {skipped}")


def cancel_everything(driver: Driver) -> None:
    driver.ids["instrument_id"] = MEAL
    narrow = {"margin_rate": None, "limit_up_rate": 0.001, "limit_down_rate": 0.001}
    require(_count_resting(driver, MEAL) > 0, "the limits have no orders to cancel")
    driver.send("PUT /admin/instrument/<instrument_id>", **narrow, case="with limits that cancel every order")
    require(not _count_resting(driver, MEAL), "the limits left orders")
    driver.ids["instrument_id"] = COPPER
    driver.send("POST /admin/market/halt", cancel_orders=True, case="cancelling every order")
    driver.ids["user_id"] = driver.log_in("trader")["user_id"]
    require(not driver.send("GET /api/order/user/<user_id>", query={"alive": True})["orders"], "the halt left orders")


def call_everybody(driver: Driver) -> None:
    """Raise a margin so far that every account is liquidated."""
    margin = {"margin_rate": None, "margin_long_amount": 2 * CASH, "margin_short_amount": 2 * CASH}
    case = "with a margin that calls everybody"
    driver.send("POST /admin/instrument/<instrument_id>/preview", **margin, limit=10_000, case=case)
    driver.send("PUT /admin/instrument/<instrument_id>", **margin, case=case, quiet_s=TIMERS_S)
    for name in ("GET /admin/risk/accounts", "GET /admin/risk/alerts", "GET /admin/risk/liquidation"):
        require(driver.send(name, case="in a mass liquidation")["total"] > 1, f"{name} lists nobody")
