"""The HTTP routes that the Python trading library TqSdk calls: login, contracts, holidays and main contracts.

Paths and responses imitate the service that TqSdk uses by default. The token that it receives is valid only for
`/ws/diff` (`api.services.tickets`).
"""

from __future__ import annotations

from datetime import date
from functools import cache
from typing import Any, Final
from urllib.parse import parse_qsl

import msgspec

from api.access.identity.permissions import PUBLIC
from api.access.limits.dead_credentials import checking_login
from api.base.errors import Malformed, Refused
from api.base.schemas.encoding import encode
from api.base.schemas.trading import BodyReader, Query, WriteQuery
from api.operations.queries.products import past_main_contracts
from api.rest.route import Access, Call, Result, Route, about_node
from api.services.logins import log_in
from api.services.tickets import LIFE_HOURS, Tickets
from node.exchange import rejects
from node.exchange.contracts.main_contracts import by_product
from node.exchange.trading_day.calendar import DAY_SECONDS, day_of, local_second, trading_day_at
from node.exchange.types import UserStatus
from node.terms.products import shipped

REALM: Final = "/auth/realms/shinnytech"
JSON: Final = "application/json; charset=utf-8"  # these responses have no API envelope
FORM: Final = "application/x-www-form-urlencoded"
FIELDS_MAX: Final = 20
ACTIVE: Final = int(UserStatus.ACTIVE)
SATURDAY: Final = 6
BEGINNING: Final = "20000103"  # a product's first main contract is also used for all earlier days


class TokenRequest(msgspec.Struct, frozen=True, kw_only=True):
    """An OAuth 2.0 token request (RFC 6749, sections 4.3 and 6). Other fields are ignored."""

    grant_type: str  # `password` or `refresh_token`.
    username: str = ""  # The login name, for the grant type `password`.
    password: str = ""  # The password or an API key, for the grant type `password`.
    refresh_token: str = ""  # The token to renew, for the grant type `refresh_token`.


class FormReader(BodyReader):
    """A decoder for URL-encoded forms."""

    media = FORM

    def __call__(self, data: bytes | bytearray | memoryview | str) -> Any:
        """Decode a form. Raises Malformed, naming the field."""
        try:
            text = data if isinstance(data, str) else bytes(data).decode()
            fields = dict(parse_qsl(text, max_num_fields=FIELDS_MAX, keep_blank_values=True))
            return msgspec.convert(fields, self.kind, strict=False)
        except (ValueError, msgspec.ValidationError) as error:
            raise Malformed(str(error)) from None


class FollowedQuery(WriteQuery, frozen=True, kw_only=True):
    """Query parameters of the routes for the TqSdk trading library.

    A follower redirects these requests to the leader by default, because TqSdk cannot otherwise find the leader.
    """

    redirect: bool = True


async def token(call: Call) -> Result:
    """Log in from the TqSdk trading library, or refresh its token. The token is valid only for `/ws/diff`."""
    body: TokenRequest = call.body
    services = call.services
    tickets = Tickets(services)
    if body.grant_type == "refresh_token":
        await call.context.replica.read_now()
        with checking_login(services.rates, call.origin, body.refresh_token):
            principal = tickets.principal(body.refresh_token, call.origin)
        if principal.user.status != ACTIVE:
            raise Refused(rejects.USER_FROZEN, f"user name {principal.user.username!r}", zh=principal.user.username)
    elif body.grant_type == "password":
        principal = await log_in(services, body.username, body.password, call.origin, call.client or "TqSdk")
        principal.require_factor()
    else:
        raise Malformed(f"grant_type {body.grant_type!r} is neither password nor refresh_token")
    credential = body.password if body.grant_type == "password" else body.refresh_token
    api_key = tickets.api_key_in(credential) if principal.claims.grant.key_id else ""
    issued = tickets.issue(principal.user, principal.claims.grant, body.refresh_token, api_key)
    return _plain(
        {
            "access_token": issued,
            "refresh_token": issued,
            "token_type": "bearer",
            "expires_in": _life_s(call),
            "refresh_expires_in": _life_s(call),
        }
    )


async def grant(call: Call) -> Result:
    """Tell the TqSdk trading library how long a login lasts."""
    life_s = _life_s(call)
    expires_s = call.context.clock.wall_ns() // 10**9 + life_s
    return _plain({"exp": expires_s, "daysleft": life_s // 86_400, "account_type": call.context.cluster})


def _life_s(call: Call) -> int:
    """Return the lifetime in seconds of a login that starts now."""
    return min(LIFE_HOURS, call.context.settings.login_days * 24) * 3600


async def add_account(call: Call) -> Result:
    """Acknowledge the TqSdk trading library's request to register an account.

    TqSdk sends it before logging in to the account. Nothing is stored.
    """
    return _plain({"accounts": [call.path["account_id"]]})


async def contracts(call: Call) -> Result:
    """Get all instruments in one file, for the TqSdk trading library.

    Point its `TQ_INS_URL` here, and pass `_stock=False`.
    """
    answered = _plain(msgspec.Raw(await call.services.contracts_file.get()))
    answered.headers["Access-Control-Allow-Origin"] = "*"  # pages that use TqSdk for JavaScript can have any origin
    return answered


async def holidays(call: Call) -> Result:
    """Get the list of holidays, for the TqSdk trading library. Point its `TQ_CHINESE_HOLIDAY_URL` here.

    The list has the published holidays from before this exchange started, and the holidays that all its trading
    calendars share. It also has one Saturday of last year and one of next year, because TqSdk handles only the years
    that the list spans.
    """
    machine = call.context.machine
    closed = [set(calendar.holidays) for calendar in machine.calendars.values()]
    days = {_date(day) for day in set.intersection(*closed)} if closed else set()
    first_user = next(iter(machine.users.values()), None)
    started = _date_at(first_user.created_ns if first_user else call.context.clock.wall_ns())
    days |= {day for day in shipped().holidays if day < started}
    years = [_date_at(ns).year for ns in (call.context.clock.wall_ns(), call.context.replica.time_ns())]
    days |= {date.fromisocalendar(year, 2, SATURDAY) for year in (min(years) - 1, max(years) + 1)}
    if machine.playback.recorded_time:
        days.add(date.fromisocalendar(_date_at(machine.time_ns).year - 1, 2, SATURDAY))
    return _plain(sorted(days))


async def main_contracts(call: Call) -> Result:
    """Get the history of each product's main (most active) contract, for the TqSdk trading library.

    Each contract is listed with its first trading day as the main contract. Point TqSdk's `TQ_CONT_TABLE_URL` here.
    """
    machine = call.context.machine

    @cache
    def following(day: int) -> str:
        return str(trading_day_at(machine.calendars.values(), 0, day)) if day else BEGINNING

    return _plain(
        {
            product: [(following(day), instrument_id) for day, instrument_id in past_main_contracts(machine, months)]
            for product, months in by_product(machine).items()
        }
    )


def _date_at(moment_ns: int) -> date:
    return _date(day_of(local_second(moment_ns) // DAY_SECONDS))


def _date(day: int) -> date:
    return date.fromisoformat(str(day))


def _plain(data: Any) -> Result:
    """Return a JSON response without the API's usual `success`, `data` and `error` wrapper."""
    return Result(None, document=encode(data), headers={"Cache-Control": "no-store"})


ROUTES: Final[tuple[Route, ...]] = (
    Route(
        "POST",
        f"{REALM}/protocol/openid-connect/token",
        PUBLIC,
        Access.WRITE,
        token,
        FollowedQuery,
        FormReader(TokenRequest),
        JSON,
    ),
    about_node(f"{REALM}/rest/get-grant/tq", grant, produces=JSON),
    *(
        Route(
            "PUT", f"{REALM}/rest/update-grant-accounts/{name}", PUBLIC, Access.NODE, add_account, Query, produces=JSON
        )
        for name in ("<account_id>", "<username>/<account_id>")  # TqSdk does not escape the slash
    ),
    about_node("/t/md/symbols/latest.json", contracts, produces=JSON),
    about_node("/t/md/holidays.json", holidays, produces=JSON),
    about_node("/t/md/main_contracts.json", main_contracts, produces=JSON),
)
