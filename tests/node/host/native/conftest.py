from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from markupsafe import _speedups

from node.host.native import loader as native_loader


@pytest.fixture
def build(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create a cached build whose modules are copies of a real shared library."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.delenv("CACHE_DIRECTORY", raising=False)
    monkeypatch.delenv(native_loader.SWITCH, raising=False)
    monkeypatch.setattr(native_loader, "BUNDLED", tmp_path / "bundled")
    build = native_loader.build_of()
    for name in native_loader.ALL_MODULES:
        library = build / f"{name.replace('.', '/')}{native_loader.SUFFIX}"
        library.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(_speedups.__file__, library)
    (build / native_loader.MANIFEST).write_bytes(native_loader.manifest_of(build))
    (build / native_loader.LIBRT).write_text("{} {}".format(*native_loader.librt_versions()))
    return build
