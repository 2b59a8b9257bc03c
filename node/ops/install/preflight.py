"""Read-only startup checks and configuration warnings, used by `check` and `doctor`.

The checks call the same loaders as `serve`, so the results always agree.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Iterator, Sequence
from datetime import date
from typing import Final

from consensus.network.system import reuse_address
from node.host.config.loader import ENVIRONMENT, Address, ClusterConfig, NodeConfig
from node.host.errors import ConfigError, IdentityError, SecretsError
from node.host.runtime.clock import SystemClock
from node.host.security import api_tls, certificates, disk_identity, exposure, sealing, secrets
from node.server.observability import tracing

_LOADED: Final[tuple[Callable[[ClusterConfig, str], object], ...]] = (  # in the order of a node's startup
    lambda config, _: secrets.load_administrator(config),
    lambda config, name: certificates.load(config, name),
    lambda config, name: api_tls.load(config, name),
    lambda config, name: disk_identity.load(config, name),
    lambda config, name: exposure.check(config, name),
    lambda config, _: secrets.load_signing_keys(config),
    lambda config, _: sealing.load(config),
)


def startup_problems(config: ClusterConfig, name: str) -> Iterator[str]:
    """Yield the errors that `serve --node` would fail with, in startup order."""
    reported = set()
    for load in _LOADED:
        try:
            load(config, name)
        except (SecretsError, IdentityError, ConfigError) as error:
            if str(error) not in reported:  # two checks read the node's identity
                reported.add(str(error))
                yield str(error)


def bind_addresses(node: NodeConfig) -> Iterator[tuple[str, Address]]:
    """Yield a node's bind addresses, each with the configuration key that sets it."""
    yield "raft_listen" if node.raft_listen else "raft", node.raft_bind
    yield "api_listen" if node.api_listen else "api", node.api_bind
    if node.fix_bind is not None:
        yield "fix_listen" if node.fix_listen else "fix", node.fix_bind


def bind_problem(node: NodeConfig) -> str:
    """Return the error for the first of a node's addresses that cannot be bound, or an empty string."""
    problems = (address_problem(key, address) for key, address in bind_addresses(node))
    return next(filter(None, problems), "")


def address_problem(key: str, address: Address) -> str:
    """Return the error if the address of the setting `key` cannot be bound, or an empty string."""
    try:
        resolved = socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)
        with socket.socket(resolved[0][0]) as probe:
            reuse_address(probe)  # as the node does
            probe.bind(resolved[0][4])
    except PermissionError as error:
        return f"{key} = {str(address)!r}: {error.strerror}; choose another port in cluster.toml"
    except OSError as error:
        reason = "is not an address of this machine" if error.errno == errno.EADDRNOTAVAIL else error.strerror or error
        return f"{key} = {str(address)!r}: {reason}"
    return ""


def config_warnings(config: ClusterConfig, voters: Sequence[Address] = ()) -> Iterator[str]:
    """Yield warnings about settings that are valid but may be unintended.

    `voters` are the Raft addresses of the current voters, if a leader has reported them.
    """
    for name in ENVIRONMENT[1:]:
        if os.environ.get(name):
            yield f"${name} = {os.environ[name]!r} overrides the file"
    if len(voters or config.nodes) == 1:
        yield "only one node: if it stops, the exchange stops"
    voters = voters or [node.raft for node in config.founders]
    hosts = {address.host for address in voters}
    if 1 < len(voters) != len(hosts) and not all(address.is_loopback for address in voters):
        yield f"{len(voters)} nodes on {len(hosts)} machines: losing one machine may lose the majority"
    yield from _unencrypted_warning(config)
    public = [node for node in config.nodes if node.is_public]
    if not config.api.refuse_common_passwords:
        yield "api.refuse_common_passwords = false: new users may choose a password such as 12345678"
    if public and config.accounts.self_service_funding:
        yield "accounts.self_service_funding = true: anyone who registers can create money"
    if config.tracing.endpoint and tracing.missing():
        yield f"tracing.endpoint is set, but the tracing packages are not installed: `{tracing.PACKAGE}`"
    if not (config.instruments or config.contracts or config.products.all):
        yield "no instruments: nothing can be traded until an administrator creates some"
    today = date.fromtimestamp(SystemClock().wall_ns() // 10**9)
    for index, instrument in enumerate(config.instruments):
        if instrument.expiry_day is not None and instrument.expiry_day < today:
            yield (
                f"instruments[{index}] ({instrument.instrument_id}).expiry_day = {instrument.expiry_day}: is in "
                "the past"
            )


def _unencrypted_warning(config: ClusterConfig) -> Iterator[str]:
    addresses = [
        node.api if protocol == "HTTP" else str(node.fix)
        for node in config.nodes
        for protocol in exposure.unencrypted(config, node)
    ]
    if not addresses:
        return
    warning = f'tls.clients = "plain": passwords and tokens are sent unencrypted to {", ".join(addresses)}'
    if any(exposure.not_chosen(config, node) for node in config.nodes):
        warning += f"; {exposure.REMEDY}"
    yield warning
