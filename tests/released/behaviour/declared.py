"""The intended differences from the last release. Empty the list when a release is recorded."""

from typing import NamedTuple


class Declared(NamedTuple):
    path: str  # scene/response/field, where * matches any text
    entry: str  # words from its entry under "Before you upgrade" in docs/upgrading.md
    before_upgrade: bool = False  # it shows as soon as the node runs this code, not only after `qaexchange upgrade`


DECLARED: list[Declared] = []
