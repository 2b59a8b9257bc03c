"""Public node information: its clock, its leader and the error catalogue."""

from __future__ import annotations

import msgspec


class NodeTime(msgspec.Struct):
    """A node's clock, and the time of the last log entry that it applied."""

    time_ns: int
    state_time_ns: int


class Leader(msgspec.Struct):
    """The leader that one node knows. With `[api] forward_to_leader`, no addresses are given."""

    term: int  # the Raft term, which grows with every election
    leader: str | None  # the leader's name; null during an election
    url: str | None  # the leader's address
    follower_urls: list[str]  # the addresses of the other members
    age_ms: int  # the time since this node learned the result of the last election
    exchange_identity: str = ""  # the exchange that the term belongs to; a restore gives it a new identity


class CatalogueEntry(msgspec.Struct):
    """The description of one API error code, as listed by `GET /api/errors`."""

    code: int
    name: str
    message: str
    message_zh: str
    status: int  # HTTP


class Catalogue(msgspec.Struct):
    """All error codes."""

    errors: list[CatalogueEntry]
    total: int
