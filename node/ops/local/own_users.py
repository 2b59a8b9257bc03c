"""Registers the users that `qaexchange up` itself needs: the demo traders and the CTP front's reader of market data.

Where registration is closed, the request carries a token that is signed with a node's key. Its address would prove
nothing, because proxies and fronts connect from loopback too.
"""

from __future__ import annotations

import time
from contextlib import suppress

from api.access.identity import node_tokens
from api.access.identity.node_keys import NodeKeys
from api.access.identity.tokens import TokenKeys
from node.host.config.loader import ClusterConfig
from node.host.security import secrets, token_key
from qaexchange import Conflict, Forbidden, TrioClient
from qaexchange.operation import write
from qaexchange.retry import PASSWORD


@write("POST", "/api/auth/register", share=PASSWORD)
def _register_with_token(self: object, username: str, password: str) -> None:
    """Register a user. Unlike the client's own call, this one sends its token."""


async def log_in(client: TrioClient, name: str, password: str, config: ClusterConfig | None) -> None:
    """Register a user unless an earlier run has, and log in. Raises ClientError or SecretsError."""
    with suppress(Conflict):
        try:
            await client.register(name, password)
        except Forbidden:
            token = None if config is None else await _node_token(client, config)
            if token is None:
                raise
            await _register_as_node(client, token, name, password)
    await client.login(name, password)


async def _register_as_node(client: TrioClient, token: str, name: str, password: str) -> None:
    client.use_token(token)
    try:
        await client.carry_out(_register_with_token.start(client.caller(), name, password))
    finally:
        client.session.token = None


async def _node_token(client: TrioClient, config: ClusterConfig) -> str | None:
    """Sign a token for a member whose data is on this machine, if there is one."""
    status = await client.cluster()
    shared = secrets.load_signing_keys(config)
    # The leader comes first, because a node's own key is known only once it has led.
    for node in (status["leader"], *(member["name"] for member in status["members"])):
        if node and (config.node_dir(node) / token_key.FILE).exists():
            keys = TokenKeys(shared.active, shared.keys, NodeKeys(token_key.load(config, node)))
            return node_tokens.issue(keys, cluster=config.id, node=node, now_s=time.time())
    return None
