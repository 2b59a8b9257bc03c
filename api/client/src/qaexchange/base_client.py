"""The state and options that the blocking and the async REST clients share."""

from __future__ import annotations

import copy
import os
import random
import ssl
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, ClassVar, Generic, Literal, Self, TypeVar

import httpx

from qaexchange.calls import Calls
from qaexchange.forks import PerProcess
from qaexchange.operation import Caller
from qaexchange.paging import Iterators
from qaexchange.random_pool import random_id
from qaexchange.route import Route
from qaexchange.session import Session

Http = TypeVar("Http", bound=httpx.Client | httpx.AsyncClient)
Level = Literal["leader", "stale"]

AUTHORITY = "QAEXCHANGE_CA"  # environment variable: a file of additional CA certificates
CONNECTIONS_MAX = 64


def _tls(urls: Sequence[str]) -> ssl.SSLContext:
    """Create the TLS context for all of a client's connections. Creating one per httpx client would cost 44 ms.

    Without an https URL, no CA is loaded, which is fast and trusts nothing. Raises ValueError if the CA file is
    invalid.
    """
    if any(url.startswith("https:") for url in urls):
        context = ssl.create_default_context()
        if authority := os.environ.get(AUTHORITY):
            try:
                context.load_verify_locations(cafile=authority)  # in addition to the system's CAs
            except OSError as error:
                raise ValueError(
                    f"{AUTHORITY} = {authority!r}: the file contains no PEM certificate ({error})"
                ) from None
        return context
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


class BaseClient(Calls, Iterators, Generic[Http]):
    """The base class with the state and options that all clients share."""

    _clock: ClassVar[Callable[[], float]]
    _http_class: ClassVar[Any]
    _transport_class: ClassVar[Any]

    def __init__(
        self,
        urls: Sequence[str],
        *,
        timeout_s: float = 10.0,
        attempt_timeout_s: float = 2.5,
        new_id: Callable[[], str] = random_id,
        rng: random.Random | None = None,
        ssl_context: ssl.SSLContext | None = None,
        local_address: str | None = None,
    ) -> None:
        self.route = Route(urls, rng=rng or random.Random())  # noqa: S311 (jitter, not a secret)
        self.session = Session(
            self.route, clock=type(self)._clock, new_id=new_id, timeout_s=timeout_s, attempt_timeout_s=attempt_timeout_s
        )
        self.ssl_context = ssl_context or _tls(self.route.urls)
        self.local_address = local_address
        self._new_http: Callable[[], Any] = partial(self._create_http, self.ssl_context, local_address)
        self._pool: PerProcess[Http] = PerProcess(self._new_http)
        self._timeout_s: float | None = None
        self._level: Level = "leader"
        self._set_up()

    def _set_up(self) -> None:
        """Create the state that only one kind of client has."""

    @property
    def _http(self) -> Http:
        return self._pool.get()

    @classmethod
    def _create_http(cls, context: ssl.SSLContext, local_address: str | None) -> Any:
        limits = httpx.Limits(max_connections=CONNECTIONS_MAX, max_keepalive_connections=CONNECTIONS_MAX)
        transport = cls._transport_class(context, limits=limits, trust_env=False, local_address=local_address)
        return cls._http_class(transport=transport, trust_env=False)

    def with_options(self, *, timeout_s: float | None = None, level: Level | None = None) -> Self:
        """Return a client with a different timeout or read consistency that shares this one's login and connections.

        `client.with_options(timeout_s=2).submit(order)` gives up after two seconds. With `level="stale"`, any node
        serves reads from its local state.
        """
        other = copy.copy(self)
        if timeout_s is not None:
            other._timeout_s = timeout_s
        if level is not None:
            other._level = level
        return other

    def caller(self) -> Caller:
        """Create the context (login session, deadline and read consistency) for an API call that starts now."""
        session = self.session
        timeout_s = session.timeout_s if self._timeout_s is None else self._timeout_s
        return Caller(session, session.clock() + timeout_s, self._level)

    def use_token(self, token: str) -> None:
        """Authenticate with an access token or API key instead of logging in."""
        self.session.use_token(token)

    @property
    def user_id(self) -> str | None:
        """The logged-in user's id, or None before login."""
        return self.session.user_id

    @property
    def token(self) -> str | None:
        """The current access token, or None before login."""
        return self.session.token

    @property
    def leader_url(self) -> str:
        """The URL of the presumed leader, which the next call tries first."""
        return self.route.current

    @property
    def exchange_identity(self) -> str:
        """The identity of the exchange that answered last, or "" if no node has sent one."""
        return self.route.exchange_identity
