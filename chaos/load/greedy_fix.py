"""The FIX sessions of the user who consumes every resource up to its limit (`chaos.load.greedy`).

One session sends orders that the exchange must reject. The others subscribe to one order book as often as allowed.
"""

from __future__ import annotations

import itertools
import os
from collections import Counter
from typing import Final

import trio

from api.fix.market_data import DEPTH_MAX, REPEATS_MAX
from chaos.load.greedy import ORDERS_A_FRAME, PAUSE_S, ResourceUsage
from chaos.workload.fix_initiator import Field, encode, now, take_messages

SESSIONS, REFRESHES, REJECTIONS = "FIX sessions", "FIX book refreshes", "FIX rejections"
_COUNTED: Final = {"A": SESSIONS, "W": REFRESHES, "8": REJECTIONS}  # by MsgType
REJECTED_SESSION: Final = "greedy0"


async def _session(address: tuple[str, int], token: str, name: str, instrument_id: str, got: Counter[str]) -> None:
    """Use one FIX session until the exchange closes it. Raises OSError or trio.BrokenResourceError in a group."""
    numbers = itertools.count(1)

    def message(kind: str, *body: Field) -> bytes:
        return encode(((35, kind), (49, name), (56, "QAEXCHANGE"), (34, next(numbers)), (52, now()), *body))

    async def subscribe() -> None:
        book = (263, 1), (264, DEPTH_MAX), (265, 0), (267, 2), (269, 0), (269, 1), (146, 1), (55, instrument_id)
        await stream.send_all(b"".join(message("V", (262, one), *book) for one in range(REPEATS_MAX)))

    async def send_invalid_orders() -> None:
        while True:
            stop_order = (11, "stop"), (55, instrument_id), (54, 1), (60, now()), (38, 1), (40, 3), (99, 1)
            await stream.send_all(b"".join(message("D", *stop_order) for _ in range(ORDERS_A_FRAME)))
            await trio.sleep(PAUSE_S)

    async with await trio.open_tcp_stream(*address) as stream, trio.open_nursery() as nursery:
        await stream.send_all(message("A", (98, 0), (108, 300), (141, "Y"), (554, token)))
        nursery.start_soon(send_invalid_orders if name == REJECTED_SESSION else subscribe)
        buffer = bytearray()
        async for data in stream:
            buffer += data
            got.update(_COUNTED[one[35]] for one in take_messages(buffer) if one[35] in _COUNTED)
        nursery.cancel_scope.cancel()


def use_fix(
    address: tuple[str, int], token: str, instrument_id: str, sessions: int, seconds: float
) -> list[ResourceUsage]:
    """Hold `sessions` FIX sessions for `seconds`, and replace those that close. Blocks. Return what they received."""
    os.nice(19)  # as in `greedy.listen`
    got: Counter[str] = Counter()

    async def keep(name: str) -> None:
        while True:
            try:
                await _session(address, token, name, instrument_id, got)
            except* OSError, trio.BrokenResourceError:
                pass
            await trio.sleep(PAUSE_S)

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.cancel_scope.relative_deadline = seconds
            for number in range(sessions):
                nursery.start_soon(keep, f"greedy{number}")

    trio.run(run)
    return [(what, got[what], [], []) for what in _COUNTED.values()]
