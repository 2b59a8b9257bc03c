"""The DIFF WebSocket endpoints: a combined one, one for market data and one for trading."""

from __future__ import annotations

from functools import partial
from typing import Final, NamedTuple

from api.base.errors import Forbidden, Suspended, Unauthenticated
from api.base.frame_encoding import Encoding
from api.diff.codec import ENCODINGS
from api.diff.session import Session
from api.diff.shared_state import SharedState, create_shared_state
from api.services.shared import Services
from api.services.tickets import ProgramStart, program_start
from api.socket_backend.access import authenticate
from api.socket_backend.queries import IdentifyTicket
from api.socket_backend.values import Caller
from api.transport.sockets.connection import BaseConnection
from api.transport.sockets.protocol import SocketProtocol

# At most one frame is queued. It must fit the initial snapshot of a full account, or of ten charts.
OUTBOX_BYTES_MAX: Final = 32 * 1_048_576


class _Handshake(NamedTuple):
    """The contents of a WebSocket handshake's token."""

    caller: Caller | None = None  # None if the token is not accepted
    start: ProgramStart | None = None
    is_suspended: bool = False  # the token is not accepted now, but may be later

    @property
    def user_id(self) -> str:
        return "" if self.caller is None else self.caller.user_id


async def _serve_session(
    shared: SharedState,
    market: bool,
    trading: bool,
    _services: Services,
    connection: BaseConnection[Encoding],
    handshake: _Handshake | None,
    _misdirected: bool,
) -> None:
    caller, start, is_suspended = handshake or _Handshake()
    session = Session(
        shared, connection, caller, market=market, trading=trading, start=start, is_suspended=is_suspended
    )
    await session.serve()


async def _authenticate(shared: SharedState, trading: bool, authorization: str, address: str) -> _Handshake:
    """Read a WebSocket handshake's token.

    A bad token does not fail the handshake, because the TqSdk client library would retry it forever. The client gets an
    error notification instead. But if market data needs a token that is only suspended, those retries are what brings
    the quotes back, so this raises Suspended.
    """
    token = authorization.partition(" ")[2].strip()
    try:
        caller = await authenticate(shared.services.backend, IdentifyTicket(token, address))
    except Suspended:
        if not (trading or shared.context.settings.public_market_data):
            raise
        return _Handshake(None, program_start(token), is_suspended=True)
    except Unauthenticated, Forbidden:
        caller = None
    return _Handshake(caller, program_start(token))


def protocols(services: Services) -> dict[str, SocketProtocol[Encoding]]:
    """Return the DIFF WebSocket endpoints by URL path. The combined market data and trading endpoint also runs the
    background tasks that all of them share.
    """
    shared = create_shared_state(services)
    return {
        path: SocketProtocol(
            ENCODINGS,
            partial(_serve_session, shared, market, trading),
            authenticate=partial(_authenticate, shared, trading),
            proxied=True,
            outbox_bytes_max=OUTBOX_BYTES_MAX,
            background=shared.run if market and trading else None,
        )
        for path, market, trading in (
            ("/ws/diff", True, True),
            ("/ws/diff/md", True, False),
            ("/ws/diff/td", False, True),
        )
    }
