"""Idempotency keys: stores the first result of each request id (RULES.md, at-most-once).

Keys are stored per account (orders and funds) and per user (opening accounts), for longer than any client retries
(`types.REQUEST_MEMORY_NS`). An administrator's requests for a customer are stored in `administrator_keys`, or with the
administrator below rules level 16. An account's `sequenced_keys` may be evicted sooner. From rules level 15, a retry
never finds a live order's key free.

A repeat with the same bytes returns the first result; the same key with different bytes is rejected. A CRC is enough to
compare them: only one sender's requests with the same key are compared, so a collision can only hurt that sender.
"""

from __future__ import annotations

from collections import deque
from collections.abc import ItemsView
from typing import TYPE_CHECKING, Any, Final
from zlib import crc32

import msgspec

from node.exchange import rejects
from node.exchange.events import Event, RequestRepeated
from node.exchange.limits import idempotency_eviction, quotas, sequenced_keys
from node.exchange.limits.packed_results import RECORD_BYTES
from node.exchange.limits.sequenced_keys import KeySequence
from node.exchange.messages import Message
from node.exchange.rejects import Refused, Reject
from node.exchange.types import REQUEST_MEMORY_NS, REQUESTS_KEPT, REQUESTS_MAX, TEXT_MAX

LOOKS_PER_ACCOUNT: Final = 8  # work budget charged for an eviction (see `work_budget`)
LOOKS_PER_ID: Final = 4
NO_FINGERPRINT: Final = 2**32  # above every CRC-32
TRIMMED_PER_KEY: Final = 2  # old keys examined for each new sequenced key

if TYPE_CHECKING:
    from node.exchange.funds.ledger import Account
    from node.exchange.identity.users import User
    from node.exchange.state import State


class Request(msgspec.Struct, frozen=True, gc=False):
    """The stored result of a request, which is returned again if its idempotency key is reused. Most fields match
    `events.RequestRepeated`.
    """

    fingerprint: int  # CRC-32 of the command's bytes
    index: int
    time_ns: int
    code: int = 0
    detail: str = ""
    ref: str = ""
    order_id: int = 0
    state: int = 0
    filled_volume: int = 0
    filled_cost_ticks: int = 0
    first_trade_id: int = 0
    trade_count: int = 0
    cancel_reason: int = 0
    kept_ns: int = 0  # when it was last spared from eviction because its order is live


_request: Final[Any] = Request  # compiled code looks up a class on every use, but not a final constant
# order_id, state, filled_volume, filled_cost_ticks, first_trade_id, trade_count, cancel_reason
OrderOutcome = tuple[int, int, int, int, int, int, int]


class IdempotencyKeys:
    """The idempotency keys of one account or user, each with the result of the first request that used it."""

    __slots__ = ("_ages", "_by_id", "_user", "sequences", "total")

    def __init__(self, user: User) -> None:
        self._user = user
        self._by_id: dict[str, Request] = {}
        self._ages: deque[str] = deque()  # oldest first
        self.sequences: sequenced_keys.Sequences = {}  # only on an account's instances
        self.total = 0  # only on a user's own instance: keys of the user and all their accounts

    def takes_one(self, state: State) -> bool:
        """Return True if another idempotency key can be stored without exceeding the limit.

        From rules level 4 on, the limit is per user instead of per account, and expired keys are evicted first.
        """
        if not state.rules.fair_shares:
            return len(self._by_id) < REQUESTS_MAX
        user = self._user
        if user.requests.total < self._most(state):
            return True
        state.work.walked(user, LOOKS_PER_ACCOUNT * len(user.accounts))
        left = idempotency_eviction.EVICTION_BATCH
        if state.rules.shares_ids:
            state.work.walked(user, LOOKS_PER_ID * idempotency_eviction.evict(state, user, left))
        else:
            left -= user.requests.forget(state, 0, left)
            for account in user.accounts.values():
                if left <= 0:
                    break
                left -= account.client_orders.forget(state, 0, left)
                left -= account.requests.forget(state, 0, left)
        return user.requests.total < self._most(state)

    def _most(self, state: State) -> int:
        """Return the number of idempotency keys that the user may currently store."""
        if not state.rules.shares_ids:
            return REQUESTS_MAX
        return min(REQUESTS_MAX, quotas.REQUEST_IDS.of_one(state.ids.total, bool(self._user.roles & quotas.ADMIN)))

    def get(self, request_id: str) -> Request | None:
        request = self._by_id.get(request_id)
        if request is not None:
            return request
        sequence = sequenced_keys.sequence_of(self.sequences, request_id)
        return None if sequence is None else _unpacked(sequence, request_id)

    def is_free(self, state: State, request_id: str) -> bool:
        """Return True if an idempotency key is unused and can be stored without evicting other keys first."""
        if not self._has_room(state):
            return False
        sequence = sequenced_keys.sequence_of(self.sequences, request_id)
        if sequence is None:
            return request_id not in self._by_id
        if request_id <= sequence.unpacked_key and request_id in self._by_id:  # the comparison saves a cache miss
            return False
        return request_id >= sequence.floor and sequence.find(request_id) is None

    def is_outdated(self, request_id: str) -> bool:
        """Return True if an idempotency key contains a sequence number that is too far behind the client's latest one
        for the key to be accepted as new.
        """
        return sequenced_keys.is_below_floor(self.sequences, request_id)

    def _has_room(self, state: State) -> bool:
        return self._user.requests.total < REQUESTS_MAX and state.ids.total * 2 < quotas.REQUEST_IDS.whole

    def check_room(self, state: State, scope: str, request_id: str = "") -> None:
        """Raise Refused if there is no room for another idempotency key. `scope` is the id of the account that owns the
        keys, or empty if a user owns them.
        """
        if self.is_outdated(request_id):
            raise outdated(request_id)
        if self._has_room(state) or self.takes_one(state):
            return
        if self._most(state) < REQUESTS_MAX:
            own, administrator = self._user.requests.total, bool(self._user.roles & quotas.ADMIN)
            quotas.check(
                quotas.REQUEST_IDS,
                state.ids.total,
                own,
                administrator,
                rejects.REQUEST_MEMORY_FULL,
                Message("quota_ids"),
            )
        if scope:
            raise Refused(rejects.REQUEST_MEMORY_FULL, Message("account_ids_full", account_id=scope, most=REQUESTS_MAX))
        raise Refused(rejects.REQUEST_MEMORY_FULL, Message("user_ids_full", most=REQUESTS_MAX))

    def remember(self, state: State, request_id: str, request: Request) -> None:
        """Store a request's result under its idempotency key, and evict expired keys. The caller must have checked that
        there is room for the key.
        """
        sequence = self._sequence_for(state, request_id)
        if sequence is not None and request.order_id and not (request.code or request.ref):
            outcome = (
                request.order_id, request.state, request.filled_volume, request.filled_cost_ticks,
                request.first_trade_id, request.trade_count, request.cancel_reason,
            )  # fmt: skip
            if self._pack(state, sequence, request_id, request.fingerprint, outcome):
                return
        self._store(state, sequence, request_id, request)

    def remember_order(self, state: State, request_id: str, fingerprint: int, outcome: OrderOutcome) -> None:
        """Do the same as `remember` for a successful order request, without a `Request` object if it can be avoided."""
        sequence = self._sequence_for(state, request_id)
        if sequence is None or not self._pack(state, sequence, request_id, fingerprint, outcome):
            order_id, order_state, filled, cost, first_trade, trades, reason = outcome
            request = _request(
                fingerprint, state.index, state.real_ns, 0, "", "", order_id, order_state, filled, cost, first_trade,
                trades, reason,
            )  # fmt: skip
            self._store(state, sequence, request_id, request)

    def _sequence_for(self, state: State, request_id: str) -> KeySequence | None:
        """Return the client session of a new sequenced key, and start tracking it if it is due. Return None if the key
        is treated as an ordinary one.
        """
        sequence = sequenced_keys.sequence_of(self.sequences, request_id)
        if (
            sequence is None
            and request_id.startswith(sequenced_keys.MARK)
            and state.rules.sequences_keys
            and self is not self._user.requests
        ):
            ended = sequenced_keys.start(self.sequences, request_id, state.real_ns)
            self._count(state, -sum([len(idle.results) for idle in ended.values()]))
            if ended and state.rules.keeps_live_keys:
                self._keep_live_orders(state, ended)
            sequence = sequenced_keys.sequence_of(self.sequences, request_id)
            if sequence is not None and len(self._by_id) <= 2 * REQUESTS_KEPT:
                state.work.walked(self._user, len(self._by_id))
                session = request_id[: -sequenced_keys.DIGITS]
                sequence.unpacked_key = max((key for key in self._by_id if key.startswith(session)), default="")
        return sequence

    def _keep_live_orders(self, state: State, ended: sequenced_keys.Sequences) -> None:
        """Store the keys of live orders as ordinary keys, after their sessions have ended and lost their floors.

        If an order's result was evicted, the key gets a fingerprint that no request has, so a retry is rejected.
        """
        for account in self._user.accounts.values():
            if account.client_orders is not self:
                continue
            state.work.walked(self._user, len(account.live))
            for order in account.live.values():
                key = order.client_order_id
                sequence = sequenced_keys.sequence_of(ended, key)
                if sequence is None or key in self._by_id:
                    continue
                request = _unpacked(sequence, key) or Request(
                    NO_FINGERPRINT, order.insert_index, state.real_ns, order_id=order.order_id
                )
                self._by_id[key] = msgspec.structs.replace(request, kept_ns=state.real_ns)
                self._ages.append(key)
                self._count(state, 1)

    def _must_keep(self, state: State, request: Request) -> bool:
        """Return True if a stored result is that of a client order id whose order or conditional order is live."""
        if not state.rules.keeps_live_keys:
            return False
        order = state.orders.get(request.order_id)
        if order is not None and order.order_id in order.account.live:
            return order.account.client_orders is self
        if not request.ref or request.ref.strip("0123456789"):
            return False
        conditional = state.triggers.conditionals.get(int(request.ref))
        if conditional is None or conditional.account.client_orders is not self:
            return False
        return conditional.state == idempotency_eviction.PENDING or conditional.order_id in conditional.account.live

    def _pack(
        self, state: State, sequence: KeySequence, request_id: str, fingerprint: int, outcome: OrderOutcome
    ) -> bool:
        """Store a result with its client session and return True, unless its key is out of order."""
        number = sequenced_keys.number_of(request_id)
        if number < 0 or request_id <= sequence.newest_key:
            return False
        order_id, order_state, filled, cost, first_trade, trades, reason = outcome
        now_ns = state.real_ns
        sequence.results.append(
            (number, fingerprint, state.index, now_ns, order_id, order_state, filled, cost, first_trade, trades, reason)
        )
        sequence.newest_key, sequence.used_ns = request_id, now_ns
        self._count(state, 1 - sequence.advance(request_id, number))
        self._trim(state)
        return True

    def _store(self, state: State, sequence: KeySequence | None, request_id: str, request: Request) -> None:
        self._by_id[request_id] = request
        self._ages.append(request_id)
        self._count(state, 1)
        if sequence is not None:
            sequence.unpacked_key, sequence.used_ns = max(sequence.unpacked_key, request_id), state.real_ns
        if sequence is not None and (number := sequenced_keys.number_of(request_id)) >= 0:
            self._count(state, -sequence.advance(request_id, number))
            self._trim(state)
        elif len(self._by_id) > REQUESTS_KEPT:
            self.forget(state, REQUESTS_KEPT, len(self._ages))

    def _trim(self, state: State) -> None:
        """Evict a few idempotency keys that are no longer needed, if more than `REQUESTS_KEPT` are stored.

        A key that must stay goes to the back of the queue, so that it does not hold up the eviction of later ones.
        """
        by_id, ages = self._by_id, self._ages
        if len(by_id) <= REQUESTS_KEPT:
            return
        evicted = 0
        for _ in range(min(TRIMMED_PER_KEY, len(by_id) - REQUESTS_KEPT)):
            request_id = ages.popleft()
            request = by_id.pop(request_id)
            is_due = self.is_outdated(request_id) or request.time_ns < state.real_ns - REQUEST_MEMORY_NS
            if is_due and not self._must_keep(state, request):
                evicted += 1
            else:
                by_id[request_id] = request
                ages.append(request_id)
        if evicted:
            self._count(state, -evicted)

    def restore(self, state: State, request_id: str, request: Request) -> None:
        """Load one idempotency key and its stored result from a snapshot. The ranking of users by key count is restored
        separately.
        """
        self._by_id[request_id] = request
        self._ages.append(request_id)
        state.ids.total += 1
        self._user.requests.total += 1

    def restore_sequence(self, state: State, session: str, sequence: KeySequence) -> None:
        """Load a client session from a snapshot, with its newest results. `restore_block` loads the others."""
        self.sequences[session] = sequence
        state.ids.total += len(sequence.results)
        self._user.requests.total += len(sequence.results)

    def restore_block(self, state: State, session: str, block: bytes) -> None:
        self.sequences[session].results.blocks.append(block)
        state.ids.total += len(block) // RECORD_BYTES
        self._user.requests.total += len(block) // RECORD_BYTES

    def forget(self, state: State, kept: int, most: int) -> int:
        """Evict up to `most` expired idempotency keys, but keep at least `kept` keys. Return the number evicted.

        The key of a live order goes to the back of the queue, so it is examined only once a minute.
        """
        by_id, ages = self._by_id, self._ages
        forgotten_before = state.real_ns - REQUEST_MEMORY_NS
        count = 0
        while count < most and len(ages) > kept:
            request = by_id[ages[0]]
            if request.time_ns >= forgotten_before:
                break
            if request.kept_ns >= forgotten_before and state.rules.keeps_live_keys:
                break
            request_id = ages.popleft()
            del by_id[request_id]
            if self._must_keep(state, request):
                by_id[request_id] = msgspec.structs.replace(request, kept_ns=state.real_ns)
                ages.append(request_id)
            else:
                count += 1
        if count:
            self._count(state, -count)
        return count

    def give_way(self, state: State, most: int, orders_of: Account | None) -> int:
        """Evict up to `most` expired or outdated idempotency keys to enforce the exchange-wide limit. Return the number
        of keys examined.

        If the keys are client order ids, pass their account as `orders_of`. The expired key of a live order is then
        kept and moved to the back of the queue, so it is examined only once a minute.
        """
        by_id, ages = self._by_id, self._ages
        forgotten_before = state.real_ns - REQUEST_MEMORY_NS
        done, before = 0, len(ages)
        while done < most and ages:
            request = by_id[ages[0]]
            too_old = self.is_outdated(ages[0])
            is_live = self._must_keep(state, request)
            too_old = too_old and not is_live  # its session's floor protects it only while the session lasts
            if not too_old and max(request.time_ns, request.kept_ns) >= forgotten_before:
                break
            done += 1
            request_id = ages.popleft()
            del by_id[request_id]
            if is_live or (
                not too_old and orders_of is not None and idempotency_eviction.names_live_order(orders_of, request)
            ):
                by_id[request_id] = msgspec.structs.replace(request, kept_ns=state.real_ns)
                ages.append(request_id)
        packed = 0
        for sequence in self.sequences.values():
            packed += sequence.evict_expired(state.real_ns, most - done - packed)
        if done or packed:
            self._count(state, len(ages) - before - packed)
        return min(most, done + packed)

    def clear(self, state: State) -> None:
        """Discard all idempotency keys of a closed account that is being removed from memory."""
        self._count(state, -len(self))
        self._by_id.clear()
        self._ages.clear()
        self.sequences.clear()

    def follow(self, state: State, user: User) -> None:
        """Count these idempotency keys against `user`, after their account was transferred to that user."""
        self._count(state, -len(self))
        self._user = user
        self._count(state, len(self))

    def _count(self, state: State, change: int) -> None:
        own = self._user.requests
        before = own.total
        own.total += change
        state.ids.total += change
        if before.bit_length() != own.total.bit_length():
            idempotency_eviction.classify(state, self._user)

    def amend(self, request_id: str, request: Request) -> None:
        """Replace the result stored under an idempotency key. The caller must keep the old result's `time_ns`, so that
        the key expires at the original time.
        """
        if request_id in self._by_id:  # a packed result belongs to a plain order, and never changes
            self._by_id[request_id] = request

    def items(self) -> ItemsView[str, Request]:
        """Return (idempotency key, stored result) pairs, oldest first. They exclude the results in `sequences`."""
        return self._by_id.items()

    def __len__(self) -> int:
        return len(self._by_id) + sum(len(sequence.results) for sequence in self.sequences.values())


class IdempotentRequest:
    """A context manager that makes a command idempotent: it stores the result of the first request, and returns that
    result for a repeat. PlaceOrder does not use it.

    The handler sets `result` for a request about an order, and may set `ref` otherwise. `malformed` is the rejection
    for a key that is too long. `by` is the requester, and `owner` is the user who owns the key store `requests`.
    """

    __slots__ = (
        "_by",
        "_events",
        "_is_administrators",
        "_key",
        "_malformed",
        "_owners",
        "_request_id",
        "_requests",
        "_scope",
        "_state",
        "_subject",
        "fingerprint",
        "ref",
        "repeated",
        "result",
    )

    def __init__(
        self,
        state: State,
        requests: IdempotencyKeys,
        request_id: str,
        raw: bytes,
        events: list[Event],
        scope: str,
        malformed: Reject = rejects.BAD_ACCOUNT_PARAMETERS,
        *,
        by: str = "",
        owner: str = "",
    ) -> None:
        self._state = state
        self._owners = requests
        self._by = by
        self._subject = scope or owner
        self._is_administrators = state.rules.keeps_keys_by_customer and is_administrators(state, by, owner)
        self._requests, self._key = key_scope(state, requests, request_id, self._subject, by, owner)
        self._request_id = request_id
        self._events = events
        self._scope = scope
        self._malformed = malformed
        self.fingerprint = crc32(raw)
        self.ref = ""
        self.result: Request | None = None
        self.repeated = False

    def __enter__(self) -> IdempotentRequest:
        if self._request_id:
            if len(self._request_id) > TEXT_MAX:
                raise Refused(self._malformed, Message("request_id_too_long", most=TEXT_MAX))
            first = self._requests.get(self._key)
            if first is None and self._by:
                first = self._state.administrator_keys.get(self._subject, self._request_id, self._by)
            if first is None and self._requests is not self._owners:
                before = self._owners.get(self._request_id)  # stored before level 4 separated the scopes
                first = before if before is not None and before.fingerprint == self.fingerprint else None
            if first is not None:
                answer_repeated(first, self.fingerprint, self._request_id, self._scope, self._events)
                self.repeated = True
            elif self._is_administrators:
                self._state.administrator_keys.make_room(self._state.real_ns)
            else:
                self._requests.check_room(self._state, self._scope, self._key)
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if self._request_id and not self.repeated and (error is None or isinstance(error, Refused)):
            state, code, detail = self._state, 0, ""
            if isinstance(error, Refused):
                code, detail = error.reject.code, state.rules.words.record(error.message)
            result = self.result or Request(self.fingerprint, state.index, state.real_ns, code, detail, self.ref)
            if self._is_administrators:
                state.administrator_keys.add(self._subject, self._request_id, self._by, result)
            else:
                self._requests.remember(state, self._key, result)


def _unpacked(sequence: KeySequence, request_id: str) -> Request | None:
    """Return the result that is stored with a client session for one of its keys, or None."""
    packed = sequence.find(request_id)
    if packed is None:
        return None
    _, fingerprint, index, time_ns, order_id, state, filled, cost, first_trade, trades, reason = packed
    return Request(fingerprint, index, time_ns, 0, "", "", order_id, state, filled, cost, first_trade, trades, reason)


def is_administrators(state: State, by: str, owner: str) -> bool:
    """Return True for a request on another user's behalf, or an administrator's own. Their keys are not a trader's."""
    sender = state.users.get(by)
    return sender is not None and (by != owner or bool(sender.roles & quotas.ADMIN))


def is_key_used(state: State, requests: IdempotencyKeys, request_id: str, subject: str, by: str, owner: str) -> bool:
    """Return True if the sender's earlier request with this key has a stored result, from any rules level."""
    keys, key = key_scope(state, requests, request_id, subject, by, owner)
    return keys.get(key) is not None or state.administrator_keys.get(subject, request_id, by) is not None


def key_scope(
    state: State, requests: IdempotencyKeys, request_id: str, subject: str, by: str, owner: str
) -> tuple[IdempotencyKeys, str]:
    """Return the store in which a request's idempotency key is kept, and the key to use there. A request made on
    another user's behalf uses the requester's store. From rules level 16, that store only has its older keys.
    """
    if state.rules.ids_by_asker and by != owner and by in state.users:
        return state.users[by].requests, f"{subject}/{request_id}"
    return requests, request_id


def outdated(request_id: str) -> Refused:
    """Build the rejection for an idempotency key whose sequence number is so old that its result, if any, is no longer
    stored.
    """
    message = Message("request_id_outdated", request_id=request_id, window=sequenced_keys.WINDOW)
    return Refused(rejects.REQUEST_ID_REUSED, message)


def answer_repeated(first: Request, fingerprint: int, request_id: str, scope: str, events: list[Event]) -> None:
    if first.fingerprint != fingerprint:
        raise Refused(rejects.REQUEST_ID_REUSED, Message("request_id_reused", request_id=request_id))
    events.append(repeated(first, scope))


def repeated(first: Request, account_id: str) -> RequestRepeated:
    return RequestRepeated(
        first.index,
        first.time_ns,
        first.code,
        first.detail,
        first.ref,
        first.order_id,
        first.state,
        first.filled_volume,
        first.filled_cost_ticks,
        first.first_trade_id,
        first.trade_count,
        account_id,
        first.cancel_reason,
    )
