"""The load that the benchmarks give qaexchange and its peers alike."""

import socket
from contextlib import ExitStack
from itertools import repeat
from types import SimpleNamespace

from benchmarks import contender


def test_a_run_that_is_shorter_than_a_request_still_measures_one(tmp_path, monkeypatch):
    monkeypatch.setattr(contender, "WARM_UP_S", 0)
    with ExitStack() as stack:
        pair = [stack.enter_context(end) for end in socket.socketpair()]
        wire = SimpleNamespace(
            connect=pair.__getitem__,
            messages=lambda number: repeat(b"order"),
            answers=lambda buffer, refused: 1,
        )
        lone = contender.one_at_a_time(wire, tmp_path, seconds=0)
    assert len(lone.requests_s) == 1
