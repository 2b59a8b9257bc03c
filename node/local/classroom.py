"""Network addresses for `qaexchange up --classroom`, which lets other computers on the local network connect."""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address
from typing import Final

EVERY_INTERFACE: Final = "0.0.0.0"  # noqa: S104 (only with --classroom)
_GET_ADDRESS: Final = 0x8915  # SIOCGIFADDR in <linux/sockios.h>
# Bridges and tunnels that other computers cannot reach: those of Linux, of macOS and of Windows.
_VIRTUAL: Final = (
    "docker", "br-", "virbr", "cni", "podman", "lxc",
    "bridge1", "utun",
    "vEthernet (WSL", "vEthernet (Default Switch", "VirtualBox", "VMware",
)  # fmt: skip


def network_addresses() -> list[str]:
    """Return the IPv4 addresses at which other computers may reach this one. Finding them sends no network traffic."""
    return [
        str(address) for name, address in _interfaces() if not address.is_loopback and not name.startswith(_VIRTUAL)
    ]


if sys.platform == "linux":

    def _interfaces() -> Iterator[tuple[str, IPv4Address]]:
        import fcntl

        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as handle:
            for _, name in socket.if_nameindex():
                try:
                    answer = fcntl.ioctl(handle, _GET_ADDRESS, struct.pack("256s", name.encode()))
                except OSError:  # the interface has no address
                    continue
                yield name, IPv4Address(answer[20:24])

else:

    def _interfaces() -> Iterator[tuple[str, IPv4Address]]:
        import psutil

        for name, entries in psutil.net_if_addrs().items():
            addresses = [IPv4Address(entry.address) for entry in entries if entry.family == socket.AF_INET]
            # Windows gives an unplugged adapter a link-local address.
            yield from ((name, address) for address in addresses if not address.is_link_local)


def loopback_alias(client: str) -> str:
    """Return the loopback source address that the local proxy uses when it connects to a node on behalf of a client.

    Rate limits and login delays count by address, so each computer needs its own. No other computer gets 127.0.0.1,
    except on macOS, which has only that loopback address.

    >>> loopback_alias("192.168.1.23"), loopback_alias("10.0.0.1"), loopback_alias("127.0.0.1")
    ('127.168.1.23', '127.10.0.1', '127.0.0.1')
    """
    if sys.platform == "darwin":
        return "127.0.0.1"
    first, second, third, fourth = IPv4Address(client).packed
    return client if first == 127 else f"127.{second or first}.{third}.{fourth}"
