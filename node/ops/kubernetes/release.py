"""What the chart tells its Jobs about a Helm release, and the names of the release's objects."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import msgspec


class Release(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    name: str
    nodes: int
    storage_size: str
    storage_class: str  # empty for the default class
    public_names: list[str]
    config: dict[str, Any]
    restart: str
    wait_seconds: int

    @property
    def pods(self) -> dict[str, str]:
        """Each node's pod, by the node's name."""
        return {f"n{number + 1}": f"{self.name}-{number}" for number in range(self.nodes)}

    @property
    def hosts(self) -> dict[str, str]:
        """Each node's host name, by the node's name."""
        return {node: f"{pod}.{self.name}" for node, pod in self.pods.items()}

    @property
    def keys(self) -> str:
        """The Secret with the files of `init`. It is written once, and no node mounts it."""
        return f"{self.name}-keys"

    @property
    def bundles(self) -> str:
        """The Secret with the nodes' bundles. The plain manifest has a Secret `-bundles` of its own."""
        return f"{self.name}-nodes"

    @property
    def public(self) -> str:
        """The ConfigMap with the merged `cluster.toml` and all certificates, without their keys."""
        return f"{self.name}-public"

    @property
    def forming(self) -> str:
        """The ConfigMap that lets empty volumes form a cluster (`node.ops.kubernetes.permit`)."""
        return f"{self.name}-forming"


def decode(text: str) -> Release:
    """Read the JSON that the chart renders, keeping decimals exact."""
    return msgspec.convert(msgspec.json.Decoder(float_hook=Decimal).decode(text), Release)
