"""Figures and notes that are newer than the saved benchmark runs.

The page and the READMEs show this only beside runs of `COMMIT`, so measuring again removes it.
"""

from __future__ import annotations

from typing import Final

from benchmarks.catalogue import HUNG_DISK, PAUSE, Row

COMMIT: Final = "f6f74709"
MEASURED_RELEASE: Final = "0.14.0"
RELEASE: Final = "0.15.0"
# Our outage, etcd's, and their ratio, as "Failovers" in benchmarks/README.md gives them.
OUTAGES: Final[dict[Row, tuple[str, str, str]]] = {
    PAUSE: ("0.43 s", "0.35 s", "1.25"),
    HUNG_DISK: ("0.99 s", "0.35 s", "2.8"),
}
FAILED_ORDERS: Final = (
    "The saved run does not say at which load the orders failed. It sums all its loads, of which the heaviest has "
    "10,000 subscribers who send 1,000 orders per second. With that many subscribers, the leader answered `OVERLOADED` "
    "to a user's second order, and to all orders during a short stall. "
    f"Release {RELEASE} fixes that (commit 915c6443), and the figures above are from before the fix. "
    "No order failed in [a later run](README.md#many-users)."
)
