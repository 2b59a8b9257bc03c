"""The flood generator parses responses however they are split across reads."""

from __future__ import annotations

import random
import time

import pytest

from api.ws import messages as ms
from api.ws.codec import JSON
from api.ws.load_shedding import refuse
from chaos.load.flood import Flood
from consensus.errors import Overloaded

pytestmark = pytest.mark.integration


REFUSAL = Overloaded(500, 64, 1_000, "commands wait for 90 ms here, and more come than can be done")


@pytest.mark.parametrize("seed", range(10))
def test_responses_are_matched_to_orders_in_sequence(seed: int) -> None:
    rng = random.Random(seed)
    flood = Flood(["http://127.0.0.1:1"], "token", b"{}", sockets=1)
    (line,) = flood._lines
    line.entered = True
    expected: list[bool] = []
    sent = b""
    for _ in range(30):
        count = rng.choice((1, 2, 20))
        if rng.random() < 0.7:
            sent += refuse(JSON, [b'{"type":"submit_order","id":%d}' % number for number in range(count)], REFUSAL)[1]
            expected += [False] * count
        elif rng.random() < 0.5:
            sent += JSON.frame(JSON.encode(ms.OrderResponse(id=1, success=True))) * count
            expected += [True] * count
        else:
            sent += (
                JSON.frame(JSON.encode(ms.Pong(id=None))) + b"\x89\x00"
            )  # a push and a ping, which are not order responses
    line.sent.extend(float(number) for number in range(len(expected)))
    while sent:
        cut = rng.choice((1, 400, 5_000, len(sent)))
        line.received += sent[:cut]
        sent = sent[cut:]
        flood._read(line)
    seen = flood._seen
    now = time.perf_counter()  # each order's send time equals its number
    for took, success in ((seen.acknowledged, True), (seen.refused, False)):
        assert [round(now - each) for each in took] == [at for at, one in enumerate(expected) if one is success]
    assert not (line.sent or seen.failed) and len(line.received) <= 2  # a trailing ping stays buffered
