"""The settings that need Linux. On other systems, a node starts without them."""

from __future__ import annotations

import sys
from dataclasses import replace

import msgspec

from node.host.config.loader import ClusterConfig


def warnings(config: ClusterConfig) -> list[str]:
    """Return a line for each setting that this system ignores."""
    if sys.platform == "linux":
        return []
    is_set = {
        "api.workers": config.api.workers not in ("auto", 0),
        "api.shared_memory": bool(config.api.shared_memory),
    }
    return [f"{key} needs Linux, so the nodes run without it" for key in is_set if is_set[key]]


def without(config: ClusterConfig) -> ClusterConfig:
    """Return the configuration that a node runs with on this system."""
    if not warnings(config):
        return config
    api = msgspec.structs.replace(config.api, workers=0, shared_memory="")
    return replace(config, api=api)
