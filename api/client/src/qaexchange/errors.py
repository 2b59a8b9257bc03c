"""The exceptions raised by the client.

    ClientError
    ├── Rejected              the exchange rejected the command; nothing changed
    │   └── Conflict          the name or id is already in use
    ├── NotFound              the object does not exist, or belongs to another user
    ├── BadRequest            the request is malformed; `message` names the field and the value
    ├── Unauthenticated       the token is missing, expired, revoked or invalid, or the password is wrong
    ├── Forbidden             the user's roles do not allow the request
    ├── RateLimited           too many requests; retry after `retry_after_s`
    ├── Unavailable           no node could commit or respond in time; this call executed nothing
    ├── OutcomeUnknown        the command may have been executed; retry with the same id to find out
    ├── ServerError           internal error on a node; please report it with `request_id`
    ├── ProtocolError         the response is not a valid qaexchange response
    └── SocketClosed          this program closed the TradingSocket

Every error has the exchange's `code` and `name` (0 and "" for errors raised by the client itself), `asked` (a
description of the request), `sent_id` (its client_order_id or request_id) and `advice` (the suggested remedy).
`str(error)` includes all of them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, Final

import msgspec

from qaexchange.bodies.credentials import redact

NOT_LEADER: Final = 7001
NO_QUORUM: Final = 7002
OUTCOME_UNKNOWN: Final = 7003
TOO_MUCH_AT_ONCE: Final = 3010
OVERLOADED: Final = 7004
TRANSFER_FAILED: Final = 7007
CHANGE_UNCERTAIN: Final = 7009
BAD_REQUEST: Final = 9003

# Business error codes that the client uses to determine the outcome of an unanswered attempt.
USERNAME_TAKEN: Final = 2008
ORDER_NOT_CANCELLABLE: Final = 3002
ORDER_NOT_MODIFIABLE: Final = 3003
REQUEST_ID_REUSED: Final = 3004
REQUEST_MEMORY_FULL: Final = 3005
RULES_NOT_RAISED: Final = 6008
ACCOUNT_CLOSED: Final = 2012
USER_DELETED: Final = 2014
ANNOUNCEMENT_NOT_FOUND: Final = 2017
LOGIN_NOT_FOUND: Final = 2031
KEY_NOT_FOUND: Final = 2032
CONTEST_NOT_FOUND: Final = 6100
FACTOR_NOT_FOUND: Final = 2034
INSTRUMENT_NOT_LISTED: Final = 4012


class ErrorBody(msgspec.Struct, frozen=True):
    """The `error` object in REST and `/ws` responses."""

    code: int
    name: str = ""
    message: str = ""
    message_zh: str = ""
    outcome: str = "not_executed"  # or "unknown", "unchecked"; it covers all attempts with the request's key
    retry: str = "no"  # or "same_id", "after_ms"
    details: dict[str, Any] | None = None

    def detail(self, key: str) -> Any:
        """Return one value from the error's `details`, or None if `key` is absent."""
        return self.details.get(key) if self.details else None

    @property
    def transient(self) -> bool:
        """True if a retry, later or on another node, may succeed."""
        return self.retry != "no" or self.code in TRANSIENT

    @property
    def attempt_may_have_run(self) -> bool:
        """True if the attempt that got this error may have been executed. `outcome` covers earlier attempts too."""
        return self.outcome == "unknown" and (self.retry == "same_id" or self.code in _UNCERTAIN)


_UNCERTAIN: Final = frozenset({OUTCOME_UNKNOWN, TRANSFER_FAILED, CHANGE_UNCERTAIN})
TRANSIENT: Final = frozenset({NOT_LEADER, NO_QUORUM, OUTCOME_UNKNOWN, OVERLOADED})


class ClientError(Exception):
    """Base class of the client's exceptions."""

    advice: ClassVar[str] = ""

    def __init__(
        self,
        message: str,
        *,
        asked: str = "",
        sent_id: str = "",
        code: int = 0,
        name: str = "",
        message_zh: str = "",
        details: Mapping[str, Any] | None = None,
        request_id: str | None = None,
        retry_after_s: float | None = None,
    ) -> None:
        message, asked = redact(message), redact(asked)
        label = f"{code} {name}: " if code else ""
        what = f"{asked} id={sent_id}" if sent_id else asked
        context = f" [{what}]" if what else ""
        hint = f"; {self.advice}" if self.advice else ""
        super().__init__(f"{label}{message}{context}{hint}")
        self.message = message
        self.asked = asked
        self.sent_id = sent_id
        self.code = code
        self.name = name
        self.message_zh = message_zh
        self.details: Mapping[str, Any] = details or {}
        self.request_id = request_id
        self.retry_after_s = retry_after_s
        self.after_unknown = False  # True if an earlier attempt of this call got no response
        self.key_unanswered = False  # True if another call of this client with the same key may have been executed

    def __str__(self) -> str:
        text = super().__str__()
        if self.may_have_run and not isinstance(self, OutcomeUnknown | ProtocolError):
            return f"{text}. An earlier attempt may have been executed"
        return text

    @property
    def may_have_run(self) -> bool:
        """True if the command may have been executed in spite of this error, by this call or by one of the client's
        unanswered calls with the same idempotency key.

        After a lost response, only a rejection of a request with an idempotency key proves that it was not. A response
        that cannot be read proves nothing.
        """
        if isinstance(self, OutcomeUnknown | ProtocolError) or self.details.get("key_used"):
            return True
        is_decision = isinstance(self, Rejected | NotFound) and bool(self.sent_id) and self.code != REQUEST_ID_REUSED
        return (self.after_unknown or self.key_unanswered) and not is_decision


class Rejected(ClientError):
    """The exchange rejected the command with a business error code. Nothing changed."""


class Conflict(Rejected):
    """The name or id is already in use."""


class NotFound(ClientError):
    """The object does not exist, or belongs to another user."""


class BadRequest(ClientError):
    """The request is malformed. Retrying it will not help."""


class Unauthenticated(ClientError):
    """The credentials are missing, wrong, expired or revoked."""

    advice = "log in again, or check your API key if you use one"


class Forbidden(ClientError):
    """The user's roles do not allow the request."""

    advice = "check your roles, and the scopes of your API key if you use one"


class RateLimited(ClientError):
    """Too many requests. `retry_after_s` is the suggested wait in seconds, if the node gave one."""

    advice = "wait, then retry with the same id"


class Unavailable(ClientError):
    """No node could commit or respond before the deadline. This call executed nothing."""

    advice = "retry when the cluster has a leader (check with `qaexchange status`), or with a longer timeout"


class OutcomeUnknown(ClientError):
    """The command was sent, but no response arrived before the deadline. It may have been executed, at most once."""

    advice = "retry with the same id; if the command was executed, the exchange returns the original result"


class ServerError(ClientError):
    """An internal error on the node. The response's `outcome` shows whether the command may have been executed."""


class ProtocolError(ClientError):
    """The response is not a valid qaexchange response."""

    advice = "check the URL, and that the client and the node have the same version"


class SocketClosed(ClientError):
    """This program closed the TradingSocket before or during the call."""


_BY_STATUS: Final[dict[int, type[ClientError]]] = {
    400: BadRequest, 401: Unauthenticated, 403: Forbidden, 404: NotFound, 405: BadRequest, 409: Conflict,
    413: BadRequest, 415: BadRequest, 422: Rejected, 429: RateLimited, 500: ServerError,
}  # fmt: skip
# WebSocket replies have no HTTP status, so the error code selects the class. REST uses the equivalent status.
_BY_CODE: Final[dict[int, type[ClientError]]] = {
    1006: NotFound, 1007: NotFound, 2007: NotFound, USERNAME_TAKEN: Conflict, 2013: Conflict, 2015: Conflict,
    2016: Conflict, 2017: NotFound, 2030: Unauthenticated, LOGIN_NOT_FOUND: NotFound,
    KEY_NOT_FOUND: NotFound, FACTOR_NOT_FOUND: NotFound, 2036: Unauthenticated,
    3001: NotFound, 3004: Conflict, 3006: NotFound, 3010: RateLimited, 4002: Conflict, 4008: Conflict,
    4009: NotFound, 4011: Conflict, 6004: Conflict, 6005: Unavailable, NOT_LEADER: Unavailable,
    NO_QUORUM: Unavailable, OUTCOME_UNKNOWN: OutcomeUnknown, OVERLOADED: Unavailable, 7005: BadRequest,
    7006: Conflict, 7007: Unavailable, 7008: Conflict, 7009: Unavailable, 7010: Conflict, 7011: Unavailable,
    6030: NotFound, 6031: Conflict, 6032: Conflict, 6034: Conflict, 6035: Conflict, CONTEST_NOT_FOUND: NotFound,
    6022: Conflict, 6023: Conflict, 6024: Conflict, 6025: Conflict, 6026: Conflict, 6102: Conflict,
    9001: Unauthenticated, 9002: Unauthenticated, 9003: BadRequest,
    9004: RateLimited, 9005: Unavailable, 9006: Forbidden, 9007: NotFound, 9008: BadRequest, 9009: BadRequest,
    9010: Forbidden, 9011: Unavailable, 9012: Unauthenticated, 9013: NotFound, 9014: RateLimited,
    9015: Unauthenticated, 9016: Unauthenticated, 9017: Forbidden, 2037: Forbidden,
    9030: NotFound, 9031: Unavailable, 9032: Conflict, 9033: Forbidden,
}  # fmt: skip


def from_body(
    body: ErrorBody,
    *,
    asked: str,
    sent_id: str = "",
    status: int | None = None,
    request_id: str | None = None,
    retry_after_s: float | None = None,
) -> ClientError:
    """Build the exception for the `error` object of a response. `status` is the HTTP status, if there is one.

    >>> type(from_body(ErrorBody(1001, "INSUFFICIENT_FUNDS", "…"), asked="submit")).__name__
    'Rejected'
    """
    kind = _BY_STATUS.get(status) if status is not None else None
    if kind is None:
        kind = _BY_CODE.get(body.code)
    if kind is None:
        kind = (
            Rejected
            if 1000 <= body.code < 5000 or 6000 <= body.code < 7000
            else (BadRequest if body.code >= 9000 else ServerError)
        )
    return kind(
        body.message or body.name or f"error {body.code}",
        asked=asked,
        sent_id=sent_id,
        code=body.code,
        name=body.name,
        message_zh=body.message_zh,
        details=body.details,
        request_id=request_id,
        retry_after_s=retry_after_s,
    )
