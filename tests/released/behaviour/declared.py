"""The intended differences from the last release. Empty the list when a release is recorded."""

from enum import IntEnum
from typing import NamedTuple


class Shows(IntEnum):
    """The first stage at which a difference shows. It must also show at the later ones."""

    AT_ONCE = 1  # as soon as the node runs this code
    AFTER_UPGRADE = 2  # after `qaexchange upgrade`
    ON_NEW_EXCHANGE = 3  # only on an exchange that this code has created from its own `cluster.toml`


class Declared(NamedTuple):
    path: str  # scene/response/field, where * matches any text
    entry: str  # words from its entry in the newest release's section of CHANGELOG.md
    shows: Shows = Shows.AFTER_UPGRADE


DECLARED: list[Declared] = []
