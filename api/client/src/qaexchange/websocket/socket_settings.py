"""Options for `TrioClient.open_socket`."""

from __future__ import annotations

from dataclasses import dataclass

from qaexchange.websocket.stream import BUFFER_MAX

PONG_TIMEOUT_S = 0.4


@dataclass(frozen=True, slots=True)
class SocketSettings:
    """The options of a `TradingSocket`.

    Whatever its timeouts are, a socket leaves a silent node as soon as another one names a leader of a newer term.

    * `events`: receive private events in `socket.events`. Turning them off makes order entry cheaper on both sides.
    * `packed`: use MessagePack instead of JSON. Messages are smaller, and decimals are exact up to 15 digits.
    * `session`: the session name, random by default. If another client connects with the same name, it takes over the
      session and this socket fails with Conflict.
    * `cancel_on_disconnect_ms`: the exchange cancels the user's day orders once this client has been disconnected for
      this long, including after `close`. 0 turns it off, and None keeps the session's setting.
    * `resume_from`: replay private events after this `event_seq`. By default, only new events are delivered.
    * `resume_identity`: the `events.exchange_identity` that `resume_from` belongs to. If the exchange now has another
      one, as after a restore, the events start with a `Reset`.
    * `frame_bytes_max`: the size limit for an outgoing frame. The node's own limit is `[api] frame_bytes_max`.
    * `in_flight_max`: the number of unanswered requests at which `begin` waits. A node allows 4096 per socket.
    * `events_max`: the number of unread private events at which they are replaced by a `Reset`.
    * `ping_after_s`, `pong_timeout_s`: if a response is outstanding and the node is silent for `ping_after_s`, the
      client pings it. Without a pong in `pong_timeout_s` (longer after a false alarm), it tries another node.
      With the default `pong_timeout_s`, it stays for as long as another node knows of no newer leader.
    * `reply_timeout_s`: the client also reconnects if a response is outstanding and only pongs arrive for this long.
    * `silence_s`: the client reconnects if nothing at all arrives for this long. Nodes ping every 5 s.
    * `connect_timeout_s`, `auth_timeout_s`: the time limits for the handshake and for authentication.
    * `shared_memory`: read market data from a node on this machine instead of the socket. Give the node's `[api]
      shared_memory` directory, or one file in it.
    * `keep_order`: if a busy node rejects a frame, retry it only until you send a later order, cancel or modification.
      It then fails with Unavailable. A frame whose outcome is unknown is still retried.
    """

    events: bool = True
    packed: bool = False
    session: str | None = None
    resume_from: int | None = None
    cancel_on_disconnect_ms: int | None = None
    frame_bytes_max: int = 65_536
    in_flight_max: int = 4_096
    events_max: int = BUFFER_MAX
    ping_after_s: float = 0.1
    pong_timeout_s: float = PONG_TIMEOUT_S
    reply_timeout_s: float = 2.0
    silence_s: float = 10.0
    connect_timeout_s: float = 1.0
    auth_timeout_s: float = 2.0
    shared_memory: str | None = None
    keep_order: bool = False
    resume_identity: str = ""
