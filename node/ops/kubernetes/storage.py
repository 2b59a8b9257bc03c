"""Refuses new values of `storage`, which are the only values in the StatefulSet's immutable fields."""

from __future__ import annotations

import math
import string
from fractions import Fraction
from typing import Final

from node.host.errors import ConfigError
from node.ops.kubernetes.client import Kubernetes
from node.ops.kubernetes.release import Release

UNITS: Final = {
    "m": Fraction(1, 1000),
    "": 1,
    **{suffix: 1000**power for power, suffix in enumerate(("k", "M", "G", "T", "P", "E"), 1)},
    **{suffix: 1024**power for power, suffix in enumerate(("Ki", "Mi", "Gi", "Ti", "Pi", "Ei"), 1)},
}


def check_unchanged(kubernetes: Kubernetes, release: Release) -> None:
    """Raise ConfigError if Kubernetes would refuse to update the release's StatefulSet."""
    nodes = kubernetes.get("statefulsets", release.name)
    if nodes is None:
        return
    for claim in nodes["spec"].get("volumeClaimTemplates", []):
        size = claim["spec"]["resources"]["requests"]["storage"]
        if _millibytes(release.storage_size) != _millibytes(size):
            raise _refusal(release, "size", release.storage_size, size)
        class_name = claim["spec"].get("storageClassName", "")
        if release.storage_class != class_name:
            raise _refusal(release, "className", release.storage_class, class_name)


def _millibytes(quantity: str) -> int:
    """Kubernetes rounds a size up to this unit, and stores it in a form of its own: 1.5Gi becomes 1536Mi."""
    number = quantity.rstrip(string.ascii_letters)
    unit = UNITS[quantity.removeprefix(number)]
    return math.ceil(Fraction(number) * unit * 1000)


def _refusal(release: Release, key: str, wanted: str, current: str) -> ConfigError:
    return ConfigError(
        f"storage.{key} = {wanted!r}: the StatefulSet {release.name} has {current!r}, and an upgrade cannot change "
        "that; see docs/kubernetes.md#grow-the-volumes"
    )
