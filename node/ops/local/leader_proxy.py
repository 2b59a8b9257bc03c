"""A local TCP proxy that gives the cluster one stable address by forwarding each connection to the leader.

TqSdk always reconnects to the same address. When the leader changes, the proxy closes its connections and the client
reconnects through it. A connection waits for an election, because TqSdk pauses for a long time after a failed attempt.
If no leader comes, the proxy uses any node that responds, so the cluster page still loads.

It listens on loopback, or for a classroom on every interface. Nodes see each client as a loopback address of its own.
"""

from __future__ import annotations

import logging
from math import inf
from typing import Final

import trio

from api.transport.http.leader_proxy import connect, tunnel
from node.host.config.loader import ClusterConfig, NodeConfig
from node.host.security import client_tls
from node.host.status.cluster_status import NodeView, Overview, PollResult, StatusPoller
from node.ops.local.classroom import loopback_alias

log = logging.getLogger(__name__)

LOOPBACK: Final = "127.0.0.1"
CONNECTIONS_MAX: Final = 1_000
POLL_S: Final = 0.5
WAIT_S: Final = 1.0  # the longest wait for a new leader that a node accepts; it reports one at once
ELECTION_S: Final = 5.0  # time that a connection waits for a responsive node
NEW_LEADER_S: Final = 2.0  # after a leader is lost, connections wait this long for the next


def port_of(config: ClusterConfig) -> int:
    """Return the proxy's preferred port: the highest port below all API ports that no node uses for Raft."""
    raft_ports = {node.raft.port for node in config.nodes}
    port = min(node.api.port for node in config.nodes) - 1
    while port in raft_ports:
        port -= 1
    return port


class LocalLeaderProxy:
    """A local TCP proxy that forwards connections to the Raft leader. `port` is set once `run` has started."""

    def __init__(self, config: ClusterConfig, host: str = LOOPBACK, *, port: int | None = None) -> None:
        self.port = 0
        self._preferred = port_of(config) if port is None else port
        self._host = host
        self._config = config
        self._trust = client_tls.trust(config)
        self._target: str | None = None  # URL of the leader or, without one, of any responsive node
        self._saw_leader_at = -inf
        self._results: dict[str, PollResult] = {}  # the last poll of each node
        self._found = trio.Event()
        self._connections: dict[trio.CancelScope, str] = {}  # open connections and their target URLs

    async def run(self, *, task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED) -> None:
        """Proxy connections until cancelled. Pass the port to `task_status.started`.

        If the preferred port is in use, listen on any free port.
        """
        try:
            listeners = await trio.open_tcp_listeners(self._preferred, host=self._host)
        except OSError:
            listeners = await trio.open_tcp_listeners(0, host=self._host)
        self.port = listeners[0].socket.getsockname()[1]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow)
            task_status.started(self.port)
            await trio.serve_listeners(self._serve, listeners)

    def forwards_to(self, url: str) -> bool:
        return url == self._target

    async def _follow(self) -> None:
        """Watch each node separately, so that a silent one does not delay the news of its successor."""
        async with StatusPoller(self._config) as poller, trio.open_nursery() as nursery:
            for node in self._config.nodes:
                nursery.start_soon(self._watch, poller, node)
            while True:  # between answers, keep `_saw_leader_at` current, and restore a target that `_forward` cleared
                await trio.sleep(POLL_S)
                self._choose_target()

    async def _watch(self, poller: StatusPoller, node: NodeConfig) -> None:
        while True:
            result = self._results[node.name] = await poller.ask(node)
            self._choose_target()
            if result.view is None:
                await trio.sleep(POLL_S)
            else:
                await self._wait_for_change(poller, node, result.view)

    async def _wait_for_change(self, poller: StatusPoller, node: NodeConfig, view: NodeView) -> None:
        """Return once a node's term or leader differs from `view`. Asking for those is cheaper than for its status."""
        known_term = view.term if view.leader is not None else max(view.term - 1, 0)
        while True:
            next_poll = trio.current_time() + POLL_S
            is_settled = view.leader is not None and self._target is not None
            known = await poller.wait_for_leader(node, known_term, WAIT_S if is_settled else POLL_S)
            if known is not None and known.leader is not None and known.term > known_term:
                return
            await trio.sleep_until(next_poll)
            if not is_settled or known is None or (known.term, known.leader) != (view.term, view.leader):
                return

    def _choose_target(self) -> None:
        """Choose the node to forward to. When a leader is found, close the connections to other nodes."""
        overview = Overview(tuple(self._results.values()))
        leader = overview.busy_leader if overview.leader is None else overview.leader.node
        if leader is not None:
            self._saw_leader_at = trio.current_time()
            self._target = overview.result_for(leader).node.api_url
            for scope, url in tuple(self._connections.items()):
                if url != self._target:
                    scope.cancel()
        elif trio.current_time() < self._saw_leader_at + NEW_LEADER_S:
            self._target = None
        elif len(self._results) == len(self._config.nodes):
            answering = (result for result in overview.results if result.view is not None)
            self._target = next((result.node.api_url for result in answering), None)
        if self._target is not None:
            self._found.set()
            self._found = trio.Event()

    async def _serve(self, client: trio.SocketStream) -> None:
        try:
            address = client.socket.getpeername()[0]
        except OSError:  # the client has reset the connection
            return
        deadline = trio.current_time() + ELECTION_S
        while trio.current_time() < deadline and len(self._connections) < CONNECTIONS_MAX:
            if self._target is None:
                with trio.move_on_at(deadline):
                    await self._found.wait()
            elif await self._forward(client, address, self._target):
                return

    async def _forward(self, client: trio.SocketStream, address: str, url: str) -> bool:
        """Forward a connection until it ends. Return False if the node was not reached, so that nothing was sent."""
        upstream = None
        with trio.CancelScope() as scope:
            self._connections[scope] = url
            try:
                source = loopback_alias(address) if f"//{LOOPBACK}:" in url else None
                upstream = await connect(url, self._trust, source)
            except (OSError, trio.BrokenResourceError, trio.TooSlowError) as error:
                log.debug("cannot connect to %s: %s", url, error)
                if self._target == url:
                    self._target = None
            else:
                try:
                    await tunnel(client, upstream, b"")
                finally:
                    await trio.aclose_forcefully(upstream)
            finally:
                del self._connections[scope]
        return upstream is not None
