"""A `packed_records` message has the same effect as the rows that it stands for."""

from __future__ import annotations

import random
import re
from base64 import b64encode
from collections import Counter
from decimal import Decimal
from itertools import count
from typing import Any, get_type_hints

import pytest
from msgspec.structs import replace

from api.access.limits.rate import Bucket
from api.base.errors import DISK_FULL
from api.base.schemas.trading import Text
from api.socket_backend import plain_commands, records
from api.socket_backend.local import LocalBackend
from api.socket_backend.requests import OrderRow
from api.ws import codec, document, pipeline, reading
from consensus.errors import Overloaded
from consensus.replica import Replica
from qaexchange import Cancel, ClientError, Modify, NewOrder
from qaexchange.bodies import packed
from qaexchange.codec import JSON, PACKED, Form
from qaexchange.random_pool import random_id
from qaexchange.websocket import packing
from qaexchange.websocket.sequenced_ids import SequencedIds
from tests.api.client.websocket.test_socket import buy, socket
from tests.api.exchange import COPPER, Node
from tests.api.sockets import Trader, keep_pressing
from tests.node.exchange.driver import Driver, copper

REPLIES = ("packed_results", "order_response", "error")
FORMS = {JSON: codec.JSON, PACKED: codec.MSGPACK}


def frame_of(requests: list[Any], form: Form = JSON) -> bytes:
    batch = packing.pack(requests, 5, map("key{}".format, count()).__next__, form)
    assert batch is not None
    return batch.frame(range(len(requests)), {})


def message_of(account: str, *values: tuple[int, int, int], **fields: Any) -> dict[str, Any]:
    """Return a message with one group of orders and one of cancels."""
    data = b64encode(b"".join(packed.REQUEST.pack(*one) for one in values)).decode()
    groups = [["O", account, COPPER, "BUY", "OPEN", "GFD"], ["C", account]]
    return {"type": "packed_records", "id": 5, "groups": groups, "keys": [""] * len(values), "records": data} | fields


def random_requests(rng: random.Random, ours: str, theirs: str, number: int) -> list[Any]:
    """Return requests that fit in records. Many are invalid."""

    def pick(usual: list[Any], *rare: Any) -> Any:
        return rng.choice(usual if rng.random() < 0.9 else rare)

    return [
        NewOrder(
            pick([ours], theirs, "x"), pick([COPPER], "cu2701", "cu", "x"), rng.choice(("BUY", "SELL")),
            pick(["OPEN"], "CLOSE", "CLOSETODAY", "CLOSEYESTERDAY"), pick([1, 2], 0, -1, 300, 2**31 - 1),
            pick([70_000, Decimal("70010.00")], 0, 70_001, Decimal("0.0001"), 10**11 - 10),
            time_condition=pick(["GFD", "IOC"], "GTC", "GTD", "GFS", "GFA"),
            client_order_id=pick([""], "a", "铜" * 64),
        )
        if rng.random() < 0.7
        else Cancel(pick([ours], theirs), f"O{rng.randrange(9):010d}", pick([""], "c"))
        for _ in range(number)
    ]  # fmt: skip


def test_the_message_has_the_limits_of_a_row() -> None:
    row, group = (get_type_hints(kind, include_extras=True) for kind in (OrderRow, packed.OrderRequestGroup))
    assert group == {name: row[name] for name in group}
    assert (packed.Key, packed.REQUEST.size) == (Text, records.RECORD_BYTES)


def test_the_documented_examples_have_the_same_requests() -> None:
    examples = re.findall(r'→ (\{"type": "packed_[^}]*\})', document.PATH.read_text("utf-8"))
    as_rows, as_records = (reading.read(codec.JSON, text.encode()).rows for text in examples)
    assert [record.row() for record in as_records] == as_rows


@pytest.mark.parametrize("form", FORMS, ids=["json", "msgpack"])
def test_records_give_the_commands_of_their_rows(form: Form, monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = Driver(copper())
    ours, theirs = exchange.account(), exchange.account()
    for account in (ours, theirs, ours):
        exchange.place(account, 1, 1, 7_000)
    machine, user = exchange.machine, exchange.machine.accounts[ours].user
    requests = random_requests(random.Random(1), ours, theirs, 1_000)
    as_records = reading.read(FORMS[form], frame_of(requests, form)).rows
    monkeypatch.setattr(packing, "RECORDS_MIN", 10**6)
    as_rows = reading.read(FORMS[form], frame_of(requests, form)).rows
    assert [record.row() for record in as_records] == as_rows
    seen: Counter[tuple[type, bool]] = Counter()
    for record, row in zip(as_records, as_rows, strict=True):
        is_order = type(row) is OrderRow
        command = record.command(machine, user) if is_order else record.command(user)
        assert command == (
            plain_commands.place_row(machine, user, row) if is_order else plain_commands.cancel_row(user, row)
        )
        seen[type(row), command is None] += 1
    assert len(seen) == 4 and min(seen.values()) > 20


@pytest.mark.parametrize("takes_rows", [True, False])
async def test_rows_are_a_retry_of_the_same_records(
    node: Node, monkeypatch: pytest.MonkeyPatch, takes_rows: bool
) -> None:
    """Without `takes_rows`, records become ordinary requests, as they do in an API worker."""
    monkeypatch.setattr(LocalBackend, "takes_rows", takes_rows)
    alice, ours = await node.add_trader("alice")
    _, theirs = await node.add_trader("bob")
    requests = [
        replace(one, **{"client_order_id" if type(one) is NewOrder else "request_id": f"key{number}"})
        for number, one in enumerate(random_requests(random.Random(2), ours, theirs, 150))
        if type(one) is NewOrder or one.order_id == "O0000000000"
    ]
    requests += [buy(ours, 69_000), Cancel(ours, "O0000000001", "last")]
    requests[-2] = replace(requests[-2], client_order_id="resting")
    async with socket(node, alice) as trading:
        await trading.submit(buy(ours, 68_000))
        first = await trading.send_many(requests)
        orders = node.machine.order_count
        monkeypatch.setattr(packing, "RECORDS_MIN", 10**6)
        second = await trading.send_many(requests)
    assert node.machine.order_count == orders > 20
    assert first[-1].status == "Cancelled"
    for one, other in zip(first, second, strict=True):
        if isinstance(one, ClientError):
            assert (type(one), one.code) == (type(other), other.code)
        else:
            assert (one.order_id, one.repeated, other.repeated) == (other.order_id, False, True)


@pytest.mark.parametrize("form", FORMS, ids=["json", "msgpack"])
def test_the_client_sends_rows_unless_every_value_converts_exactly(form: Form) -> None:
    prices = (1.5, "70000", True, None, -1, 10**11, *map(Decimal, ("1.00001", "1E+3", "1." + "0" * 50)))
    fields: list[dict[str, Any]] = [
        *({"price": price} for price in prices), *({"volume": lots} for lots in (True, 1.0, "1", 2**31)),
        {"direction": "buy"}, {"offset": []}, {"account_id": ""}, {"instrument_id": "x" * 65},
        {"client_order_id": "x" * 65}, {"client_order_id": 5},
    ]  # fmt: skip
    ids: tuple[Any, ...] = (1, None, {}, "", "O1", "T0000000001", "O+000000001", "O000000000１", "O00000000001")
    others = [*(replace(buy("A"), **one) for one in fields), *(Cancel("A", one) for one in ids), Modify("A", "O1")]
    plain = [buy("A")] * packing.RECORDS_MIN
    assert b"packed_records" in frame_of(plain, form)
    for other in others:
        *rows, last = form.decode(frame_of([*plain, other], form), dict)["rows"]
        (alone,) = form.decode(frame_of([other], form), dict)["rows"]
        assert last[:-1] == alone[:-1] and [row[-1] for row in rows] == [f"key{n}" for n in range(len(plain))]
    assert b"packed_orders" in frame_of([buy(f"A{number}") for number in range(packed.REQUEST_GROUPS_MAX + 1)], form)
    assert packing.pack([*plain, replace(buy("A"), post_only=True)], 0, pytest.fail, form) is None
    with pytest.raises(Exception, match="finite number"):
        frame_of([*plain, replace(buy("A"), price=Decimal("NaN"))])


@pytest.mark.parametrize("form", FORMS, ids=["json", "msgpack"])
def test_records_keep_their_keys_when_resent_in_part_or_to_an_older_node(form: Form) -> None:
    widest = NewOrder("😀" * 64, "😀" * 64, "SELL", "CLOSEYESTERDAY", -(2**31), Decimal("99999999999.9999" + "0" * 20))
    requests = [widest, Cancel("A", "O0000000001"), *[widest] * 98]
    batch = packing.pack(requests, 10, map(str, count()).__next__, form)
    assert type(batch) is packing.RecordRequests
    ordinary = [form.decode(message, dict) for message in batch]
    assert [(one["id"], one.get("client_order_id")) for one in ordinary[:3]] == [(10, "0"), (11, None), (12, "1")]
    assert len(form.join(list(batch))) <= batch.unpacked_bytes
    again = form.decode(batch.frame([1, 3], {}), dict)
    assert (again["id"], again["rows"][0], again["rows"][1][-1]) == (11, ["C", "A", "O0000000001", ""], "2")


def test_sequenced_keys_count_up_without_gaps() -> None:
    new_id = SequencedIds(random_id).for_frame(0, 250, [])
    assert [new_id().partition("-")[2] for _ in range(250)] == [f"{number:012d}" for number in range(250)]


async def test_a_malformed_message_gets_one_error_and_executes_nothing(node: Node) -> None:
    alice, ours = await node.add_trader("alice")
    good = (0, 1, 700_000_000)
    messages = {
        "records has 16 bytes; expected 16 for each of the 2 keys": message_of(ours, good, keys=["", ""]),
        "records has 3 bytes": message_of(ours, good, records="AAAA"),
        "$.records": message_of(ours, good, records="?"),
        "record 1 has the group 2; it must be from 0 to 1": message_of(ours, good, (2, 1, 1)),
        "the group -1": message_of(ours, good, (-1, 1, 1)),
        f"the price {-(2**63)}": message_of(ours, good, (0, 1, -(2**63))),
        "the volume 1 ": message_of(ours, good, (1, 1, 1)),
        "the order number -1": message_of(ours, good, (1, 0, -1)),
        "<= 1000 - at `$.groups`": message_of(ours, good, groups=[["C", ours]] * 1_001),
        "$.groups[0][3]": message_of(ours, good, groups=[["O", ours, COPPER, "UP", "OPEN", "GFD"]]),
        "<= 64 - at `$.keys[1]`": message_of(ours, good, good, keys=["", "x" * 65]),
        ">= 1 - at `$.keys`": message_of(ours),
    }
    async with Trader.connect(node, alice) as trader:
        for cause, message in messages.items():
            await trader.send(message)
            reply = await trader.reply()
            assert (reply["id"], reply["error"]["code"]) == (5, 9003) and cause in reply["error"]["message"]
        await trader.send([message_of(ours, good)])
        assert "its own frame" in (await trader.reply())[0]["error"]["message"]
    assert node.machine.order_count == 0


async def test_records_are_limited_and_shed_like_rows(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, ours = await node.add_trader("alice")
    order = (0, 1, 700_000_000)
    async with Trader.connect(node, alice) as trader:

        async def codes(*values: tuple[int, int, int]) -> list[tuple[int, str]]:
            await trader.send(message_of(ours, *values))
            return [(one["id"], one["error"]["name"] if "error" in one else "") for one in await trader.next(*REPLIES)]

        assert await codes(order) == await codes(order, order) == [(5, "")]
        assert await codes((1, 0, 2**63 - 1), (1, 0, 0)) == [(5, "ORDER_NOT_FOUND"), (6, "ORDER_NOT_FOUND")]
        with monkeypatch.context() as patch:
            patch.setattr(pipeline, "IN_FLIGHT_MAX", 1)
            assert await codes(order, order) == [(5, "OVERLOADED"), (6, "OVERLOADED")]
        with monkeypatch.context() as patch:
            overloaded = Overloaded(100, 64, 50)
            keep_pressing(patch)
            patch.setattr(Replica, "check_admission", lambda *_, relief=False, **__: None if relief else overloaded)
            assert await codes(order, (1, 0, 1)) == [(5, "OVERLOADED"), (6, "")]
        with monkeypatch.context() as patch:
            patch.setattr(Bucket, "take", lambda _, count=1: float(count == 2))
            assert await codes(order, order, (1, 0, 2)) == [(5, "TOO_MANY_REQUESTS"), (6, "TOO_MANY_REQUESTS"), (7, "")]
        await node.has_free(0)
        assert await codes(order, (1, 0, 3)) == [(5, DISK_FULL.name), (6, "")]
    assert node.machine.order_count == 3
