"""`service install` leaves a build that the service's user can load."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from node.cli import main
from node.host.native import build as native_build
from node.host.native import loader
from node.ops.local.cluster import LocalCluster
from tests.node.ops.install.test_systemd_unit import ME, UNIT


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Callable[[], str]:
    monkeypatch.setattr(loader, "use", lambda: False)  # this process must not import from the stand-in build
    config = LocalCluster.temporary(tmp_path / "cluster", 1).config

    def install() -> str:
        assert (
            main(["service", "install", "--user", ME, "--directory", str(tmp_path), "--config", str(config.path)]) == 0
        )
        assert (tmp_path / UNIT).exists()
        return capsys.readouterr().out

    return install


def test_a_cached_build_is_copied_for_every_user(build: Path, install: Callable[[], str]) -> None:
    for path in (build, *build.rglob("*")):
        path.chmod(0o700)
    assert "The service will start compiled" in install()
    assert loader.is_current(loader.BUNDLED)
    for path in (loader.BUNDLED, *loader.BUNDLED.rglob("*")):
        assert path.stat().st_mode & 0o777 == (0o755 if path.is_dir() else 0o644)
    assert "Compiling" not in install()


def test_without_a_trusted_build_it_compiles_and_checks_one(
    build: Path, install: Callable[[], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    build.chmod(0o777)
    checked: list[Path] = []
    monkeypatch.setattr(native_build, "missing_tool", lambda: "")
    monkeypatch.setattr(native_build, "compile_into", lambda folder: shutil.copytree(build, folder / "build"))
    monkeypatch.setattr(native_build, "_check", checked.append)
    assert "The service will start compiled" in install()
    assert len(checked) == 1 and loader.is_current(loader.BUNDLED)


def test_a_missing_compiler_is_reported(
    build: Path, install: Callable[[], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.rmtree(build)
    monkeypatch.setenv("CC", "no-such-compiler")
    assert "will start interpreted, which makes orders slower: there is no C compiler here" in install()
