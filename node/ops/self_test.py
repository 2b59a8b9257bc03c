"""A fixed workload, used to check that compiled and interpreted code give the same results.

A few thousand orders are followed by a change of terms, a liquidation, a settlement and a restore from a snapshot.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from hashlib import blake2b
from random import Random
from types import SimpleNamespace
from typing import Any, Final

from api.base.frame_encoding import Update
from api.base.schemas.encoding import encode
from api.base.schemas.trading import Units
from api.fix.framing import Framer
from api.fix.messages import compose, decimal, parse, timestamp
from api.fix.plain_orders import PlainOrders
from api.fix.reports import frame_consecutive, frame_message
from api.operations.commands.results import ResultBuilder
from api.operations.commands.trading import CANCELS
from api.operations.commands.trading import ORDERS as ORDER_COMMANDS
from api.operations.responses.fields import order_id
from api.socket_backend import plain_commands
from api.socket_backend import requests as rq
from api.socket_backend.fix.streams import Scope, claim_of
from api.socket_backend.publishing.hub import Hub
from api.socket_backend.records import records_of
from api.socket_backend.submissions import AS_ROW, replies
from api.socket_backend.values import PrivateEvents
from api.ws import packing
from api.ws.json_events import to_json_array
from api.ws.private_events import to_broadcast, to_packed_broadcast
from consensus.ports import Receipt
from node.exchange import invariants
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import (
    AdvanceClock,
    AdvanceFixSession,
    CancelAll,
    Command,
    ForceLiquidate,
    ModifyInstrument,
    ModifyOrder,
    OpenFixSession,
    PlaceOrder,
    RaiseRules,
    SettleDay,
    Terms,
)
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.types import RATE_SCALE, Offset, PriceType
from node.history.rows import Recorder
from node.ops.replay.accounts import AccountAllocator
from node.ops.replay.direct import account_id, setup_commands
from node.ops.replay.instrument import INSTRUMENT_ID
from node.views.candles import Candles
from node.views.quotes import Quotes
from node.views.summary import EntrySummary
from node.views.tape import Tape
from qaexchange.bodies import packed

ACCOUNTS: Final = 20
ORDERS: Final = 3_000
ENTRY: Final = 50  # commands per entry
MIDDLE: Final = 57_774  # mid price in ticks
BEGAN_NS: Final = 1_800_000_000 * 10**9
KEY_STEP: Final = 20  # gap between the numbers of sequenced keys, so that old keys are evicted during the test


class Outputs:
    """A test exchange that hashes all of its output, so that compiled and interpreted code can be compared."""

    def __init__(self) -> None:
        self.machine, self._quotes, self._tape = Machine(), Quotes(), Tape()
        self._hub = Hub(self.machine, Candles(), self._quotes)
        self._recorder = Recorder(Candles())
        context: Any = SimpleNamespace(machine=self.machine, hub=self._hub, tape=self._tape)
        self._answers = ResultBuilder(context)
        self._hash = blake2b(digest_size=32)

    def apply(self, index: int, time_ns: int, raws: Sequence[bytes]) -> None:
        """Apply a log entry to the test exchange, and hash the resulting user events, history rows and replies."""
        machine = self.machine
        results = machine.apply(index, time_ns, raws)
        for user_id in list(machine.users)[::2]:  # the events of the others are built only by `digest`
            self._hub.private.listen(self, user_id)
        summary = EntrySummary(results)
        self._tape.observe(index, machine.time_ns, [summary.notable])
        self._hub.fix.observe(index, machine.time_ns, raws, results)
        self._hub.private.observe(index, machine.time_ns, summary.events)
        quotes = self._quotes.observe(machine, machine.time_ns, [summary.notable])
        self._hash.update(encode(self._recorder.observe(index, machine.time_ns, raws, results, quotes)))
        for command, events in zip(map(decode_command, raws), results, strict=True):
            if isinstance(command, ORDER_COMMANDS + CANCELS):
                receipt = Receipt(index, 1, time_ns, machine.digest(), events)
                self._hash.update(
                    encode(
                        packing.packed_replies(
                            1, replies(self._answers, [(1, command), (AS_ROW, command)], [receipt] * 2)
                        )
                    )
                )

    def private(self, update: Update[PrivateEvents]) -> None:
        for render in (to_packed_broadcast, to_broadcast, to_json_array):
            self._hash.update(encode(update.to_broadcast(render).messages))

    def digest(self) -> str:
        """Return the hash of the test exchange's output, its state, and the events that a reconnecting client would
        get.
        """
        whole = self._hash.copy()
        for user_id in self.machine.users:
            stream = self._hub.private.of(user_id)
            kept = stream.since(stream.seq - len(stream.kept), len(stream.kept)) or []
            whole.update(encode(to_broadcast(PrivateEvents(1, kept)).messages))
            for session in self._hub.fix.of_user(user_id).values():
                reports = session.numbered + session.waiting
                numbers = list(range(len(reports)))
                whole.update(b"".join(frame_consecutive(reports, numbers, 0, "", bool(session.scope), 2**30)))
        whole.update(encode(self._tape.held()))
        whole.update(self.machine.digest())
        return whole.hexdigest()


def digest() -> str:
    """Run a fixed set of orders under the newest trading rules, and return the hash of all outputs."""
    outputs = Outputs()
    machine = outputs.machine

    def apply(commands: Sequence[Command]) -> None:
        outputs.apply(machine.index + 1, BEGAN_NS + machine.index * 10**8, list(map(encode_command, commands)))

    for level in range(2, NEWEST.level + 1):
        apply([RaiseRules(level, "")])
    assert machine.rules is NEWEST
    apply(list(setup_commands(AccountAllocator(ACCOUNTS))))
    trader = machine.accounts[account_id(0)].user.user_id
    apply([OpenFixSession(trader, scope.name, scope, False) for scope in Scope])
    waiting: list[Command] = []
    for command in _trade(machine, Random(1)):  # noqa: S311
        waiting.append(command)
        if len(waiting) == ENTRY:
            apply([AdvanceFixSession(trader, Scope.OWN.name, 1, 1, 1, 0, list(map(claim_of, waiting)), []), *waiting])
            waiting = []
    assert machine.instruments[INSTRUMENT_ID].day_volume, "the self-test workload produced no trades"
    for command in _end_day(machine):
        apply([command])
    return blake2b(outputs.digest().encode() + _restore(machine), digest_size=32).hexdigest()


def _end_day(machine: Machine) -> Iterator[Command]:
    """Yield the commands that move a price limit to resting orders, liquidate an account and settle the day."""
    instrument, day = machine.instruments[INSTRUMENT_ID], machine.trading_day
    holders = [one for one in machine.accounts.values() if one.positions[INSTRUMENT_ID].long.today]
    for offset, holder in zip((Offset.OPEN, Offset.CLOSE), holders, strict=False):
        yield CancelAll(holder.account_id)
        yield PlaceOrder(holder.account_id, INSTRUMENT_ID, -1, offset, 1, PriceType.LIMIT, MIDDLE * 3 // 2)
    terms = {name: getattr(instrument.terms, name) for name in Terms.__struct_fields__}
    yield ModifyInstrument(**terms | {"limit_up_rate": RATE_SCALE // 2})
    first = instrument.book.asks.levels[-instrument.upper_limit_ticks].head
    assert first is not None and first.offset == Offset.CLOSE, "the closing order did not move ahead"
    debtor = holders[-1]
    margin = debtor.margin
    yield ForceLiquidate(debtor.account_id, "self-test")
    yield AdvanceClock()
    assert debtor.margin < margin, "the liquidation closed nothing"
    yield SettleDay(day)
    while machine.settlements.running is not None:
        yield AdvanceClock()
    assert machine.trading_day > day, "the day was not settled"


def _restore(machine: Machine) -> bytes:
    """Return the state hash of a copy that is restored from a snapshot and then settles another day."""
    copy = Machine.restore(machine.snapshot())
    invariants.check(copy)
    assert list(copy.snapshot()) == list(machine.snapshot()), "a restore changed the state"
    order = PlaceOrder(account_id(0), INSTRUMENT_ID, 1, Offset.OPEN, 1, PriceType.LIMIT, MIDDLE)
    copy.apply(copy.index + 1, copy.real_ns + 1, list(map(encode_command, (order, SettleDay(copy.trading_day)))))
    assert copy.trading_day > machine.trading_day, "the restored copy did not settle"
    return copy.digest()


def _fix_order(order: rq.OrderRow, number: int) -> bytes:
    """Return an order as a FIX message with the sequence number `number`."""
    now, lasts = timestamp(BEGAN_NS), 3 if order.time_condition == "IOC" else None
    terms = (54, 1 if order.direction == "BUY" else 2), (38, order.volume), (40, 2), (44, decimal(order.price))
    fields = (11, order.client_order_id), (55, order.instrument_id), *terms, (59, lasts), (77, order.offset[0])
    return frame_message(compose("D", *fields, (60, now)), f"49=a\x0156=b\x0152={now}\x01", number)


def _record(fields: Any, volume: int, value: int, key: str) -> Any:
    """Return the only request of a `packed_records` message with one group."""
    return records_of(packed.PackedRecords(0, [fields], [key], packed.REQUEST.pack(0, volume, value)))[0]


def _trade(machine: Machine, rng: Random) -> Iterator[Command]:
    tick = machine.instruments[INSTRUMENT_ID].terms.tick_units
    framer, plain = Framer(1_000), PlainOrders()
    for number in range(1, ORDERS + 1):
        account, side = machine.accounts[account_id(rng.randrange(ACCOUNTS))], rng.choice((1, -1))
        order = rq.OrderRow(
            account.account_id,
            INSTRUMENT_ID,
            "BUY" if side > 0 else "SELL",
            rng.choice(("OPEN", "OPEN", "CLOSE", "CLOSETODAY")),
            rng.randint(1, 9),
            Units((MIDDLE - side * rng.randint(-3, 8)) * tick),
            rng.choice(("GFD", "IOC")),
            f"~test-{number * KEY_STEP:012d}",
        )
        past = rng.choice([0, *account.orders])
        cancel = rq.CancelRow(account.account_id, order_id(past))
        terms = order.account_id, order.instrument_id, order.direction, order.offset, order.time_condition
        record = _record(packed.OrderRequestGroup(*terms), order.volume, order.price, order.client_order_id)
        cancel_record = _record(packed.CancelRequestGroup(account.account_id), 0, past, "")
        assert (record.row(), cancel_record.row()) == (order, cancel), "a record differs from its row"
        assert record.command(machine, account.user) == plain_commands.place_row(machine, account.user, order)
        assert cancel_record.command(account.user) == plain_commands.cancel_row(account.user, cancel)
        if number % 10 == 1 and order.offset != "CLOSETODAY":
            (body,) = framer.feed(b"noise" + _fix_order(order, number))
            plain.learn(parse(body))
            build = partial(plain_commands.place_row, machine, account.user, encoded=False)
            (command,) = plain.commands([body], number, BEGAN_NS // 10**9, account.account_id, build)
            assert command == build(order), "an order changed on its way through FIX"
            yield command
        elif number % 2:
            yield decode_command(plain_commands.place_row(machine, account.user, order))
        else:
            yield decode_command(plain_commands.place_order(machine, account.user, plain_commands.request_of(order)))
        if past and number % 3 == 0:
            yield decode_command(plain_commands.cancel_order(account.user, plain_commands.request_of(cancel)))
        elif number % 5 == 0:
            yield ModifyOrder(account.account_id, past, volume=rng.randint(1, 9))
