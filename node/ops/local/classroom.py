"""Network addresses for `qaexchange up --classroom`, which lets other computers on the local network connect."""

from __future__ import annotations

import socket
import sys
from ipaddress import IPv4Address
from typing import Final

EVERY_INTERFACE: Final = "0.0.0.0"  # noqa: S104 (only with --classroom)
# Bridges and tunnels that other computers cannot reach: those of Linux, of macOS and of Windows.
_VIRTUAL: Final = (
    "docker", "br-", "virbr", "cni", "podman", "lxc",
    "bridge1", "utun",
    "vEthernet (WSL", "vEthernet (Default Switch", "VirtualBox", "VMware",
)  # fmt: skip


def network_addresses() -> list[str]:
    """Return the IPv4 addresses at which other computers may reach this one. Finding them sends no network traffic."""
    import psutil  # only --classroom needs it

    addresses = [
        IPv4Address(entry.address)
        for name, entries in psutil.net_if_addrs().items()
        for entry in entries
        if entry.family == socket.AF_INET and not name.startswith(_VIRTUAL)
    ]
    # Windows gives an unplugged adapter a link-local address.
    return [str(address) for address in addresses if not address.is_loopback and not address.is_link_local]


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
