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
    Declared("diff_orders/next login/trades/*/seqno", "is now its trade number", Shows.AT_ONCE),
    Declared("*/withdraw_quota", "leaves room for resting orders"),
    Declared("*/WithdrawQuota", "leaves room for resting orders"),
    Declared("product_codes/own contract/data/warning", "had no price limits and never expired", Shows.AT_ONCE),
    Declared("*/key reused, rejected/error/outcome", "outcome now covers the key", Shows.AT_ONCE),
]
