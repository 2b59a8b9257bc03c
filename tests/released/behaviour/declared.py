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


DECLARED: list[Declared] = [
    Declared("stop_by_client_id/pending/status", "`by-client-id` said that a pending or failed stop", Shows.AT_ONCE),
    Declared("cancel_all_in_a_product/cancel/data/*", "`cancel-all` with a product code covers all months"),
    Declared("zero_in_a_fee/*/open_rate", "a 0 removes only the part of a margin or fee that it names", Shows.AT_ONCE),
]
