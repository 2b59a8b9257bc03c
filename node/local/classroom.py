"""Network addresses for `qaexchange up --classroom`, which lets other computers on the local network connect."""

from __future__ import annotations

import fcntl
import socket
import struct
from ipaddress import IPv4Address
from typing import Final

EVERY_INTERFACE: Final = "0.0.0.0"  # noqa: S104 (only with --classroom)
_GET_ADDRESS: Final = 0x8915  # SIOCGIFADDR in <linux/sockios.h>
_VIRTUAL: Final = ("docker", "br-", "virbr", "cni", "podman", "lxc")  # bridges that other computers cannot reach


def network_addresses() -> list[str]:
    """Return the IPv4 addresses at which other computers may reach this one. Finding them sends no network traffic."""
    found = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as handle:
        for _, name in socket.if_nameindex():
            try:
                address = IPv4Address(fcntl.ioctl(handle, _GET_ADDRESS, struct.pack("256s", name.encode()))[20:24])
            except OSError:  # the interface has no address
                continue
            if not address.is_loopback and not name.startswith(_VIRTUAL):
                found.append(str(address))
    return found


def loopback_alias(client: str) -> str:
    """Return the loopback source address that the local proxy uses when it connects to a node on behalf of a client.

    Rate limits and login delays count by address, so each computer needs its own. No other computer gets 127.0.0.1.

    >>> loopback_alias("192.168.1.23"), loopback_alias("10.0.0.1"), loopback_alias("127.0.0.1")
    ('127.168.1.23', '127.10.0.1', '127.0.0.1')
    """
    first, second, third, fourth = IPv4Address(client).packed
    return client if first == 127 else f"127.{second or first}.{third}.{fourth}"
