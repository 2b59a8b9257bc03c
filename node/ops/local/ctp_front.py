"""The CTP front that `qaexchange up` offers."""

from __future__ import annotations

from functools import partial
from itertools import count
from typing import Final

import trio

from api.ctp.front.server import FILES_NEEDED, Front
from api.ctp.front.settings import FrontSettings
from node.host import open_files
from node.host.config.loader import ClusterConfig
from node.host.security import client_tls
from node.ops.local import own_users
from node.ops.local.classroom import loopback_alias
from node.ops.local.demo import demo_secret, password_of
from node.server.up_hooks import ctp_port
from qaexchange import ClientError, TrioClient

PORT_OFFSET: Final = 300  # from the lowest API port: 8401 with the shipped cluster.toml


def port_of(config: ClusterConfig) -> int:
    """Return the front's preferred port."""
    return config.demo.ctp_port or min(node.api.port for node in config.nodes) + PORT_OFFSET


async def run(config: ClusterConfig, host: str, *, port: int | None = None, task_status: trio.TaskStatus[int]) -> None:
    """Serve CTP programs until cancelled. Pass the port to `task_status.started`; a taken one is replaced."""
    open_files.raise_to(FILES_NEEDED)
    if port is None:
        port = port_of(config)
    try:
        listeners = await trio.open_tcp_listeners(port, host=host)
    except OSError, OverflowError:
        listeners = await trio.open_tcp_listeners(0, host=host)
    async with TrioClient([node.api_url for node in config.nodes], ssl_context=client_tls.trust(config)) as client:
        with ctp_port.announce(config.data_dir, port := listeners[0].socket.getsockname()[1]):
            task_status.started(port)
            await Front(client, FrontSettings(alias=loopback_alias), partial(_log_in, config)).serve(listeners)


async def _log_in(config: ClusterConfig, client: TrioClient) -> None:
    """Log in as a user without an account, who only reads market data. The first CTP program causes its creation."""
    secret = demo_secret(config.secrets_dir / "demo.json")
    for seed in (f"ctp{number or ''}" for number in count()):
        name = f"ctp-front-{password_of(secret, seed).encode().hex()[:6]}"  # nobody can register it in advance
        try:
            return await own_users.log_in(client, name, password_of(secret, name), config)
        except ClientError as error:
            if not error.details.get("deleted"):  # a deleted user's name is never free again, so take the next
                raise
