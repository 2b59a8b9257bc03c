"""A virtual network with one namespace per node, joined by a bridge.

The bridge has its own namespace, so it is invisible to the host and every run can use the same addresses. The
namespaces are unnamed and held only by descriptors and processes, so the kernel removes them however the run ends.

Sockets and processes inherit the namespace of the thread that creates them. `Network.inside` moves the current thread
temporarily; `beside` does the same for every socket that trio creates in a context.
"""

from __future__ import annotations

import ctypes
import json
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Final

import trio

from chaos.lab.privileges import NEEDS_ROOT, is_privileged

SUBNET: Final = "10.77.0"  # a /24 that exists only inside the namespaces
OUTSIDE: Final = "outside"  # the clients' namespace, which faults never affect
PROBE_S: Final = 0.5  # probe timeout: ten times what an idle machine needs on a bridge
PROBE_PACKETS: Final = 300
_OUTSIDE_HOST: Final = 254
_CLONE_NEWNET: Final = 0x40000000
_SELF: Final = "/proc/thread-self/ns/net"
_libc = ctypes.CDLL(None, use_errno=True)


class NetworkError(Exception):
    """A network change failed. The message is the error from the kernel or tool."""


def why_not() -> str:
    """Return the reason why network namespaces are unavailable here, or an empty string."""
    if not is_privileged():
        return NEEDS_ROOT
    for tool, package in (("ip", "iproute2"), ("nft", "nftables")):
        if shutil.which(tool) is None:
            return f"`{tool}` is missing: apt-get install {package}"
    try:
        with Network(["probe"]) as network:
            network.drop([("probe", OUTSIDE)]).lift()
    except (OSError, NetworkError) as error:
        return f"this process cannot create network namespaces: {error}"
    return ""


class Network:
    """A virtual network in which each node, and the clients, have a network namespace connected to one bridge. Use it
    as a context manager.
    """

    def __init__(self, names: Sequence[str]) -> None:
        """Create the network namespaces and connect them. Raises OSError or NetworkError."""
        self._held = ExitStack()
        self._namespaces: dict[str, int] = {}
        self._hosts = {name: f"{SUBNET}.{number}" for number, name in enumerate(names, 1)}
        self._hosts[OUTSIDE] = f"{SUBNET}.{_OUTSIDE_HOST}"
        self._tables = 0
        with ExitStack() as undo:
            undo.callback(self._held.close)
            self._hub = self._make()
            self._ip(self._hub, "link add bridge type bridge", "link set bridge up")
            for number, (name, host) in enumerate(self._hosts.items()):
                self._namespaces[name] = there = self._make()
                peer = f"/proc/{os.getpid()}/fd/{there}"
                self._ip(
                    self._hub,
                    f"link add port{number} type veth peer name eth0 netns {peer}",
                    f"link set port{number} master bridge up",
                )
                self._ip(there, f"addr add {host}/24 dev eth0", "link set eth0 up", "link set lo up")
            undo.pop_all()

    def __enter__(self) -> Network:
        return self

    def __exit__(self, *_: object) -> None:
        self._held.close()

    def host(self, name: str) -> str:
        """Return the IP address of a host."""
        return self._hosts[name]

    @contextmanager
    def inside(self, name: str) -> Iterator[None]:
        """Move this thread into a host's namespace. Do not `await` inside the block."""
        with _entered(self._namespaces[name]):
            yield

    @contextmanager
    def beside(self, name: str) -> Iterator[None]:
        """Make the trio sockets opened inside this block, including by tasks started from it, belong to a host's
        network namespace.
        """
        token = _place.set(self._namespaces[name])
        try:
            trio.socket.set_custom_socket_factory(_Placed())
            yield
        finally:
            _place.reset(token)

    def drop(self, pairs: Sequence[tuple[str, str]], share: float = 1.0) -> Rule:
        """Add a firewall rule that randomly drops the fraction `share` of the packets between each (source, target)
        pair of hosts.
        """
        self._tables += 1
        table = f"chaos{self._tables}"
        chance = "" if share >= 1 else f"numgen random mod 1000 < {round(share * 1000)} "
        hook = f"type filter hook forward priority {-self._tables};"  # the newest rule counts packets first
        lines = [f"table bridge {table} {{", "chain lost {", hook]
        for source, target in pairs:
            match = f"ip saddr {self.host(source)} ip daddr {self.host(target)}"
            lines += [f"{match} counter", f"{match} {chance}counter drop"]
        self.nft("-f", "-", script="\n".join([*lines, "}", "}", ""]))
        return Rule(self, table, tuple(pairs))

    def nft(self, *arguments: str, script: str = "") -> str:
        """Run `nft` in the bridge's namespace. Raises NetworkError."""
        return _run(self._hub, ["nft", *arguments], script)

    def connects(self, source: str, target: str, port: int) -> bool:
        """Return True if `source` reaches a port of `target`, open or closed. Blocks for at most `PROBE_S`."""
        with self.inside(source), closing(socket.socket()) as probe:
            probe.settimeout(PROBE_S)
            try:
                probe.connect((self.host(target), port))
            except TimeoutError:
                return False
            except ConnectionRefusedError:
                return True
            return True

    def chatter(self, source: str, target: str) -> None:
        """Send a few UDP packets between the hosts, so that the firewall's counters show whether a packet-loss rule
        works.
        """
        with self.inside(source), closing(socket.socket(type=socket.SOCK_DGRAM)) as probe:
            for _ in range(PROBE_PACKETS):
                # discard port (RFC 863); an unconnected socket gets no errors
                probe.sendto(b"", (self.host(target), 9))

    def _make(self) -> int:
        """Create a network namespace and return its file descriptor."""
        with _entered(None):
            if _libc.unshare(_CLONE_NEWNET):
                raise _os_error()
            descriptor = os.open(_SELF, os.O_RDONLY | os.O_CLOEXEC)
            self._held.callback(os.close, descriptor)
            return descriptor

    def _ip(self, namespace: int, *commands: str) -> None:
        _run(namespace, ["ip", "-batch", "-"], "\n".join([*commands, ""]))


@dataclass(slots=True)
class Rule:
    """An active packet-drop rule."""

    network: Network
    table: str
    pairs: tuple[tuple[str, str], ...]
    lifted: bool = field(default=False, init=False)

    def counts(self) -> dict[tuple[str, str], tuple[int, int]]:
        """Return how many packets this firewall rule has seen and dropped, for each pair of hosts."""
        ruleset = json.loads(self.network.nft("-j", "list", "table", "bridge", self.table))["nftables"]
        counters = [
            part["counter"]["packets"]
            for item in ruleset
            if "rule" in item
            for part in item["rule"]["expr"]
            if "counter" in part
        ]
        return dict(zip(self.pairs, zip(counters[::2], counters[1::2], strict=True), strict=True))

    def lift(self) -> None:
        if not self.lifted:
            self.network.nft("delete", "table", "bridge", self.table)
            self.lifted = True


# The namespace for new sockets in the current context; None for the process's own.
_place: ContextVar[int | None] = ContextVar("place", default=None)


class _Placed(trio.abc.SocketFactory):
    """A trio socket factory that creates each socket in the network namespace chosen for the calling task."""

    def socket(
        self, family: int = socket.AF_INET, type: int = socket.SOCK_STREAM, proto: int = 0
    ) -> trio.socket.SocketType:
        namespace = _place.get()
        if namespace is None:
            return trio.socket.from_stdlib_socket(socket.socket(family, type, proto))
        with _entered(namespace):
            return trio.socket.from_stdlib_socket(socket.socket(family, type, proto))


@contextmanager
def _entered(namespace: int | None) -> Iterator[None]:
    """Enter `namespace`, if given, and restore the thread's original namespace on exit."""
    home = os.open(_SELF, os.O_RDONLY | os.O_CLOEXEC)
    try:
        if namespace is not None and _libc.setns(namespace, _CLONE_NEWNET):
            raise _os_error()
        try:
            yield
        finally:
            if _libc.setns(home, _CLONE_NEWNET):
                raise _os_error()
    finally:
        os.close(home)


def _run(namespace: int, command: list[str], script: str) -> str:
    with _entered(namespace):
        done = subprocess.run(command, input=script, capture_output=True, text=True, check=False)  # noqa: S603 (fixed)
    if done.returncode:
        raise NetworkError(f"{command[0]}: {done.stderr.strip()}; in: {script}")
    return done.stdout


def _os_error() -> OSError:
    number = ctypes.get_errno()
    return OSError(number, os.strerror(number))
