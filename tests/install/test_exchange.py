"""The built exchange, installed in a new environment and run in an empty directory."""

from __future__ import annotations

import re
import signal
import subprocess
import zipfile
from collections import Counter
from pathlib import Path

import pytest

from tests.install.conftest import Wheels
from tests.install.pythons import ENVIRON, ROOT, run

pytestmark = [
    pytest.mark.integration,
    pytest.mark.timeout(900),
]  # the first test waits for hundreds of megabytes of packages


def test_up_starts_a_cluster_in_an_empty_directory_and_trades(installed: Path, tmp_path: Path) -> None:
    # The configuration has fixed ports, so the cluster gets its own loopback device.
    alone = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$0" "$@"']
    if subprocess.run([*alone, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs root and iproute2, to run `up` in its own network namespace")
    with subprocess.Popen(
        [*alone, installed / "qaexchange", "up", "--plain", "--seconds", "120"],
        cwd=tmp_path,
        env=ENVIRON,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as up:
        assert up.stdout is not None
        reported = []
        for line in up.stdout:
            reported.append(line)
            if re.search(r" [1-9]\d* acknowledged", line):
                up.send_signal(signal.SIGINT)
                break
        reported += up.stdout.readlines()
    assert up.returncode == 0, "".join(reported)
    assert reported[0].startswith(f"Created {tmp_path}/cluster.toml")
    assert re.search(r" [1-9]\d* acknowledged", "".join(reported))
    assert (tmp_path / "cluster.toml").read_text() == (ROOT / "cluster.toml").read_text()


def test_the_web_pages_are_included(installed: Path, tmp_path: Path) -> None:
    """Their sources and build tools are not."""
    ask = """
from api.rest import pages
print(len(pages.assets()) > 4, b"<script" in (pages.DIST / "index.html").read_bytes())
print([one.name for one in pages.DIST.parent.iterdir()])
"""
    assert run(installed / "python", "-c", ask, cwd=tmp_path) == "True True\n['dist']\n"


def test_the_ctp_sources_and_table_are_included(installed: Path, tmp_path: Path) -> None:
    ask = """
from api.ctp.interface import table
from api.ctp.library import build
print("6.7.11" in table.built_in(), *sorted(one.name for one in build.SOURCES.glob("*.*") if one.suffix != ".py"))
"""
    assert run(installed / "python", "-c", ask, cwd=tmp_path) == "True library.c library.def redirect.c\n"


def test_alert_rules_and_dashboards_are_included(installed: Path, tmp_path: Path) -> None:
    (tmp_path / "cluster.toml").write_bytes((ROOT / "cluster.toml").read_bytes())
    run(installed / "qaexchange", "monitoring", "write", "here", cwd=tmp_path)
    assert (tmp_path / "here" / "rules.yml").read_bytes() == (ROOT / "monitoring" / "rules.yml").read_bytes()
    assert (tmp_path / "here" / "dashboards" / "cluster.json").exists()


@pytest.mark.slow
def test_chaos_runs_in_an_empty_directory(installed: Path, tmp_path: Path) -> None:
    reported = run(installed / "qaexchange", "chaos", "run", "S02", "--smoke", cwd=tmp_path)
    assert "1 passed" in reported


def test_pytest_finds_the_fixture_in_a_project_with_its_own_api(installed: Path, tmp_path: Path) -> None:
    (tmp_path / "api.py").write_text("MINE = True")
    (tmp_path / "test_bot.py").write_text("from api import MINE\n" + (ROOT / "examples/test_bot.py").read_text())
    assert "1 passed" in run(installed / "pytest", "-k", "stop", "--basetemp", tmp_path / "tmp", cwd=tmp_path)


def test_the_wheels_have_each_file_once(wheels: Wheels) -> None:
    for wheel in (wheels.exchange, wheels.client):
        with zipfile.ZipFile(wheel) as archive:
            names = Counter(archive.namelist())
        assert names["qaexchange/__init__.py"] == 1
        assert [name for name, count in names.items() if count > 1 or name.startswith("api/client/src/")] == []
