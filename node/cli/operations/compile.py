"""`qaexchange compile`: compile the exchange's state machine to native code."""

from __future__ import annotations

import typer

from node.host.native import build as native_build


def run() -> None:
    """Compile the exchange's state machine to native code with mypyc. Raises CompilingError."""
    build = native_build.make()
    native_build.log_of(build).unlink(missing_ok=True)
    typer.echo(f"The exchange is compiled. Nodes will use this build from their next start ({build}).")
