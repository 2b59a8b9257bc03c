"""API errors: their codes, HTTP statuses and messages. docs/errors.md is generated from `CATALOGUE`.

    ApiError
    ├── Refused            a business rejection (`node.exchange.rejects`), by the exchange or by validation
    ├── Malformed          the request cannot be parsed
    ├── Unauthenticated    credentials are missing or invalid
    ├── Forbidden          the caller lacks a permission
    ├── NotServed          unknown route, method or record; body or frame too large
    ├── Unavailable        this node cannot serve the request now (says whether it ran, and when to retry)
    └── Internal           a bug in the server

Business codes (1000 to 4999) are defined in `node.exchange.rejects`; the 5000, 7000 and 9000 ranges are defined here.
"""

from __future__ import annotations

import re
from typing import Any, Final, Literal, NamedTuple

import msgspec

from api.base.field_problems import problem_details
from consensus import errors as consensus_errors
from node.exchange import rejects
from node.exchange.rejects import Reject
from node.views.messages.render import chinese, english
from qaexchange.bodies.credentials import redact

Outcome = Literal["not_executed", "unknown", "unchecked"]
Retry = Literal["same_id", "no", "after_ms"]


class ErrorCode(NamedTuple):
    """The definition of one API error: its code, name, HTTP status and default messages."""

    code: int
    name: str
    status: int  # HTTP
    message: str
    message_zh: str


INTERNAL_ERROR: Final = ErrorCode(5000, "INTERNAL_ERROR", 500, "internal server error", "系统内部错误")

NOT_LEADER: Final = ErrorCode(7001, "NOT_LEADER", 421, "this node is not the leader", "本节点不是主节点")
NO_QUORUM: Final = ErrorCode(7002, "NO_QUORUM", 503, "a majority of the cluster is unreachable", "无法连接多数节点")
OUTCOME_UNKNOWN: Final = ErrorCode(
    7003, "OUTCOME_UNKNOWN", 504, "the request may or may not have been executed", "请求结果未知，请用相同编号重试"
)
OVERLOADED: Final = ErrorCode(7004, "OVERLOADED", 503, "too many requests are waiting", "等待处理的请求过多")
COMMAND_TOO_LARGE: Final = ErrorCode(
    7005, "COMMAND_TOO_LARGE", 413, "the command exceeds the size limit of a log entry", "指令过大"
)

TRANSFER_REFUSED: Final = ErrorCode(
    7006, "TRANSFER_REFUSED", 409, "the leadership transfer was rejected", "无法移交主节点"
)
TRANSFER_FAILED: Final = ErrorCode(7007, "TRANSFER_FAILED", 504, "the leadership transfer failed", "主节点移交失败")
CHANGE_REFUSED: Final = ErrorCode(7008, "CHANGE_REFUSED", 409, "the membership change was rejected", "无法变更集群成员")
CHANGE_UNCERTAIN: Final = ErrorCode(
    7009, "CHANGE_UNCERTAIN", 504, "the membership change may or may not have been applied", "集群成员变更结果未知"
)

RULES_UNKNOWN: Final = ErrorCode(
    7010, "RULES_UNKNOWN", 409, "a cluster member does not support this rules level", "集群成员不支持该规则级别"
)

REMOVED: Final = ErrorCode(7011, "REMOVED", 503, "this node was removed from the cluster", "本节点已被移出集群")

DISK_FULL: Final = ErrorCode(7012, "DISK_FULL", 503, "there is not enough disk space to accept orders", "磁盘空间不足")

LOGIN_FAILED: Final = ErrorCode(9001, "LOGIN_FAILED", 401, "user name or password is wrong", "用户名或密码错误")
NOT_AUTHENTICATED: Final = ErrorCode(9002, "NOT_AUTHENTICATED", 401, "a valid token is required", "未认证")
BAD_REQUEST: Final = ErrorCode(9003, "BAD_REQUEST", 400, "the request is malformed", "请求格式错误")
TOO_MANY_REQUESTS: Final = ErrorCode(9004, "TOO_MANY_REQUESTS", 429, "too many requests", "请求过于频繁")
SERVICE_UNAVAILABLE: Final = ErrorCode(
    9005, "SERVICE_UNAVAILABLE", 503, "the service is temporarily unavailable", "服务暂不可用"
)
PERMISSION_DENIED: Final = ErrorCode(9006, "PERMISSION_DENIED", 403, "your roles do not allow this", "没有权限")
ROUTE_NOT_FOUND: Final = ErrorCode(9007, "ROUTE_NOT_FOUND", 404, "no such route", "接口不存在")
METHOD_NOT_ALLOWED: Final = ErrorCode(
    9008, "METHOD_NOT_ALLOWED", 405, "the route does not support this method", "不支持的请求方法"
)
BODY_TOO_LARGE: Final = ErrorCode(9009, "BODY_TOO_LARGE", 413, "the request body is too large", "请求体过大")
ORIGIN_REFUSED: Final = ErrorCode(
    9010, "ORIGIN_REFUSED", 403, "this web origin may not open a WebSocket", "不允许的来源"
)
SLOW_CONSUMER: Final = ErrorCode(9011, "SLOW_CONSUMER", 503, "the client reads too slowly", "客户端接收过慢")
RECORD_NOT_FOUND: Final = ErrorCode(9013, "RECORD_NOT_FOUND", 404, "no such record", "记录不存在")
LOGIN_DELAYED: Final = ErrorCode(
    9014, "LOGIN_DELAYED", 429, "too many failed logins in a row", "登录失败次数过多，请稍后再试"
)
SECOND_FACTOR_NEEDED: Final = ErrorCode(
    9015, "SECOND_FACTOR_NEEDED", 401, "a two-factor code is required", "还需要双重验证码"
)
SECOND_FACTOR_WRONG: Final = ErrorCode(
    9016, "SECOND_FACTOR_WRONG", 401, "the two-factor code is wrong", "双重验证码错误"
)
SECOND_FACTOR_MISSING: Final = ErrorCode(
    9017, "SECOND_FACTOR_MISSING", 403, "set up two-factor authentication first", "请先设置双重验证"
)
TOKEN_REVOKED: Final = ErrorCode(9012, "TOKEN_REVOKED", 401, "the token was revoked", "令牌已失效")
CHANGES_PRUNED: Final = ErrorCode(
    9030, "CHANGES_PRUNED", 410, "changes after the cursor were pruned", "游标之后的变更已被清理"
)
CHANGES_MISSING: Final = ErrorCode(
    9031, "CHANGES_MISSING", 503, "this node lacks changes after the cursor", "本节点缺少游标之后的变更"
)
CHANGES_HIDDEN: Final = ErrorCode(
    9033, "CHANGES_HIDDEN", 403, "you may no longer see all changes after the cursor", "您已无权查看游标之后的全部变更"
)
CURSOR_DIVERGED: Final = ErrorCode(
    9032, "CURSOR_DIVERGED", 409, "the cursor is not in this exchange's history", "游标不属于本交易所的历史"
)

API_CODES: Final[tuple[ErrorCode, ...]] = (
    INTERNAL_ERROR, NOT_LEADER, NO_QUORUM, OUTCOME_UNKNOWN, OVERLOADED, COMMAND_TOO_LARGE,
    TRANSFER_REFUSED, TRANSFER_FAILED, CHANGE_REFUSED, CHANGE_UNCERTAIN, RULES_UNKNOWN, REMOVED, DISK_FULL,
    LOGIN_FAILED,
    NOT_AUTHENTICATED, BAD_REQUEST, TOO_MANY_REQUESTS, SERVICE_UNAVAILABLE, PERMISSION_DENIED, ROUTE_NOT_FOUND,
    METHOD_NOT_ALLOWED, BODY_TOO_LARGE, ORIGIN_REFUSED, SLOW_CONSUMER, TOKEN_REVOKED,
    RECORD_NOT_FOUND, LOGIN_DELAYED, SECOND_FACTOR_NEEDED, SECOND_FACTOR_WRONG, SECOND_FACTOR_MISSING,
    CHANGES_PRUNED, CHANGES_MISSING, CURSOR_DIVERGED, CHANGES_HIDDEN,
)  # fmt: skip

# Sources: curl(1), --location-trusted; httpx, Client._redirect_headers.
REDIRECT_HINT: Final = (
    "clients that follow redirects drop the token when the host or port changes (httpx always, curl without "
    "--location-trusted); send the request with its token to the leader"
)
REJECTED_STATUS: Final = 422
_STATUS_OF_REJECT: Final[dict[int, int]] = {
    **{r.code: 404 for r in (rejects.ACCOUNT_NOT_FOUND, rejects.INSTRUMENT_NOT_FOUND)},
    **{r.code: 404 for r in (rejects.USER_NOT_FOUND, rejects.ORDER_NOT_FOUND, rejects.CONDITIONAL_NOT_FOUND)},
    **{r.code: 404 for r in (rejects.ANNOUNCEMENT_NOT_FOUND, rejects.CALENDAR_NOT_FOUND)},
    **{r.code: 409 for r in (rejects.CONTACT_TAKEN, rejects.ACCOUNT_NOT_EMPTY, rejects.ACCOUNT_HAS_ORDERS)},
    **{r.code: 409 for r in (rejects.INSTRUMENT_HELD, rejects.INSTRUMENT_CHANGED, rejects.WRONG_TRADING_DAY)},
    **{r.code: 404 for r in (rejects.LOGIN_NOT_FOUND, rejects.KEY_NOT_FOUND, rejects.FACTOR_NOT_FOUND)},
    **{r.code: 401 for r in (rejects.RIGHTS_ENDED, rejects.CODE_USED)},
    rejects.NOT_A_CUSTOMER.code: 403,
    rejects.CONTEST_NOT_FOUND.code: 404,
    rejects.CONTEST_CONFLICT.code: 409,
    rejects.TRADE_NOT_FOUND.code: 404,
    rejects.SETTLEMENT_FINAL.code: 409,
    **{r.code: 409 for r in (rejects.TRADE_ALREADY_BUSTED, rejects.BUSTED_LOTS_CLOSED, rejects.CORRECTION_OUTDATED)},
    rejects.PAYMENT_ALREADY_BOOKED.code: 409,
    rejects.EQUAL_PAYMENT_BOOKED.code: 409,
    rejects.HALT_CHANGED.code: 409,
    rejects.BLOCK_CHANGED.code: 409,
    rejects.PREVIEW_OUTDATED.code: 409,
    rejects.SETTLEMENT_IN_PROGRESS.code: 503,
    rejects.TOO_MUCH_AT_ONCE.code: 429,
    **{r.code: 409 for r in (rejects.USERNAME_TAKEN, rejects.REQUEST_ID_REUSED, rejects.INSTRUMENT_EXISTS)},
}
_BUSINESS: Final[dict[int, ErrorCode]] = {
    r.code: ErrorCode(r.code, r.name, _STATUS_OF_REJECT.get(r.code, REJECTED_STATUS), r.message, r.message_zh)
    for r in rejects.BY_CODE.values()
}

CATALOGUE: Final[tuple[ErrorCode, ...]] = tuple(sorted((*_BUSINESS.values(), *API_CODES)))


class ErrorBody(msgspec.Struct, frozen=True):
    """The `error` object of a failed REST or WebSocket request."""

    code: int  # the error's number, which `GET /api/errors` lists
    name: str  # the same as a word, such as `INSUFFICIENT_FUNDS`
    message: str  # what is wrong, for people; its wording may change
    message_zh: str
    outcome: Outcome  # whether any attempt with the request's key may have been executed; only /ws says `unchecked`
    retry: Retry  # whether to send it again: never, with the same idempotency key, or after a wait
    details: dict[str, Any]  # facts for programs, such as `leader` or `retry_after_ms`


# Other codes from 7000 on concern the node or the caller.
_MALFORMED: Final = frozenset((COMMAND_TOO_LARGE.code, BAD_REQUEST.code, BODY_TOO_LARGE.code, RECORD_NOT_FOUND.code))
_NOT_DECISIONS: Final = frozenset((rejects.REQUEST_ID_REUSED.code, rejects.RIGHTS_ENDED.code))


def is_about_request(error: ErrorBody) -> bool:
    """Return True if the request itself is at fault, or if the exchange rejected it after looking for its key.

    Any other error says nothing about an earlier attempt with that key.
    """
    return error.code in _MALFORMED or (error.code in _BUSINESS and error.code not in _NOT_DECISIONS)


def for_socket(error: ErrorBody) -> ErrorBody:
    """Return the error of an order request on a socket, where the node does not look for earlier attempts.

    The outcome is not `unknown`, because a client must know that this attempt is over before it drops a delayed order.
    """
    if error.outcome != "not_executed" or is_about_request(error):
        return error
    return msgspec.structs.replace(error, outcome="unchecked")


class ApiError(Exception):
    """An error response. `body` is sent to the client; `status` and `headers` apply to REST only.

    `message` replaces the code's English message. `zh` is the same detail in Chinese, and is appended to the code's
    Chinese message; `message_zh` replaces that message instead. `is_routine` marks a 503 that a healthy node also
    gives, such as for a user's own limit, so that it raises no alert.
    """

    def __init__(
        self,
        code: ErrorCode,
        message: str = "",
        *,
        zh: str = "",
        message_zh: str = "",
        outcome: Outcome = "not_executed",
        retry: Retry = "no",
        retry_after_ms: int | None = None,
        details: dict[str, Any] | None = None,
        headers: dict[str, str] | None = None,
        is_routine: bool = False,
    ) -> None:
        text = redact(message) or code.message
        super().__init__(text)
        self.is_routine = is_routine
        self.status = code.status
        self.headers = headers or {}
        details = details or {}
        if retry_after_ms is not None:
            details["retry_after_ms"] = retry_after_ms
            self.headers["Retry-After"] = str(-(-retry_after_ms // 1000))
        text_zh = message_zh or (f"{code.message_zh}：{redact(zh)}" if zh else code.message_zh)
        self.body = ErrorBody(code.code, code.name, text, text_zh, outcome, retry, details)

    def mark_partly_executed(self) -> None:
        """Mark that the request's first step was executed, so that no HTTP library retries it automatically."""
        self.status = OUTCOME_UNKNOWN.status
        self.headers.pop("Retry-After", None)
        self.body = msgspec.structs.replace(self.body, outcome="unknown", retry="same_id")


class Refused(ApiError):
    """A request rejected by a business rule, such as insufficient funds.

    `detail` is either a message recorded by the exchange, or English text whose Chinese version is `zh`.
    """

    def __init__(
        self, reject: Reject | int, detail: str = "", details: dict[str, Any] | None = None, *, zh: str = ""
    ) -> None:
        code = _BUSINESS[reject if isinstance(reject, int) else reject.code]
        retry_after_ms = RETRY_MS_OF_REJECT.get(code.code)
        super().__init__(
            code,
            f"{code.message}: {english(detail)}" if detail else "",
            zh=zh or chinese(detail),
            retry="no" if retry_after_ms is None else "after_ms",
            retry_after_ms=retry_after_ms,
            details=details,
        )


# The ways in which msgspec and our own checks name a field, each with its Chinese detail.
_FIELD_PROBLEMS: Final = (
    (re.compile(r"missing required field `(\w{1,64})`"), "缺少字段 {}"),
    (re.compile(r"unknown field `(\w{1,64})`"), "不支持字段 {}"),
    (re.compile(r" - at `\$\.([\w.\[\]]{1,200})`"), "字段 {} 的值无效"),
    (re.compile(r"^([a-z_]{1,64})(?::| =) "), "字段 {} 的值无效"),
)
_PASSWORD_LENGTH: Final = re.compile(r"Expected `str` of length ([<>])= (\d+) - at `\$\.(\w*password)`")


def chinese_detail(message: str) -> str:
    """Return a Chinese text on the field that an English error names, or an empty string."""
    named = (text.format(found[1]) for pattern, text in _FIELD_PROBLEMS if (found := pattern.search(message)))
    return next(named, "")


class Malformed(ApiError):
    """The error for a request that cannot be parsed.

    If no Chinese text (`zh`) is given, one is built from the field name that the English `message` mentions.
    If a decoder rejected one field, `details` has its name and the problem in plain words.
    """

    def __init__(self, message: str, *, zh: str = "") -> None:
        details = problem_details(message)
        if found := _PASSWORD_LENGTH.fullmatch(message):
            sign, length, field = found.groups()
            limit, limit_zh = ("at least", "至少") if sign == ">" else ("at most", "最多")
            message, zh = f"{field}: must have {limit} {length} characters", f"{field} {limit_zh} {length} 个字符"
        super().__init__(BAD_REQUEST, message, zh=zh or chinese_detail(message), details=details)


class Unauthenticated(ApiError):
    def __init__(self, message: str = "", code: ErrorCode = NOT_AUTHENTICATED, *, zh: str = "") -> None:
        super().__init__(code, message, zh=zh, headers={"WWW-Authenticate": "Bearer"})


class Suspended(Unauthenticated):
    """The error for an API key that does not work now, but may again: its user is frozen, or the key is suspended."""

    def __init__(self, message: str, code: ErrorCode = NOT_AUTHENTICATED, *, zh: str = "") -> None:
        ApiError.__init__(
            self, code, message, message_zh=zh, details={"suspended": True}, headers={"WWW-Authenticate": "Bearer"}
        )


class Forbidden(ApiError):
    def __init__(self, message: str = "", code: ErrorCode = PERMISSION_DENIED, *, zh: str = "") -> None:
        super().__init__(code, message, zh=zh)


class NotServed(ApiError):
    """The error for an unknown route, method or record (404, 405), or for a request that is too large (413)."""


class Unavailable(ApiError):
    """The node cannot serve the request now, for example because it is overloaded or not the leader.

    This covers the error codes in the 7000 range, and 9005.
    """


class Internal(ApiError):
    """The error for an unexpected failure in a request handler.

    Retrying with the same idempotency key is safe, because only commands in the Raft log take effect.
    """

    def __init__(self) -> None:
        super().__init__(INTERNAL_ERROR, outcome="unknown", retry="same_id")


def not_leader(leader: dict[str, str] | None, term: int, retry_after_ms: int) -> Unavailable:
    """Return the "not the leader" error (HTTP 421). `leader` is the leader's {id, url}, or None if it is unknown."""
    message = f"the leader is {leader['id']} at {leader['url']}" if leader else "no leader is known yet"
    return Unavailable(
        NOT_LEADER,
        f"this node is not the leader of term {term}; {message}",
        retry="after_ms",
        retry_after_ms=retry_after_ms,
        details={"leader": leader, "term": term},
    )


def removed(why: str, members: dict[str, str]) -> Unavailable:
    """Return the error that a node sends after it was removed from the cluster.

    `members` maps the last known members to their API URLs.
    """
    there = ", ".join(f"{name} at {url}" for name, url in members.items()) or "unknown to this node"
    return Unavailable(
        REMOVED,
        f"{why}; cluster members: {there}",
        retry="after_ms",  # retry on another node; "no" would make clients give up although the cluster works
        retry_after_ms=LEADER_RETRY_MS,
        details={"members": [{"id": name, "url": url} for name, url in members.items()]},
    )


def bootstrapping() -> Unavailable:
    """Return the error that a new cluster sends until its leader has created the instruments and the administrator."""
    return Unavailable(SERVICE_UNAVAILABLE, BOOTSTRAPPING, retry="after_ms", retry_after_ms=LEADER_RETRY_MS)


def disk_full(why: str) -> Unavailable:
    """Return the error for an order while the disk is nearly full."""
    return Unavailable(DISK_FULL, why, retry="after_ms", retry_after_ms=DISK_RETRY_MS)


def from_consensus(error: consensus_errors.ConsensusError, leader: dict[str, str] | None) -> ApiError:
    """Convert a consensus error into the error that the client receives."""
    if isinstance(error, consensus_errors.NotLeader):
        return not_leader(leader, error.term, LEADER_RETRY_MS if leader is None else 0)
    if isinstance(error, consensus_errors.NoQuorum):
        return Unavailable(
            NO_QUORUM,
            str(error),
            retry="after_ms",
            retry_after_ms=QUORUM_RETRY_MS,
            details={"reachable": error.reachable, "members": error.members, "quorum": error.quorum},
        )
    if isinstance(error, consensus_errors.Overloaded):
        return Unavailable(
            OVERLOADED,
            str(error),
            retry="after_ms",
            retry_after_ms=error.retry_after_ms,
            details={"waiting": error.waiting, "limit": error.limit},
        )
    if isinstance(error, consensus_errors.CommandTooLarge):
        return ApiError(COMMAND_TOO_LARGE, str(error))
    if isinstance(error, consensus_errors.TransferRefused):
        return ApiError(TRANSFER_REFUSED, str(error))
    if isinstance(error, consensus_errors.SnapshotFailed):
        return Unavailable(SERVICE_UNAVAILABLE, str(error))
    if isinstance(error, consensus_errors.ChangeRefused):
        return ApiError(CHANGE_REFUSED, str(error))
    if isinstance(error, consensus_errors.ChangeUncertain):
        # Do not retry: every node shows the resulting membership.
        return ApiError(CHANGE_UNCERTAIN, f"{error}; run `qaexchange node list` to see the result", outcome="unknown")
    if isinstance(error, consensus_errors.TransferFailed):
        # A client must not retry automatically, because the leader may have changed.
        return ApiError(TRANSFER_FAILED, str(error), outcome="unknown")
    return Unavailable(
        OUTCOME_UNKNOWN, f"{error}; retry with the same id to learn the outcome", outcome="unknown", retry="same_id"
    )


BOOTSTRAPPING: Final = "the cluster is still creating its instruments and its administrator"
DISK_RETRY_MS: Final = 5_000
SETTLEMENT_RETRY_MS: Final = 500  # ten thousand accounts settle in about a second
WORK_RETRY_MS: Final = 20  # waiting for the next log entry would be enough, but this lets other users go first
LEADER_RETRY_MS: Final = 100  # an election takes about this long
QUORUM_RETRY_MS: Final = 500
RETRY_MS_OF_REJECT: Final = {
    rejects.SETTLEMENT_IN_PROGRESS.code: SETTLEMENT_RETRY_MS,
    rejects.TOO_MUCH_AT_ONCE.code: WORK_RETRY_MS,
}
