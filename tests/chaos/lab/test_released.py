"""Which earlier releases a chaos run gets, and the error messages when they are unavailable."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from chaos.lab import harness, released
from storage.release import RELEASE

pytestmark = pytest.mark.integration


def test_an_installed_package_has_no_history(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(released, "NAMED", tmp_path / "tests/released")
    assert (
        released.why_not()
        == "earlier releases come from git history, so this needs a git checkout, not an installed package"
    )


def test_shallow_clone_error_suggests_unshallow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if missing := released.why_not():
        pytest.skip(missing)
    clone = tmp_path / "clone"
    subprocess.run(["git", "clone", "-q", "--depth", "1", released.CHECKOUT.as_uri(), str(clone)], check=True)
    monkeypatch.setattr(released, "CHECKOUT", clone)
    assert released.why_not().endswith("run `git fetch --unshallow` to get the whole history")
    with pytest.raises(released.NoRelease):
        released.unpack(released.versions()[0], tmp_path)


def test_a_recording_of_this_release_does_not_replace_the_checkout(tmp_path, monkeypatch):
    monkeypatch.setattr(released, "versions", lambda: ["0.5.0", "0.9.0", RELEASE])
    monkeypatch.setattr(released, "unpack", lambda version, into: into / version)
    assert list(harness._unpacked(tmp_path)) == ["0.9.0"]
