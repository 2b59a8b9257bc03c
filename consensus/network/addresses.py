"""Member addresses: validation, DNS lookups and listening sockets.

Host names are resolved when a peer is dialled, because a machine can keep its name and change its address. A slow or
dead name server closes no link and blocks nothing: the last result stays in use until a new one arrives, and at most
`LOOKUPS_MAX` threads wait for lookups.
"""

from __future__ import annotations

import ipaddress
import re
import socket
from typing import Final

from consensus.errors import Fatal
from consensus.network.system import reuse_address

LOOKUP_S: Final = 0.5  # timeout of one DNS lookup
FRESH_S: Final = 5.0  # how long a DNS result is cached
LOOKUPS_MAX: Final = 2
LOCALHOST: Final = "localhost"
_NAME: Final = re.compile(r"(?=.{1,253}$)(?!-)[A-Za-z0-9-]{1,63}(?<!-)(\.(?!-)[A-Za-z0-9-]{1,63}(?<!-))*")


def is_address(host: str) -> bool:
    """Return True if `host` is an IP address."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_name(host: str) -> bool:
    """Return True if `host` is a valid host name. A name of digits only is taken for a mistyped IP address.

    >>> is_name("node-a.example.com"), is_name("10.0.0.256"), is_name("-a")
    (True, False, False)
    """
    return _NAME.fullmatch(host) is not None and not host.replace(".", "").isdecimal()


def is_loopback(host: str) -> bool:
    """Return True if `host` is a loopback address or `localhost`, without a DNS lookup."""
    return host == LOCALHOST or (is_address(host) and ipaddress.ip_address(host).is_loopback)


class DnsCache:
    """DNS cache for the host names of the peers that this node connects to.

    Its methods import trio themselves, because every CLI command loads this module to validate the configuration.
    """

    def __init__(self) -> None:
        import trio

        self._found: dict[str, tuple[float, list[str]]] = {}  # host -> (lookup time, addresses)
        self._limiter = trio.CapacityLimiter(LOOKUPS_MAX)

    async def address(self, host: str, number: int) -> str:
        """Return an IP address of `host`. If it has several, each connection attempt `number` gets the next one. Raises
        OSError.
        """
        import trio

        if host == LOCALHOST:
            return "127.0.0.1"
        if is_address(host):
            return host
        asked, found = self._found.get(host, (-FRESH_S, []))
        if trio.current_time() - asked > FRESH_S:
            found = await self._ask(host) or found
            if not found:
                raise OSError(f"{host}: DNS lookup failed or timed out")
            self._found[host] = (trio.current_time(), found)
        return found[number % len(found)]

    async def _ask(self, host: str) -> list[str]:
        """Resolve `host`; return an empty list on failure or timeout."""
        import trio

        with trio.move_on_after(LOOKUP_S):
            try:
                return await trio.to_thread.run_sync(_addresses_of, host, abandon_on_cancel=True, limiter=self._limiter)
            except OSError:
                pass
        return []


def _addresses_of(host: str) -> list[str]:
    """Resolve `host`. Blocks; raises OSError."""
    answer = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(address[0]) for *_, address in answer))


def check_secured(host: str, *, secured: bool) -> None:
    """Raise Fatal if TLS is off for peer connections and any cluster member has an address other than loopback."""
    if not (secured or is_loopback(host)):
        raise Fatal(
            f"{host} is not a loopback address, and these links are plain TCP: anyone who can reach the port could "
            'join the cluster. Use 127.0.0.1, or [tls] links = "mutual" with the certificates from `qaexchange init`'
        )


def new_socket(host: str) -> socket.socket:
    """Create a non-blocking TCP socket for the address family of `host`."""
    sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_STREAM)
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def listen(host: str, port: int, *, secured: bool) -> socket.socket:
    """Open the socket that other members connect to. Blocks during the DNS lookup; raises Fatal."""
    check_secured(host, secured=secured)
    try:
        found = _addresses_of(host)
    except OSError as error:
        raise OSError(error.errno, f"cannot listen on {host}:{port} for the other members: {error.strerror}") from error
    address = next((one for one in found if ":" not in one), found[0])
    sock = new_socket(address)
    reuse_address(sock)
    try:
        sock.bind((address, port))
        sock.listen(16)
    except OSError as error:
        sock.close()
        raise OSError(error.errno, f"cannot listen on {host}:{port} for the other members: {error.strerror}") from error
    return sock
