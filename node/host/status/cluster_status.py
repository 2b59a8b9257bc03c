"""Cluster status, gathered by polling `GET /api/cluster` on every node.

A cluster can commit if it has a leader that reports so. Nodes agree if they have equal state hashes at equal applied
indexes. `StatusPoller` polls repeatedly under trio. `look_once` polls once, without importing trio and httpx, which
would take most of the time of `qaexchange status`.
"""

from __future__ import annotations

import http.client
import socket
import ssl
import threading
import time
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Literal
from urllib.parse import urlsplit

import msgspec

from node.exchange.levels.rules import FIRST
from node.host.config.loader import ClusterConfig, NodeConfig
from node.host.security import client_tls
from qaexchange.bodies.admin.cluster import Problem, ScheduledBackups
from qaexchange.bodies.nodes import Leader
from qaexchange.errors import ErrorBody
from storage.release import release_order

RESPONSE_BYTES_MAX: Final = 1_048_576
INDEXES_REMEMBERED_MAX: Final = 4_096
_NO_ANSWER: Final = "no answer within"
_OTHER_CLUSTER: Final = "belongs to another cluster"
WHOLE: Final = "every voter is in sync"  # the runbooks wait for these words


class MemberView(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one Raft member, as reported by the queried node. Only a leader knows `match_index`, the member's
    last durable log entry.
    """

    name: str
    raft: str
    api_url: str
    connected: bool
    heard_ms: float | None = None
    match_index: int | None = None
    voter: bool = True
    disk: str = ""  # prefix of the disk id
    leads: bool = False
    lag: int | None = None  # in log entries
    learning: str | None = None  # reason why it is not a voter yet
    clock_off_ms: float | None = None  # offset from the majority's clocks (positive: ahead); None if not reported
    fault: str | None = None  # why it could not help to form the next majority
    round_trip_ms: float | None = None


class RulesView(msgspec.Struct, frozen=True, kw_only=True):
    """The versions of the exchange's rules that a node reports: the active one, and the newest that it supports."""

    level: int = 1  # the active level
    known: int = 1  # the highest level that the node's release supports


class NodeView(msgspec.Struct, frozen=True, kw_only=True):
    """A node's own status: the `data` of `GET /api/cluster`."""

    cluster_id: str
    node: str
    role: Literal["leader", "follower", "candidate"]
    term: int
    leader: str | None
    quorum_text: str
    can_commit: bool
    hindrances: tuple[str, ...] = ()  # reasons why it cannot commit
    commit_index: int
    applied_index: int
    state_hash: str
    orders_per_second: float | None = None
    commit_p50_ms: float | None = None
    commit_p99_ms: float | None = None
    loop_lag_ms: float | None = None
    certificate_days_left: int | None = None  # None if peer connections do not use TLS
    history_gaps: tuple[tuple[int, int], ...] = ()  # ranges of log entries that are missing from its history
    has_real_prices: bool = False  # the latest prices came from a live feed
    market_halted: bool = False
    backups: ScheduledBackups | None = None
    members: tuple[MemberView, ...] = ()
    membership_version: int = 0
    signing_key: str | None = None  # id of the shared key that signs tokens
    signing_keys: tuple[str, ...] = ()  # ids of all shared keys that verify tokens
    node_key: str | None = None  # id of the node's own key, once it signs with it
    removed: str | None = None  # reason why this node is no longer a member
    release: str = FIRST.release  # the first release did not report its version
    rules: RulesView = RulesView()
    compiled: bool | None = None  # the exchange runs compiled; None for releases without compilation
    interpreted_because: str | None = None
    config_warnings: tuple[str, ...] = ()  # edits of its cluster.toml that had no effect
    forming: str | None = None  # why this node, which has no history, does not form a cluster
    blocked_commands: int | None = None  # size of its blocklist
    reachable: int | None = None  # voters, including this node
    in_sync: int | None = None  # voters that could form the next majority
    sheds: bool = False  # it is healthy, but rejects writes for a moment
    stalls: tuple[str, ...] = ()  # what has been stalled on this node for seconds
    election_min_ms: int = 0
    majority_round_trip_ms: float | None = None
    leaders_api_closed: bool = False  # this follower has just failed to reach the leader's API
    usual_sync_ms: float = 0.0
    snapshot_running_s: float = 0.0
    problems: tuple[Problem, ...] = ()
    plays_only_recording: bool = False  # a recording is playing or paused, and the generator is stopped
    processed_index: int = 0  # like `applied_index`, but it counts entries without commands
    durable_index: int = 0  # the last log entry on its disk
    caught_up: bool = True  # it has applied the committed log since its start
    settings: dict[str, str] = {}  # a checksum of each setting that must be the same on all nodes
    raft: dict[str, int] = {}  # its `[raft]` settings, since 0.21.0
    boot_id: str = ""  # changes whenever its machine starts, since 0.21.0


class _Response(msgspec.Struct, frozen=True):
    data: NodeView


class _ErrorResponse(msgspec.Struct, frozen=True):
    error: ErrorBody


class _LeaderResponse(msgspec.Struct, frozen=True):
    data: Leader


_decode: Final = msgspec.json.Decoder(_Response).decode


@dataclass(frozen=True, slots=True)
class PollResult:
    """Result of polling one node: its status, or the reason for the failure."""

    node: NodeConfig
    view: NodeView | None
    problem: str = ""
    is_loading: bool = False  # its API has said so

    @property
    def timed_out(self) -> bool:
        return self.problem.startswith(_NO_ANSWER)

    @property
    def is_of_another_cluster(self) -> bool:
        return self.problem.startswith(_OTHER_CLUSTER)

    @property
    def is_starting(self) -> bool:
        """True if the node is still loading or replaying its log."""
        if self.view is None:
            return self.is_loading
        # Under steady load, a follower with a slow disk never catches up, although it applies all that it has synced.
        return not self.view.caught_up and self.view.processed_index < self.view.durable_index


@dataclass(frozen=True, slots=True)
class HashMismatch:
    """Different state hashes at the same log index, which means that the replicas have diverged."""

    index: int
    hashes: tuple[tuple[str, str], ...]  # (node, state hash), two or more

    def __str__(self) -> str:
        hashes = ", ".join(f"{node} has {state[:12]}" for node, state in self.hashes)
        return f"state hashes differ at index {self.index}: {hashes}"


@dataclass(frozen=True, slots=True)
class Overview:
    """Result of polling all nodes at about the same time, in configuration order."""

    results: tuple[PollResult, ...]
    disagreements: tuple[HashMismatch, ...] = ()

    @property
    def views(self) -> list[NodeView]:
        return [result.view for result in self.results if result.view is not None]

    @property
    def leader(self) -> NodeView | None:
        """Return the leader with the highest term, because a deposed leader may still report itself as leader."""
        return max((view for view in self.views if view.role == "leader"), key=lambda view: view.term, default=None)

    @property
    def busy_leader(self) -> str | None:
        """Return the node that all others follow, if its API did not answer in time."""
        followed = {view.leader for view in self.views}
        slow = (one.node.name for one in self.results if one.timed_out)
        return next((name for name in slow if followed == {name}), None)

    @property
    def slow_to_answer(self) -> set[str]:
        """Return the nodes whose API did not answer in time, although they still take part in Raft."""
        members = self.leader.members if self.leader else ()
        connected = {member.name for member in members if member.connected}
        timed_out = {result.node.name for result in self.results if result.timed_out}
        return {name for name in timed_out if name in connected or name == self.busy_leader}

    @property
    def can_commit(self) -> bool:
        leader = self.leader
        return leader is not None and (leader.can_commit or leader.sheds)

    @property
    def is_whole(self) -> bool:
        """True if the leader counts every voter, and every voter has itself answered that it follows that leader."""
        return self.counts_every_voter and not self.unconfirmed_voters

    @property
    def unconfirmed_voters(self) -> list[str]:
        """Return the leader's voters that have not answered, or that follow another leader or none."""
        leader = self.leader
        if leader is None:
            return []
        following = {view.node for view in self.views if (view.leader, view.term) == (leader.node, leader.term)}
        return [member.name for member in leader.members if member.voter and member.name not in following]

    @property
    def counts_every_voter(self) -> bool:
        """True if the cluster commits, the leader counts every voter, and each has started and could connect again."""
        leader = self.leader
        if leader is None or not self.can_commit or self.member_faults or self.starting_voters:
            return False
        if any((view.certificate_days_left or 0) < 0 for view in self.views if view.node in self.voters):
            return False  # its links last only until they next close
        return leader.in_sync == sum(member.voter for member in leader.members)

    @property
    def starting_voters(self) -> list[str]:
        """Return the voters that are still loading or replaying their log. The leader counts a voter as soon as it
        has the entries on disk, but while it replays them it may answer too late to keep a majority.
        """
        return [result.node.name for result in self.results if result.node.name in self.voters and result.is_starting]

    @property
    def non_members(self) -> set[str]:
        """Return the configured nodes that are not in the membership: not added yet, or removed."""
        view = self.leader or self._newest_membership
        if view is None or not view.members:
            return set()
        return {result.node.name for result in self.results} - {member.name for member in view.members}

    @property
    def _newest_membership(self) -> NodeView | None:
        """Return the node that reports the newest membership, unless none has a membership in its log."""
        views = [view for view in self.views if view.membership_version and view.members]
        return max(views, key=lambda view: view.membership_version, default=None)

    @property
    def voters(self) -> set[str]:
        """Return the voters of the newest membership that a node reports, or else the configured nodes."""
        if (newest := self._newest_membership) is None:
            return {result.node.name for result in self.results}
        return {member.name for member in newest.members if member.voter}

    @property
    def member_faults(self) -> dict[str, str]:
        """Describe, by name, the voters that the leader does not count, except those that are reported otherwise: they
        do not respond here either, or report their own stall.
        """
        if self.leader is None:
            return {}
        reported = {result.node.name for result in self.results if result.view is None or result.view.stalls}
        faults = {member.name: member.fault for member in self.leader.members}
        return {name: fault for name, fault in faults.items() if fault and name not in reported}

    @property
    def other_histories(self) -> dict[str, str]:
        """Describe, by name, the running nodes whose log is not the leader's: their memberships share no disk."""
        leader, found = self.leader, {}
        if leader is None or not (disks := _disks(leader)):
            return {}
        for view in self.views:
            # A node that is catching up, or was removed long ago, may know only disks that have left since.
            is_behind = view.membership_version < leader.membership_version and (
                view.removed or (view.leader, view.term) == (leader.node, leader.term)
            )
            if _disks(view) and disks.isdisjoint(_disks(view)) and not is_behind:
                found[view.node] = (
                    f"has another history than the leader {leader.node} ({view.commit_index:,} log entries against "
                    f"{leader.commit_index:,}), so a second cluster may have formed on empty disks. Stop trading, keep "
                    "every data directory, and see chaos/runbooks/lost-quorum.md"
                )
        return found

    def result_for(self, name: str) -> PollResult:
        return next(result for result in self.results if result.node.name == name)


def _disks(view: NodeView) -> set[str]:
    return {member.disk for member in view.members if member.disk}


class DivergenceDetector:
    """Divergence detector that remembers each node's state hash for the last `INDEXES_REMEMBERED_MAX` indexes.

    It can therefore compare nodes that never report the same index in the same poll.
    """

    def __init__(self) -> None:
        self._seen: OrderedDict[int, dict[str, str]] = OrderedDict()

    def observe(self, views: Iterable[NodeView]) -> tuple[HashMismatch, ...]:
        """Record the nodes' current hashes and return the mismatches at their indexes."""
        touched: dict[int, dict[str, str]] = {}
        for view in views:
            shown = self._seen.setdefault(view.applied_index, {})
            shown[view.node] = view.state_hash
            touched[view.applied_index] = shown
        while len(self._seen) > INDEXES_REMEMBERED_MAX:
            self._seen.popitem(last=False)
        return tuple(
            HashMismatch(index, tuple(sorted(shown.items())))
            for index, shown in sorted(touched.items())
            if len(set(shown.values())) > 1
        )


class StatusPoller:
    """HTTP client that polls the nodes over persistent connections. Use it as an async context manager.

    Raises SecretsError if the CA certificate cannot be loaded.
    """

    def __init__(self, config: ClusterConfig, *, timeout_s: float = 1.0) -> None:
        import httpx

        from qaexchange.http_pool import ConnectionPool

        self._config = config
        self._timeout_s = timeout_s
        self._detector = DivergenceDetector()
        # Connect to each node directly, ignoring proxy settings.
        limits = httpx.Limits(max_keepalive_connections=2 * len(config.nodes))
        pool = ConnectionPool(client_tls.trust(config), limits=limits)
        self._client = httpx.AsyncClient(timeout=None, trust_env=False, transport=pool)  # noqa: S113 (`_get` has one)

    async def __aenter__(self) -> StatusPoller:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._client.aclose()

    async def look(self) -> Overview:
        """Poll all nodes in parallel. A node that is down or sends an invalid response does not raise an exception."""
        import trio

        seen: dict[str, PollResult] = {}

        async def ask(node: NodeConfig) -> None:
            seen[node.name] = await self.ask(node)

        async with trio.open_nursery() as nursery:
            for node in self._config.nodes:
                nursery.start_soon(ask, node)
        results = tuple(seen[node.name] for node in self._config.nodes)
        views = [result.view for result in results if result.view is not None]
        return Overview(results, self._detector.observe(views))

    async def ask(self, node: NodeConfig) -> PollResult:
        """Poll one node."""
        return _result(self._config, node, *await self._get(node, "/api/cluster"))

    async def is_ready(self, node: NodeConfig) -> bool:
        """Return True if `GET /readyz` returns 200, which means that the node can commit."""
        status, _, problem = await self._get(node, "/readyz")
        return not problem and status == 200

    async def wait_for_leader(self, node: NodeConfig, after_term: int, wait_s: float) -> Leader | None:
        """Return the leader that a node knows: as soon as it has a newer term, or after `wait_s`, or sooner if the
        node does not wait. Return None if it does not answer.
        """
        path = f"/api/cluster/leader?after_term={after_term}&wait_ms={round(wait_s * 1000)}"
        _, body, _ = await self._get(node, path, wait_s)
        try:
            return msgspec.json.decode(body, type=_LeaderResponse).data
        except msgspec.DecodeError:
            return None

    async def _get(self, node: NodeConfig, path: str, wait_s: float = 0) -> tuple[int, bytes, str]:
        """Return (status, body, error text) for a GET request, with limits on total time and response size."""
        import httpx
        import trio

        from qaexchange.attempts import tls_problem

        problem = f"{_NO_ANSWER} {self._timeout_s:g} s"
        with trio.move_on_after(self._timeout_s + wait_s):
            try:
                async with self._client.stream("GET", f"{node.api_url}{path}") as response:
                    body = bytearray()
                    async for chunk in response.aiter_bytes():
                        body += chunk
                        if len(body) > RESPONSE_BYTES_MAX:
                            return 0, b"", f"response exceeds {RESPONSE_BYTES_MAX} bytes"
                    return response.status_code, bytes(body), ""
            except httpx.ConnectError as error:
                problem = tls_problem(error) or _connect_problem(error)
            except httpx.HTTPError as error:
                problem = f"{type(error).__name__}: {error}"
        return 0, b"", problem


def _connect_problem(error: BaseException | None) -> str:
    """Say why no TCP connection was made."""
    while error is not None:
        if isinstance(error, socket.gaierror | UnicodeError):
            return "its host name does not resolve on this machine"
        error = error.__cause__ or error.__context__
    return "not running"


def look_once(config: ClusterConfig, timeout_s: float) -> Overview:
    """Poll all nodes in parallel, blocking for at most `timeout_s`. Raises SecretsError."""
    responses = get_from_all(config, config.nodes, "/api/cluster", timeout_s)
    results = tuple(_result(config, node, *responses[node.name]) for node in config.nodes)
    return Overview(results, DivergenceDetector().observe([one.view for one in results if one.view is not None]))


def get_from_all(
    config: ClusterConfig, nodes: Sequence[NodeConfig], path: str, timeout_s: float
) -> dict[str, tuple[int, bytes, str]]:
    """Return each node's (status, body, error text) for a GET request, within `timeout_s`. Raises SecretsError."""
    trust, deadline = client_tls.trust(config), time.monotonic() + timeout_s
    responses: dict[str, tuple[int, bytes, str]] = {}

    def ask(node: NodeConfig) -> None:
        with suppress(TimeoutError):
            responses[node.name] = _get_status(node, trust, timeout_s, path)

    # Daemon threads, so that a node that trickles its response cannot delay the exit.
    threads = [threading.Thread(target=ask, args=(node,), daemon=True) for node in nodes]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(0.0, deadline - time.monotonic()))
    silence = (0, b"", f"{_NO_ANSWER} {timeout_s:g} s")
    return {node.name: responses.get(node.name, silence) for node in nodes}


def _get_status(node: NodeConfig, trust: ssl.SSLContext, timeout_s: float, path: str) -> tuple[int, bytes, str]:
    """Return (status, body, error text) for a GET request. Blocks. Raises TimeoutError."""
    url = urlsplit(node.api_url)
    if url.scheme == "https":
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(
            url.netloc, timeout=timeout_s, context=trust
        )
    else:
        connection = http.client.HTTPConnection(url.netloc, timeout=timeout_s)
    connected = False
    try:
        connection.connect()
        connected = True
        connection.request("GET", f"{url.path}{path}")
        response = connection.getresponse()
        body = response.read(RESPONSE_BYTES_MAX + 1)
    except TimeoutError:
        raise
    except (OSError, UnicodeError, http.client.HTTPException) as error:
        if connected:
            return 0, b"", f"{type(error).__name__}: {str(error)[:100]!r}"
        return 0, b"", str(error) if isinstance(error, ssl.SSLError) else _connect_problem(error)
    finally:
        connection.close()
    if len(body) > RESPONSE_BYTES_MAX:
        return 0, b"", f"response exceeds {RESPONSE_BYTES_MAX} bytes"
    return response.status, body, ""


def _result(config: ClusterConfig, node: NodeConfig, status: int, body: bytes, problem: str) -> PollResult:
    """Interpret a node's response to `GET /api/cluster`."""
    if problem:
        return PollResult(node, None, problem)
    if status != 200:
        return PollResult(node, None, f"GET /api/cluster returned status {status}", _is_loading(body))
    try:
        view = _decode(body).data
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        return PollResult(node, None, f"invalid status response: {error}")
    if view.cluster_id != config.id:
        return PollResult(node, None, f"{_OTHER_CLUSTER}, {view.cluster_id!r}")
    if view.node != node.name:
        return PollResult(
            node, None, f"node {view.node!r} answers here; check that all nodes use the same cluster.toml"
        )
    return PollResult(node, view)


def _is_loading(body: bytes) -> bool:
    """Return True if an error response comes from a node that still loads its snapshot and its log."""
    try:
        return msgspec.json.decode(body, type=_ErrorResponse).error.detail("starting") is True
    except msgspec.DecodeError, UnicodeDecodeError:
        return False


def config_warnings(overview: Overview) -> list[str]:
    """Return the nodes' warnings about edits of `cluster.toml` that had no effect, each once."""
    return list(dict.fromkeys(text for view in overview.views for text in view.config_warnings))


def sync_status(overview: Overview) -> str:
    """Say that every voter is in sync, or name the voters that are starting or have not said so. Else return ""."""
    if overview.is_whole:
        return WHOLE
    if overview.can_commit and overview.starting_voters:
        return f"still catching up after a start: {', '.join(overview.starting_voters)}"
    if overview.counts_every_voter:
        names = ", ".join(overview.unconfirmed_voters)
        return f"not confirmed by {names}: this computer must reach each voter's API to know that it is in sync"
    return ""


def explain(overview: Overview) -> str:
    """Return one sentence that says whether the cluster can commit and why, with the quorum counts."""
    voters = overview.voters
    total = len(voters)
    need = total // 2 + 1
    up = sum(view.node in voters for view in overview.views)
    leader = overview.leader
    if leader is not None and overview.can_commit:
        return f"{leader.node} leads term {leader.term}; {leader.quorum_text}"
    if leader is None and (absent := _absent_leader(overview)):
        return absent
    if (busy := overview.busy_leader) and up + 1 >= need:
        return (
            f"the other nodes follow {busy}, which may be too busy to answer; try again, or `status --timeout 30`. "
            "If its API is blocked for this computer, run `qaexchange transfer` on a node"
        )
    if up < need:
        return f"cannot commit: {up} of {total} nodes answer, {need} needed"
    if leader is None:
        return f"cannot commit: no leader yet; {up} of {total} nodes answer, {need} needed"
    is_cut_off = leader.reachable is not None and leader.reachable < need
    why = leader.quorum_text if is_cut_off else "; ".join(leader.hindrances)
    return f"cannot commit: {leader.node} leads term {leader.term}, but {why or leader.quorum_text}"


def _absent_leader(overview: Overview) -> str:
    """Say why the leader that all responding nodes follow does not respond here, if they know more than we do."""
    followed = {view.leader for view in overview.views}
    if len(followed) != 1:
        return ""
    view = overview.views[0]
    leader = next((member for member in view.members if member.name == view.leader), None)
    if leader is None:
        return ""
    configured = {result.node.name: result.node.api_url for result in overview.results}
    if configured.get(leader.name) != leader.api_url:
        return (
            f"the other nodes follow {leader.name} at {leader.api_url}, but this cluster.toml lacks that address; copy "
            "the current file from another machine"
        )
    if all(view.leaders_api_closed for view in overview.views):
        return (
            f"the other nodes follow {leader.name}, but cannot reach its API either; check its firewall and open "
            "files, or run `qaexchange transfer`"
        )
    return ""


def releases(overview: Overview) -> str:
    """Describe which qaexchange releases the nodes run, the active version of the exchange's rules, and any pending
    upgrade step. Return an empty string if no node responds.
    """
    views = overview.views
    if not views:
        return ""
    runs = " and ".join(sorted({view.release for view in views}, key=release_order))
    if not any(view.applied_index for view in views):
        return f"qaexchange {runs}"
    return newer_rules(overview) or f"qaexchange {runs}; rules at level {_level(views)}, the newest"


def compilation_status(overview: Overview) -> list[str]:
    """Describe which nodes run the exchange as compiled native code, and why the others do not."""
    nodes: dict[str, list[str]] = {}
    for view in overview.views:
        if view.compiled is not None:
            how = "compiled" if view.compiled else f"interpreted: {view.interpreted_because}"
            nodes.setdefault(how, []).append(view.node)
    return [f"{', '.join(names)}: the exchange runs {how}" for how, names in nodes.items()]


def newer_rules(overview: Overview) -> str:
    """Describe the operator's next step to activate the newest exchange rules level that any node supports.

    Return an empty string if no step is needed or no node with history responded.
    """
    views = overview.views
    newest = max(views, key=lambda view: view.rules.known, default=None)
    if newest is None or not any(view.applied_index for view in views):
        return ""
    behind = [view for view in views if view.rules.known < newest.rules.known]
    rules = f"rules at level {_level(views)}"
    if behind:
        old = ", ".join(f"{view.node} runs qaexchange {view.release}" for view in behind)
        return f"{rules} of {newest.rules.known}; {old}: install {newest.release} there, then run `qaexchange upgrade`"
    runs = " and ".join(sorted({view.release for view in views}, key=release_order))
    if _level(views) < newest.rules.known:
        absent = [one.node.name for one in overview.results if one.view is None]
        absent = [name for name in absent if name not in overview.non_members]
        first = f"start {', '.join(absent)} with {newest.release}, then " if absent else ""
        return f"qaexchange {runs}; {rules} of {newest.rules.known}: {first}run `qaexchange upgrade`"
    return ""


def _level(views: Sequence[NodeView]) -> int:
    return max(view.rules.level for view in views)


def problems(results: Sequence[PollResult]) -> str:
    """Describe the nodes that failed to respond, for example `n2: not running; n3: no answer within 1 s`."""
    return "; ".join(f"{result.node.name}: {result.problem}" for result in results if result.problem)
