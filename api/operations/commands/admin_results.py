"""JSON results of administrative and identity commands, chosen by the type of the command's first event."""

from __future__ import annotations

from typing import Any, Final

from api.access.identity.permissions import role_names
from api.operations.responses import admin as admin_views
from api.operations.responses import objects as render
from node.exchange.admin.contests import public_id
from node.exchange.events import (
    AccessRecorded,
    AccountBound,
    AccountClosed,
    AccountFrozen,
    AnnouncementPublished,
    AnnouncementWithdrawn,
    CalendarSet,
    CodeUsed,
    ContestChanged,
    ContestDeleted,
    DelaysLifted,
    EntrantAdded,
    EntrantRemoved,
    Event,
    FactorEnded,
    FactorSet,
    FixSessionControlled,
    FundChanged,
    GeneratorChanged,
    InstrumentListed,
    InstrumentModified,
    InstrumentStatusChanged,
    IssuedKeysEnded,
    KeyCreated,
    KeyEnded,
    KeysTakenOver,
    KeySuspended,
    LimitsSet,
    LiquidationStarted,
    LoginEnded,
    LoginRecorded,
    MarketSwitched,
    OrderCancelled,
    PriceBandSet,
    ProductChanged,
    ProfileSet,
    ResetAllowed,
    RiskParametersSet,
    RolesChanged,
    RulesRaised,
    ScheduleSet,
    SessionChanged,
    UserStatusChanged,
)


def _contest_id(events: list[Event]) -> str:
    """Return only the contest id as the result of a contest command. The REST handler reads the rest from the state."""
    event = events[0]
    assert isinstance(event, ContestChanged | ContestDeleted | EntrantAdded | EntrantRemoved)
    return public_id(event.contest_id)


def _roles_changed(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, RolesChanged)
    return {
        "user_id": event.user_id,
        "roles": role_names(event.roles),
        "message": "all tokens of this user were revoked",
        **suspended_keys(events),
    }


def suspended_keys(events: list[Event]) -> dict[str, int]:
    """Return the field that counts the suspended keys of the command's user, if that user has issued any."""
    count = sum(isinstance(event, KeySuspended) for event in events)
    return {"suspended_keys": count} if count else {}


def _issued_keys_changed(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, KeysTakenOver | IssuedKeysEnded)
    return {"user_id": event.user_id, "count": event.count}


def _user_status(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, UserStatusChanged)
    closed = [later.account_id for later in events if isinstance(later, AccountClosed)]
    data = {"user_id": event.user_id, "status": admin_views.USER_STATUSES[event.status], "reason": event.reason or None}
    return {**data, **({"closed_accounts": closed} if closed else {}), **suspended_keys(events)}


def _profile_set(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, ProfileSet)
    return {"user_id": event.user_id}


def _login_recorded(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, LoginRecorded)
    return {"user_id": event.user_id, "failures": event.failures, "blocked_until_ns": event.blocked_until_ns}


def _fix_session_controlled(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, FixSessionControlled)
    return {"user_id": event.user_id, "action": event.action}


def _delays_lifted(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, DelaysLifted)
    return {"user_id": event.user_id, "message": "the login delay was lifted; the user can log in now"}


def _login_ended(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, LoginEnded)
    return {"user_id": event.user_id, "message": "all tokens of this session were revoked"}


def _key_created(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, KeyCreated)
    return {"user_id": event.user_id, "key_id": event.key_id, "name": event.name}


def _key_ended(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, KeyEnded)
    issued = sum(isinstance(later, KeyEnded) for later in events[1:])
    return {"user_id": event.user_id, "message": "the API key was revoked", "issued_keys_revoked": issued}


def _factor_set(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, FactorSet)
    return {"user_id": event.user_id, "recovery_codes": event.recovery_codes}


def _factor_ended(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, FactorEnded)
    return {"user_id": event.user_id, "message": "two-factor authentication is off; a login needs only the password"}


def _code_used(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, CodeUsed)
    return {"user_id": event.user_id, "recovery_codes": event.recovery_codes}


def _reset_allowed(events: list[Event]) -> dict[str, Any]:
    return {}


def _access_recorded(_events: list[Event]) -> dict[str, Any]:
    return {}


def _rules_raised(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, RulesRaised)
    return {"level": event.level}


def _account_closed(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, AccountClosed)
    return {"account_id": event.account_id, "status": "closed"}


def _account_bound(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, AccountBound)
    return {
        "account_id": event.account_id,
        "user_id": event.user_id,
        "previous_user_id": event.previous_user_id,
    }


def _account_frozen(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, AccountFrozen)
    return {
        "account_id": event.account_id,
        "freeze_type": admin_views.FREEZES[event.kind],
        "allow_close": event.allow_close,
        "reason": event.reason or None,
        "cancelled_orders": [render.order_id(later.order_id) for later in events if isinstance(later, OrderCancelled)],
    }


def _limits_set(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, LimitsSet)
    return {"account_id": event.account_id, "instrument_id": event.instrument_id or None}


def _instrument_listed(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, InstrumentListed)
    return {"instrument_id": event.instrument_id}


def _instrument_modified(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, InstrumentModified)
    cancelled = [render.order_id(later.order_id) for later in events if isinstance(later, OrderCancelled)]
    return {"instrument_id": event.instrument_id, "version": event.version, "cancelled_orders": cancelled}


def _product_changed(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, ProductChanged)
    cancelled = [render.order_id(later.order_id) for later in events if isinstance(later, OrderCancelled)]
    return {"product_id": event.product_id, "instrument_ids": event.instrument_ids, "cancelled_orders": cancelled}


def _instrument_status(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, InstrumentStatusChanged)
    return {
        "instrument_id": event.instrument_id,
        "status": render.INSTRUMENT_STATUSES[event.status],
        "reason": event.reason or None,
    }


def _session_changed(events: list[Event]) -> dict[str, Any]:
    changed = [event for event in events if isinstance(event, SessionChanged)]
    return {
        "trading_day": render.day(changed[0].trading_day),
        "calendars": [
            {
                "calendar_id": event.calendar_id,
                "exchange_id": event.exchange,
                "phase": render.PHASES[event.phase],
            }
            for event in changed
        ],
    }


def _calendar_set(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, CalendarSet)
    return {"calendar_id": event.calendar_id, "exchange_id": event.exchange}


def _risk_parameters_set(_events: list[Event]) -> dict[str, Any]:
    return {"message": "the risk parameters were updated"}


def _fund_changed(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, FundChanged)
    return admin_views.fund(event.fund_units, event.debt_units)


def _price_band_set(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, PriceBandSet)
    return {"instrument_id": event.instrument_id, "price_band_rate": render.rate(event.rate) if event.rate else None}


def _liquidation_started(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, LiquidationStarted)
    return {
        "liquidation_id": admin_views.liquidation_id(event.liquidation_id),
        "account_id": event.account_id,
        "reason": event.reason or None,
        "margin_before": render.money(event.margin_units),
        "balance_before": render.money(event.balance_units),
        "status": "running",
    }


def _published(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, AnnouncementPublished)
    return {"announcement_id": admin_views.announcement_id(event.announcement_id)}


def _withdrawn(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, AnnouncementWithdrawn)
    return {"announcement_id": admin_views.announcement_id(event.announcement_id), "message": "withdrawn"}


BY_EVENT: Final[dict[type[Event], Any]] = {
    **dict.fromkeys((ContestChanged, ContestDeleted, EntrantAdded, EntrantRemoved), _contest_id),
    RolesChanged: _roles_changed,
    UserStatusChanged: _user_status,
    ProfileSet: _profile_set,
    LoginRecorded: _login_recorded,
    AccessRecorded: _access_recorded,
    DelaysLifted: _delays_lifted,
    FixSessionControlled: _fix_session_controlled,
    LoginEnded: _login_ended,
    KeyCreated: _key_created,
    KeyEnded: _key_ended,
    KeysTakenOver: _issued_keys_changed,
    IssuedKeysEnded: _issued_keys_changed,
    FactorSet: _factor_set,
    FactorEnded: _factor_ended,
    CodeUsed: _code_used,
    ResetAllowed: _reset_allowed,
    RulesRaised: _rules_raised,
    AccountClosed: _account_closed,
    AccountBound: _account_bound,
    AccountFrozen: _account_frozen,
    LimitsSet: _limits_set,
    InstrumentListed: _instrument_listed,
    InstrumentModified: _instrument_modified,
    InstrumentStatusChanged: _instrument_status,
    ProductChanged: _product_changed,
    MarketSwitched: lambda _events: {},  # the route responds after the last step
    SessionChanged: _session_changed,
    CalendarSet: _calendar_set,
    RiskParametersSet: _risk_parameters_set,
    FundChanged: _fund_changed,
    PriceBandSet: _price_band_set,
    ScheduleSet: lambda _events: {},  # the route responds with the result of the listing
    GeneratorChanged: lambda _events: {},  # the route responds with the generator's status
    LiquidationStarted: _liquidation_started,
    AnnouncementPublished: _published,
    AnnouncementWithdrawn: _withdrawn,
}
