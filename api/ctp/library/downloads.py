"""Packs the libraries that the web pages offer, for people without Python or a compiler."""

from __future__ import annotations

import io
import zipfile
from typing import Final

from api.ctp.interface import table
from api.ctp.library import build

NAMES: Final = {
    "windows": ("thosttraderapi_se.dll", "thostmduserapi_se.dll"),
    "linux": ("libthosttraderapi_se.so", "libthostmduserapi_se.so"),
}


def systems() -> list[str]:
    """Return the systems for which this machine has a compiler."""
    return [system for system in NAMES if build.can_distribute(windows=system == "windows")]


def archives(system: str) -> dict[str, bytes]:
    """Return a zip file with both libraries for each version. The first build can take minutes. Raises SetupError."""
    blank = build.distributable(windows=system == "windows").read_bytes()
    return {version: _archive(NAMES[system], build.stamp(blank, version)) for version in table.versions()}


def _archive(names: tuple[str, ...], library: bytes) -> bytes:
    with io.BytesIO() as buffer:
        with zipfile.ZipFile(buffer, "w") as archive:
            for name in names:
                entry = zipfile.ZipInfo(name)
                entry.external_attr = 0o100755 << 16
                archive.writestr(entry, library, zipfile.ZIP_DEFLATED)
        return buffer.getvalue()
