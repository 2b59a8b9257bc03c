"""Routes that serve the web pages built by `api/web/hatch_build.py`.

Files are read once and kept compressed. `api.server.http_servers.content_encoding` decompresses them for clients that
do not accept gzip.
"""

from __future__ import annotations

import gzip
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from api.base.built_pages import DIST, why_missing
from api.base.errors import RECORD_NOT_FOUND, NotServed
from api.rest.route import Call, Result, Route, about_node
from api.transport.http.origins import page_policy

HTML: Final = "text/html; charset=utf-8"
KINDS: Final = {
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".txt": "text/plain; charset=utf-8",
}
FOREVER: Final = "public, max-age=31536000, immutable"  # asset names contain a hash of their content
_MISSING: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>qaexchange</title>
<h1>The pages were not built</h1>
<p>{why}</p>
<p>The exchange works without them: <a href="/docs">its API</a>.</p>
</html>
"""


@dataclass(frozen=True, slots=True)
class Asset:
    kind: str
    packed: bytes


@lru_cache(maxsize=1)
def assets() -> dict[str, Asset]:
    """Return all assets of the web pages by file name."""
    folder = DIST / "assets"
    files = sorted(folder.iterdir()) if folder.is_dir() else []
    return {file.name: Asset(KINDS[file.suffix], _packed(file.read_bytes())) for file in files if file.suffix in KINDS}


@lru_cache(maxsize=1)
def _index() -> bytes:
    if why := why_missing(DIST):
        return _packed(_MISSING.format(why=why).encode())
    return _packed((DIST / "index.html").read_bytes())


def _packed(data: bytes) -> bytes:
    return gzip.compress(data, 9, mtime=0)


def page(call: Call) -> Result:
    """Return the HTML of the single-page application."""
    headers = {
        "Content-Type": HTML,
        "Content-Encoding": "gzip",
        "Content-Security-Policy": page_policy(call.services),
        "Cache-Control": "no-cache",
        "Referrer-Policy": "no-referrer",
        "Vary": "Accept, Origin",
    }
    return Result(None, document=_index(), headers=headers)


async def asset(call: Call) -> Result:
    """Get a script or style sheet of the web pages."""
    name = call.path["asset"]
    found = assets().get(name)
    if found is None:
        raise NotServed(
            RECORD_NOT_FOUND, f"asset {name!r} is not part of this release; reload the page", zh="页面已更新，请刷新"
        )
    headers = {"Content-Type": found.kind, "Content-Encoding": "gzip", "Cache-Control": FOREVER}
    return Result(None, document=found.packed, headers=headers)


ROUTES: Final[tuple[Route, ...]] = (about_node("/assets/<asset>", asset, produces=", ".join(KINDS.values())),)
