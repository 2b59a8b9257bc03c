"""Runs the front of `qaexchange ctp run` and `ctp serve`."""

from __future__ import annotations

import os
import re
import secrets
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

import trio
import typer

from api.ctp.front.server import FILES_NEEDED, Front
from api.ctp.front.settings import FrontSettings
from api.ctp.library import launch
from node.cli import credentials
from node.cli.trading.async_client import trio_client_like
from node.host import open_files
from node.host.errors import OperatorError
from node.host.runtime import logs, processes
from node.ops.local.classroom import loopback_alias
from qaexchange import SyncClient, TrioClient

LOOPBACK: Final = "127.0.0.1"
FRONTS_MAX: Final = 16  # as in the library
_ADDRESS: Final = re.compile(r"tcp://([\w.-]{1,200}|\[[0-9a-fA-F:.]{2,45}\]):\d{1,5}", re.ASCII)


def run_program(
    path: Path | None, program: Sequence[str], user: str | None, account: str | None, *, strict: bool
) -> int:
    """Run a program against a front of its own, and return its exit status. Raises OperatorError or SetupError."""
    _require_linux()
    logs.configure("ctp", "WARNING")
    with credentials.connected(path, user=user) as client:
        settings = FrontSettings(strict, secrets.token_hex(16), _choose_account(client, account))
        open_client = partial(trio_client_like, client)
    return trio.run(_run_program, open_client, settings, program)


def become_program(program: Sequence[str], fronts: Sequence[str]) -> NoReturn:
    """Replace this process with a program that uses running fronts. Raises OperatorError or SetupError."""
    _require_linux()
    if len(fronts) > FRONTS_MAX:
        raise OperatorError(f"--front is given {len(fronts)} times; at most {FRONTS_MAX} are allowed")
    for address in fronts:
        if not _ADDRESS.fullmatch(address):
            raise OperatorError(f"--front {address!r}: use tcp://HOST:PORT")
    environment = launch.environment(fronts)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, and the program would inherit that
    try:
        os.execvpe(program[0], list(program), environment)  # noqa: S606 (the user's own command)
    except OSError as error:
        raise OperatorError(f"cannot run {program[0]}: {error.strerror}") from None


def serve(path: Path | None, user: str | None, host: str, port: int, *, strict: bool) -> None:
    """Raises OperatorError."""
    logs.configure("ctp", "WARNING")
    with credentials.connected(path, user=user) as client:
        client.me()  # an expired login is reported now, rather than to the first program
        open_client = partial(trio_client_like, client)
    open_files.raise_to(FILES_NEEDED)
    try:
        trio.run(_serve, open_client, FrontSettings(strict, alias=loopback_alias), host, port)
    except* KeyboardInterrupt:
        typer.echo("Stopped.", err=True)


async def _serve(open_client: Callable[[], TrioClient], settings: FrontSettings, host: str, port: int) -> None:
    try:
        listeners = await trio.open_tcp_listeners(port, host=host)
    except OSError as error:
        raise OperatorError(f"cannot listen on {host}:{port}: {error.strerror or error}") from None
    address = f"tcp://{f'[{host}]' if ':' in host else host}:{listeners[0].socket.getsockname()[1]}"
    typer.echo(f"The CTP front for trading and market data is {address}; Ctrl-C stops it.")
    async with open_client() as client:
        await Front(client, settings).serve(listeners)


async def _run_program(open_client: Callable[[], TrioClient], settings: FrontSettings, program: Sequence[str]) -> int:
    listeners = await trio.open_tcp_listeners(0, host=LOOPBACK)
    environment = launch.environment([f"tcp://{LOOPBACK}:{listeners[0].socket.getsockname()[1]}"], settings.secret)
    with trio.open_signal_receiver(*processes.stop_signals()) as signals:
        try:
            process = await trio.lowlevel.open_process(list(program), env=environment)
        except (OSError, subprocess.SubprocessError) as error:
            raise OperatorError(f"cannot run {program[0]}: {getattr(error, 'strerror', error)}") from None

        async def forward_signals() -> None:
            """Let the program decide when to stop, so that it can still cancel its orders."""
            async for number in signals:
                if number != signal.SIGINT or not _is_in_foreground():  # the terminal sends Ctrl-C to both
                    process.send_signal(number)

        async with open_client() as client, trio.open_nursery() as nursery:
            nursery.start_soon(Front(client, settings).serve, listeners)
            nursery.start_soon(forward_signals)
            status = await process.wait()
            nursery.cancel_scope.cancel()
    return status if status >= 0 else 128 - status


def _is_in_foreground() -> bool:
    try:
        with Path("/dev/tty").open("rb") as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False


def _choose_account(client: SyncClient, wanted: str | None) -> str:
    accounts = client.accounts()
    found = [one.account_id for one in accounts if wanted in (None, one.account_id, one.account_name)]
    if len(found) == 1:
        return found[0]
    if not accounts:
        raise OperatorError("you have no account; open one with `qaexchange account open`")
    choices = ", ".join(f"{one.account_id} ({one.account_name})" for one in accounts[:20])
    raise OperatorError(f"{f'--account {wanted!r}: ' if wanted else ''}choose one of {choices} with --account")


def _require_linux() -> None:
    if sys.platform != "linux":
        raise OperatorError("`ctp run` needs Linux")
