"""Client IP addresses: finding them behind proxies, and grouping them for rate limits.

A client can forge any header. `X-Forwarded-For` is therefore read from the right, and only up to the first address that
is not a configured trusted proxy.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final

UNKNOWN: Final = "unknown"  # the client disconnected before its address could be read
IPV6_CLIENT_BITS: Final = 64  # an IPv6 client controls a whole network of this prefix length
_WITH_PORT: Final = re.compile(r"\[([^\]]+)\](?::\d{1,5})?|([0-9.]+):\d{1,5}")


@lru_cache(maxsize=10_000)
def _read(text: str) -> IPv4Address | IPv6Address | None:
    try:
        address = ip_address(text.strip().partition("%")[0])
    except ValueError:
        return None
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return mapped or address


@lru_cache(maxsize=10_000)
def _network(text: str) -> IPv4Network | IPv6Network | None:
    try:
        return ip_network(text, strict=False)
    except ValueError:
        return None


def address_key(address: str) -> str:
    """Return the key under which a client's attempts are counted: its IPv4 address or its IPv6 /64 network.

    >>> address_key("203.0.113.7"), address_key("::ffff:203.0.113.7"), address_key("2001:db8::aa:1"), address_key("")
    ('203.0.113.7', '203.0.113.7', '2001:db8::/64', 'unknown')
    """
    found = _read(address)
    if found is None:
        return UNKNOWN
    return str(found) if isinstance(found, IPv4Address) else str(ip_network((found, IPV6_CLIENT_BITS), strict=False))


def is_network(text: str) -> bool:
    """Return True if the text is an IP address or network.

    >>> is_network("10.0.0.0/8"), is_network("::1"), is_network("desk")
    (True, True, False)
    """
    return _network(text) is not None


def is_within(address: str, network: str) -> bool:
    """Return True if the address is in the network.

    >>> is_within("10.1.2.3", "10.0.0.0/8"), is_within("::ffff:10.1.2.3", "10.1.2.3"), is_within("", "0.0.0.0/0")
    (True, True, False)
    """
    found, within = _read(address), _network(network)
    return found is not None and within is not None and found in within


def _without_port(written: str) -> str:
    """Strip the client's port, which some gateways include in `X-Forwarded-For`.

    >>> [_without_port(one) for one in (" 203.0.113.8:51234", "[2001:db8::1]:443", "[2001:db8::1]", "2001:db8::1:443")]
    ['203.0.113.8', '2001:db8::1', '2001:db8::1', '2001:db8::1:443']
    """
    found = _WITH_PORT.fullmatch(written.strip())
    return (found[1] or found[2]) if found else written


def client_behind(peer: str, forwarded_for: str | None, proxies: Iterable[str]) -> str:
    """Return the client's address, given the connected `peer` and its `X-Forwarded-For` header.

    >>> client_behind("10.0.0.2", "1.1.1.1, 203.0.113.7", ["10.0.0.0/8"])
    '203.0.113.7'
    >>> client_behind("203.0.113.7", "1.1.1.1", ["10.0.0.0/8"])
    '203.0.113.7'
    """
    if not forwarded_for:
        return peer
    proxies = tuple(proxies)
    client = peer
    for written in reversed(forwarded_for.split(",")):
        if not any(is_within(client, proxy) for proxy in proxies):
            break
        before = _read(_without_port(written))
        if before is None:  # the proxy wrote something that is not an address
            break
        client = str(before)
    return client
