"""What a node's process sets up before it builds the node."""

import random

from consensus import ticks
from node import process


def test_each_process_polls_at_its_own_moment(monkeypatch):
    monkeypatch.setattr(ticks, "random", random.Random(1))
    moments = set()

    class Node:
        async def run(self, _stop):
            moments.add(round(ticks.next_tick(1.0) % 1, 3))
            return False

    for _ in range(3):
        assert process.run(Node) == 0
    assert len(moments) == 3
