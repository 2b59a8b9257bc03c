"""Builds all parts of a node."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable, Iterator

from api.context.supervisor import Supervisor
from node.host.config.loader import ClusterConfig
from node.host.runtime.clock import Clock
from node.server.parts import Part
from node.server.parts.backups import BackupPart
from node.server.parts.cluster import ClusterPart
from node.server.parts.history import HistoryPart
from node.server.parts.market import MarketPart
from node.server.parts.raft import RaftPart
from node.server.parts.security import SecurityPart
from node.server.parts.settings import SettingsPart
from node.server.parts.state import StatePart


class Parts:
    def __init__(
        self,
        config: ClusterConfig,
        name: str,
        clock: Clock,
        rng: random.Random,
        own_token: Callable[[], str],
        first_bar_ns: Callable[[str], Awaitable[int | None]],
    ) -> None:
        """The two callbacks use the API's context, which is built from the parts."""
        self.supervisor = supervisor = Supervisor()
        self.security = security = SecurityPart(config, name, clock)
        self.state = state = StatePart(config, name, clock, supervisor, lambda note: self.raft.replica.tell(note))
        self.raft = raft = RaftPart(config, name, clock, rng, security, state)
        self.cluster = cluster = ClusterPart(config, name, security, raft)
        self.history = HistoryPart(config, supervisor, own_token, security, state, raft, cluster)
        self.backups = BackupPart(config, name, supervisor, state, raft, cluster)
        self.settings = SettingsPart(config, name, clock, state, raft, cluster, self.backups)
        self.market = MarketPart(
            config, name, clock, supervisor, own_token, first_bar_ns, security, state, raft, cluster
        )

    def __iter__(self) -> Iterator[Part]:
        yield from (self.security, self.state, self.raft, self.cluster)
        yield from (self.history, self.backups, self.settings, self.market)
