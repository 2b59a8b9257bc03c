"""WebSocket close codes. The table in `api/ws/PROTOCOL.md` is generated from them."""

from __future__ import annotations

from typing import Final, NamedTuple


class Close(NamedTuple):
    """A WebSocket close code. `reason` is sent in the close frame; `meaning` and `then` (what the client should do)
    appear only in the documentation.
    """

    code: int
    reason: str
    meaning: str
    then: str


GOING_AWAY: Final = Close(1001, "GOING_AWAY", "the node is shutting down", "connect to another node")
RESTARTING: Final = Close(1012, "GOING_AWAY", "the node is shutting down (DIFF)", "reconnect")
UNSUPPORTED: Final = Close(
    1003,
    "UNSUPPORTED_DATA",
    "a binary frame on a JSON socket, or a text frame on a MessagePack socket",
    "fix the client",
)
INTERNAL: Final = Close(1011, "INTERNAL_ERROR", "an internal error in the node", "reconnect with `resume_from`")
NO_QUORUM: Final = Close(1013, "NO_QUORUM", "the node has no quorum", "try another node shortly")
OVERLOADED: Final = Close(
    1013, "OVERLOADED", "too many requests on this socket are awaiting replies", "send fewer requests"
)
NOT_AUTHENTICATED: Final = Close(
    4401,
    "NOT_AUTHENTICATED",
    "no valid token in the first message within 5 s, or the token expired",
    "log in and reconnect",
)
TOKEN_REVOKED: Final = Close(
    4403, "TOKEN_REVOKED", "logout, ended session, password change, role change or frozen user", "log in and reconnect"
)
REFUSED: Final = Close(
    4400,
    "REFUSED",
    "the token is valid, but the rest of `auth` was rejected; see `error` in the `auth_response`",
    "fix the client",
)
SLOW_CONSUMER: Final = Close(
    4408, "SLOW_CONSUMER", "more than 1 MiB was queued for the client", "read faster, and reconnect with `resume_from`"
)
TAKEN_OVER: Final = Close(
    4409, "TAKEN_OVER", "another connection took over the named session", "do not reconnect automatically"
)
SILENT: Final = Close(4410, "SILENT", "no frame, not even a pong, for two heartbeats", "reconnect with `resume_from`")
NOT_LEADER: Final = Close(
    4421,
    "NOT_LEADER",
    "another node is the leader; the preceding `leader_change` has its address",
    "connect to the leader",
)
TOO_MANY_SOCKETS: Final = Close(
    4429, "TOO_MANY_SOCKETS", "the user has reached the socket limit", "close another socket"
)

NO_TEXT: Final = Close(1007, "", "invalid UTF-8 in a text message or close reason", "fix the client")
TOO_BIG: Final = Close(
    1009,
    "",
    "a message larger than `frame_bytes_max` (64 KiB), or with more than 1,024 fragments",
    "send smaller messages",
)

BY_NODE: Final = (
    GOING_AWAY,
    UNSUPPORTED,
    INTERNAL,
    NO_QUORUM,
    OVERLOADED,
    NOT_AUTHENTICATED,
    TOKEN_REVOKED,
    REFUSED,
    SLOW_CONSUMER,
    TAKEN_OVER,
    SILENT,
    NOT_LEADER,
    TOO_MANY_SOCKETS,
)
# Protocol errors (RFC 6455, 7.4.1).
BY_PROTOCOL: Final = (
    Close(1002, "", "a malformed WebSocket frame", "fix the client"),
    NO_TEXT,
    TOO_BIG,
)
