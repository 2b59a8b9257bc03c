"""The channel subscriptions of one socket."""

from __future__ import annotations

from itertools import islice, product
from typing import Final

import trio

from api.access.identity import actions
from api.access.identity.permissions import Allow, P, any_of
from api.access.limits import request_cost
from api.base.errors import Forbidden, Malformed
from api.base.frame_encoding import Broadcast, Update
from api.base.schemas.trading import PERIODS
from api.services.shared import Services
from api.socket_backend.publishing.state_changes import EVERY
from api.socket_backend.queries import Change, ResolveInstrument
from api.socket_backend.values import Announced, Caller, Changed
from api.transport.sockets import closing
from api.transport.sockets.connection import BaseConnection
from api.transport.sockets.feed import SUBSCRIBED_MAX, Feed, FeedKey
from api.transport.sockets.market import open_muted_feed
from api.ws import channels
from api.ws import requests as rq
from api.ws.codec import Codec
from qaexchange.bodies.events import NoticeEvent

SUBSCRIPTIONS_MAX: Final = SUBSCRIBED_MAX
INITIAL_STATES_MAX: Final = 100  # sent at a time; the rest follow as the client reads
WITHOUT_FEEDS: Final = ("account", "announcements", "conditional", "logins", "notices", "orders", "risk")
MUTED: Final = -1  # in place of the depth or period in a feed's key
_NO_FEEDS: Final[frozenset[Feed]] = frozenset()
ANY_USER: Final = any_of(*P)
CHANNELS: Final[dict[str, Allow]] = {
    "account": ANY_USER,  # the user's own
    "announcements": ANY_USER,
    "logins": ANY_USER,  # the user's own
    "notices": actions.VIEW_ACCOUNT,  # the user's own
    "conditional": actions.VIEW_ORDERS,  # the user's own
    "orders": actions.VIEW_ALL_ORDERS,
    "risk": actions.VIEW_RISK,
    "kline": actions.VIEW_KLINES,
    **dict.fromkeys(("last_price", "orderbook", "tick", "trades"), actions.VIEW_MARKET),
}


class AnonymousClient:
    """A client without a login, who may view only market data."""

    def __init__(self, address: str) -> None:
        self.user_id = f"visitor {address}"  # the key of its rate limits

    def may(self, permission: P) -> bool:
        return permission is P.VIEW_MARKET_DATA


class Subscriptions:
    """The market data subscriptions of one socket. Call `close` when the socket closes."""

    def __init__(self, services: Services, connection: BaseConnection[Codec], nursery: trio.Nursery) -> None:
        self._backend = services.backend
        self._market = services.market
        self._rows = services.rates.rows
        self._turn = services.context.replica.turn
        self._connection = connection
        self._nursery = nursery
        self._feeds: dict[str, dict[FeedKey, Feed | None]] = {}  # by instrument; None until `_catch_up` opens it
        self._unopened: dict[tuple[str, FeedKey], None] = {}
        self._fanout = services.market.fanout
        self._sources: frozenset[Feed] | None = _NO_FEEDS  # `_feeds` and the announcements; None after a change
        self._is_catching_up = False
        self._read_to = 0  # the number of the fan-out's next message
        self._left_out: dict[Feed, None] = {}
        self._topics: dict[Change, None] = {}

    def subscribe(self, caller: Caller | AnonymousClient, request: rq.Subscribe) -> tuple[list[str], list[Broadcast]]:
        """Subscribe to the requested channels; if any fails, subscribe to none. Return the instrument ids and the
        initial messages.

        Raises Malformed, Forbidden, Refused, or ApiError with status 429.
        """
        for channel in request.channels:
            if not any(caller.may(permission) for permission in CHANNELS[channel].any_of):
                raise Forbidden(f"channels: your roles do not allow {channel}")
        meter = request_cost.Meter(
            self._rows,
            caller.user_id,
            request_cost.ORDINARY_SOCKET_ROWS,
            refuses=not caller.may(request_cost.EXEMPT_PERMISSION),
        )
        charged = request.instruments
        if request.muted:  # muting a subscription is free, like ending it
            charged = [name for name in charged if name not in self._feeds]
        meter.count(request_cost.SUBSCRIPTION * len(charged) * len(request.channels))
        instruments = [self._backend.ask(ResolveInstrument(name)).instrument_id for name in request.instruments]
        listed = [channel for channel in request.channels if channel not in WITHOUT_FEEDS]
        if listed and not instruments:
            raise Malformed(f"instruments: the channel {listed[0]} needs at least one instrument")
        details = {"orderbook": request.depth, "kline": PERIODS[request.period]}
        keys = dict.fromkeys((channel, details.get(channel, 0)) for channel in listed)
        named = dict.fromkeys(instruments if listed else ())
        if (total := len(self._feeds) + sum(name not in self._feeds for name in named)) > SUBSCRIPTIONS_MAX:
            raise Malformed(f"instruments: a socket may subscribe to at most {SUBSCRIPTIONS_MAX}; this makes {total}")
        if "kline" in listed:
            self._market.klines.publish_closed()
        self._flush()
        if "announcements" in request.channels:
            self._market.render_announcement = channels.announcement
            self._market.subscribe_announcements(self)
        subjects = {
            "conditional": [caller.user_id],
            "logins": [caller.user_id],
            "notices": [caller.user_id],
            "orders": instruments or [EVERY],
            "risk": [EVERY],
        }
        for channel in request.channels:
            for subject in subjects.get(channel, ()):
                topic = Change(channel, subject)
                self._topics[topic] = None
                self._backend.listen(topic, self)
        if "orderbook" in listed:  # a socket has one depth per book, so a new depth replaces the old one
            self._drop({"orderbook"}, set(named))
        initial_states: list[Broadcast] = []
        for key, instrument_id in product(keys, named):
            feeds = self._feeds.setdefault(instrument_id, {})
            if request.muted:
                self._mute(instrument_id, key)
            elif len(initial_states) < INITIAL_STATES_MAX or key[0] == "trades":  # no trade may be missed
                if (state := self._open(instrument_id, key).state()) is not None:
                    initial_states.append(state)
            elif (feed := feeds.setdefault(key, None)) is not None:
                self.left_out(feed)
            else:
                self._unopened[instrument_id, key] = None
                self._start_catching_up()
        self._update_sources()
        return instruments, initial_states

    def _open(self, instrument_id: str, key: FeedKey) -> Feed:
        self._unopened.pop((instrument_id, key), None)
        feed = self._market.subscribe(self, instrument_id, key, channels.open_socket_feed)
        self._feeds[instrument_id][key] = feed
        return feed

    def _mute(self, instrument_id: str, key: FeedKey) -> None:
        """Replace a feed by one without messages, which lasts until its channel is unsubscribed."""
        feeds = self._feeds[instrument_id]
        muted = key[0], MUTED
        feeds[muted] = self._market.subscribe(self, instrument_id, muted, open_muted_feed)
        feeds.pop(key, None)
        self._unopened.pop((instrument_id, key), None)
        self._market.unsubscribe(self, instrument_id, key)

    def unsubscribe(self, request: rq.Unsubscribe) -> list[str]:
        """Unsubscribe from the named instruments, or from all. Raises Refused for an unknown instrument."""
        named = {self._backend.ask(ResolveInstrument(name)).instrument_id for name in request.instruments}
        self._flush()
        if "announcements" in request.channels:
            self._market.unsubscribe_announcements(self)
        self._drop(set(request.channels), named)
        return sorted(named)

    def close(self) -> None:
        self._market.unsubscribe_announcements(self)
        self._drop(set(rq.CHANNELS), set())

    def _drop(self, channels: set[str], instruments: set[str]) -> None:
        """Unsubscribe from `channels` for the given instruments, or for all instruments if none are given."""
        for topic in list(self._topics):
            if topic.channel in channels and (
                not instruments or topic.subject in instruments or topic.channel != "orders"
            ):
                del self._topics[topic]
                self._backend.leave(topic, self)
        for instrument_id in instruments or list(self._feeds):
            feeds = self._feeds.get(instrument_id, {})
            for key in [key for key in feeds if key[0] in channels]:
                del feeds[key]
                self._unopened.pop((instrument_id, key), None)
                self._market.unsubscribe(self, instrument_id, key)
            if not feeds:
                self._feeds.pop(instrument_id, None)
        self._update_sources()

    def _update_sources(self) -> None:
        self._sources = None
        has_any = self._feeds or self in self._market.announcements.subscribers
        self._connection.before_send = self._flush if has_any else None

    def _find_sources(self) -> frozenset[Feed]:
        found = [feed for feeds in self._feeds.values() for feed in feeds.values() if feed is not None]
        announcements = self._market.announcements
        self._sources = frozenset([*found, announcements] if self in announcements.subscribers else found)
        return self._sources

    def _flush(self) -> None:
        """Send the market data that waits for this socket, ahead of its round."""
        if self._read_to < self._fanout.posted:
            self.tell(self._fanout.posted)

    # Subscriber methods

    def tell(self, end: int = 0) -> None:
        """Send the socket's market data of the current round, or the messages numbered below `end`."""
        fanout, connection = self._fanout, self._connection
        start, end = self._read_to, end or fanout.round_end
        if start >= end or connection.closing:
            return
        self._read_to = end
        sources = self._find_sources() if self._sources is None else self._sources
        if self.congested:
            kept = []
            for feed, message in fanout.messages(sources, start, end):
                if feed.must_deliver(message):
                    kept.append(message.frames(connection.codec))
                else:
                    self.left_out(feed)
            frames = b"".join(kept)
        else:
            frames = fanout.frames(sources, start, end, connection.codec)
        if frames:
            connection.outbox.write(frames)

    @property
    def congested(self) -> bool:
        """True if market data updates were skipped because the client reads slowly, and it still needs a fresh
        snapshot.

        No new updates are sent until then, because a delta is useless without its predecessor.
        """
        return bool(self._left_out) or self._connection.congested

    def send(self, message: Broadcast) -> None:
        self._connection.send_frame(message.frames(self._connection.codec))

    def announced(self, update: Update[Announced]) -> None:
        self.send(update.to_broadcast(channels.announcement))

    def changed(self, update: Update[Changed]) -> None:
        self.send(update.to_broadcast(channels.changes))

    def noticed(self, notices: list[NoticeEvent]) -> None:
        self.send(Broadcast(*notices))

    def left_out(self, feed: Feed) -> None:
        self._left_out[feed] = None
        self._start_catching_up()

    def broken(self) -> None:
        self._connection.close(closing.INTERNAL)

    def _start_catching_up(self) -> None:
        if not self._is_catching_up:
            self._is_catching_up = True
            self._nursery.start_soon(self._catch_up)

    async def _catch_up(self) -> None:
        """Send the current state of every feed whose updates this slow client missed, and open the rest of a large
        subscription, as fast as the client reads.
        """
        while self._left_out or self._unopened:
            await self._connection.outbox.drained()
            await self._turn()
            self._market.klines.publish_closed()  # or an open bar could overtake them
            self._flush()
            if self._unopened:  # even if others wait, because a slow client may never catch up with those
                self._left_out |= {self._open(*at): None for at in list(islice(self._unopened, INITIAL_STATES_MAX))}
                self._update_sources()
            for feed in list(islice(self._left_out, INITIAL_STATES_MAX)):
                del self._left_out[feed]
                state = feed.state() if self in feed.subscribers else None
                if state is not None:
                    self.send(state)
                if self._connection.congested:
                    break
        self._is_catching_up = False
