"""Keeps a new exchange from taking passwords over the network without TLS, unless its operator chose that.

The shipped `cluster.toml` has `clients = "plain"` for its loopback addresses, so that line is not consent. A node of an
existing exchange always starts, because an upgrade or a repair must not stop trading.
"""

from __future__ import annotations

from typing import Final

from node.host.config.loader import Address, ClusterConfig, NodeConfig
from node.host.errors import ConfigError
from node.host.security import disk_identity

REMEDY: Final = (
    'set [tls] clients = "tls" (docs/tls.md), or name your TLS proxy in [api] trusted_proxies, which does not cover '
    "FIX. On a network that you trust, set [tls] allow_unencrypted = true"
)


def unencrypted(config: ClusterConfig, node: NodeConfig) -> dict[str, Address]:
    """Return the addresses, by protocol, at which other machines reach a node without TLS."""
    if config.tls.clients == "tls":
        return {}
    listeners = {"HTTP": node.api_bind, "FIX": node.fix_bind}
    return {
        protocol: address
        for protocol, address in listeners.items()
        if address is not None and not address.is_loopback and address.host != "localhost"
    }


def not_chosen(config: ClusterConfig, node: NodeConfig) -> dict[str, Address]:
    """Return those of a node's unencrypted addresses that no setting allows."""
    if config.tls.allow_unencrypted:
        return {}
    addresses = unencrypted(config, node)
    if config.api.trusted_proxies or config.classroom:
        addresses.pop("HTTP", None)
    return addresses


def check(config: ClusterConfig, name: str) -> None:
    """Raise ConfigError if a node would start a new exchange on an unencrypted address that no setting allows."""
    addresses = not_chosen(config, config.node(name))
    if addresses and _starts_new_exchange(config, name):
        listeners = " and ".join(f"plain {protocol} on {address}" for protocol, address in addresses.items())
        raise ConfigError(
            f"{config.path}: {name} would serve {listeners}, so passwords would cross the network unencrypted; {REMEDY}"
        )


def _starts_new_exchange(config: ClusterConfig, name: str) -> bool:
    has_log = (config.node_dir(name) / disk_identity.LOG).exists()  # also after a restore
    return not has_log and not disk_identity.load(config, name).joining
