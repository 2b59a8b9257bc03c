"""The Python client has a call for every route and a model field for every response field."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import AsyncIterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import msgspec
import pyotp
import pytest
import trio

from api.base.settings import Bank
from api.rest import ROUTES, ctp, pages, tqsdk
from node.exchange.commands import AdvanceClock
from node.exchange.contracts.product_changes import PRODUCT_TERMS
from node.exchange.levels.rules import NEWEST
from node.exchange.types import Role
from node.prices.playback.packing import Packer
from node.recordings.model import Contract, Day, Snapshot
from qaexchange import Modify, NewOrder, TrioClient
from qaexchange.errors import ClientError
from qaexchange.retry import Outcome, Reply, Send
from tests.api.exchange import COPPER, PASSWORD, Node, exchange
from tests.api.openapi_check import check
from tests.node.exchange.driver import MONDAY_NS

pytestmark = pytest.mark.integration


# Routes that programs do not need: web pages, API documentation and the command line's own stream.
NOT_OF_THE_CLIENT = {
    *(route.path for route in (*tqsdk.ROUTES, *pages.ROUTES, *ctp.ROUTES)),
    "/openapi.json",
    "/health/caught-up",
    "/asyncapi.json",
    "/",
    "/docs",
    "/docs/start.js",
    "/docs/swagger-ui-bundle.js",
    "/docs/socket.md",
    "/docs/swagger-ui.css",
    "/admin/cluster/backup",
    "/admin/cluster/log",
    "/admin/recordings/read",
    "/admin/recordings/write",
    "/admin/history/rows",
    "/admin/history/day",
    "/admin/cluster/snapshot",
    "/admin/password-recovery",
}
ENVELOPE = {"receipt"}  # belongs to the envelope, not to the data
ONLY_WHEN_REPEATED = {"repeated", "trade_count"}
ONLY_WHILE_SETTLING = {"settled_accounts"}
ONLY_OF_THE_HISTORY = {"next_cursor", "gaps"}  # tests/api/rest/trading/test_evicted_orders.py decodes `gaps`

MODIFY = Modify("", "", price=69_990)
STOP: dict[str, Any] = {
    "condition_type": "STOP_LOSS",
    "trigger_condition": "LE",
    "trigger_price": 69_000,
    "limit_price": 68_900,
}
SILVER: dict[str, Any] = {"volume_multiple": 15, "price_tick": 1, "margin_long_rate": Decimal("0.1")}
SILVER |= {"margin_short_rate": Decimal("0.1"), "open_rate": 0, "close_rate": 0, "close_today_rate": 0}


class Watched(TrioClient):
    """A client that records its requests and responses, and validates them against the OpenAPI document."""

    asked: set[tuple[str, str]]
    answer: Any

    async def _attempt(self, step: Send) -> Outcome:
        reply = await super()._attempt(step)
        path = step.url.partition("//")[2].partition("/")[2].partition("?")[0]
        self.asked.add((step.method, f"/{path}"))
        if isinstance(reply, Reply) and reply.headers["content-type"] == "application/json":
            self.answer = msgspec.json.decode(reply.body)
            if reply.status == 200:
                check(step.method, f"/{path}", reply.body)
        return reply


class Fields:
    """Records which model fields have appeared in responses."""

    def __init__(self) -> None:
        self.seen: dict[type, set[str]] = defaultdict(set)

    def compare(self, result: Any, data: Any, where: str) -> None:
        if isinstance(result, msgspec.Struct) and isinstance(data, dict):
            known = {field.encode_name: field.name for field in msgspec.structs.fields(result)}
            strange = set(data) - set(known) - {"message"}
            assert not strange, f"{where}: {type(result).__name__} does not know {strange}"
            self.seen[type(result)] |= set(data)
            for key in set(data) & set(known):
                self.compare(getattr(result, known[key]), data[key], f"{where}.{key}")
        elif isinstance(result, list) and isinstance(data, list):
            for one, other in zip(result, data, strict=True):
                self.compare(one, other, where)

    def invented(self) -> dict[str, set[str]]:
        """Return the model fields that no response contained."""
        usual = ENVELOPE | ONLY_WHEN_REPEATED | ONLY_WHILE_SETTLING | ONLY_OF_THE_HISTORY
        found = {
            kind.__name__: {field.encode_name for field in msgspec.structs.fields(kind)} - names - usual
            for kind, names in self.seen.items()
        }
        return {name: fields for name, fields in found.items() if fields}


@pytest.fixture
async def market(tmp_path: Path) -> AsyncIterator[Node]:
    """An exchange with an open day, a bank, an administrator, alice and bob."""
    async with exchange(tmp_path, banks=(Bank(id="icbc", name="工商银行"),)) as cluster:
        node = await cluster.leader()
        await node.apply(AdvanceClock())
        yield node


async def test_the_client_covers_every_route_and_field(market: Node) -> None:
    node, fields, asked = market, Fields(), set[tuple[str, str]]()
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    alice, hers = await node.add_trader("alice")
    bob, his = await node.add_trader("bob")
    urls = [node.url]

    async with Watched(urls, timeout_s=60) as admin, Watched(urls, timeout_s=60) as trader, Watched(urls) as other:
        for client, user in ((admin, root), (trader, alice), (other, bob)):
            client.asked = asked
            client.use_token(node.token(user))

        async def of(client: Watched, name: str, *args: Any, **kwargs: Any) -> Any:
            """Make a call and compare its result with the raw response."""
            result = await getattr(client, name)(*args, **kwargs)
            data = client.answer["data"]
            if isinstance(result, list):
                data = next(value for value in data.values() if isinstance(value, list))
            fields.compare(result, data, name)
            return result

        async def correct(name: str, *args: Any, **kwargs: Any) -> None:
            """Preview a correction, and confirm it."""
            preview = await of(admin, name, *args, **kwargs, dry_run=True)
            await of(admin, name, *args, **kwargs, preview_token=preview.consequences.preview_token)

        # a trading day of two traders
        await of(trader, "me")
        await of(trader, "refresh")
        assert (await trader.accounts())[0].account_id == hers
        await of(trader, "account", hers)
        await trader.deposit(hers, 5)
        await trader.withdraw(hers, Decimal("1.5"))
        await trader.transfer(hers, "icbc", 100)
        for name in ("banks", "fees", "transactions", "transfers"):
            await of(trader, name, hers)
        buy = NewOrder(hers, COPPER, "BUY", "OPEN", 2, 70_000)
        await of(trader, "dry_run", buy)
        bought = await of(trader, "submit", buy)
        await of(other, "submit", NewOrder(his, COPPER, "SELL", "OPEN", 1, 70_000))
        assert (await trader.order_by_client_id(hers, bought.client_order_id)).order_id == bought.order_id
        await of(trader, "order", bought.order_id)
        await of(trader, "modify", msgspec.structs.replace(MODIFY, account_id=hers, order_id=bought.order_id))
        (resting,) = await trader.submit_many([NewOrder(hers, COPPER, "BUY", "OPEN", 1, 69_000)])
        gone, strange = await trader.cancel_many(hers, [resting.order_id, "O0000009999"])
        assert gone.status == "Cancelled" and isinstance(strange, ClientError)
        await of(trader, "cancel", hers, bought.order_id)
        await of(trader, "cancel_all", hers, "cu")
        for name in ("orders", "trades", "positions", "margin", "equity_curve"):
            await of(trader, name, hers)
        for name in ("orders_of_user", "trades_of_user", "positions_of_user"):
            await of(trader, name, alice)
        assert (await trader.qifi(hers))["account_cookie"] == hers
        assert (await admin.raise_rules())["level"] == NEWEST.level
        waiting = await of(trader, "place_conditional", hers, COPPER, "SELL", "CLOSE", 1, **STOP)
        await of(trader, "modify_conditional", waiting.conditional_order_id, volume=2)
        await of(trader, "cancel_conditional", waiting.conditional_order_id)
        entry = await of(trader, "submit_bracket", hers, COPPER, "BUY", 1, 69_000, stop_loss=68_000)
        bracket = await of(trader, "attach_bracket", hers, order_id=entry.order_id, take_profit=71_000, replace=True)
        assert [(leg.trigger_price, leg.entry_order_id) for leg in bracket.legs] == [(71_000, entry.order_id)]
        await trader.cancel(hers, entry.order_id)
        await of(trader, "conditionals", hers)
        await of(trader, "conditional_statistics")

        # the market, and its history
        await of(trader, "instruments")
        for name in ("instrument", "orderbook", "tick", "quotes", "auction", "market_trades", "klines"):
            await of(trader, name, COPPER)
        for name in ("tick_history", "kline_history"):
            await of(trader, name, COPPER)
        assert (await of(trader, "sql", "SELECT volume FROM trades")).rows == [[1]]
        assert (await admin.export(table="trades")).count(b"\n") == 2
        question = {"query_type": {"Sql": {"query": "SELECT volume FROM trades"}}}
        assert (await admin.export_query(question, format="json")) == b'[{"volume":1}]'

        # administration
        made = await of(admin, "create_user", "carol", PASSWORD, ["Trader"])
        await admin.set_roles(made.user_id, ["ReadOnly"])
        await admin.freeze_user(made.user_id, reason="holiday")
        await admin.unfreeze_user(made.user_id)
        await admin.reset_password(made.user_id, "another horse")
        await of(admin, "user", made.user_id)
        await of(admin, "users")
        await of(admin, "names", "ACC_00000001")
        theirs = (await admin.open_account("second", user_id=made.user_id)).account_id
        await admin.deposit_for(theirs, 10, remark="gift")
        await admin.withdraw_for(theirs, 10)
        await admin.freeze_account(theirs, "trading", "a check")
        await admin.unfreeze_account(theirs)
        await admin.set_account_limits(theirs, orders_alive=3)
        await admin.close_account(theirs)
        await admin.delete_user(made.user_id)
        await of(admin, "all_accounts")
        await of(admin, "account_detail", hers)
        await of(admin, "list_instrument", "SHFE.ag2712", 5_000, **SILVER)
        await of(admin, "preview_instrument", "SHFE.ag2712", volume_max=7)
        await of(admin, "modify_instrument", "SHFE.ag2712", volume_max=7)
        await admin.set_instrument_status("SHFE.ag2712", "suspended", reason="news")
        await of(admin, "instrument_detail", "SHFE.ag2712")
        await of(admin, "all_instruments")
        await admin.delist("SHFE.ag2712")
        await admin.set_calendar("SHFE.short", "SHFE", [{"start": 32_400, "end": 36_000, "phase": "continuous"}])
        days = await of(admin, "read_holiday_table", file="2027年1月1日,元旦".encode("gbk"))
        assert days.holidays == ["2027-01-01"]
        await admin.add_holidays(days.holidays)
        table = await of(
            trader, "read_order_table", "symbol,side,qty,price,x\ncu2701,buy,1,70000", ignore_columns=["x"]
        )
        assert [one.price for one in table.orders] == [70_000]
        await of(admin, "force_session", "SHFE.short", "continuous")
        await of(admin, "session_state")
        await admin.force_session("SHFE.short", "closed")
        published = await of(admin, "announce", "Holiday", "No trading tomorrow.")
        await of(trader, "announcements")
        await of(trader, "announcement", published.announcement_id)
        await admin.withdraw_announcement(published.announcement_id)

        # imported history
        prices = dict.fromkeys(("open", "high", "low", "close"), 70_000)
        bar = {"trading_day": "2020-01-02", "start_ns": 1_577_926_800 * 10**9, "volume": 1, **prices}
        assert (await of(admin, "import_bars", COPPER, "1m", [bar])).days_imported == 1
        assert (await of(admin, "import_ticks", COPPER, 20200102, [{"time_ns": bar["start_ns"]}])).ticks_imported == 1
        assert [day.trading_day for day in (await of(admin, "imported_history", COPPER)).days] == ["2020-01-02"]
        assert (await of(admin, "remove_import", COPPER, last_day=20200102)).days_removed == 1

        # corrections of trades
        await other.submit(NewOrder(his, COPPER, "SELL", "OPEN", 1, 69_990))
        (wrong,) = (await trader.submit(NewOrder(hers, COPPER, "BUY", "OPEN", 1, 69_990))).trades
        await correct("bust_trade", COPPER, wrong.trade_id, "a test")
        assert (await of(trader, "trades", hers)).items[0].busted
        assert (await of(trader, "market_trades", COPPER))[0].busted

        # risk and settlement
        await admin.set_position_limit(hers, COPPER, 50)
        await of(admin, "preview_risk_parameters", elevated_percent=1, high_percent=2, critical_percent=3)
        await admin.set_risk_parameters(elevated_percent=1, high_percent=2, critical_percent=3)
        await admin.adjust_cash(hers, -9_900_000, "a test")
        await node.apply(AdvanceClock())
        for name in ("risk_accounts", "margin_summary", "risk_alerts", "position_limits", "risk_parameters"):
            await of(admin, name)
        await of(admin, "force_liquidate", hers, "a test")
        await of(admin, "liquidations")
        await correct("adjust_cash", hers, 9_900_000, "a test")
        await correct("call_off_liquidation", hers, "a test")
        await correct("admin_cancel", "a test", account_id=hers)
        with pytest.raises(ClientError, match="only a delisted instrument"):
            await admin.relist_instrument(COPPER, "a test")
        await of(admin, "set_insurance_fund", 1_000)
        await of(admin, "insurance_fund")
        with pytest.raises(ClientError, match="has no debt"):
            await admin.cover_debt(hers)
        await of(admin, "set_price_band", COPPER, Decimal("0.1"))
        await of(admin, "preview_product", "cu", volume_max=400)
        month = await admin.instrument(COPPER)
        terms = {name: getattr(month, name) or 0 for name in PRODUCT_TERMS}
        await of(admin, "modify_product", "cu", sessions="always", **terms)
        await of(admin, "set_product_status", "cu", "active")
        await of(admin, "halt_market", reason="news")
        await of(admin, "market_halt")
        await of(admin, "resume_market")
        await of(admin, "product", "cu")
        await of(admin, "products")
        await of(admin, "start_generator", seed=1)
        await of(admin, "set_scenario", "trend", product="cu", change=Decimal("0.01"))
        await of(admin, "set_generator_profile", "cu", spread=2)
        await of(admin, "reset_generator_profile", "cu")
        await of(admin, "generator")
        await of(admin, "stop_generator")
        await admin.remove_settlement_price(COPPER)
        await admin.set_settlement_price(COPPER, 70_010)
        await admin.set_settlement_prices([{"instrument_id": "CFFEX.IF2701", "settlement_price": 3_800}])
        today = (await admin.session_state()).trading_day
        await of(admin, "preview_settlement")
        await of(admin, "settle", today)
        await of(admin, "close_market")
        await admin.halt_market()
        assert "halted" in (await of(admin, "open_market")).warning
        await admin.resume_market()
        await correct("correct_settlement", [{"instrument_id": COPPER, "settlement_price": 69_900}], "a test")
        await of(admin, "settlement", today)
        await of(admin, "settlements")
        await of(trader, "statement", hers, today)
        await of(trader, "statement_text", hers, today)
        await of(trader, "lots", hers)
        await of(trader, "equity_curve", hers)

        # a contest
        cup = (await of(admin, "create_contest", "cup", 1_000)).contest_id
        await of(admin, "modify_contest", cup, instruments=["cu"])
        await of(admin, "read_roster", cup, "007 Ada")
        ada = await of(admin, "add_entrant", cup, "007", "Ada", password="correct horse")
        await of(admin, "import_entrants", cup, [{"username": "007", "name": "Ada", "request_id": "ada"}])
        await of(admin, "check_import", [{"username": "fay"}])
        (fay,) = await of(admin, "import_users", [{"username": "fay", "password": PASSWORD, "request_id": "fay"}])
        await of(admin, "import_accounts", [{"user_id": fay.user_id, "account_name": "main", "first_deposit": 5}])
        for name in ("open_contest", "pause_contest", "contest", "entrants", "leaderboard", "entrant_pairs"):
            await of(admin, name, cup)
        await of(admin, "contests")
        await of(admin, "disqualify_entrant", cup, ada.user_id, "late")
        await of(admin, "reinstate_entrant", cup, ada.user_id)
        await admin.remove_entrant(cup, ada.user_id)
        await of(admin, "finish_contest", cup)
        assert (await admin.contest_result(cup)).decode("utf-8-sig").startswith("Rank,")
        await of(admin, "finalize_contest", cup)
        await of(admin, "contest_totals", cup)
        assert b"Round 1 (%)" in await admin.contest_totals_file(cup)
        await of(admin, "reset_contest", cup, 1)
        await admin.delete_contest(cup)

        # reports
        for name in ("risk_statistics", "rankings", "all_trades", "all_orders", "all_transactions", "audit_logs"):
            assert isinstance(await getattr(admin, name)(), dict), name
        await of(trader, "market_session")
        await of(admin, "settlement_prices")
        await of(admin, "calendars")
        for name in ("trade_statistics", "active_instruments", "market_statistics", "turnover"):
            assert isinstance(await getattr(admin, name)(), dict), name
        for name in ("order_queues", "market_depth"):
            assert isinstance(await getattr(admin, name)(COPPER), dict), name
        for name in ("profit_statistics", "position_analysis"):
            assert isinstance(await getattr(trader, name)(hers), dict), name
        for subject in ("storage", "accounts", "capital", "performance", "orderbooks", "system"):
            assert isinstance(await admin.monitoring(subject), dict), subject
        assert (await admin.log_entry("2"))["index"] == 2
        with pytest.raises(ClientError, match="nothing"):
            await admin.audit_log("nothing")
        assert b"# HELP" in await admin.metrics()

        # the node, and identity
        await of(admin, "time")
        await of(admin, "error_codes")
        await of(trader, "limits")
        assert (await admin.cluster())["leader"] == node.name
        assert (await of(admin, "elections"))[0].leader == node.name
        for probe in (admin.livez, admin.readyz, admin.health):
            assert (await probe(node.url))[0]
        with pytest.raises(ClientError, match="no other member"):
            await admin.with_options(timeout_s=0.5).transfer_leadership()  # there is no other member
        with pytest.raises(ClientError, match="zed"):
            await admin.change_members("remove", name="zed")
        await trader.register("dave", PASSWORD)
        await trader.login("dave", PASSWORD)
        await trader.change_password(PASSWORD, "a new password")
        assert (await trader.me()).username == "dave"
        await admin.lift_delays((await trader.me()).user_id)
        assert (await admin.fix_sessions()).total == 0
        with pytest.raises(ClientError, match=r"no FIX session|level 8"):
            await admin.control_fix_session((await trader.me()).user_id, "desk", "reset")
        customer = await of(admin, "create_user", "erin")
        with pytest.raises(ClientError, match="scope `manage`"):
            await admin.issue_key(customer.user_id, "desk")
        await of(admin, "take_over_keys", root)
        await of(admin, "revoke_issued_keys", root)
        await admin.stop_user(customer.user_id)
        assert (await admin.changes(tables=["users"])).changes
        key = await of(trader, "create_key", "desk", days=1, addresses=["127.0.0.0/8"])
        await of(trader, "keys")
        await trader.revoke_key(key.key_id)
        (session,) = await of(trader, "sessions")
        await trader.revoke_session(session.session_id)
        dave = (await trader.relogin()).user_id
        await trader.create_key("desk")
        await of(admin, "user_keys", dave)
        await admin.revoke_user_key(dave, "desk")
        (session,) = await of(admin, "user_sessions", dave)
        await admin.revoke_user_session(dave, session.session_id)
        await trader.relogin()
        made = await of(trader, "new_second_factor", "a new password")
        proof = pyotp.TOTP(made.secret).generate_otp(node.clock.wall_ns() // (30 * 10**9))
        codes = (await of(trader, "confirm_second_factor", made.setup, proof)).recovery_codes
        assert (await of(trader, "second_factor")).recovery_codes == 10
        await trader.disable_second_factor("a new password", codes[0])
        with pytest.raises(ClientError, match="two-factor authentication is not enabled"):
            await admin.disable_user_second_factor((await trader.me()).user_id)
        await trader.set_email("dave@example.com", "a new password")
        with pytest.raises(ClientError, match="does not send email"):
            await admin.forgot_password("dave")
        with pytest.raises(ClientError, match="request another email"):
            await admin.reset_forgotten("x", "a new password")
        await trader.logout()

        # a recording
        packed, moments = list[bytes](), [Snapshot(MONDAY_NS + n * 10**9, [(99, 1)], [(100, 1)], []) for n in range(9)]
        packer = Packer(packed.append)
        packer.add_days(
            [Day(contract=Contract("SHFE.ru2105", "ru", 50_000, 10), trading_day=20261123)], lambda _: moments
        )
        digest = packer.finish("rubber", recorded_time=False)
        for content in packed:
            await of(admin, "upload_recording", content)
        await of(admin, "start_playback", digest, paused=True)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(node.context.market.player.run)
            assert (await of(admin, "step_playback", 2)).time_ns == MONDAY_NS + 10**9
            nursery.cancel_scope.cancel()
        assert (await of(admin, "set_playback_speed", 0.5)).speed == Decimal("0.5")
        names = ("resume_playback", "pause_playback", "playback", "stop_playback")
        assert [(await of(admin, name)).state for name in names] == ["playing", "paused", "paused", "ended"]
        assert (await of(admin, "leader")).leader == node.name
        await of(admin, "play_live")
        await of(admin, "stop_live", [COPPER])

    missing = [f"{route.method} {route.path}" for route in ROUTES if not _was_asked(route, asked)]
    assert not missing, f"no call in api/client/src/qaexchange/calls, or none of it here: {', '.join(missing)}"
    # This exchange has no history, which alone gives these (tests/api/rest/trading/test_history_lists.py).
    assert fields.invented() == {"Trade": {"close_profit_by_trade", "source"}}


def _was_asked(route: Any, asked: set[tuple[str, str]]) -> bool:
    pattern = re.compile(re.sub("<[a-z_]+>", "[^/]+", route.path))
    return route.path in NOT_OF_THE_CLIENT or any(
        method == route.method and pattern.fullmatch(path) for method, path in asked
    )
