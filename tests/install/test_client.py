"""The standalone client distribution is small and matches the client in the exchange."""

from __future__ import annotations

import json
import platform
import subprocess
import sys
import tomllib
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio
from packaging.specifiers import SpecifierSet

import qaexchange
from node.ops.local.cluster import LocalCluster
from storage.release import RELEASE
from tests.install.conftest import Wheels
from tests.install.pythons import ROOT, environment, run
from tests.install.sharing import place_of_the_run, shared

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

MEGABYTES_MAX = 20
LOOK = """
import importlib.util, json, qaexchange
print(json.dumps({
    "names": sorted(name for name in qaexchange.__all__ if hasattr(qaexchange, name)),
    "exchange": [name for name in ("node", "consensus", "storage", "polars") if importlib.util.find_spec(name)],
}))
"""
TRADE = """
import sys
from decimal import Decimal
from qaexchange import NewOrder, SyncClient
with SyncClient(sys.argv[1:]) as client:
    client.register("ada", "correct horse")
    client.login("ada", "correct horse")
    account = client.open_account("main", init_cash=1_000_000)
    print(client.submit(NewOrder(account.account_id, "SHFE.cu2701", "BUY", "OPEN", 2, Decimal("69990"))).status)
"""


@pytest.fixture(scope="module")
def python(wheels: Wheels, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The interpreter of a virtual environment with only the client installed."""

    def make(folder: Path) -> None:
        environment(Path(sys.executable), folder, wheels.client)

    with shared(place_of_the_run(tmp_path_factory) / "client", make) as folder:
        yield folder / "venv/bin/python"


def test_the_standalone_client_has_all_names_and_no_server(python: Path, tmp_path: Path) -> None:
    found = json.loads(run(python, "-c", LOOK, cwd=tmp_path))
    assert found == {"names": sorted(qaexchange.__all__), "exchange": []}
    packages = python.parents[1] / "lib"
    size = sum(
        file.stat().st_size for file in packages.rglob("*") if file.parent.name != "__pycache__" and file.is_file()
    )
    assert size < MEGABYTES_MAX * 10**6


async def test_the_standalone_client_trades(python: Path, tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path, nodes=1) as cluster:
        await cluster.wait_until_ready()
        urls = [node.api_url for node in cluster.config.nodes]
        assert await trio.to_thread.run_sync(lambda: run(python, "-c", TRADE, *urls)) == "Accepted\n"


def test_a_test_exchange_says_what_to_install(python: Path, tmp_path: Path) -> None:
    program = "from qaexchange.testing import Exchange\ntry: Exchange().__enter__()\nexcept RuntimeError as e: print(e)"
    assert "install qaexchange instead of qaexchange-client" in run(python, "-c", program, cwd=tmp_path)


def test_both_distributions_have_the_same_version_and_licence() -> None:
    whole, client = (
        tomllib.loads((ROOT / part / "pyproject.toml").read_text())["project"] for part in (".", "api/client")
    )
    assert client["version"] == RELEASE
    assert client["entry-points"]["pytest11"] == whole["entry-points"]["pytest11"]
    assert platform.python_version() in SpecifierSet(client["requires-python"])
    assert set(client["dependencies"]) <= set(whole["dependencies"])
    licence = ROOT / "api/client/LICENSE"
    assert not licence.is_symlink()  # a symlink would point outside the sdist
    assert licence.read_text() == (ROOT / "LICENSE").read_text()


def test_the_client_imports_without_data_files(tmp_path: Path) -> None:
    """PyInstaller and zipapp programs have no folder of the package."""
    package = Path(qaexchange.__file__).parent
    with zipfile.ZipFile(tmp_path / "program.zip", "w") as archive:
        for file in package.rglob("*.py"):
            archive.write(file, file.relative_to(package.parent))
        archive.writestr("__main__.py", "import qaexchange as q; q.SyncClient; assert '.zip' in q.__file__")
    subprocess.run([sys.executable, tmp_path / "program.zip"], check=True)


async def test_the_client_trades_on_an_older_python(older_python: Path, wheels: Wheels, tmp_path: Path) -> None:
    python = environment(older_python, tmp_path, wheels.client, constrained=False) / "python"
    run(python, "-m", "compileall", "-q", *python.parents[1].glob("lib/*/site-packages/qaexchange"))
    async with LocalCluster.temporary(tmp_path / "cluster", nodes=1) as cluster:
        await cluster.wait_until_ready()
        url = cluster.config.nodes[0].api_url
        assert await trio.to_thread.run_sync(run, python, "-c", TRADE, url) == "Accepted\n"
