"""Reservation of free TCP ports on 127.0.0.1 for nodes that are about to start.

Another process could take a free port before its node listens, or while the node is down. Each port is therefore held
by a bound socket that never listens. Searches for a free port skip it, but a node can still listen on it because it
sets SO_REUSEADDR. Only Linux allows that. Elsewhere the port is released, and only this process knows that it is taken.
"""

from __future__ import annotations

import atexit
import socket
import sys
from collections import deque
from typing import Final

from node.host.errors import LocalClusterError
from node.host.runtime import entropy

# Below Linux's ephemeral range (32768 and up), so an outgoing connection cannot take the port of a stopped node.
_PORTS: Final = range(12_000, 32_000)
_HELD_MAX: Final = 256  # the oldest reservations are released; their nodes have long since started or exited
_held: Final[deque[socket.socket]] = deque()
_given: Final[deque[int]] = deque(maxlen=_HELD_MAX)


def free_ports(count: int) -> list[int]:
    """Reserve and return `count` distinct free ports outside the ephemeral range."""
    ports: list[int] = []
    for _ in range(100 * count):
        if len(ports) == count:
            return ports
        port = _PORTS[entropy.random_below(len(_PORTS))]
        if port in _given:
            continue
        holder = socket.socket()
        try:
            holder.bind(("127.0.0.1", port))
        except OSError:
            holder.close()
            continue
        ports.append(port)
        _given.append(port)
        if sys.platform != "linux":
            holder.close()
            continue
        # set after bind, or the bind could share a reserved port
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        _held.append(holder)
        if len(_held) > _HELD_MAX:
            _held.popleft().close()
    raise LocalClusterError(f"cannot find {count} free ports between {_PORTS.start} and {_PORTS.stop}")


@atexit.register
def _release_ports() -> None:
    """Close the reservations, or Python may print a ResourceWarning for each."""
    for holder in _held:
        holder.close()
