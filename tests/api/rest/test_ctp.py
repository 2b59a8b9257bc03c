"""The settings and the downloads for CTP programs."""

from __future__ import annotations

import io
import subprocess
import sys
import threading
import zipfile
from collections.abc import AsyncIterator
from pathlib import Path

import httpx
import pytest
import trio

from api.ctp import downloads as ctp_downloads
from api.ctp.errors import SetupError
from api.ctp.interface import table
from api.ctp.library import build, downloads
from tests.api.ctp.stand_ins import blank_dll
from tests.api.exchange import client, exchange

FRONT = "tcp://127.0.0.1:8401"
LIBRARIES = "/api/ctp/libraries"


@pytest.fixture
async def http(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[httpx.AsyncClient]:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setattr(build, "can_distribute", lambda windows: windows)
    async with exchange(tmp_path, 1, ctp_fronts=(FRONT,)) as cluster:
        node = await cluster.leader()
        async with client(node, (await node.add_trader("ada"))[0]) as opened:
            yield opened


async def when_built(http: httpx.AsyncClient, path: str) -> httpx.Response:
    while "Retry-After" in (response := await http.get(path)).headers:  # noqa: ASYNC110 (as the page polls)
        await trio.sleep(0.02)
    return response


async def test_one_background_build_serves_every_request(
    http: httpx.AsyncClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (blank := tmp_path / "blank.dll").write_bytes(blank_dll())
    builds, may_end = [], threading.Event()

    def compile_slowly(windows: bool) -> Path:
        builds.append(windows)
        may_end.wait(120)
        return blank

    monkeypatch.setattr(build, "distributable", compile_slowly)
    versions = list(table.built_in())
    offer = {"fronts": [FRONT], "local_port": None, "versions": versions, "systems": ["windows"]}
    assert (await http.get("/api/ctp")).json()["data"] == offer
    assert (await http.get(f"{LIBRARIES}/windows/6.7.11", headers={"Authorization": ""})).status_code == 401
    assert not builds
    for version in versions:
        waiting = await http.get(f"{LIBRARIES}/windows/{version}")
        assert (waiting.status_code, waiting.headers["Retry-After"]) == (503, "1")
    may_end.set()
    for version in versions:
        response = await when_built(http, f"{LIBRARIES}/windows/{version}")
        assert response.headers["Content-Type"] == "application/octet-stream"
        archive = zipfile.ZipFile(io.BytesIO(response.content))
        assert archive.namelist() == ["thosttraderapi_se.dll", "thostmduserapi_se.dll"]
        assert {build.version_in(archive.read(name)) for name in archive.namelist()} == {version}
    assert builds == [True]


async def test_errors_say_what_to_do_and_a_failed_build_waits(
    http: httpx.AsyncClient, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    builds = []

    def fail(system: str) -> None:
        builds.append(system)
        raise SetupError("/a/private/path is full")

    monkeypatch.setattr(downloads, "archives", fail)
    for path, status, text in (
        ("macos/6.7.11", 404, "system 'macos' is not one of windows, linux"),
        ("windows/6.7.1", 404, "version '6.7.1' is not one of 6.3.15, "),
        ("linux/6.7.11", 404, "pip install 'qaexchange[ctp]'"),
        *[("windows/6.7.11", 503, "in the node's log")] * 3,
    ):
        response = await when_built(http, f"{LIBRARIES}/{path}")
        assert response.status_code == status
        assert text in response.json()["error"]["message"]
        assert "private" not in response.text
    assert "/a/private/path is full" in caplog.text
    assert builds == ["windows"]
    monkeypatch.setattr(ctp_downloads, "RETRY_S", 0)
    await http.get(f"{LIBRARIES}/windows/6.7.11")
    monkeypatch.setattr(ctp_downloads, "RETRY_S", 600)
    await when_built(http, f"{LIBRARIES}/windows/6.7.11")
    assert builds == ["windows"] * 2


@pytest.mark.integration
def test_a_node_starts_without_the_ctp_package() -> None:
    loaded = "[name for name in sys.modules if name.startswith('api.ctp.')]"
    script = f"import sys, node.server.app, api.rest; assert {loaded} == ['api.ctp.downloads']"
    subprocess.run([sys.executable, "-c", script], check=True)
