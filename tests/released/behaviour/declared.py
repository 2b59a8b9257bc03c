"""The intended differences from the last release. Empty the list when a release is recorded."""

from typing import NamedTuple


class Declared(NamedTuple):
    path: str  # scene/response/field, where * matches any text
    entry: str  # words from its entry under "Before you upgrade" in docs/upgrading.md
    before_upgrade: bool = False  # it shows as soon as the node runs this code, not only after `qaexchange upgrade`


DECLARED: list[Declared] = [
    Declared("fix_standby/repeat*/0/150/0", "FIX repeats", before_upgrade=True),
    Declared("fix_standby/repeat*/0/37/0", "FIX repeats", before_upgrade=True),
    Declared("settlement/statement text/data/text/*", "Statement text", before_upgrade=True),
    Declared("stop_and_later_lots/position/data/positions/0/*", "Waiting stops"),
    Declared("stop_moved_after_its_trigger/position/data/positions/0/*", "Waiting stops"),
    Declared("stop_in_parts/stop/0/1", "A stop's volume"),
]
