"""An example of each request body, by the name of its schema. Tests validate all, and send those of the daily tasks."""

from __future__ import annotations

from typing import Any, Final

_ACCOUNT: Final = {"account_id": "ACC_00000001"}
_CONTRACT: Final = {"instrument_id": "SHFE.cu2701"}
_DAY: Final = {"trading_day": "2026-11-23"}
_PRICE: Final = _CONTRACT | {"settlement_price": 70_000}
_ORDER: Final = {"instrument_id": "cu", "direction": "BUY", "offset": "OPEN", "volume": 1}
_MARGIN: Final = {"margin_rate": 0.12}
_DIGEST: Final = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
_NINE_NS: Final = 1_795_395_600 * 10**9  # 09:00 in Shanghai on that day

EXAMPLES: Final[dict[str, dict[str, Any]]] = {
    # Logins and users
    "Register": {"username": "ada", "password": "correct horse"},
    "Login": {"username": "ada", "password": "correct horse"},
    "ChangePassword": {"old_password": "correct horse", "new_password": "battery staple"},
    "CreateKey": {"name": "dashboard", "scopes": ["read"], "days": 90},
    "IssueKey": {"name": "app", "scopes": ["read", "trade"]},
    "ProveOneself": {"password": "correct horse"},
    "ConfirmFactor": {"setup": "the value from POST /api/auth/second-factor", "code": "287082"},
    "ForgotPassword": {"username": "ada"},
    "ChooseForgotten": {"code": "the code from the email", "new_password": "battery staple"},
    "SetEmail": {"email": "ada@example.com", "password": "correct horse"},
    "RecoverPassword": {"username": "admin", "new_password": "battery staple"},
    "CreateUser": {"username": "grace", "password": "correct horse", "roles": ["RiskManager"]},
    "CheckImport": {"rows": [{"username": "wei", "account_name": "main"}]},
    "ImportUsers": {"rows": [{"username": "wei", "password": "correct horse", "request_id": _DIGEST[:32]}]},
    "ImportAccounts": {"rows": [{"user_id": "U00000002", "account_name": "main", "first_deposit": 1_000_000}]},
    "OwnPassword": {"own_password": "correct horse"},
    "SetRoles": {"roles": ["Trader", "Analyst"]},
    "Reason": {"reason": "review of 23 November"},
    "ResetPassword": {"new_password": "battery staple"},
    "TokenRequest": {"grant_type": "password", "username": "ada", "password": "correct horse"},
    # Accounts
    "OpenAccount": {"account_name": "main", "init_cash": 1_000_000},
    "MoveFunds": _ACCOUNT | {"amount": 1_000},
    "MoveFundsFor": _ACCOUNT | {"amount": 50_000, "remark": "wire 4711"},
    "BankTransfer": _ACCOUNT | {"bank_id": "ICBC", "amount": 1_000},
    "FreezeAccount": {"freeze_type": "trading", "reason": "margin call"},
    "SetAccountLimits": {"orders_alive": 100, "order_volume": 20},
    # Orders
    "SubmitOrder": _ACCOUNT | _ORDER | {"price_type": "MARKET"},
    "CancelOrder": _ACCOUNT | {"order_id": "O0000000001"},
    "ModifyOrder": _ACCOUNT | {"price": 69_900},
    "Batch": _ACCOUNT | {"orders": [_ORDER | {"price": 69_900}, _ORDER | {"price": 69_800}]},
    "BatchCancel": _ACCOUNT | {"order_ids": ["O0000000001", "O0000000002"]},
    "CancelAll": _ACCOUNT,
    "BracketOrder": _ACCOUNT | _ORDER | {"price": 70_000, "stop_loss": 69_000, "take_profit": 72_000},
    "AttachBracket": _ACCOUNT | {"instrument_id": "cu", "side": "LONG", "stop_loss": 69_000},
    "PlaceConditional": {
        **_ACCOUNT,
        **_ORDER,
        "order_type": "MARKET",
        "condition_type": "PRICE_TOUCH",
        "trigger_price": 71_000,
        "trigger_condition": "GE",
    },
    "ModifyConditional": {"trigger_price": 71_500},
    "OrderTableSource": {"text": "instrument,side,offset,lots,price\ncu2701,buy,open,1,70000"},
    # Products, instruments and hours
    "ModifyProduct": _MARGIN | {"position_limit": 500},
    "PreviewProduct": _MARGIN,
    "HaltMarket": {"reason": "a faulty price feed", "cancel_orders": False},
    "ResumeMarket": {"halted_index": 18230},
    "SetProductStatus": {"status": "suspended", "reason": "awaiting news"},
    "CreateInstrument": {"instrument_id": "SHFE.ag3512", "pre_settlement": 8_000},
    "ModifyInstrument": _MARGIN,
    "PreviewInstrument": _MARGIN,
    "SetPriceBand": {"price_band_rate": 0.02},
    "SetInstrumentStatus": {"status": "suspended", "reason": "awaiting news"},
    "SetSession": {"phase": "closed"},
    "SetCalendar": {
        "calendar_id": "SHFE.day",
        "exchange": "SHFE",
        "day": [{"start": 32_400, "end": 54_000, "phase": "continuous"}],
    },
    "AddHolidays": {"holidays": ["2027-01-01"]},
    "/admin/holidays/read-table": {"text": "2027-01-01\n2027-02-05"},
    # Risk and settlement
    "SetFund": {"amount": 1_000_000},
    "CoverDebt": _ACCOUNT,
    "SetPositionLimit": _ACCOUNT | _CONTRACT | {"lots": 20},
    "SetRiskParameters": {"high_percent": 75},
    "PreviewRiskParameters": {"high_percent": 75},
    "ForceLiquidate": _ACCOUNT | {"reason": "margin call not met"},
    "SetSettlementPrice": {**_PRICE, **_DAY},
    "SetSettlementPrices": {"prices": [_PRICE], **_DAY},
    "RemoveSettlementPrice": {**_CONTRACT, **_DAY},
    "PreviewSettlement": {"limit": 10},
    "ExecuteSettlement": _DAY,
    # Corrections
    "CancelOrders": _ACCOUNT | {"reason": "runaway program", "dry_run": True},
    "AdjustCash": _ACCOUNT | {"amount": -9_000, "reason": "deposit entered twice", "dry_run": True},
    "Relist": _CONTRACT | {"reason": "delisted by mistake", "dry_run": True},
    "CallOffLiquidation": _ACCOUNT | {"reason": "wrong account", "dry_run": True},
    "BustTrade": _CONTRACT | {"trade_id": "T0000000001", "reason": "mistyped price", "dry_run": True},
    "CorrectSettlement": {"prices": [_PRICE], "reason": "mistyped price", "dry_run": True},
    # Announcements and contests
    "PublishAnnouncement": {"title": "Copper margin", "content": "Copper's margin is 12% from today."},
    "CreateContest": {"name": "Autumn cup", "capital": 1_000_000, "instruments": ["cu", "rb"]},
    "ModifyContest": {"name": "Winter cup"},
    "ContestRound": {"round": 1},
    "PauseContest": {"halt_market": False},
    "Disqualification": {"reason": "traded with a second account"},
    "ResetContest": {"round": 1},
    "AddEntrant": {"username": "ada", "name": "Ada", "student_number": "2026001"},
    "ImportEntrants": {"rows": [{"username": "ada", "name": "Ada", "request_id": _DIGEST[:32]}]},
    "TableSource": {"text": "name,student number\nAda,2026001"},
    # Prices and history
    "QueryBody": {"query_type": {"Sql": {"query": "SELECT * FROM fills LIMIT 10"}}},
    "StartGenerator": {"seed": 7},
    "SetScenario": {"kind": "trend", "product": "cu", "change": -0.02, "minutes": 5},
    "SetGeneratorProfile": {"spread": 2, "depth": 30},
    "UploadRecording": {"content": "cWFleGNoYW5nZQ=="},
    "ReadRecording": {"digest": _DIGEST},
    "StartRecording": {"recording": _DIGEST, "speed": 10},
    "SetSpeed": {"speed": 10},
    "StepPlayback": {"seconds": 60},
    "PlayLive": {
        **_DAY,
        "snapshots": [_CONTRACT | {"bids": [[6_999, 5]], "asks": [[7_000, 3]], "trades": [[7_000, 2, 1]]}],
    },
    "StopLive": {"instruments": ["SHFE.cu2701"]},
    "ImportBars": {
        **_CONTRACT,
        "period": "1m",
        "bars": [
            _DAY | {"start_ns": _NINE_NS, "open": 70_000, "high": 70_050, "low": 69_990, "close": 70_020, "volume": 85}
        ],
    },
    "ImportTicks": _CONTRACT | _DAY | {"ticks": [{"time_ns": _NINE_NS, "bids": [{"price": 70_000, "volume": 5}]}]},
    "RemoveImport": _CONTRACT | {"first_day": "2026-11-23"},
    # Nodes
    "FixSessionAction": {"user_id": "U00000002", "sender_comp_id": "DESK1", "action": "disconnect"},
    "ChangeMembers": {"action": "remove", "name": "n3"},
    "TransferLeadership": {"target": "n2"},
    "SetRules": {"level": 10},
    "HistoryRows": {"start": "00", "end": None, "first_index": 100, "last_index": 200},
    "HistoryDay": {"table": "trades", "trading_day": 20261123},
}


def example_of(path: str, body: type) -> dict[str, Any]:
    """Return the example of a route's body: that of its path if there is one, and otherwise that of its schema."""
    return EXAMPLES.get(path) or EXAMPLES.get(body.__name__, {})
