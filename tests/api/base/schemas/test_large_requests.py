"""A request that must fail is not searched for other spellings, because that holds up the orders."""

import json
import random

import msgspec
import pytest

from api.base.errors import Malformed
from api.base.schemas import coercion
from api.base.schemas.trading import BATCH_MAX, Batch, BodyReader
from api.ws.codec import JSON, MSGPACK

ORDER = {"instrument_id": "cu", "direction": "buy", "offset": "open", "volume": 1, "price": 5}
UNKNOWN = {f"k{number}": 0 for number in range(5_000)}


@pytest.fixture
def visited(monkeypatch):
    values = []

    def counted(function):
        def call(value, *arguments):
            values.append(value)
            return function(value, *arguments)

        return call

    for name in ("_read", "_field"):
        monkeypatch.setattr(coercion, name, counted(getattr(coercion, name)))
    return values


def read_batch(orders, **more):
    return BodyReader(Batch)(json.dumps({"account_id": "A", **more, "orders": orders}))


@pytest.mark.parametrize("order", [{}, ORDER])
def test_a_long_list_is_refused_by_its_length(visited, order):
    with pytest.raises(Malformed, match=r"length <= 1000 - at `\$.orders`"):
        read_batch([order] * (BATCH_MAX + 1))
    assert len(visited) < 10


@pytest.mark.parametrize(("orders", "more"), [([ORDER], UNKNOWN), ([ORDER | UNKNOWN], {}), ([{"k0": 0}] * 1_000, {})])
def test_the_search_ends_at_the_first_unknown_field(visited, orders, more):
    with pytest.raises(Malformed, match="unknown field `k0`"):
        read_batch(orders, **more)
    assert len(visited) < 20


@pytest.mark.parametrize(("codec", "encode"), [(JSON, msgspec.json.encode), (MSGPACK, msgspec.msgpack.encode)])
@pytest.mark.parametrize("item", [{}, 0, [], {"type": "auth"}])
def test_a_websocket_frame_is_searched_up_to_its_first_invalid_item(visited, codec, encode, item):
    with pytest.raises(Malformed):
        codec.read_many(encode([item] * 3_000))
    with pytest.raises(Malformed):
        codec.read_one(encode({"type": "packed_orders", "id": 1, "rows": [item] * 3_000}))
    assert len(visited) < 20


def test_other_spellings_work_anywhere_in_a_full_batch():
    rng = random.Random(1)
    strict, lenient = [], []
    for _ in range(BATCH_MAX):
        order = ORDER | {"direction": rng.choice(["BUY", "SELL"]), "offset": "OPEN", "volume": rng.randint(1, 9)}
        change = rng.choice([{}, {"direction": order["direction"].lower()}, {"volume": float(order["volume"])}])
        strict.append(order)
        lenient.append(order | change)
    assert read_batch(lenient) == read_batch(strict)
    assert JSON.read_many(b'[{"type": "PING"}, {"type": "Ping"}]') == JSON.read_many(
        b'[{"type":"ping"},{"type":"ping"}]'
    )
