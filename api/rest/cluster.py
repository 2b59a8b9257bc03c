"""Routes about the node and the cluster.

Health checks, metrics, cluster status, time and error codes are public. Membership changes, leadership transfer,
snapshots and backups are for administrators.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import Any, Final

import trio

from api.access.identity.actions import VIEW_RISK
from api.access.identity.permissions import P, any_of
from api.access.identity.principal import authenticate
from api.access.identity.redaction import redacted
from api.access.limits.pacing import pace
from api.base.errors import BOOTSTRAPPING, CATALOGUE, OVERLOADED, SERVICE_UNAVAILABLE, ApiError, Malformed, Unavailable
from api.base.ports import MemberHistory
from api.base.schemas.trading import ChangeMembers, LeaderQuery, LogQuery, TransferLeadership
from api.context.monitoring.health import (
    faults,
    forwarding_fault,
    is_leaders_api_closed,
    member_fault,
    passes_transfers_on,
    quorum_in_words,
    readiness,
    stalls,
)
from api.context.monitoring.history_copies import describe_gaps, removal_problem
from api.context.parts import ApiContext
from api.rest import rules
from api.rest.route import Call, Result, Route, about_node, operate, write
from api.rest.stream import TAR, Stream
from api.services.metrics import NodeSample, json_metrics
from api.services.prometheus import CONTENT_TYPE, exposition, money_exposition
from consensus.errors import ChangeRefused, SnapshotFailed
from consensus.ports import AddMember, Member, MemberChange, RemoveMember, ReplaceMember, ReplicaStatus
from node.exchange.codec import encode_command
from node.exchange.commands import RecordAccess
from node.exchange.markets.live_prices import has_real_prices
from node.views.exchange_identity import identity_of
from qaexchange.bodies.nodes import Leader

log = logging.getLogger(__name__)

READY_RETRY_MS: Final = 1_000
SNAPSHOT_WAIT_S: Final = 300.0
DISK_SHOWN: Final = 8  # hex digits of a disk id
BACKUP_RETRY_MS: Final = 5_000
HISTORY_CHECKS: Final = 4  # attempts before a removal is rejected
HISTORY_CHECK_S: Final = 0.1
HASH_STEPS: Final = (4, 64)  # `recent_hashes` are at multiples of these, so that nodes report the same entries


async def livez(call: Call) -> Result:
    """Check that the process is alive."""
    return Result({"status": "alive", "node": call.context.node})


async def readyz(call: Call) -> Result:
    """Check that this node accepts writes. Returns 200 only on a leader that can commit, otherwise 503 with the
    reasons.
    """
    status = call.context.replica.status()
    return _verdict(status, _readiness_failures(call, status), "ready")


def _readiness_failures(call: Call, status: ReplicaStatus) -> list[str]:
    """Return the reasons why a write to this node would fail now; empty if it would succeed."""
    reasons = readiness(status)
    if not reasons and not call.context.market.is_bootstrapped():
        reasons.append(BOOTSTRAPPING)
    return reasons


async def health(call: Call) -> Result:
    """Check that this node is healthy. Returns 200 if it leads a cluster that commits, or follows a leader and
    syncs its entries. Otherwise returns 503 with the reasons.
    """
    status = call.context.replica.status()
    return _verdict(status, faults(status), "ok")


async def caught_up(call: Call) -> Result:
    """Check that this node is healthy and up to date. Like `/health`, but a follower returns 503 until it has applied
    everything that its leader has committed, and any node returns 503 while it fetches missing history from the others.
    With `forward_to_leader`, so does a follower that cannot reach the leader's API.
    """
    status = call.context.replica.status()
    reasons = faults(status)
    if not reasons and not status.caught_up:
        reasons.append(
            f"this node is catching up with {status.leader}, and has applied the log up to entry {status.applied_index}"
        )
    if not reasons and call.context.monitoring.health.is_fetching_history():
        reasons.append(f"this node is fetching {describe_gaps(_own_history(call.context))} from the other nodes")
    if fault := forwarding_fault(call.context.settings, status):
        reasons.append(f"this node {fault}")
    return _verdict(status, reasons, "ok")


def _own_history(context: ApiContext) -> MemberHistory:
    version = context.replica.status().membership_version
    sources = context.monitoring.health.history_sources()
    return MemberHistory(context.machine.index, version, context.history.gaps(), sources)


def _verdict(status: ReplicaStatus, reasons: list[str], word: str) -> Result:
    if reasons:
        raise Unavailable(
            SERVICE_UNAVAILABLE,
            "; ".join(reasons),
            retry="after_ms",
            retry_after_ms=READY_RETRY_MS,
            details={"reasons": reasons, "node": status.node, "role": status.role, "term": status.term},
        )
    return Result({"status": word, "node": status.node, "role": status.role, "term": status.term, "reasons": []})


async def cluster(call: Call) -> Result:
    """Get the cluster status as this node sees it.

    `can_commit` is true if this node accepts writes (see `/readyz`); if not, `hindrances` lists the reasons. `lag` is
    in log entries; only the leader knows it for other members. `clock_off_ms` is how far a member's clock is ahead of
    the majority's, and `log_ahead_ms` how far the log's time is ahead of it. If `forwards` is true, `?node=NAME`
    returns that member's view. The leader counts the voters that could form the next majority in `in_sync`, and gives
    each other voter a `fault`.
    """
    context = call.context
    seen = NodeSample(call.services)
    status = seen.status
    failures = _readiness_failures(call, status)
    peers = {peer.name: peer for peer in status.peers}
    learning = {learner.name: learner.why for learner in status.learning}
    timings = context.replica.timings()
    members: list[dict[str, Any]] = []
    for member in status.members:
        row: dict[str, Any] = {
            **_row(member),
            "disk": member.disk[:DISK_SHOWN],
            "leads": member.name == status.leader,
            "learning": learning.get(member.name),
            "fault": member_fault(status, member),
        }
        peer = peers.get(member.name)
        if peer is None:
            row |= {"connected": True, "heard_ms": 0.0, "match_index": status.durable_index}
            row["clock_off_ms"] = status.clock_off_ms
        else:
            row |= {"connected": peer.connected, "heard_ms": peer.heard_ms, "match_index": peer.match_index}
            row["clock_off_ms"] = peer.clock_off_ms
        row["round_trip_ms"] = None if peer is None else peer.round_trip_ms
        known = row["match_index"]
        row["lag"] = status.last_index - known if known is not None else None
        members.append(row)
    problems = context.monitoring.health.problems(status)
    return Result(
        {
            "cluster_id": context.cluster,
            "release": context.release,
            "rules": rules.shown(context),
            "node": status.node,
            "role": status.role,
            "leader": status.leader,
            "quorum": status.quorum,
            "quorum_text": quorum_in_words(status),
            "can_commit": not failures,
            "hindrances": failures,
            "sheds": status.sheds and context.market.is_bootstrapped(),
            "in_sync": status.in_sync,
            "stalls": stalls(status),
            "keeps_up": status.keeps_up,
            "caught_up": status.caught_up,
            "election_min_ms": status.election_min_ms,
            "raft": context.policy.raft,
            "boot_id": context.process.boot_id,
            "majority_round_trip_ms": status.majority_round_trip_ms,
            "leaders_api_closed": is_leaders_api_closed(status),
            "usual_sync_ms": status.usual_sync_ms,
            "snapshot_running_s": status.snapshot_running_ms / 1000,
            "applied_index": context.machine.index,
            "processed_index": status.applied_index,
            "state_hash": context.machine.digest().hex(),
            "state_time_ns": context.machine.time_ns,
            "recent_hashes": _recent_hashes(context),
            "now_ns": context.clock.wall_ns(),
            "order_count": context.machine.order_count,
            "commit_count": 0 if timings is None else timings.commit.counts[-1][1],
            "commit_total_ms": 0.0 if timings is None else round(timings.commit.sum_s * 1000, 3),
            **json_metrics("cluster", seen),
            "certificate_days_left": context.security.peer_days_left(),
            "signing_key": context.security.keys.active,  # key ids are not secret: every token shows one
            "signing_keys": list(context.security.keys.keys),
            "node_key": signer.kid if (signer := context.security.keys.nodes.signer) is not None else None,
            "history_gaps": context.history.gaps(),
            "invariant_broken": context.monitoring.health.is_invariant_broken(),  # its text may name accounts
            "history_fetching": context.monitoring.health.is_fetching_history(),
            "history_sources": context.monitoring.health.history_sources(),
            "backups": context.backups.scheduled(),
            "disk_room": context.monitoring.disk().room,
            "disk_warning": context.monitoring.disk().warning or None,
            "holiday_warning": context.schedule.holiday_warning() or None,
            "config_warnings": [problem.text for problem in problems if problem.kind == "config_edit"],
            "settings": context.monitoring.health.settings_checksums(),
            "settlement_warning": context.schedule.settlement_warning() or None,
            "pause_warning": context.monitoring.health.pause_warning() or None,
            "market_halted": bool(context.machine.switch.halted_index),
            "has_real_prices": has_real_prices(context.machine),
            "plays_only_recording": context.machine.playback.active and not context.machine.generator.running,
            "risk_warning": call.services.warnings.text() or None,
            "problems": problems,
            "refused_links": status.refused_links,
            "installs": [
                {
                    "index": install.index,
                    "from": install.source,
                    "to": install.target,
                    "bytes_held": install.bytes_held,
                    "bytes_total": install.bytes_total,
                }
                for install in status.installs
            ],
            "membership_version": status.membership_version,
            "membership_committed": status.membership_committed,
            "removed": status.removed,
            "forming": status.forming,
            "blocked_commands": context.monitoring.health.blocked_commands(),
            "members": members,
            "forwards": context.settings.forward_to_leader,
            "compiled": not context.monitoring.stats.interpreted_because,
            "interpreted_because": context.monitoring.stats.interpreted_because or None,
        }
    )


def _recent_hashes(context: ApiContext) -> list[dict[str, int | str]]:
    now = context.machine.index
    indexes = sorted({now, *((now // step - back) * step for step in HASH_STEPS for back in (0, 1))}, reverse=True)
    digests = ((index, context.hub.digest_at(index)) for index in indexes)
    return [{"log_index": index, "state_hash": digest.hex()} for index, digest in digests if digest is not None]


async def metrics(call: Call) -> Result:
    """Get this node's metrics in the Prometheus text format.

    With `[api] public_fund_metrics = false`, the insurance fund and the debts are included only for a token or API key
    that may read `/admin/risk/fund`.
    """
    services = call.services
    newest = services.metrics.get(partial(exposition, services))
    if call.context.settings.public_fund_metrics or _may_view_fund(call):
        newest += services.money_metrics.get(partial(money_exposition, services))
    return Result(None, document=newest, headers={"Cache-Control": "no-store"})


def _may_view_fund(call: Call) -> bool:
    """Return True if the caller may see the fund. A bad token gives False, or Prometheus would see the node as down."""
    try:
        call.services.leadership.require_recent_leader()  # or the node may have missed a revocation
        caller = authenticate(call.services.tokens, call.context.machine, call.authorization, call.origin)
        caller.require(VIEW_RISK)
    except ApiError:
        return False
    return True


async def current_leader(call: Call) -> Result:
    """Get the leader that this node knows. Ask another node this when your own has fallen silent.

    With `wait_ms`, the node answers as soon as it knows a leader of a term above `after_term`, or when that time is up.
    A node on which many clients wait answers at once.
    """
    leadership = call.services.leadership
    if call.query.wait_ms:
        await leadership.wait_for_leader(call.query.after_term, call.query.wait_ms / 1000)
        await pace()  # a new leader's first heartbeats must not wait for all these answers
    identity = identity_of(call.context.machine)
    hint = leadership.body()
    if hint is None:
        return Result(Leader(leadership.term, leadership.leader, None, [], leadership.age_ms, identity))
    followers = [url for url in leadership.urls() if url != hint["url"]]
    return Result(Leader(leadership.term, leadership.leader, hint["url"], followers, leadership.age_ms, identity))


async def elections(call: Call) -> Result:
    """List the last 100 leader changes that this node has seen since it started, newest first.

    `without_leader_ms` is the time from the old leader's last message until this node knew the new one. It is null for
    an entry without a leader.
    """
    return Result({"node": call.context.node, "elections": list(reversed(call.services.elections.kept))})


async def time(call: Call) -> Result:
    """Get the current time and the time of the last applied log entry.

    If this node's clock is wrong, the time comes from the clocks of the majority of nodes.
    """
    context = call.context
    return Result({"time_ns": context.replica.time_ns(), "state_time_ns": context.machine.time_ns})


async def errors(call: Call) -> Result:
    """List all error codes."""
    return Result({"errors": [entry._asdict() for entry in CATALOGUE], "total": len(CATALOGUE)})


def _row(member: Member) -> dict[str, Any]:
    return {
        "name": member.name,
        "raft": f"{member.host}:{member.port}",
        "api_url": member.api_url,
        "voter": member.voter,
        "disk": member.disk,
    }


def _note(call: Call, action: str, subject: str = "") -> None:
    """Record an action in the audit trail before performing it, because this node may no longer be the leader
    afterwards.
    """
    call.services.audit_trail.note(_record(call, action, subject))


def _record(call: Call, action: str, subject: str) -> RecordAccess:
    return RecordAccess(action, subject, by=call.principal.user_id, origin=call.origin)


async def change_members(call: Call) -> Result:
    """Add, remove or replace one node. Returns once the change is committed. A new node is a learner until it catches
    up. A member that may have the only copy of history rows can leave only with `accept_history_loss`.
    """
    body: ChangeMembers = call.body
    change = _change(body)
    context = call.context
    if body.name is not None and not body.accept_history_loss:
        await _check_history_stays(context, body.name, new_disk=body.node is not None and body.node.name == body.name)
        call.check_again()
    action = f"members {body.action}{', accepting history loss' if body.accept_history_loss else ''}"
    _note(call, action, body.node.name if body.node is not None else body.name or "")
    changed = await context.replica.change_members(change)
    log.info(
        "cluster membership changed to version %d at log entry %d: %s, requested by user %s",
        changed.version,
        changed.index,
        change,
        call.principal.user_id,
    )
    return Result(
        {
            "index": changed.index,
            "version": changed.version,
            "note": changed.note,
            "members": [_row(member) for member in changed.members],
            "keys_left": []
            if body.name is None
            else _keys_left(
                body.name,
                shared=bool(context.security.keys.active),
                signs=context.security.keys.nodes.signer is not None,
                secured=context.security.peer_days_left() is not None,
            ),
        }
    )


async def _check_history_stays(context: ApiContext, leaving: str, *, new_disk: bool) -> None:
    """Raise ChangeRefused if removing a member may lose history rows.

    The result holds for the current membership only, so the caller must start the change without awaiting anything.
    """
    leader = _own_history(context)
    if leaving not in {member.name for member in context.replica.status().members}:
        return  # the replica rejects the change
    if leaving != context.node and not leader.gaps:
        return
    problem = ""
    for attempt in range(HISTORY_CHECKS):
        await trio.sleep(attempt * HISTORY_CHECK_S)  # followers apply entries a moment after the leader
        answers = await context.monitoring.ask_members()
        members = {member.name: member.history for member in answers}
        members[context.node] = now = _own_history(context)
        if now.membership_version != leader.membership_version:
            raise ChangeRefused("the membership has just changed; check `qaexchange node list` and try again")
        problem = removal_problem(leaving, members, leader, new_disk=new_disk)
        if not problem:
            return
        if None in members.values():
            break  # asking again could take longer than the client waits
    raise ChangeRefused(problem)


def _keys_left(name: str, *, shared: bool, signs: bool, secured: bool) -> list[dict[str, str]]:
    """List the secret keys that the removed node `name` could still use, and how to rotate each.

    `shared` is true if the nodes have a shared key for signing tokens, `signs` if each now signs with its own key, and
    `secured` if connections between nodes use certificates.
    """
    tokens = {
        "files": "jwt.json",
        "allow": "sign tokens for any user",
        "command": "qaexchange rotate-keys --force",
        "then": "run it three times in a row, copying jwt.json to every member after each run. All users must then "
        "log in again",
    }
    if signs:
        tokens["command"] = "qaexchange rotate-keys --retire"
        tokens["then"] = (
            "copy jwt.json to every member. Users who logged in before the rules of 0.5.0 took effect must log in again"
        )
    certificate = {
        "files": f"{name}.pem, {name}.key",
        "allow": "connect to nodes that have not yet learned of its removal, and pose as a node to clients",
        "command": "qaexchange rotate-keys --certificates",
        "then": "run it three times on the machine that has ca.key, following its instructions after each run",
    }
    return [*([tokens] if shared else []), *([certificate] if secured else [])]


def _change(body: ChangeMembers) -> MemberChange:
    """Convert a request to a cluster membership change. Raises Malformed if its fields do not fit the action."""
    name, node = body.name, body.node
    member = None if node is None else Member(node.name, node.host, node.port, node.api_url, node.disk)
    if body.action == "add" and member is not None and name is None:
        return AddMember(member)
    if body.action == "remove" and member is None and name is not None:
        return RemoveMember(name)
    if body.action == "replace" and member is not None and name is not None:
        return ReplaceMember(name, member)
    raise Malformed(
        'action "add" requires the field `node`, "remove" requires `name`, and "replace" requires both',
        zh="添加须提供 node，移除须提供 name，替换须同时提供两者",
    )


async def transfer(call: Call) -> Result:
    """Transfer leadership to another member. Returns once the new leader is known. Other requests wait or are
    redirected meanwhile. A follower that cannot reach the leader's API passes this request on over the Raft link.
    """
    body: TransferLeadership = call.body
    context = call.context
    if passes_transfers_on(context.replica.status()):
        record = encode_command(redacted(_record(call, "transfer", body.target or "")))
        leader = await context.replica.transfer_through_leader(body.target, record)
    else:
        _note(call, "transfer", body.target or "")
        leader = await context.replica.transfer(body.target)
    log.info("transferred leadership to %s, requested by user %s", leader, call.principal.user_id)
    return Result({"leader": leader, "url": call.services.leadership.url(leader)})


async def take_snapshot(call: Call) -> Result:
    """Write a snapshot on this node. Returns once the snapshot is durable and has been read back, or fails
    after five minutes.
    """
    try:
        with trio.fail_after(SNAPSHOT_WAIT_S):
            index = await call.context.replica.take_snapshot()
    except trio.TooSlowError:
        raise SnapshotFailed(
            f"no snapshot was finished within {SNAPSHOT_WAIT_S:g} s, and the node is still writing it; check its disk"
        ) from None
    # Not audited: the audit record would change the state, so a repeated request would write another snapshot.
    log.info("wrote a snapshot of entry %d, requested by user %s from %s", index, call.principal.user_id, call.origin)
    return Result({"node": call.context.node, "index": index})


async def stream_backup(call: Call) -> Result:
    """Download a backup of this node as a tar archive.

    Only one download can run at a time. The archive ends with a completion marker, and is incomplete without it.
    """
    context = call.context
    if context.backups.streams.busy:
        message = f"{context.node} is already streaming a backup; wait, or use another node"
        raise Unavailable(
            OVERLOADED,
            message,
            retry="after_ms",
            retry_after_ms=BACKUP_RETRY_MS,
            zh="本节点正在传输另一份备份，请稍后重试或改用其他节点",
        )
    what = f"the backup of {context.node} for user {call.principal.user_id}"
    _note(call, "backup", context.node)
    log.info("%s begins", what)
    name = f"{context.cluster}-{context.node}-{context.machine.index}.tar"
    return Result(None, stream=Stream(context.backups.streams.open(), TAR, name, what))


async def stream_log(call: Call) -> Result:
    """Download this node's committed log entries as a tar archive, as `qaexchange chaos attach` does.

    An archive of the whole log also has the snapshots from which it can be replayed. It has no trading history, and
    does not count as a backup.
    """
    context = call.context
    call.services.audit_trail.note_repeated(_record(call, "log download", context.node))
    name = f"{context.cluster}-{context.node}-log.tar"
    return Result(None, stream=Stream(context.backups.streams.open_log(call.query.first), TAR, name, what=""))


ROUTES: Final[tuple[Route, ...]] = (
    about_node("/livez", livez),
    about_node("/readyz", readyz),
    about_node("/health", health),
    about_node("/health/caught-up", caught_up),
    about_node("/metrics", metrics, produces=CONTENT_TYPE),
    about_node("/api/cluster", cluster),
    about_node("/api/cluster/leader", current_leader, query=LeaderQuery),
    about_node("/api/cluster/elections", elections),
    about_node("/api/time", time),
    about_node("/api/errors", errors),
    operate("/admin/cluster/snapshot", any_of(P.MANAGE_CLUSTER), take_snapshot),
    operate("/admin/cluster/backup", any_of(P.MANAGE_CLUSTER), stream_backup, produces=TAR),
    operate("/admin/cluster/log", any_of(P.MANAGE_CLUSTER), stream_log, produces=TAR, query=LogQuery),
    write("POST", "/admin/cluster/members", any_of(P.MANAGE_CLUSTER), change_members, ChangeMembers),
    write("POST", "/admin/cluster/transfer", any_of(P.MANAGE_CLUSTER), transfer, TransferLeadership),
)
