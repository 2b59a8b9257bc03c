"""Decorators that turn a typed signature into a REST call on both clients.

    class Calls:
        @get("/api/account/<account_id>/margin")
        def margin(self, account_id: str) -> MarginReport: ...

`client.margin("ACC_00000001")` returns a `MarginReport` on a `SyncClient` and an awaitable on a `TrioClient`. Arguments
that are not in the path go in the query string for GET and DELETE, and in the JSON body otherwise. None values are
omitted. A missing `request_id` or `client_order_id` is generated, so that retries are idempotent.
"""

from __future__ import annotations

import inspect
import logging
import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, repeat
from typing import Any, Concatenate, Final, Generic, ParamSpec, Protocol, TypeVar, get_type_hints, overload
from urllib.parse import quote, urlencode

import msgspec

from qaexchange import errors, export_notes
from qaexchange.arguments import checked_argument
from qaexchange.bodies.credentials import key_id_in
from qaexchange.codec import decode, encode
from qaexchange.models import Receipt
from qaexchange.retry import Done, Flow, Request
from qaexchange.session import Session

P = ParamSpec("P")
T = TypeVar("T", covariant=True)

IDS: Final = ("request_id", "client_order_id")  # idempotency key fields
_PLACE: Final = re.compile("<([a-z_]+)>")


@dataclass(frozen=True, slots=True)
class Caller:
    """The context of one REST call: its login session, deadline and read consistency ("leader" or "stale")."""

    session: Session
    deadline: float  # on the session's clock
    level: str = "leader"

    def send(self, request: Request) -> Flow[Done]:
        """Send a request, retrying until the deadline. Raises ClientError."""
        return self.session.call(request, self.deadline)


class _BlockingClient(Protocol):
    """The type of a blocking client. It tells type checkers that API calls on `SyncClient` return their result
    directly.

    It matches any class with `__enter__`, so this module need not import `SyncClient`.
    """

    def __enter__(self) -> object: ...


class _AsyncClient(Protocol):
    """The type of an async client. It tells type checkers that API calls on `TrioClient` must be awaited.

    It matches any class with `__aenter__`, so this module need not import `TrioClient`.
    """

    async def __aenter__(self) -> object: ...


class Operation(Generic[P, T]):
    """A descriptor that makes a REST call available as a method of both the blocking and the async client.

    `start(caller, …)` creates the generator that sends the call's requests.
    """

    def __init__(self, start: Callable[..., Flow[T]], described: Callable[..., Any]) -> None:
        self.start = start
        self.__doc__ = described.__doc__
        self.__name__ = described.__name__
        self._described = described

    @cached_property
    def __signature__(self) -> inspect.Signature:
        """The call's signature, computed lazily because inspecting every call would slow down startup."""
        signature = inspect.signature(self._described)
        return signature.replace(parameters=list(signature.parameters.values())[1:])

    @overload
    def __get__(self, client: None, owner: type) -> Operation[P, T]: ...
    @overload
    def __get__(self, client: _BlockingClient, owner: type) -> Callable[P, T]: ...
    @overload
    def __get__(self, client: _AsyncClient, owner: type) -> Callable[P, Awaitable[T]]: ...
    def __get__(self, client: Any, owner: type) -> Any:
        if client is None:
            return self

        def call(*args: P.args, **kwargs: P.kwargs) -> Any:
            names = chain(self.__signature__.parameters, repeat("argument"))
            values = list(map(checked_argument, args, names, repeat(kwargs)))
            named = {name: checked_argument(value, name, kwargs) for name, value in kwargs.items()}
            return client.carry_out(self.start(client.caller(), *values, **named))

        call.__doc__, call.__name__, call.__signature__ = self.__doc__, self.__name__, self.__signature__  # type: ignore[attr-defined]
        return call


def steps(start: Callable[Concatenate[Caller, P], Flow[T]]) -> Operation[P, T]:
    """Decorator that turns a generator function, which yields one or more requests, into a method of both REST
    clients.
    """
    return Operation(start, start)


def get(
    path: str, *, part: str = "", share: float = 0.0
) -> Callable[[Callable[Concatenate[Any, P], T]], Operation[P, T]]:
    """Return a decorator that turns a method signature into a GET request to `path`.

    `part` selects one field of the response data as the result. `share` is the fraction of the remaining time that one
    attempt of a slow call may use.
    """
    return lambda declared: Operation(Endpoint("GET", path, declared, part=part, share=share), declared)


def post(path: str) -> Callable[[Callable[Concatenate[Any, P], T]], Operation[P, T]]:
    """Return a decorator that turns a method signature into a read-only POST request, with the arguments as its
    body.
    """
    return lambda declared: Operation(Endpoint("POST", path, declared), declared)


def write(
    method: str, path: str, *, part: str = "", reached: int = 0, share: float = 0.0, optional_id: bool = False
) -> Callable[[Callable[Concatenate[Any, P], T]], Operation[P, T]]:
    """Return a decorator that turns a method signature into a REST request that changes the exchange's state.

    `reached` is the error code which, on a retry, shows that an earlier unanswered attempt succeeded. `optional_id`
    means that a generated `request_id` is dropped if the exchange rejects it (`retry.rejects_request_id`).
    """
    return lambda declared: Operation(
        Endpoint(method, path, declared, part, share, mutating=True, reached=reached, optional_id=optional_id), declared
    )


@dataclass(eq=False)
class Endpoint:
    """A REST client method that sends one HTTP request. Calling it returns a generator, which the client runs to do the
    I/O.
    """

    method: str
    path: str
    declared: Callable[..., Any]
    part: str = ""
    share: float = 0.0
    mutating: bool = False
    reached: int = 0
    optional_id: bool = False

    @cached_property
    def places(self) -> list[str]:
        return _PLACE.findall(self.path)

    @cached_property
    def _signature(self) -> inspect.Signature:
        return inspect.signature(self.declared)

    @cached_property
    def _id(self) -> str:
        return next((name for name in IDS if name in self._signature.parameters and name not in self.places), "")

    @cached_property
    def answer(self) -> Any:
        """The return type annotated on the client method, into which the response is decoded."""
        return get_type_hints(self.declared)["return"]

    def __call__(self, caller: Caller, *args: Any, **kwargs: Any) -> Flow[Any]:
        given = self._signature.bind(None, *args, **kwargs)  # raises TypeError for bad arguments, like any function
        given.apply_defaults()
        return self._run(caller, self._fields(given))

    def _fields(self, given: inspect.BoundArguments) -> dict[str, Any]:
        fields: dict[str, Any] = {}
        for name, value in list(given.arguments.items())[1:]:
            spread = self._signature.parameters[name].kind is inspect.Parameter.VAR_KEYWORD
            fields.update(value if spread else {name: value})
        return {name: value for name, value in fields.items() if value is not None}

    def _run(self, caller: Caller, fields: dict[str, Any]) -> Flow[Any]:
        if "key_id" in fields:  # proxies log URLs
            fields["key_id"] = key_id_in(fields["key_id"])
        without_id = None
        if self._id and not fields.get(self._id):
            without_id = self.request(fields, caller.level) if self.optional_id else None
            fields[self._id] = caller.session.new_id()
        request = msgspec.structs.replace(self.request(fields, caller.level), without_id=without_id)
        try:
            done = yield from caller.send(request)
        except errors.ClientError as error:
            if not (self.reached and error.code == self.reached and error.after_unknown):
                raise
            return None
        return self._result(done, request.asked)

    def request(self, fields: Mapping[str, Any], level: str = "leader") -> Request:
        """Build the HTTP request from the call's arguments."""
        path = _PLACE.sub(lambda place: quote(fields[place[1]], safe=""), self.path)
        rest = {name: value for name, value in fields.items() if name not in self.places}
        body = None
        query: dict[str, Any] = {}
        if self.method in ("GET", "DELETE"):
            query = {name: _query_text(value) for name, value in rest.items()}
        else:
            body = encode(rest)
        if level != "leader" and not self.mutating:
            query["level"] = level
        named = [str(value) for name, value in fields.items() if name.endswith("_id") and name not in IDS]
        return Request(
            self.method,
            path + (f"?{urlencode(query)}" if query else ""),
            " ".join([self.declared.__name__.replace("_", " "), *named]),
            body,
            sent_id=str(fields.get(self._id, "")),
            mutating=self.mutating,
            raw=self.answer is bytes,
            share=self.share,
        )

    def _result(self, done: Done, asked: str) -> Any:
        kind = self.answer
        options = getattr(kind, "__args__", ())
        if options and isinstance(options[0], type) and issubclass(options[0], Receipt):
            kind = options[0]  # None stands only for an earlier attempt's success
        if kind is bytes:
            export_notes.warn(done.notes)
            return bytes(done.data)
        if kind is type(None):
            return None
        if kind is Receipt:
            if done.receipt is None:
                raise errors.ProtocolError("the response to a command has no receipt", asked=asked)
            _log_warning(decode(done.data, object, asked))
            return done.receipt
        if isinstance(kind, type) and issubclass(kind, Receipt):  # a receipt with some of the response's fields
            if done.receipt is None:
                raise errors.ProtocolError("the response to a command has no receipt", asked=asked)
            fields = decode(done.data, dict[str, msgspec.Raw], asked) | msgspec.structs.asdict(done.receipt)
            return decode(msgspec.Raw(msgspec.json.encode(fields)), kind, asked)
        if self.part:
            parts = decode(done.data, dict[str, msgspec.Raw], asked)
            if self.part not in parts:
                raise errors.ProtocolError(f"the response has no field {self.part}", asked=asked)
            return decode(parts[self.part], kind, asked)
        result = decode(done.data, kind, asked)
        if hasattr(result, "receipt"):
            result.receipt = done.receipt
        return result


def _log_warning(data: object) -> None:
    """Log the warning of a response whose caller gets only the receipt."""
    if isinstance(data, dict) and data.get("warning"):
        logging.getLogger(__name__).warning("warning: %s", data["warning"])


def _query_text(value: object) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(str, value))
    return str(value).lower() if type(value) is bool else str(value)
