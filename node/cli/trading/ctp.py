"""`qaexchange ctp`: let unmodified CTP programs trade on this exchange."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from api.ctp.errors import SetupError
from node.cli.options import AsOption, ConfigOption
from node.host.errors import OperatorError
lazy from api.ctp.interface import headers
lazy from api.ctp.library import swap as library_files
lazy from api.ctp.library.build import version_in
lazy from node.cli.trading import ctp_front

app = typer.Typer(
    add_completion=False, no_args_is_help=True, help="Let unmodified CTP programs trade on this exchange."
)

StrictOption = Annotated[
    bool,
    typer.Option("--strict", help="As in production: one query a second, a confirmed statement, and real night dates."),
]
Places = Annotated[
    list[Path], typer.Argument(metavar="DIR...", help="The program's folder, or the library files themselves.")
]


class System(StrEnum):
    LINUX = "linux"
    WINDOWS = "windows"


@contextmanager
def reported() -> Iterator[None]:
    """Turn a SetupError into the error that the command line prints as one line."""
    try:
        yield
    except SetupError as error:
        raise OperatorError(str(error)) from error


@app.command(context_settings={"allow_interspersed_args": False})
def run(
    program: Annotated[list[str], typer.Argument(metavar="-- PROGRAM [ARGUMENT]...", help="The program to run.")],
    account: Annotated[
        str | None, typer.Option("--account", metavar="ID", help="The account's id or name; default: your only one.")
    ] = None,
    strict: StrictOption = False,
    front: Annotated[
        list[str] | None,
        typer.Option(
            "--front",
            metavar="tcp://HOST:PORT",
            help="Use this running front, with the user and password in the program's settings. Can be repeated.",
        ),
    ] = None,
    config: ConfigOption = None,
    user: AsOption = None,
) -> None:
    """Run a Linux program with this exchange in place of its broker. None of its files is changed."""
    with reported():
        if not front:
            raise typer.Exit(ctp_front.run_program(config, program, user, account, strict=strict))
        if account or strict or user:
            raise typer.BadParameter("--account, --strict and --as do not apply to a running front")
        ctp_front.become_program(program, front)


@app.command()
def serve(
    host: Annotated[
        str, typer.Option("--host", metavar="HOST", help="The address to listen on. Passwords arrive unencrypted.")
    ] = "127.0.0.1",
    port: Annotated[int, typer.Option("--port", metavar="PORT", min=0, max=65535, help="0: any free port.")] = 8401,
    strict: StrictOption = False,
    config: ConfigOption = None,
    user: AsOption = None,
) -> None:
    """Run a front for other people's programs until Ctrl-C. It reads market data with your login."""
    ctp_front.serve(config, user, host, port, strict=strict)


@app.command()
def learn(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="The folder with the four ThostFtdc….h files.")],
    version: Annotated[
        str | None,
        typer.Option("--version", metavar="N.N.N", help="Default: read from the trader library in DIR."),
    ] = None,
) -> None:
    """Add a version of CTP from its headers."""
    if version is None:
        files = [path for path in directory.glob("*thosttraderapi*") if path.suffix in (".so", ".dll")]
        found = {version_in(path.read_bytes()) for path in files if path.is_file()} - {None}
        if len(found) != 1:
            with reported():
                headers.read(directory, set())  # --version would not help if they are missing
            problem = "trader libraries of several versions" if found else "no trader library that shows its version"
            raise OperatorError(f"{directory} has {problem}; give the version with --version")
        version = str(found.pop())
    with reported():
        typer.echo(f"Added CTP {version} as {headers.learn(directory, version)}")


@app.command()
def swap(
    places: Places,
    system: Annotated[
        System | None, typer.Option("--system", help="Which libraries, if DIR has both kinds; default: this machine's.")
    ] = None,
) -> None:
    """Replace a program's CTP libraries with ours, and keep the originals."""
    with reported():
        library_files.swap(places, typer.echo, windows=None if system is None else system is System.WINDOWS)
    typer.echo("Set the program's fronts to this exchange's CTP front, and restart it. Swap again after an upgrade.")


@app.command()
def restore(places: Places) -> None:
    """Put back the CTP libraries that `swap` replaced."""
    with reported():
        library_files.restore(places, typer.echo)
    typer.echo("After a restart, the program connects to the broker in its settings.")
