"""Validated `host:port` values for a node's advertised and bind addresses."""

from __future__ import annotations

import ipaddress
from typing import ClassVar, Self

from consensus.network.addresses import is_address, is_name


class Address(str):
    """The `host:port` of a TCP listener. An IPv6 host is written in brackets."""

    __slots__ = ("host", "port")
    host: str
    port: int
    names_all: ClassVar[bool] = False  # allow the wildcards 0.0.0.0 and [::]

    def __new__(cls, text: str) -> Self:
        """Parse `host:port`. Raises ValueError."""
        host, colon, digits = text.rpartition(":")
        if not colon or not host:
            raise ValueError("must be host:port, like 127.0.0.1:7101")
        if not (digits.isascii() and digits.isdecimal() and len(digits) <= 5 and 1 <= int(digits) <= 65_535):
            raise ValueError(f"{digits or 'nothing'!r} is not a valid port; use 1 to 65535")
        bare = host[1:-1] if host.startswith("[") and host.endswith("]") else host
        try:
            numeric = ipaddress.ip_address(bare)
        except ValueError:
            if bare != host or not is_name(bare):
                raise ValueError(f"{host!r} is not a host name or IP address") from None
        else:
            if (numeric.version == 6) != (bare != host):
                raise ValueError(f"{host!r}: IPv6 addresses need brackets, and other hosts must not have them")
            if numeric.is_multicast or (numeric.is_unspecified and not cls.names_all):
                raise ValueError(f"other machines cannot connect to {host}; use this node's own address")
        address = super().__new__(cls, text)
        address.host, address.port = bare, int(digits)
        return address

    @property
    def is_numeric(self) -> bool:
        """True if the host is an IP address rather than a name."""
        return is_address(self.host)

    @property
    def is_loopback(self) -> bool:
        """True if the host is a loopback IP address. A host name never counts, because it may resolve to anything."""
        return self.is_numeric and ipaddress.ip_address(self.host).is_loopback


class BindAddress(Address):
    """A bind address, which may be a wildcard such as `0.0.0.0`."""

    __slots__ = ()
    names_all = True
