"""Locates the built web pages, and explains missing or outdated ones.

Commands import this without the REST routes, and the build hook runs it with only the standard library.
"""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Final

DIST: Final = Path(__file__).parents[1] / "web" / "dist"
SOURCES: Final = ("build.mjs", "package.json", "package-lock.json", ".npmrc", "src")
GENERATED: Final = "types"  # only for type checking; not part of the build


def source_hash(web: Path) -> str:
    """Return a hash of the source files' names and contents."""
    digest = hashlib.blake2b(digest_size=16)
    for name in SOURCES:
        path = web / name
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            if file.is_file() and GENERATED not in file.relative_to(web).parts:
                digest.update(file.relative_to(web).as_posix().encode() + b"\0" + file.read_bytes())
    return digest.hexdigest()


def why_missing(dist: Path) -> str:
    """Return why `dist` has no pages and how to build them, or an empty string if it has them."""
    if (dist / "index.html").exists():
        return ""
    reason = dist / "missing.txt"
    if reason.exists():
        return reason.read_text("utf-8")
    return "Run pip install -e . to build them."


def warning() -> str:
    """Return a warning if this installation has no pages, or else an empty string."""
    why = why_missing(DIST)
    return why and f"the web pages were not built; the APIs and the command line work without them. {why}"


def outdated_warning() -> str:
    """Return a warning if a clone's install built the pages from other sources, or else an empty string."""
    web = DIST.parent
    try:
        if not (web / "src").is_dir() or (DIST / "made-of").read_text() == source_hash(web):
            return ""
    except OSError:  # pages that were built by hand have no stamp
        return ""
    return f"the web pages are older than their source. To rebuild them, run `pip install -e .` in {web.parents[1]}."
