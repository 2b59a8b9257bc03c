"""Hands a node's parts to its API server."""

from __future__ import annotations

from functools import partial

from msgspec.structs import asdict

from api.context.parts import (
    ApiContext,
    BackupSources,
    HistorySources,
    MarketSources,
    Monitoring,
    Policy,
    Process,
    Schedule,
    Security,
)
from node.history.change_feed import ChangeFeed
from node.history.repair_source import RepairSource
from node.host import cores, mail
from node.host.config.loader import ClusterConfig
from node.host.runtime import boot, entropy
from node.host.runtime.clock import Clock, CorrectedClock
from node.server import api_worker
from node.server.parts.assembly import Parts
from node.server.parts.health import NodeHealth
from node.server.up_hooks import ctp_port


def build_context(config: ClusterConfig, name: str, clock: Clock, parts: Parts) -> ApiContext:
    security = parts.security
    state = parts.state
    market = parts.market
    replica = parts.raft.replica
    health = NodeHealth(parts, config.api)
    workers = api_worker.count(config)
    return ApiContext(
        node=name,
        cluster=config.id,
        settings=config.api,
        clock=CorrectedClock(clock, replica.time_ns),
        machine=state.machine,
        tape=state.tape,
        hub=state.hub,
        replica=replica,
        security=Security(
            keys=security.keys,
            seals=security.seals,
            tls=security.tls,
            trust=security.trust,
            peer_days_left=security.peer_days_left,
            api_days_left=security.api_days_left,
            random_bytes=entropy.random_bytes,
        ),
        history=HistorySources(
            queries=state.queries,
            changes=ChangeFeed(state.machine, state.history, state.queries),
            repair_source=RepairSource(state.history, state.queries),
            gaps=parts.history.gaps,
        ),
        backups=BackupSources(streams=parts.backups.streams, scheduled=parts.backups.status),
        policy=Policy(
            funding=config.accounts,
            raft=asdict(config.raft),
            demo=config.accounts.self_service_funding and config.demo.traders > 0,
            margins_cover_a_day=config.market.margins_cover_a_day,
            configured_terms=parts.settings.edits.configured_terms,
            configured_product=parts.settings.edits.configured_product,
        ),
        monitoring=Monitoring(
            stats=state.stats,
            health=health,
            server_errors=health.server_errors,
            disk=lambda: parts.cluster.disk.now,
            ask_members=parts.cluster.members.ask,
            tracer=state.tracer,
        ),
        market=MarketSources(
            is_bootstrapped=market.is_bootstrapped,
            player=market.player,
            live=market.live,
            prepare_quotes=market.generator.prepare_quotes,
            prepare_chart=market.generator.prepare_chart,
        ),
        schedule=Schedule(
            holidays=config.holidays,
            holiday_warning=market.rollover.calendar_warning,
            next_settlement_ns=market.settlement.scheduled_ns,
            settlement_overdue_s=market.settlement.overdue_s,
            settlement_warning=market.settlement.warning,
            is_settlement_automatic=market.settlement.is_automatic,
        ),
        process=Process(
            boot_id=boot.boot_id(),
            supervisor=parts.supervisor,
            mailer=mail.create_sender(config),
            workers=workers,
            worker_command=api_worker.command(config, name),
            password_threads=cores.password_threads(config, name, workers),
            ctp_port=partial(ctp_port.announced, config.data_dir),
        ),
    )
