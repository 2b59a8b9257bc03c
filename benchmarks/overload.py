"""Behaviour at four times the cluster's capacity for a minute, including a leader crash.

    python -m benchmarks.overload [--seconds S] [--workers N] [--json]

Fifty sockets send prebuilt frames to three local nodes without backing off, beside the traders and checkers of
`qaexchange chaos run S26`. Capacity is measured closed-loop for the same duration, half before and half after.

Responses are ordered, so the slowest rejections come at the start of the overload, after the failover and when a
socket's time slice ends. A run with a violation exits with an error and no results.
"""

from __future__ import annotations

import argparse
import time
from decimal import Decimal

from websockets.protocol import OPEN
from websockets.server import ServerProtocol

from api.ws.codec import JSON
from api.ws.load_shedding import refuse
from benchmarks.chaos_run import figures_of
from benchmarks.report import Figure, show
from chaos.load import flood
from chaos.scenarios.overload import OVERLOAD_S, lowest_bid, overload_for
from consensus.errors import Overloaded
from qaexchange.frame_reader import FrameReader

FRAMES = 80  # frames per socket read
ROUNDS = 200


def cost_of_refusing_us() -> float:
    """Return the CPU microseconds per rejection, excluding the kernel. This limits the rejection rate."""
    order = lowest_bid("ACC_00000001", "SHFE.cu2701", Decimal(70_000))
    sent = flood.masked(order) * FRAMES
    protocol = ServerProtocol()
    protocol.state = OPEN
    inlet = FrameReader(protocol, JSON.opcode, len(sent), masked=True)
    refusal = Overloaded(500, 64, 1_000, "commands wait for 90 ms here, and more come than can be done")
    began = time.thread_time()
    for _ in range(ROUNDS):
        assert refuse(JSON, inlet.whole(sent), refusal)[0] == FRAMES
    return (time.thread_time() - began) / ROUNDS / FRAMES * 1e6


def measure(seconds: float, workers: int) -> list[Figure]:
    """Run the overload scenario. Raises SystemExit if the run fails or is invalid."""
    figures = figures_of(overload_for(seconds, workers), "overload: ")
    refusing_us = cost_of_refusing_us()
    note = f"{1e6 / refusing_us:,.0f}/s would take a whole core"
    return [*figures, Figure("CPU per rejection, without the kernel", refusing_us, "µs", note=note)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=OVERLOAD_S, help="duration of the overload")
    parser.add_argument("--workers", type=int, default=0, help="API workers per node (`[api] workers`)")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    title = "A cluster of three nodes under overload"
    if options.workers:
        title += f", with {options.workers} API worker{'s' if options.workers > 1 else ''} each"
    show(title, measure(options.seconds, options.workers), options.json)


if __name__ == "__main__":
    main()
