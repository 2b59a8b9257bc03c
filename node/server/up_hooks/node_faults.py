"""The faults that a node injects into itself: it cuts its links, or drops a reply. Only the nodes of `up` take them."""

from __future__ import annotations

import logging
import re
import socket
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import trio

from api.access.limits import listener
from consensus.network.system import borrowed
from node.exchange.codec import decode_command
from node.exchange.commands import PlaceOrder
from node.host.errors import LocalClusterError
from node.server.up_hooks.fault_socket import Request

if TYPE_CHECKING:
    from consensus.replica import Replica
    from node.exchange.machine import Machine
    from node.host.config.loader import NodeConfig

log = logging.getLogger(__name__)

SWITCH: Final = "QAEXCHANGE_TAKES_FAULTS"  # `up` sets this variable for its nodes
_DEMO_TRADER: Final = re.compile(r"demo\d+")


class NodeFaults:
    """Isolates this node, or drops its next reply to an order. Call `applied` for each entry while `is_armed`."""

    def __init__(self, node: NodeConfig, machine: Machine, *, has_workers: bool) -> None:
        self.is_armed = False
        self._node = node
        self._machine = machine
        self._has_workers = has_workers
        self._armed_until = 0.0

    async def inject(self, replica: Replica, request: Request, *, task_status: trio.TaskStatus[str]) -> None:
        name, seconds = self._node.name, request.seconds
        if request.fault == "isolate":
            log.warning("injected fault: isolated from the other nodes for %g s", seconds)
            task_status.started(f"{name} is cut off from the other nodes for {seconds:g} s")
            await replica.isolate(seconds)
        elif self._has_workers:
            raise LocalClusterError('drop-reply cannot reach the sockets of API workers; set [api] workers = "auto"')
        else:
            self.is_armed, self._armed_until = True, trio.current_time() + seconds
            task_status.started(f"{name} will drop its reply to the next order, if that comes within {seconds:g} s")

    def applied(self, commands: Sequence[bytes]) -> None:
        """If the entry has an order that is not a demo trader's, disconnect all clients before any reply is sent."""
        if trio.current_time() > self._armed_until:
            self.is_armed = False
        elif any(self._is_wanted(command) for command in commands):
            self.is_armed = False
            log.warning("injected fault: dropped the reply to an order by disconnecting all clients")
            _disconnect([address.port for address in (self._node.api_bind, self._node.fix_bind) if address])

    def _is_wanted(self, raw: bytes) -> bool:
        command = decode_command(raw)
        account = self._machine.accounts.get(command.account_id) if isinstance(command, PlaceOrder) else None
        return account is not None and not _DEMO_TRADER.fullmatch(account.user.username)


def _disconnect(ports: Collection[int]) -> None:
    """Shut down the connections that this process has accepted on `ports`. Their owners notice, and close them."""
    for descriptor in listener.DESCRIPTORS:
        with suppress(OSError), borrowed(descriptor) as sock:  # closed, or used for something else by now
            if isinstance(sock.getpeername(), tuple) and sock.getsockname()[1] in ports:
                sock.shutdown(socket.SHUT_RDWR)
