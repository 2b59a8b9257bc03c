"""Hatch build hook for the standalone client distribution.

It bundles the modules that the client shares with the server. In the repository they are outside this directory, and in
an sdist they are inside it.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

SHARED = ("bodies", "frame_reader.py", "poller.py", "tls_stream.py")
PACKAGES = ("calls", "strategy", "vnpy", "websocket")
ALIASES = ("aliases.py", "aliases.txt")


class BundleSharedModules(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        client = Path(self.root)
        included = build_data["force_include"]
        for name in ALIASES:
            archived = client / name
            source = archived if archived.exists() else client.parents[1] / "storage" / name
            included[str(source)] = name if self.target_name == "sdist" else f"api/bodies/{name}"
        into = "" if self.target_name == "sdist" else "api/"
        for name in SHARED:
            archived = client / name
            included[str(archived if archived.exists() else client.parent / name)] = f"{into}{name}"
        if self.target_name == "sdist":
            return
        for file in (*client.glob("*.py"), client / "py.typed", *(client / name for name in PACKAGES)):
            if file.name not in (*SHARED, *ALIASES):
                included[str(file)] = f"api/client/{file.name}"
        included[str(client / "_qaexchange")] = "qaexchange"
        del included[__file__]
