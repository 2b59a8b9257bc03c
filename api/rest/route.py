"""The types for declaring and handling a route: `Route`, the request (`Call`) and the response (`Result`)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable, Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, Final, TypeVar

import msgspec

from api.access.audit.origin import origin_of
from api.access.identity.permissions import Allow
from api.access.identity.principal import Principal
from api.access.identity.redaction import check_names, redacted
from api.access.limits import chunking, request_cost
from api.base.errors import Refused, Unauthenticated, from_consensus
from api.base.ports import Trace
from api.base.schemas import big_integers
from api.base.schemas.encoding import encode
from api.base.schemas.trading import BodyReader, ReadQuery, WriteQuery
from api.context.parts import ApiContext
from api.operations.commands.trading import check_admission, require_disk_space
from api.operations.responses.objects import ReceiptBody
from api.rest.stream import Stream
from api.services.shared import Services
from node.exchange import rejects
from node.exchange.codec import encode_command, with_origin
from node.exchange.commands import Command
from node.exchange.contracts.instruments import Instrument

T = TypeVar("T")
JSON: Final = "application/json"


class Access(Enum):
    """Which nodes may serve a route: only the leader, or any node."""

    WRITE = auto()  # the leader
    READ = auto()  # set by `?level=`: the leader, or any node, which then reports its staleness
    NODE = auto()  # this node, about itself


@dataclass(slots=True)
class Result:
    """A handler's successful response."""

    data: Any
    receipt: ReceiptBody | None = None
    status: int = 200
    headers: dict[str, str] = field(default_factory=dict)
    stream: Stream | None = None  # sent instead of `data`
    document: bytes | None = None  # sent instead of `data`, with the route's content type


@dataclass(slots=True)
class Call:
    """A REST request that has been authenticated, authorised and parsed, as passed to a route's handler."""

    services: Services
    maybe_principal: Principal | None
    path: dict[str, str]
    query: Any
    body: Any
    origin: str  # the client's address
    member: str = ""  # the calling node, on a node-to-node route
    accept: str = ""  # the Accept header
    client: str = ""  # the client program's name
    authorization: str | None = None  # the raw header, which is not verified on a public route
    trace: Trace | None = None
    header_key: str = ""  # derived from the Idempotency-Key header, if that stands in for the request's own key
    slot: Hashable = None  # the holder of this request's slot in `Services.in_flight`
    has_executed: bool = False  # a command of this request has succeeded

    @property
    def principal(self) -> Principal:
        """The authenticated caller of this request. Raises Unauthenticated if the route is public and has no caller."""
        if self.maybe_principal is None:
            raise Unauthenticated
        return self.maybe_principal

    @property
    def context(self) -> ApiContext:
        return self.services.context

    def encode(self, value: Any) -> bytes:
        """Encode part of the response as JSON, with large integers as numbers or strings, as the client requested."""
        return big_integers.encode(value) if self.query.big_integers == "text" else encode(value)

    async def written(self, items: Iterable[T], body: Callable[[T], Any]) -> msgspec.Raw:
        """Encode a possibly long list as a JSON array in batches, letting other tasks run in between."""
        return await chunking.encode_in_chunks(items, body, self.encode)

    async def of_instruments(self, listed: Iterable[Instrument], body: Callable[[Instrument], Any]) -> tuple[Any, int]:
        """Encode a list of instruments in batches, and return it with its length. Raises ApiError (429) if
        rate-limited.
        """
        found = list(listed)
        request_cost.count(request_cost.INSTRUMENT * len(found))
        return await self.written(found, body), len(found)

    def count_orders(self, count: int) -> None:
        """Count orders against the caller's rate limit. Raises ApiError (429) if it is exceeded."""
        self.services.rates.orders.take(self.principal.user_id, count)

    def count_cancels(self, count: int) -> None:
        """Count cancels or modifications against the caller's rate limit. Raises ApiError (429) if it is exceeded."""
        self.services.rates.cancels.take(self.principal.user_id, count)

    def check_again(self) -> None:
        """Raise Refused if the caller's credentials have been revoked since the request was authenticated.

        Call this before logging a command in their name. The exchange checks again when it applies the command.
        """
        if not self.principal.is_valid:
            raise Refused(rejects.RIGHTS_ENDED, f"user_id {self.principal.user_id}")

    async def submit(self, command: Command) -> Result:
        """Replicate one command and return its result. Raises ApiError or ConsensusError."""
        results = await self.submit_all([command])
        result = results[0]
        if isinstance(result, Exception):
            raise result
        return result

    async def submit_all(self, commands: list[Command]) -> list[Result | Exception]:
        """Replicate commands in order, in one submission, and return a Result or an ApiError for each.

        A ConsensusError is raised for the whole submission.
        """
        commands = [self._for_audit(command) if hasattr(command, "origin") else command for command in commands]
        # All commands of one request are of one kind.
        require_disk_space(self.context, commands[0])
        pending_by_user = self.services.pending_by_user
        user_id = self.maybe_principal.user_id if self.maybe_principal is not None else ""
        refusal = check_admission(self.context.replica, commands[0], len(commands), idle=not pending_by_user[user_id])
        refused: list[Result | Exception] = []
        if refusal is not None:
            if (
                len(commands) == 1
                or check_admission(self.context.replica, commands[0], idle=not pending_by_user[user_id]) is not None
            ):
                raise refusal
            refused = [from_consensus(refusal, None)] * (len(commands) - 1)  # admit only the first, as on a WebSocket
            commands = commands[:1]
        pending_by_user[user_id] += 1
        if self.trace is not None:
            self.trace.submits()
        try:
            receipts = await self.context.replica.submit(list(map(encode_command, commands)))
        finally:
            pending_by_user[user_id] -= 1
            if not pending_by_user[user_id]:
                del pending_by_user[user_id]
        if self.trace is not None:
            self.trace.commits(receipts[0].index)
        results: list[Result | Exception] = []
        for command, receipt in zip(commands, receipts, strict=True):
            answer = self.services.results.of(command, receipt)
            self.has_executed |= answer.error is None
            results.append(answer.error if answer.error is not None else Result(answer.data, answer.receipt))
        return results + refused

    def _for_audit(self, command: Command) -> Command:
        """Add the client's address and key id to an audited command, and remove any pasted keys and tokens.

        Raises Malformed.
        """
        check_names(command)
        origin = self.origin
        if self.maybe_principal is not None:
            origin = origin_of(origin, self.maybe_principal.claims.grant.key_id)
        return with_origin(redacted(command), origin)


Handler = Callable[[Call], Awaitable[Result]]


@dataclass(frozen=True, slots=True)
class Route:
    method: str
    path: str
    allow: Allow
    access: Access
    handler: Handler
    query: type = ReadQuery
    read_body: BodyReader | None = None
    produces: str = JSON  # content types of a successful response, comma-separated
    relief: bool = False  # the route reduces risk, so the user's other requests must not block it

    @property
    def reads_query(self) -> bool:
        """False for the routes about the node that take no parameters of their own."""
        return self.access is not Access.NODE or self.query is not ReadQuery

    def takes_empty_body(self) -> bool:
        """Return True for a POST whose fields are all optional. A PUT without a body is a mistake."""
        return self.method == "POST" and self.read_body is not None and not self.read_body.required_fields()


def read(path: str, allow: Allow, handler: Handler, *, query: type = ReadQuery) -> Route:
    """Create a GET route. The leader serves it by default, and any node does with `?level=stale`."""
    return Route("GET", path, allow, Access.READ, handler, query)


def write(
    method: str,
    path: str,
    allow: Allow,
    handler: Handler,
    body: Any = None,
    *,
    query: type[WriteQuery] = WriteQuery,
    relief: bool = False,
) -> Route:
    """Create a route that changes the exchange's state. Only the leader serves it."""
    reader = BodyReader(body) if body is not None else None
    return Route(method, path, allow, Access.WRITE, handler, query, reader, relief=relief)


def operate(path: str, allow: Allow, handler: Handler, *, produces: str = JSON, query: type = ReadQuery) -> Route:
    """Create a POST route for an operation on one node, such as writing a snapshot.

    It requires a permission, any node serves it, and it does not change the exchange's state.
    """
    return Route("POST", path, allow, Access.NODE, handler, query, produces=produces)


def about_node(path: str, handler: Handler, *, produces: str = JSON, query: type = ReadQuery) -> Route:
    """Create a public GET route on which each node reports about itself, such as a health check."""
    return Route("GET", path, Allow(public=True), Access.NODE, handler, query, produces=produces)
