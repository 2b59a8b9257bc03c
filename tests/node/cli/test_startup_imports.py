"""Nodes and commands do not import heavy packages at startup."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from node.cli import BLOCKING_COMMANDS
from node.ops.local.cluster import LocalCluster

# Large packages that only some requests and commands need. They are imported on first use.
HTTP_SERVER = {"hypercorn", "quart", "flask", "werkzeug", "jinja2"}
HTTP_CLIENT = {"httpx", "httpcore"}
HISTORY = {"polars", "pyarrow", "duckdb", "sqlglot"}
COMMAND_LINE = {"typer", "pydantic", "rich", "pygments", "click"}


def loaded(work: str) -> set[str]:
    """Run `work` in a new process and return the top-level packages that it imported."""
    code = f"import sys\n{work}\nprint('loaded', *[name for name, module in sys.modules.items() if module])"
    process = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=100, check=True)
    return {name.partition(".")[0] for name in process.stdout.rpartition("loaded ")[2].split()}


@pytest.mark.integration
def test_node_starts_without_heavy_packages(tmp_path: Path) -> None:
    nowhere = str(tmp_path / "cluster.toml")
    found = loaded(
        f"from node.cli import main\nassert main(['serve', '--node', 'n1', '--config', {nowhere!r}]) == 2\n"
        "import node.server.app"
    )
    assert {"trio", "node", "consensus", "api", "storage"} <= found
    assert found & (HTTP_SERVER | HTTP_CLIENT | HISTORY | COMMAND_LINE | {"tomlkit"}) == set()


@pytest.mark.integration
def test_status_runs_without_the_packages_that_are_slow_to_import(tmp_path: Path) -> None:
    config = LocalCluster.temporary(tmp_path).config.path
    found = loaded(f"from node.cli import main\nassert main(['status', '--config', {str(config)!r}]) == 1")
    assert "rich" in found
    assert found & {"trio", "typer", "pydantic", "websockets", *HTTP_CLIENT} == set()


def test_printing_a_line_does_not_import_typer() -> None:
    assert "typer" not in loaded("from node.cli.operations.status import say\nsay('the cluster is up')")


def test_status_does_not_import_server_packages() -> None:
    assert loaded("import node.cli.operations.status") & {"cryptography", "pysyncobj", *HISTORY, *HTTP_SERVER} == set()


def test_status_does_not_import_the_state_machine() -> None:
    assert "node" in loaded("import node.cli.operations.status\nassert 'node.exchange.state' not in sys.modules")


def test_order_commands_do_not_import_the_state_machine() -> None:
    found = loaded("import node.cli.trading.order\nassert 'node.exchange.state' not in sys.modules")
    assert found & {"jwt", "bcrypt", "pysyncobj", *HISTORY, *HTTP_SERVER} == set()


def test_the_blocking_client_does_not_import_the_async_ones() -> None:
    loaded(
        "from qaexchange import NewOrder, Rejected, SyncClient\n"
        "assert not {'qaexchange.rest', 'qaexchange.strategy', 'websockets'} & sys.modules.keys()"
    )


@pytest.mark.integration
def test_everyday_commands_run_without_the_async_packages(tmp_path: Path, monkeypatch) -> None:
    """`order list` goes as far as explaining that no node answers."""
    monkeypatch.setenv("QAEXCHANGE_CONFIG", str(LocalCluster.temporary(tmp_path).config.path))
    monkeypatch.setenv("QAEXCHANGE_TOKEN", "unused")
    packages = loaded(
        "from node.cli import main\n"
        f"for command in {sorted(BLOCKING_COMMANDS)}:\n"
        "    sys.argv = ['qaexchange', command, '-h']\n"
        "    assert main() == 0\n"
        "import node.cli.trading.login\n"
        "from qaexchange import SyncClient\n"
        "caller = SyncClient.caller\n"
        "SyncClient.caller = lambda client: caller(client.with_options(timeout_s=0.1))\n"
        "sys.argv = ['qaexchange', 'order', 'list']\n"
        "assert main() == 1\n"
        "assert 'node.exchange.state' not in sys.modules"
    )
    assert packages >= HTTP_CLIENT
    assert packages & {"trio", "anyio", "asyncio", "attrs", "h2", "websockets", "cryptography", *HISTORY} == set()


@pytest.mark.integration
@pytest.mark.parametrize(("command", "is_loaded"), [("order", False), ("serve", True)])
def test_only_commands_that_run_the_exchange_load_its_compiled_code(command: str, is_loaded: bool) -> None:
    loaded(
        "from unittest import mock\nfrom node import cli\n"
        "with mock.patch.object(cli.native_loader, 'use') as use:\n"
        f"    cli.main([{command!r}, '--no-such-option'])\nassert use.called == {is_loaded}"
    )
