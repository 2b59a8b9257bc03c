"""Keeps the ClOrdIDs of a FIX session unique within a trading day, whatever kind of request uses them.

Every node records the ClOrdIDs of executed requests (`Stream.ids`). The leader checks a new request against those and
against the requests that are not committed yet. A rejected request does not use up its ClOrdID.

Sessions may use one ClOrdID for different requests. The same request with the same id is a repeat, whichever session or
protocol sent it first.

Below rules level 8 there is no such record, and the idempotency keys of the user's accounts take its place.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple
from zlib import crc32

from msgspec.structs import astuple

from api.services.fix_gateway import FixGateway
from api.socket_backend.fix.streams import Stream
from node.exchange.codec import encode_command
from node.exchange.commands import (
    CancelFixOrder,
    CancelOrder,
    Command,
    ModifyOrder,
    PlaceFixOrder,
    PlaceOrder,
    ReplaceFixOrder,
)
from node.exchange.machine import Machine

_WITHOUT_KEY: Final[dict[type, Any]] = {
    PlaceOrder: PlaceFixOrder,
    CancelOrder: CancelFixOrder,
    ModifyOrder: ReplaceFixOrder,
}


class Earlier(NamedTuple):
    """An executed request. The fields are those of `reports.UsedId`."""

    order_id: int
    fingerprint: int
    time_ns: int
    request_id: str

    def is_same(self, command: Command) -> bool:
        """Return True if `command` asks for exactly what this request did."""
        return self.fingerprint in (crc32(encode_command(one)) for one in (command, _without_key(command)))


def _without_key(command: Command) -> Command:
    converted: Command = _WITHOUT_KEY[type(command)](*astuple(command))
    return converted


class ClientIds:
    """The ClOrdIDs of one FIX connection. Call `close` when it ends."""

    def __init__(self, machine: Machine, gateway: FixGateway, stream: Stream) -> None:
        self._machine = machine
        self._gateway = gateway
        self._stream = stream
        self._accounts = machine.users[stream.user_id].accounts
        self.pending: set[str] = set()  # those of uncommitted requests
        self._of_user = gateway.pending_ids.setdefault(stream.user_id, {})
        self._of_user[stream.name] = self.pending

    def close(self) -> None:
        self._gateway.forget_pending(self._stream.user_id, self._stream.name)

    def earlier(self, name: str, *, first_sent_ns: int | None = None, any_session: bool = False) -> Earlier | None:
        """Return the executed request that has this ClOrdID, unless that id is free again.

        For a resent request, `first_sent_ns` is the earliest time at which its first copy can have been sent.
        """
        stream = self._stream
        since_ns = self._gateway.streams.day_began_ns
        complete_ns = stream.ids_from_ns
        if first_sent_ns is not None:  # the first copy may be from an earlier day, or from a session that was deleted
            since_ns = min(since_ns, first_sent_ns)
            complete_ns = max(complete_ns, stream.created_ns)
        used = stream.ids.get(name)
        known = [Earlier(*used)] if used else []
        # A user can have 1,000 accounts, so they are searched only if a match could count below.
        if not used and (self._has_gaps() or complete_ns >= since_ns or name in stream.live):
            known = self._from_accounts(name, complete_ns)
        if any_session:  # or from another session, for which this one stands in
            known += sorted(self._from_anywhere(name), key=lambda one: -one.time_ns)
        for found in known:
            if found.time_ns >= since_ns or found.order_id == stream.live.get(name):
                return found
        return Earlier(stream.live[name], 0, 0, "") if name in stream.live else None

    def first_copy(self, name: str, command: Command) -> Earlier | None:
        """Return today's request with this id and these terms, if another session or protocol has executed one."""
        since_ns = self._gateway.streams.day_began_ns
        return next(
            (one for one in self._from_anywhere(name) if one.time_ns >= since_ns and one.is_same(command)), None
        )

    def is_pending_elsewhere(self, name: str) -> bool:
        """Return True if another session's request with this ClOrdID is uncommitted."""
        return any(name in ids for ids in self._of_user.values() if ids is not self.pending)

    def _from_anywhere(self, name: str) -> list[Earlier]:
        """Return the requests with this id from all of the user's sessions and accounts."""
        sessions = self._gateway.streams.of_user(self._stream.user_id).values()
        found = [Earlier(*one.ids[name]) for one in sessions if name in one.ids]
        return found + self._from_accounts(name, self._machine.real_ns)

    def _from_accounts(self, name: str, complete_ns: int) -> list[Earlier]:
        """Return the accounts' requests with this id from before the session's own record is complete."""
        is_recorded, found = self._machine.rules.extends_fix, []
        for account in self._accounts.values():
            for keys in (account.client_orders, account.requests):
                if (first := keys.get(name)) is None or first.code:
                    continue
                order = account.orders.get(first.order_id)  # it may have taken over an older key
                time_ns = max(first.time_ns, order.insert_ns if order is not None else 0)
                if not is_recorded or time_ns <= complete_ns:
                    found.append(Earlier(first.order_id, first.fingerprint, time_ns, "" if first.order_id else name))
        return found

    def reserve_plain(self, command: PlaceOrder) -> Command | None:
        """Do the same as `reserve` for an order on the fast path. Return None if its ClOrdID needs a closer look."""
        name, stream = command.client_order_id, self._stream
        if name in self.pending or name in stream.live:
            return None
        used = stream.ids.get(name)
        if used is not None:
            if used[2] >= self._gateway.streams.day_began_ns:
                return None
        elif self._has_gaps() and self._from_accounts(name, stream.ids_from_ns):
            return None
        if len(self._of_user) > 1 and self.is_pending_elsewhere(name):
            return None
        if self._is_known(command) and self.first_copy(name, command):
            return None
        return self.reserve(name, command)

    def _is_known(self, command: PlaceOrder) -> bool:
        """Return True if a session or the account has used an order's id. This is cheaper than `first_copy`."""
        name = command.client_order_id
        for session in self._gateway.streams.of_user(self._stream.user_id).values():
            if name in session.ids:
                return True
        return self._accounts[command.account_id].client_orders.get(name) is not None

    def _has_gaps(self) -> bool:
        """Return True if the session may have used ClOrdIDs today that it has no record of."""
        return not self._machine.rules.extends_fix or self._stream.ids_from_ns > self._gateway.streams.day_began_ns

    def reserve(self, name: str, command: Command, *, resent: bool = False) -> Command:
        """Mark a free ClOrdID as pending, and return the form of its command that no idempotency key can block."""
        is_blocked = not isinstance(command, PlaceOrder)
        self.pending.add(name)
        if not self._machine.rules.extends_fix:
            return command
        if isinstance(command, PlaceOrder):
            keys = self._accounts[command.account_id].client_orders
            first = keys.get(name)
            if first is not None:  # but the copy of a rejected order gets the same rejection
                is_blocked = not (resent and first.code and first.fingerprint == crc32(encode_command(command)))
        return _without_key(command) if is_blocked else command
