"""The faults that a scenario file can name. This table also feeds the file's errors and the manual."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Literal

from chaos.program.session import LATE_REPLY_S

# Two faults of one group cannot be active on the same node.
Group = Literal["process", "disk", "clock", "order"]


@dataclass(frozen=True, slots=True)
class FaultKind:
    effect: str  # for the manual
    seconds: float | None  # the default length; None if it has no length
    keys: tuple[str, ...] = ()  # besides `fault`, `at`, `overlap` and `seconds`; all but `node` are required
    groups: tuple[Group, ...] = ()
    needs: str = "proxy"  # a name in `chaos.lab.capabilities`
    disables: bool = False  # its nodes do not count towards a majority
    needs_activity: bool = False  # it can be verified only once its nodes write, send or answer something
    hits_leader: bool = False  # always, so it takes no `node`

    @property
    def needs_program(self) -> bool:
        return "order" in self.groups


_NODE: Final = ("node",)
_PROCESS: Final[tuple[Group, ...]] = ("process",)
_DISK: Final[tuple[Group, ...]] = ("disk",)
_ORDER: Final[tuple[Group, ...]] = ("order",)

FAULTS: Final[Mapping[str, FaultKind]] = {
    "drop-request": FaultKind("The order never arrives. All of the program's connections are reset", None, (), _ORDER),
    "drop-reply": FaultKind(
        "The order is committed. All connections are reset before anything comes back", None, (), _ORDER
    ),
    "drop-cancel": FaultKind(
        "The program's next cancel never arrives. All of its connections are reset", None, (), _ORDER
    ),
    "delay-reply": FaultKind(
        "The order is committed. Its connection's replies are held back, by default until the program gives up",
        LATE_REPLY_S,
        (),
        _ORDER,
    ),
    "silence": FaultKind(
        "The order never arrives. Its connection stays open and carries nothing more; new ones work", None, (), _ORDER
    ),
    "kill": FaultKind("The node gets SIGKILL, and restarts later", 2, _NODE, _PROCESS, disables=True),
    "pause": FaultKind("The node is frozen with SIGSTOP", 3, _NODE, _PROCESS, disables=True),
    "isolate": FaultKind("The nodes are cut off from the others, but still reach each other", 3, _NODE),
    "lose-majority": FaultKind("No node can reach another", 3),
    "cut": FaultKind("The link between `node` and `to` carries nothing, either way", 3, ("node", "to")),
    "isolate-and-kill": FaultKind(
        "The leader is cut off until it has entries that no other node has. Then it gets SIGKILL, and restarts later",
        2,
        (),
        _PROCESS,
        disables=True,
        hits_leader=True,
    ),
    "isolate-and-pause": FaultKind(
        "The leader is frozen and cut off. After its successor's first write, it is resumed and sent a read, while "
        "still cut off",
        5,
        (),
        _PROCESS,
        disables=True,
        hits_leader=True,
    ),
    "revoke-and-kill": FaultKind(
        "The leader gets SIGKILL just after it has revoked a key and a login, and restarts later. Its successor is "
        "sent writes with both",
        2,
        (),
        _PROCESS,
        disables=True,
        hits_leader=True,
    ),
    "stop": FaultKind("The node gets SIGTERM, and restarts later", 2, _NODE, _PROCESS, disables=True),
    "kill-all": FaultKind("All nodes get SIGKILL at once, and restart later", 2, (), _PROCESS, disables=True),
    "transfer": FaultKind("The leader is asked to hand over", None, hits_leader=True),
    "delay": FaultKind(
        "The round trip between the nodes and the others takes `ms` longer", 5, ("node", "ms"), needs_activity=True
    ),
    "reset": FaultKind("The node's connections are reset, except a program's", None, _NODE),
    "hang-disk": FaultKind(
        "The node's syncs do not return", 5, _NODE, _DISK, "failpoints", disables=True, needs_activity=True
    ),
    "clock": FaultKind(
        "The node's wall clock jumps by `offset` seconds, at least 60 either way",
        5,
        ("node", "offset"),
        ("clock",),
        "clocks",
        needs_activity=True,
    ),
    "slow-disk": FaultKind(
        "Each of the node's syncs takes `ms` longer", 5, ("node", "ms"), _DISK, "fuse", needs_activity=True
    ),
    "fill-disk": FaultKind(
        "The node's files cannot be created or grow", 5, _NODE, _DISK, "fuse", disables=True, needs_activity=True
    ),
    "power-loss": FaultKind(
        "The node dies and loses what it has not synced. It restarts later",
        2,
        _NODE,
        ("process", "disk"),
        "fuse",
        disables=True,
    ),
    "lose-packets": FaultKind("`percent` of the packets between all nodes are lost", 5, ("percent",), (), "namespaces"),
    "one-way": FaultKind("All packets from `node` to `to` are lost", 3, ("node", "to"), (), "namespaces"),
}
