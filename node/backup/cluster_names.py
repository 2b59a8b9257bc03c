"""Random names for new and restored clusters."""

from __future__ import annotations

import re
from typing import Final

from node.host.runtime import entropy

ID_MAX: Final = 32
SUFFIX_BYTES: Final = 3  # random suffix of the new cluster id, so that two restores get different ids


def first_id(prefix: str) -> str:
    """Return a name for a new cluster. Its underscore keeps `may_descend` from taking it for a restored one."""
    return _with_suffix(prefix, "_")


def new_id(old: str) -> str:
    """Return a name for the cluster that a restore of the cluster `old` creates."""
    return _with_suffix(old, "-")


def _with_suffix(name: str, separator: str) -> str:
    suffix = separator + entropy.random_bytes(SUFFIX_BYTES).hex()
    return name[: ID_MAX - len(suffix)] + suffix


def may_descend(cluster: str, old: str) -> bool:
    """Return whether one or more restores of the cluster `old` can have produced the name `cluster`."""
    digits = 2 * SUFFIX_BYTES
    suffixes = f"(-[0-9a-f]{{0,{digits}}})*-[0-9a-f]{{{digits}}}"  # a long name cuts an earlier suffix short
    return cluster != old and re.fullmatch(re.escape(old[: ID_MAX - digits - 1]) + suffixes, cluster) is not None
