"""Renders a stored audit record in the API's own names and units.

The history stores a command's class name and raw fields, and those rows never change. The tables here are keyed by the
stored names, so they also cover the records of every earlier release.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final, get_args

import msgspec

from api.access.identity.permissions import SCOPE_NAMES, role_names
from api.operations.responses import admin as admin_views
from api.operations.responses import contests as contest_views
from api.operations.responses import fields as views
from api.operations.responses import objects as render
from node.exchange.admin.contests import public_id
from node.exchange.commands import AnyCommand
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.product_changes import ALWAYS
from node.exchange.markets import generator_state
from node.exchange.markets.generator import PROFILE_RANGES
from node.exchange.types import AuctionRule, MarginRule, MarginScope, SettlementRule

Values = dict[str, Any]
Instruments = Callable[[str], Instrument | None]  # finds an instrument by its id or code

# The public name of each action whose stored name differs. Programs rely on these, so never change one.
ACTION_NAMES: Final = {
    "ListInstrument": "CreateInstrument",
    "ListMedianInstrument": "CreateInstrument",
    "ModifyMedianInstrument": "ModifyInstrument",
    "RecordLogin": "AttemptLogin",
    "RecordAttempt": "AttemptLogin",
    "login": "AttemptLogin",
    "EndLogin": "RevokeSession",
    "EndKey": "RevokeKey",
    "EndKeyAndIssued": "RevokeKey",
    "EndIssuedKeys": "RevokeIssuedKeys",
    "SetFactor": "EnableSecondFactor",
    "EndFactor": "DisableSecondFactor",
    "UseCode": "UseSecondFactor",
    "AllowReset": "RequestPasswordReset",
    "ChangePasswordEndKeys": "ChangePassword",
    "LiftDelays": "LiftLoginDelays",
    "SettleDay": "ExecuteSettlement",
    "AddGroupedEntrant": "AddEntrant",
    "CancelByAdministrator": "CancelOrders",
    "ArmSession": "EnableCancelOnDisconnect",
    "LoseSession": "Disconnect",
    "SetPace": "ControlPlayback",
}
_COMMANDS: Final = [command.__name__ for command in get_args(AnyCommand)]
PUBLIC_ACTIONS: Final = sorted({ACTION_NAMES.get(stored, stored) for stored in _COMMANDS})
_INTERNAL: Final = ("generation", "login_id", "device", "step", "connection", "demo_run")
_SCENARIOS: Final = {
    0: "none",
    generator_state.TREND: "trend",
    generator_state.VOLATILITY: "volatility",
    generator_state.LIMIT_UP: "limit_up",
    generator_state.LIMIT_DOWN: "limit_down",
}


def action_name(stored: str) -> str:
    return ACTION_NAMES.get(stored, stored)


def is_action(name: str) -> bool:
    """Return True if a filter has a command's public or stored name, in any letter case."""
    return name.lower() in map(str.lower, (*PUBLIC_ACTIONS, *ACTION_NAMES))


def stored_actions(name: str) -> list[str]:
    """Return, in lower case, the stored actions that a filter means. It may give a public or a stored name."""
    name = name.lower()
    return [name, *(stored.lower() for stored, public in ACTION_NAMES.items() if public.lower() == name)]


def values(action: str, detail: str, instruments: Instruments) -> Values | None:
    """Return the fields of an executed command as the API shows them, or None if `detail` is a message."""
    stored = _stored_fields(detail)
    if stored is None:
        return None
    tick_units = stored.get("tick_units") or _tick_units(instruments, stored.get("instrument_id", ""))
    special = _BY_ACTION.get(action, {})
    shown: Values = {}
    for name, value in stored.items():
        if name in special:
            shown |= special[name](value)
        elif name == "prices":
            shown[name] = [_settlement_price(instruments, *price) for price in value]
        elif name.endswith("_ticks") and name != "liquidation_step_ticks" and tick_units:
            shown[name.removesuffix("_ticks")] = render.money(value * tick_units) if value else None
        elif name not in _INTERNAL:
            shown |= _field(name, value)
    return shown | _implied(action, stored)


def _stored_fields(detail: str) -> Values | None:
    """Decode a command's fields. The history cuts long ones off, so keep what is whole, and say so."""
    if not detail.startswith("{"):
        return None
    for text in _completions(detail):
        with suppress(msgspec.DecodeError):
            return msgspec.json.decode(text, type=Values) | ({} if text is detail else {"truncated": True})
    return None


def _completions(detail: str) -> Iterator[str]:
    yield detail
    yield detail + '"}'
    head = detail
    for _ in range(8):  # more than the commas in one item of a list
        head = head.rpartition(",")[0]
        yield from (head + "}", head + "]}")


def _tick_units(instruments: Instruments, name: str) -> int:
    instrument = instruments(name)
    return 0 if instrument is None else instrument.tick_units


def _settlement_price(instruments: Instruments, name: str, ticks: int) -> Values:
    if tick_units := _tick_units(instruments, name):
        return {"instrument_id": name, "settlement_price": render.money(ticks * tick_units)}
    return {"instrument_id": name, "settlement_price_ticks": ticks}  # a code that has since become ambiguous


def _field(name: str, value: Any) -> Values:
    """Convert a field that means the same in every command."""
    if name in _BY_NAME:
        return _BY_NAME[name](value)
    if name.endswith("_units"):
        return {name.removesuffix("_units"): render.money(value)}
    if name.endswith(("_rate", "_amount")):
        return {name: admin_views.term_value(name, value)}
    if name.endswith("_day"):
        return {name: render.day(value)}
    if name.endswith("order_id") and isinstance(value, int):
        return {name: render.order_id(value) if value else None}
    if name.endswith("_offset"):
        return {name: views.OFFSETS[value]}
    return {name: None if value == "" or (name.endswith("_ns") and not value) else value}


def _implied(action: str, stored: Values) -> Values:
    """Return the values that a record holds in its action's name, or in a combination of fields."""
    if "tick_units" in stored:
        return {"trade_price": "median" if "Median" in action else "resting"}
    if action == "ChangePasswordEndKeys":
        return {"end_keys": True}
    if action == "EndKeyAndIssued":
        return {"revoke_issued": True}
    if action == "SetScenario" and stored["size"]:
        return {"factor" if stored["kind"] == generator_state.VOLATILITY else "change": _millionths(stored["size"])}
    return {}


Converter = Callable[[Any], Values]


def _as(name: str, convert: Callable[[Any], Any]) -> Converter:
    return lambda value: {name: convert(value)}


def _named(name: str, names: Mapping[int, str] | Sequence[str]) -> Converter:
    return lambda number: {name: names[number]}


def _omit(_value: Any) -> Values:
    return {}


def _millionths(number: int) -> Decimal:
    return Decimal(number) / generator_state.SCALE


def _days(days: list[int]) -> list[str | None]:
    return [render.day(day) for day in days]


def _phases(phases: list[list[int]]) -> list[Values]:
    return [{"start": start, "end": end, "phase": render.PHASES[phase]} for start, end, phase in phases]


def _steps(steps: list[list[int]]) -> list[Values]:
    return [
        {
            "day": render.day(day),
            "margin_rate": render.rate(margin),
            "limit_rate": render.rate(limit),
            "position_limit": lots,
        }
        for day, margin, limit, lots in steps
    ]


def _order_fees(tiers: list[list[int]]) -> list[Values]:
    return [
        {"above": above, "amount": render.money(usual), "high_ratio_amount": render.money(high)}
        for above, usual, high in tiers
    ]


def _speed(thousandths: int) -> Values:
    return {} if thousandths < 0 else {"speed": Decimal(thousandths) / 1_000}


_BY_NAME: Final[Mapping[str, Converter]] = {
    "roles": _as("roles", role_names),
    "scopes": _as("scopes", lambda mask: [name for scope, name in SCOPE_NAMES.items() if mask & scope]),
    "account_type": _named("account_type", views.ACCOUNT_TYPES),
    "tick_units": _as("price_tick", render.money),
    "instrument_class": _named("instrument_type", render.INSTRUMENT_CLASSES),
    "calendar": _as("sessions", lambda calendar: calendar or ALWAYS),
    "margin_rule": _as("margin_rule", lambda rule: MarginRule(rule).name.lower()),
    "margin_scope": _as("margin_scope", lambda scope: MarginScope(scope).name.lower()),
    "auction_rule": _as("auction_rule", lambda rule: AuctionRule(rule).name.lower()),
    "settlement_rule": _as("settlement_rule", lambda rule: SettlementRule(rule).name.lower()),
    "phase": _named("phase", render.PHASES),
    "contest_id": _as("contest_id", public_id),
    "scoring": _named("scoring", contest_views.SCORINGS),
    "announcement_id": _as("announcement_id", admin_views.announcement_id),
    "conditional_id": _as("conditional_order_id", lambda number: render.conditional_id(number) if number else None),
    "trade_id": _as("trade_id", views.trade_id),
    "speed": _speed,
    "place": _as("address", str),
}
_INSTRUMENT_STATUS: Final = {"status": _named("status", render.INSTRUMENT_STATUSES)}
_MODIFICATION: Final = {"pre_settlement_ticks": _omit}  # the exchange ignores it
_BY_ACTION: Final[Mapping[str, Mapping[str, Converter]]] = {
    "SetUserStatus": {"status": _named("status", admin_views.USER_STATUSES)},
    "FreezeAccount": {"kind": _named("freeze_type", admin_views.FREEZES)},
    "ModifyInstrument": _MODIFICATION,
    "ModifyMedianInstrument": _MODIFICATION,
    "ModifyProduct": {"terms": lambda terms: {name: admin_views.term_value(name, value) for name, value in terms}},
    "SetInstrumentStatus": _INSTRUMENT_STATUS,
    "SetProductStatus": _INSTRUMENT_STATUS,
    "SetPriceBand": {"rate": _as("price_band_rate", render.rate)},
    "SetSchedule": {
        "steps": _as("steps", _steps),
        "widenings": _as("widenings", lambda rates: [render.rate(rate) for rate in rates]),
        "margin_over_limit": _as("margin_over_limit", render.rate),
        "order_fees": _as("order_fees", _order_fees),
    },
    "SetCalendar": {"day": _as("day", _phases), "night": _as("night", _phases), "holidays": _as("holidays", _days)},
    "SetFund": {"units": _as("amount", render.money)},
    "PublishAnnouncement": {
        "kind": _named("announcement_type", admin_views.ANNOUNCEMENT_KINDS),
        "priority": _named("priority", admin_views.PRIORITIES),
    },
    "SetContestStatus": {"status": _named("status", contest_views.STATUSES)},
    "OpenFixSession": {"scope": _named("scope", ("own", "user", "exchange"))},
    "BustTrade": dict.fromkeys(
        (
            "volume_before",
            "volume_seen",
            "busts_seen",
            "phase_seen",
            "open_ticks",
            "high_ticks",
            "low_ticks",
            "last_ticks",
        ),
        _omit,
    ),
    "SetPace": {"paused": lambda paused: {} if paused < 0 else {"paused": bool(paused)}},
    "SetScenario": {"kind": _named("kind", _SCENARIOS), "size": _omit},
    "SetGeneratorProfile": {
        "values": lambda numbers: {row[0]: _millionths(one) for row, one in zip(PROFILE_RANGES, numbers, strict=False)}
    },
    "ImportBars": {"days": _as("days", _days)},
}
