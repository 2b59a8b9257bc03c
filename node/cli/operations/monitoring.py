"""`qaexchange monitoring`: generate files for Prometheus and Grafana."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from node.cli.options import ConfigOption
from node.host.config.loader import load_config
from node.host.terminal.screen import say
from node.ops.monitoring import monitoring_files
from node.ops.monitoring.prometheus_config import AUTHORITY

app = typer.Typer(
    add_completion=False,
    help="Generate Prometheus rules and configuration, and Grafana dashboards.",
    no_args_is_help=True,
)

DocsOption = Annotated[
    str,
    typer.Option("--docs", metavar="URL", help="Base URL of your copy of docs/, for the runbook link in each alert."),
]


@app.command()
def rules(docs: DocsOption = "") -> None:
    """Print the Prometheus recording and alerting rules."""
    typer.echo(monitoring_files.rules(docs), nl=False)


@app.command()
def write(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="Directory to write the files to.")],
    docs: DocsOption = "",
    config: ConfigOption = None,
    replace: Annotated[
        bool, typer.Option("--replace", help="Update existing files. Your own settings in prometheus.yml stay.")
    ] = False,
) -> None:
    """Write prometheus.yml for this cluster, the rules and the Grafana dashboards."""
    cluster = load_config(config)
    try:
        changed = monitoring_files.write(cluster, directory, docs, replace=replace)
    except monitoring_files.NotMerged as error:
        _show_written(error.written)
        typer.echo(f"\n{monitoring_files.job(cluster)}")
        raise
    _show_written(changed)
    if not changed:
        say(f"{directory} is already up to date.")
    if not monitoring_files.names_alertmanager(directory):
        typer.echo("prometheus.yml names no Alertmanager, so alerts reach nobody; see docs/monitoring.md.", err=True)
    authority = monitoring_files.authority(cluster)
    copy = directory / AUTHORITY
    if authority is not None and not copy.exists():
        say(f"No CA certificate could be read from {authority}. Prometheus needs it: copy it to {copy}.")


def _show_written(paths: list[Path]) -> None:
    for path in paths:
        say(str(path))
        if path.name.startswith(f"{monitoring_files.RULES}."):
            advice = "If it has rules of your own, move them to another file in `rule_files`"
            typer.echo(f"The previous rules.yml is now {path.name}. {advice}.", err=True)
        elif path.name.startswith(f"{monitoring_files.PROMETHEUS}."):
            change = "Updated the job with this cluster's id, which keeps no other targets"
            typer.echo(f"{change}. The previous prometheus.yml is now {path.name}.", err=True)
