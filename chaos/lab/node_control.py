"""Settings that the harness passes to `chaos.node` as JSON in an environment variable."""

from __future__ import annotations

from typing import Final, Literal, get_args

import msgspec

CONTROL_VARIABLE: Final = "QAEXCHANGE_CHAOS"
REACHED: Final = ".reached"  # suffix of the file in which the node records the failpoint it reached

Point = Literal[
    "before append",  # received by the leader, not yet logged
    "after append, before fsync",  # written but not synced; followers may have it
    "after fsync, before send",  # on the leader's disk only
    "after quorum, before apply",  # committed but not acknowledged
    "after apply, before reply",
]
POINTS: Final[tuple[Point, ...]] = get_args(Point)

# Steps that end too quickly for the harness to meet them, unless the node holds them back.
SnapshotStep = Literal[
    "write",  # the forked child has raised its OOM score, and has not written the state yet
    "install",  # received in full, not yet synced or renamed
]


class NodeControl(msgspec.Struct, frozen=True, kw_only=True):
    """Test settings for one node process."""

    dial: dict[str, str] = {}  # a member's Raft address → the proxy address to use instead
    front_doors: dict[str, str] = {}  # node → the URL to redirect clients to
    ends: str = ""  # path of the failpoint control file
    syncs: str = ""  # path of the file that, while it exists, gives the seconds by which each sync is delayed
    holds: dict[SnapshotStep, str] = {}  # path of such a file for each of these steps
    applies: str = ""  # path of the file that, while it exists, keeps the node from applying log entries
    boot_id: str = ""  # path of the file that, once it exists, stands in for the boot id of the machine
    bug: str = ""  # name of a bug in `chaos.sim.mutations`
