"""The leader's work for the exchange: its set-up, timers, listings and settlements, and its sources of prices."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from functools import partial

import trio

from api.context.monitoring.problems import report
from api.context.supervisor import Supervisor
from api.operations.queries.risk_warnings import RiskWarnings
from consensus.ports import ReplicaStatus, Role
from node.host.config.loader import ClusterConfig
from node.host.runtime.clock import Clock, CorrectedClock
from node.prices.playback import opening
from node.prices.playback.peers import SharedFiles
from node.server.parts import Tasks
from node.server.parts.cluster import ClusterPart
from node.server.parts.raft import RaftPart
from node.server.parts.security import SecurityPart
from node.server.parts.state import StatePart
from node.server.tasks.market import bootstrap
from node.server.tasks.market.advance_clock import ClockAdvancer
from node.server.tasks.market.daily_settlement import DailySettlement
from node.server.tasks.market.generator import MarketGenerator, demo_settings
from node.server.tasks.market.live_prices import LivePrices
from node.server.tasks.market.long_pauses import LongPauses
from node.server.tasks.market.player import Player
from node.server.tasks.market.quote_probe import QuoteProbe
from node.server.tasks.market.rollover import Rollover
from node.server.up_hooks import demo_lock
from qaexchange.bodies.admin.cluster import Problem


class MarketPart:
    def __init__(
        self,
        config: ClusterConfig,
        name: str,
        clock: Clock,
        supervisor: Supervisor,
        own_token: Callable[[], str],
        first_bar_ns: Callable[[str], Awaitable[int | None]],
        security: SecurityPart,
        state: StatePart,
        raft: RaftPart,
        cluster: ClusterPart,
    ) -> None:
        self._replica = replica = raft.replica
        self._machine = machine = state.machine
        self._cluster = cluster
        self._administrator = security.administrator
        self._recorded_opening = partial(opening.commands, config, name) if opening.is_requested(config) else None
        self._setup = [] if self._recorded_opening else config.market_commands()
        self._has_bootstrapped = False  # this node has committed the bootstrap commands
        self._role_changed = trio.Event()
        replica.add_role_listener(self._on_role)

        log_clock = CorrectedClock(clock, replica.log_time_ns)
        self.clock_advancer = ClockAdvancer(
            replica,
            machine,
            log_clock,
            self.is_bootstrapped,
            lambda: state.candles.due_ns,
            lambda: self.generator.tick_due_ns(state.quotes.due_ns),
            replica.pulse,
        )
        self.rollover = Rollover(
            replica, machine, log_clock, self.is_bootstrapped, config.contracts, config.holidays, config.products
        )
        self.settlement = DailySettlement(replica, machine, log_clock, config.market.settle_at)
        self._risks = RiskWarnings(machine)

        recordings = SharedFiles(opening.store_of(config, name), raft.others, own_token, security.trust)
        self.player = Player(replica, machine, recordings, config.data_dir, log_clock)
        state.hub.on_published(self.player.entry_applied)
        self.live = LivePrices(replica, machine, log_clock, config.contracts, config.holidays)
        self.long_pauses = LongPauses(machine, self.live.expects_quotes)
        self.generator = MarketGenerator(
            replica,
            machine,
            log_clock,
            self._may_generate,
            demo_settings(config.demo, classroom=bool(config.classroom), has_seed=config.has_demo_seed),
            partial(demo_lock.current_run, config.data_dir),
            state.hub.market.subscribed,
            config.standing_months,
            first_bar_ns,
            partial(demo_lock.is_kept, config.data_dir),
        )
        replica.before_proposal = supervisor.guard("generator", self.generator.before_proposal)
        self.quote_probe = QuoteProbe(machine, lambda: replica.status().can_commit and self._may_generate())

    def tasks(self) -> Tasks:
        return {
            "bootstrap": self._bootstrap,
            "clock": self.clock_advancer.run,
            "rollover": self.rollover.run,
            "settlement": self.settlement.run,
            "playback": self.player.run,
            "recordings": self.player.keep_files,
            "generator": self.generator.run,
            "live_prices": self.live.run,
            "long_pauses": self.long_pauses.run,
            "quote_probe": self.quote_probe.run,
        }

    def problems(self, status: ReplicaStatus) -> Iterator[Problem]:
        yield from self.quote_probe.problems()
        if not status.can_commit:  # a follower's state may be old, and so is a new leader's while it replays its log
            return
        yield from report("settlement_overdue", self.settlement.warning())
        yield from report("stops_waiting", self.long_pauses.warning())
        yield from report("calendar_ends", self.rollover.calendar_warning())
        yield from self._risks.problems()
        if self.live.is_silent():
            text = "the live feed is lost, so its quotes are withdrawn; see docs/alerts.md#exchangelivepricessilent"
            yield from report("feed_lost", text)

    def is_bootstrapped(self) -> bool:
        """Return True once the initial market and administrator have been set up, even if some setup commands were
        rejected.
        """
        return self._has_bootstrapped or not bootstrap.missing(self._machine, self._setup, self._administrator)

    def _may_generate(self) -> bool:
        return self.is_bootstrapped() and not self._cluster.disk.now.refusal and not self.live.is_following

    def _on_role(self, role: Role, leader: str | None, term: int) -> None:
        self._role_changed.set()
        self.clock_advancer.role_changed()

    async def _bootstrap(self) -> None:
        """Each time this node becomes the leader, propose any setup commands that a new cluster still needs, such as
        creating the administrator.
        """
        while True:
            self._role_changed = trio.Event()
            while self._replica.status().role == "leader":
                if self._replica.status().can_commit and await bootstrap.propose(
                    self._replica,
                    self._machine,
                    self._setup,
                    self._administrator,
                    self._cluster.members.initial_rules_level,
                    self.rollover.first,
                    self._recorded_opening,
                    self.rollover.batches,
                ):
                    self._has_bootstrapped = True
                    break
                await trio.sleep(0.05)
            await self._role_changed.wait()
