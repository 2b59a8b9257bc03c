"""`qaexchange tqsdk`: print TqSdk settings and provide a stable local address that follows the leader."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import httpx
import trio
import typer

from node.cli import credentials
from node.cli.cluster import RequestFailed
from node.host.config.loader import ClusterConfig, load_config
from node.host.runtime import logs
from node.ops.local.demo import demo_secret, password_of
from node.ops.local.leader_proxy import LOOPBACK, LocalLeaderProxy, port_of
from node.ops.local.tqsdk_settings import variables
from qaexchange import Conflict, Forbidden, SyncClient

TRADER: Final = "tqsdk"  # default user name
FUNDS: Final = 1_000_000

# A few TqSdk calls have hard-coded hosts and would send them this exchange's token. No variable redirects those.
VENDOR_GUARD: Final = """\
import sys


def block_vendor(event, args):  # keeps this exchange's token from TqSdk's vendor
    if event == "socket.getaddrinfo" and str(args[0]).endswith((".shinnytech.com", ".aliyuncs.com")):
        raise OSError(f"{args[0]} is blocked")


sys.addaudithook(block_vendor)
"""
_STRATEGY: Final = """\
{guard}
from tqsdk import TqApi, TqAuth, TqKq, TargetPosTask
from tqsdk.tafunc import ma

api = TqApi(TqKq(), auth=TqAuth("{user}", "{password}"))
symbol = {symbol}
klines = api.get_kline_serial(symbol, 5, 60)
target = TargetPosTask(api, symbol)
while api.wait_update():
    if api.is_changing(klines.iloc[-1], "datetime"):
        long = ma(klines.close, 3).iloc[-2] > ma(klines.close, 10).iloc[-2]
        target.set_target_volume(3 if long else -3)
        print(api.get_position(symbol).pos, api.get_account().balance)
"""


def run(path: Path | None, user: str | None) -> None:
    """Print the settings and run the proxy until Ctrl-C, unless `qaexchange up` already runs one.

    Raises ConfigError, SecretsError or RequestFailed.
    """
    config = load_config(path)
    logs.configure("tqsdk", "WARNING")
    with credentials.connected(path, known=False) as client:
        password = "your password"  # noqa: S105
        if user is None:
            user, password = TRADER, password_of(demo_secret(config.secrets_dir / "demo.json"), TRADER)
            _open_account(client, user, password)
        strategy = _STRATEGY.format(guard=VENDOR_GUARD, user=user, password=password, symbol=_symbol(client))
    if is_proxied(config):
        _print_setup(port_of(config), strategy)
        return
    try:
        trio.run(_run_proxy, config, strategy)
    except KeyboardInterrupt:
        typer.echo("Stopped.", err=True)


def _open_account(client: SyncClient, user: str, password: str) -> None:
    """Register the demo user and open a funded account, if they do not exist yet."""
    try:
        client.register(user, password)
    except Conflict:
        pass
    except Forbidden as error:
        raise RequestFailed(f"{error.message}. Name an existing user: `qaexchange tqsdk USER`") from error
    client.login(user, password)
    if not client.accounts():
        client.open_account(user, init_cash=FUNDS, request_id=f"{user}-account")


def _symbol(client: SyncClient) -> str:
    """Return Python code for the most traded instrument, or for copper's main contract if there is no login."""
    if client.token is None:
        return 'api.get_quote("KQ.m@SHFE.cu").underlying_symbol'
    listed = client.instruments(live=True) or client.instruments()
    return f'"{max(listed, key=lambda one: one.volume).instrument_id}"'


def is_proxied(config: ClusterConfig) -> bool:
    """Return True if a proxy to this cluster is already listening on the local proxy port.

    This is checked because another program on that port would receive the user's password.
    """
    url = f"http://{LOOPBACK}:{port_of(config)}/auth/realms/shinnytech/rest/get-grant/tq"
    try:
        return bool(httpx.get(url, trust_env=False).json()["account_type"] == config.id)
    except httpx.HTTPError, ValueError, LookupError, TypeError:
        return False


def _print_setup(port: int, strategy: str) -> None:
    """Print the environment variables and the sample strategy, ready to paste."""
    for name, value in variables(f"{LOOPBACK}:{port}").items():
        typer.echo(f"export {name}={value}")
    typer.echo(f"\n# strategy.py, after `pip install tqsdk`:\n{strategy}", nl=False)


async def _run_proxy(config: ClusterConfig, strategy: str) -> None:
    async with trio.open_nursery() as nursery:
        port = await nursery.start(LocalLeaderProxy(config).run)
        _print_setup(port, strategy)
        typer.echo("\nThis address forwards to the leader while this command runs. Press Ctrl-C to stop.", err=True)
