"""Message codes, their sentences in both languages, and what enters the state hash."""

from __future__ import annotations

import ast
import re
from pathlib import Path
from string import Formatter

import pytest

import node.exchange
from api.base.errors import Refused
from node.exchange import rejects
from node.exchange.commands import PlaceOrder
from node.exchange.levels import rules_upgrade
from node.exchange.levels.frozen_texts import FROZEN_TEXTS
from node.exchange.levels.rules import SEVEN
from node.exchange.machine import Machine
from node.exchange.messages import Message, decode, encode
from node.exchange.types import DETAIL_MAX
from node.views.messages.catalogue import SENTENCES
from node.views.messages.render import chinese, english
from tests.node.exchange.driver import BUY, OPEN, Driver, copper
from tests.node.exchange.stream import run

SINCE_LEVEL_7 = {
    "account_rules_need_upgrade", "allowed_products_invalid", "daily_loss_range", "liquidation_for_loss",
    "liquidation_needs_higher_limit", "loss_limit_reached", "no_products", "product_not_allowed", "profit_withheld",
    "total_lots_exceeded",
    "change_running", "market_halted",
    "plain_text", "import_removals_full", "bust_closing_first", "payment_already_booked",
    "payment_equal_booked", "preview_outdated", "block_changed",
    "payment_reference_used", "account_already_opened", "freeze_blocks_init_cash", "halt_is_newer",
    "administrator_ids_full",
    "user_stopped", "customer_has_password", "not_only_trader", "restriction_blocks_accounts", "key_creates_customers",
    "stop_after_liquidation", "stop_queued_at_limit", "stop_while_halted", "stop_without_counterparty",
    "stop_lots_reserved", "correction_before_busts", "user_lacks_trading_role",
    "exchange_has_real_time", "moment_not_next", "no_playback", "recording_in_the_past", "snapshot_invalid",
    "snapshot_not_next", "snapshot_in_recording", "recording_in_round", "contest_halted",
    "contest_account_fixed", "contest_account_retired", "contest_capital_range", "contest_end_early",
    "contest_entrants_full", "contest_excludes_instrument", "contest_frozen", "contest_full", "contest_name_invalid",
    "contest_name_taken", "contest_not_found", "contest_not_started", "contest_other_round", "contest_over",
    "contest_paused", "contest_rounds_full", "contest_running", "contest_start_negative", "contests_full",
    "contest_needs_market", "contest_result_final", "contest_unfinished", "entrant_disqualified", "entrant_not_found",
    "entrant_name_invalid", "entrant_number_taken", "left_contest", "remark_capital", "round_over",
    "adjusted_balance_range", "adjustment_range", "cancelled_by_administrator", "correction_reason_invalid",
    "liquidation_would_restart", "no_liquidation_running", "not_delisted", "relisting_after_expiry",
    "remark_adjustment", "remark_adjustment_of", "request_id_outdated",
    "bracket_empty", "bracket_entry_ended", "bracket_legs_full", "bracket_must_be_above", "bracket_must_be_below",
    "bracket_needs_opening", "bracket_no_liquidity", "bracket_no_long", "bracket_no_short", "bracket_other_leg",
    "bracket_position_closed", "bracket_replaced", "bracket_volume_fixed", "entry_price", "last_price", "stop_loss",
    "take_profit",
    "generator_in_recorded_time", "generator_stopped", "product_not_generated", "scenario_needs_limit",
    "market_reopening", "stop_queued_behind_orders",
    "book_side_full", "bust_before_upgrade", "bust_limit", "bust_lots_closed", "bust_mismatch", "bust_outdated",
    "import_amounts_invalid", "import_bar_prices_invalid", "import_bar_unaligned", "import_days_full",
    "import_days_unordered", "import_period_invalid", "import_tick_prices_invalid", "import_time_invalid",
    "bust_repeated", "bust_trade_not_found", "correction_instrument_ended", "correction_phase_changing",
    "correction_position_too_large", "correction_after_trade", "correction_not_last_day", "correction_not_settled",
    "correction_same_price", "price_outside_market_band", "contest_awaits_market",
    "product_month_invalid", "product_not_listed", "product_term_unknown",
}  # fmt: skip


def placeholders(template: str) -> set[str]:
    return {name for _, name, _, _ in Formatter().parse(template) if name}


def uses() -> list[tuple[str, set[str]]]:
    """Return the code and the value names of every `Message(...)` in the exchange."""
    found = []
    for path in Path(node.exchange.__file__).parent.rglob("*.py"):
        for call in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "Message":
                first = call.args[0]
                for code in (first.body, first.orelse) if isinstance(first, ast.IfExp) else (first,):
                    if isinstance(code, ast.Constant):
                        found.append((code.value, {keyword.arg for keyword in call.keywords}))
    return found


@pytest.mark.integration
def test_every_code_has_both_languages_with_the_same_placeholders() -> None:
    used = uses()
    assert {code for code, _ in used} == SENTENCES.keys() == FROZEN_TEXTS.keys() | SINCE_LEVEL_7
    for code, names in used:
        in_english, in_chinese = SENTENCES[code]
        assert placeholders(in_english) == placeholders(in_chinese) == names, code
        if code not in SINCE_LEVEL_7:
            assert placeholders(FROZEN_TEXTS[code]) - {"currency", "ticks"} == names, code


def test_chinese_sentences_contain_no_english_words() -> None:
    texts = [text for _, text in SENTENCES.values()] + [reject.message_zh for reject in rejects.BY_CODE.values()]
    for text in texts:
        prose = re.sub(r"\{.*?\}|`.*?`|SHFE\.cu2701", "", text)
        assert re.search("[\u4e00-\u9fff]", prose) and not re.search("[a-z]", prose), text


def too_large(level: int) -> tuple[str, bytes, bytes]:
    """Return the detail of a rejected order, and the state hash and snapshot afterwards."""
    exchange = Driver(copper(), level=level)
    order = PlaceOrder(exchange.account(1_000_000), "SHFE.cu2701", BUY, OPEN, 400, 0, 7_000, client_order_id="a")
    (rejected,) = exchange.do(order)
    return rejected.detail, exchange.machine.digest(), b"".join(exchange.machine.snapshot())


def test_rewording_a_level_7_sentence_changes_no_hash(monkeypatch: pytest.MonkeyPatch) -> None:
    seven, six = too_large(7), too_large(6)
    monkeypatch.setitem(SENTENCES, "insufficient_funds", ("short of {needed}", "缺少 {needed}"))
    monkeypatch.setitem(FROZEN_TEXTS, "insufficient_funds", "short of {needed}")
    assert too_large(7) == seven
    assert english(seven[0]) == "short of 14007000"
    assert too_large(6)[1] != six[1], "level 6 hashes its text, so this comparison can detect a change"


def test_the_api_renders_a_rejection_in_both_languages() -> None:
    detail = too_large(7)[0]
    assert detail == '\x1f{"insufficient_funds":{"available":"1000000","needed":"14007000"}}'
    body = Refused(rejects.INSUFFICIENT_FUNDS, detail).body
    assert body.message == (
        "insufficient funds: the order needs 14007000 yuan for margin and fees, but only 1000000 yuan is available"
    )
    assert body.message_zh == "可用资金不足：委托需要保证金和手续费 14007000 元，可用资金仅有 1000000 元"


def test_the_api_shows_the_text_of_an_earlier_level_unchanged() -> None:
    body = Refused(rejects.INSUFFICIENT_FUNDS, too_large(6)[0]).body
    assert body.message == "insufficient funds: available 1000000 yuan, needed 14007000 for margin and fee"
    assert body.message_zh == "可用资金不足"


def test_client_text_stays_text_and_is_cut() -> None:
    assert english(encode(Message("account_not_found", account_id='{0}"账户\n'))) == (
        "account_id '{0}\"账户\\n' does not exist"
    )
    assert len(encode(Message("account_not_found", account_id="x" * 100_000))) < DETAIL_MAX + 50


@pytest.mark.parametrize(
    ("message", "shown"),
    [
        (Message("key_expiry_past", expires_ns=10**18), "got 2001-09-09T09:46:40+08:00"),
        (Message("key_expiry_past", expires_ns=-(2**63)), "got 1677-09-21"),
        (Message("grace_range", grace_ns=-1_500_000, most_ns=10**9), "between 0 and 1000 ms, got -1.5"),
        (Message("day_overlaps_night", index=0, end=79_200, start=75_600), "ends at 22:00:00"),
    ],
)
def test_times_are_shown_in_familiar_units(message: Message, shown: str) -> None:
    assert shown in english(encode(message))


def test_every_message_of_a_random_stream_renders() -> None:
    machine, codes = Machine(), set()
    rules_upgrade.follow(machine, SEVEN)
    for entry in run(300, 1_500, wild=0.4)[1]:
        for events in machine.apply(*entry):
            for detail in (getattr(event, "detail", "") for event in events):
                if message := decode(detail):
                    codes.add(message.code)
                    assert english(detail) != chinese(detail) and "\x1f" not in english(detail) + chinese(detail)
    assert len(codes) > 30
