"""Configuration of one replica. Times are in milliseconds, sizes in bytes."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from consensus.members.membership import Membership
from consensus.network.tls import TlsFiles
from consensus.ports import Member


@dataclass(frozen=True, slots=True)
class ReplicaConfig:
    """Settings of one replica. All members need the same `cluster` and, initially, the same `members`.

    `members` applies until the log has a membership (`consensus.members.membership`); after that it only provides
    fallback addresses. `node` is one of them, and supplies the addresses and disk id that this node reports.

    The default timings suit a process that also serves the API on shared cores: at 40 ms, a follower must miss seven
    heartbeats before it may ask for an election. They determine failover time only for a paused or partitioned leader.
    A killed leader's connections close, which followers notice at once.
    """

    node: str
    cluster: str
    members: tuple[Member, ...]
    data_dir: Path
    heartbeat_ms: int = 40
    election_min_ms: int = 300
    election_max_ms: int = 600
    entry_commands_max: int = 512
    entry_bytes_max: int = 64 * 1024
    command_bytes_max: int = 256 * 1024  # a command above entry_bytes_max gets an entry of its own
    entries_in_flight_max: int = 8
    waiting_max: int = 20_000  # unresolved commands; beyond this, submissions raise Overloaded
    submit_timeout_ms: int = 2000
    snapshot_entries: int = 100_000  # take a snapshot when the log has grown by this many entries...
    snapshot_bytes: int = 128 * 1024 * 1024  # ...or by this many bytes
    log_entries_kept: int = 20_000  # entries kept before the older of the two snapshots, for lagging members
    log_entries_max: int = 1_000_000  # most entries kept for a lagging member; one further behind gets a snapshot
    # a larger log is not kept for lagging members, because the whole log is in memory
    log_bytes_max: int = 512 * 1024 * 1024
    install_bytes_max: int = 64 * 1024**3  # largest snapshot accepted from another node
    install_patience_ms: int = 120_000  # a snapshot transfer without progress for this long is abandoned
    tls: TlsFiles | None = None  # None: plain TCP links, on loopback only
    later_members: tuple[str, ...] = ()  # other nodes in the configuration; the log decides whether they are members
    listens: tuple[str, int] | None = None  # bind address for links; None: the advertised address
    joining: bool = False  # created after the cluster: inactive until a membership lists its disk id (P22)
    # the other members that must answer before the first election (`formation`); None: any majority may hold it
    awaited: tuple[str, ...] | None = None
    awaited_later: tuple[Member, ...] = ()  # the nodes of `later_members` that must answer too

    def __post_init__(self) -> None:
        names = [member.name for member in self.members]
        if len(set(names)) != len(names):
            raise ValueError(f"members: a name appears twice in {names}")
        if self.node not in names:
            raise ValueError(f"node: {self.node!r} is not one of the members {names}")
        for name in (*names, self.cluster):
            if not name or len(name.encode()) > 64 or not name.isprintable() or "/" in name:
                raise ValueError(f"a name must be 1–64 printable bytes without '/', not {name!r}")
        if not 0 < self.heartbeat_ms * 4 <= self.election_min_ms < self.election_max_ms:
            raise ValueError(
                f"heartbeat_ms ({self.heartbeat_ms}) must be at most a quarter of election_min_ms "
                f"({self.election_min_ms}), which must be below election_max_ms ({self.election_max_ms})"
            )
        if not 0 < self.entry_bytes_max <= self.command_bytes_max <= 256 * 1024:
            raise ValueError(
                "entry_bytes_max must be positive and at most command_bytes_max, which must be at most 262144"
            )
        if not 0 < self.entry_commands_max <= 8192:
            raise ValueError(f"entry_commands_max must be 1–8192, not {self.entry_commands_max}")
        if self.log_entries_kept < 0:
            raise ValueError("log_entries_kept must not be negative")
        for name in (
            "entries_in_flight_max",
            "waiting_max",
            "submit_timeout_ms",
            "snapshot_entries",
            "snapshot_bytes",
            "log_entries_max",
            "log_bytes_max",
            "install_bytes_max",
            "install_patience_ms",
        ):
            if getattr(self, name) <= 0:
                raise ValueError(f"{name} must be positive")

    @property
    def me(self) -> Member:
        return next(member for member in self.members if member.name == self.node)

    def first_membership(self) -> Membership:
        """Return the cluster members from the configuration file. They apply until the Raft log has a membership entry,
        and have no disk ids (ids of their data directories) yet.
        """
        return Membership.first(
            replace(
                member, disk="", token_key="", voter=member.voter and not (self.joining and member.name == self.node)
            )
            for member in self.members
        )
