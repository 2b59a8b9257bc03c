"""The release number of qaexchange. The build reads it from here, and it is in `storage` because every package may
import that.
"""

from __future__ import annotations

from typing import Final

RELEASE: Final = "0.21.0"


def release_order(release: str) -> list[tuple[int, str]]:
    """Return a sort key for a release number, so that "0.10.0" sorts after "0.9.0".

    >>> sorted(["0.10.0", "0.9.0", "0.1.0"], key=release_order)
    ['0.1.0', '0.9.0', '0.10.0']
    """
    return [(len(part), part) for part in release.split(".")]
