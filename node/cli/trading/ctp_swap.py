"""`qaexchange ctp swap` and `ctp restore`. `node.cli.trading.ctp` adds them to its commands."""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from api.ctp.errors import SetupError
from node.errors import OperatorError

Places = Annotated[
    list[Path], typer.Argument(metavar="DIR...", help="The program's folder, or the library files themselves.")
]


class System(StrEnum):
    LINUX = "linux"
    WINDOWS = "windows"


def swap(
    places: Places,
    system: Annotated[
        System | None, typer.Option("--system", help="Which libraries, if DIR has both kinds; default: this machine's.")
    ] = None,
) -> None:
    """Replace a program's CTP libraries with ours, and keep the originals."""
    from api.ctp.library import swap as files

    try:
        files.swap(places, typer.echo, windows=None if system is None else system is System.WINDOWS)
    except SetupError as error:
        raise OperatorError(str(error)) from error
    typer.echo("Set the program's fronts to this exchange's CTP front, and restart it. Swap again after an upgrade.")


def restore(places: Places) -> None:
    """Put back the CTP libraries that `swap` replaced."""
    from api.ctp.library import swap as files

    try:
        files.restore(places, typer.echo)
    except SetupError as error:
        raise OperatorError(str(error)) from error
    typer.echo("After a restart, the program connects to the broker in its settings.")
