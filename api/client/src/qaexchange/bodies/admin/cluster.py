"""Cluster status and membership, as reported by one node."""

from __future__ import annotations

import msgspec

from qaexchange.bodies.logins import SuspendedKey


class About(msgspec.Struct):
    """The response to `GET /`, which identifies the service and links to its documentation."""

    what: str  # what this service is
    release: str
    cluster_id: str
    node: str
    docs: str
    openapi: str
    socket_docs: str
    cluster: str
    demo: bool = False  # anyone may open and fund an account
    mail: bool = False  # password reset by email is available
    public_market_data: bool = False  # prices and charts need no login
    open_registration: bool = True  # anybody may register


class Alive(msgspec.Struct):
    """The response to a liveness check."""

    status: str
    node: str


class Verdict(msgspec.Struct):
    """The response to a health check that passed. A failed check returns an error with the reasons in `details`."""

    status: str
    node: str
    role: str
    term: int
    reasons: list[str]  # why the check failed; empty if it passed


class Rules(msgspec.Struct):
    """The version of the trading rules (rules level) that the cluster uses.

    `known` is the newest version that this node supports, and `next` says how to upgrade to it.
    """

    level: int  # the level in force
    known: int  # the newest level that this node supports
    next: str  # how to reach that level


class RulesRaised(msgspec.Struct):
    """The result of raising the cluster's rules level."""

    level: int
    raised_from: int
    release: str
    suspended_keys: int = 0  # the number of customers' keys that the switch has suspended
    first_suspended_keys: list[SuspendedKey] = []  # up to 1,000 of them


class Member(msgspec.Struct):
    """A member of the cluster and its addresses."""

    name: str
    raft: str  # host:port
    api_url: str
    voter: bool
    disk: str  # the identity of the member's data directory


class MemberStatus(Member, kw_only=True):
    """The status of one cluster member. `lag` is how many log entries it is behind; only the leader knows that.

    `clock_off_ms` is how far the member's clock is ahead of the majority's.
    """

    leads: bool  # it is the leader
    learning: str | None  # the reason that the member is not a voter yet
    connected: bool
    heard_ms: float | None  # milliseconds since its last message
    match_index: int | None  # the last log entry that the leader knows it to have
    clock_off_ms: float | None  # milliseconds that its clock is ahead of the majority's
    lag: int | None  # log entries that it is behind; only the leader knows this
    fault: str | None = None  # why this voter could not help to form the next majority; only the leader knows that
    round_trip_ms: float | None = None  # the usual one from the responding node


class Installation(msgspec.Struct):
    """A snapshot transfer to a member that is too far behind to catch up from the log."""

    index: int  # the log index of the snapshot
    source: str = msgspec.field(name="from")  # the node that sends it
    target: str = msgspec.field(name="to")  # the node that receives it
    bytes_held: int  # bytes that the receiver has so far
    bytes_total: int


class ScheduledBackups(msgspec.Struct, frozen=True):
    """The status of scheduled backups, as known to one node."""

    running: bool = False  # this node is making a backup
    newest_ns: int | None = None  # start time of the latest backup by any node
    problem: str | None = None  # why this node could not make a backup, or what is wrong with the store
    exchange: str = ""  # the identity of the exchange, which ends the names of its backups
    eligible: bool = True  # this node is a caught-up member, and so may make backups
    unreached_index: int = 0  # a log entry in the store that this node has not applied; 0 if there is none
    diverged_index: int = 0  # a log entry in the store that belongs to another history; 0 if none is known
    hashes: tuple[HashAt, ...] = ()  # this node's state hashes at the newest entries in the store
    store: str = ""  # a hash of the store's location
    failed: bool = False  # this node's own last attempt has failed
    second_hand: bool = False  # this node knows the latest backup only from another node, not from its store
    shipped_ns: int | None = None  # the time of the last log entry in this node's store
    unshipped_s: float | None = None  # the longest that an entry may have waited to be shipped; 0 if none waits


class HashAt(msgspec.Struct):
    """A node's state hash after one log entry."""

    log_index: int
    state_hash: str


class Problem(msgspec.Struct, frozen=True):
    """A current problem, as one node reports it."""

    kind: str  # such as "disk_full"; later releases may add kinds
    severity: str  # "critical", "warning" or "notice"
    text: str  # the problem and its remedy, in English
    node: str | None = None  # the member that has the problem; null if it is not about one member


class ClusterStatus(msgspec.Struct):
    """The status of the cluster as the responding node sees it.

    The field `hindrances` lists the reasons why that node cannot accept writes.
    """

    cluster_id: str
    release: str
    rules: Rules
    node: str
    role: str
    term: int
    leader: str | None
    quorum: int  # the voters that make a majority
    reachable: int  # the voters that this node can reach, including itself
    quorum_text: str  # the same as a sentence
    can_commit: bool
    hindrances: list[str]  # why this node cannot accept writes
    last_index: int
    durable_index: int
    commit_index: int  # the last log entry that a majority has
    applied_index: int  # the last log entry that this node has executed
    state_hash: str
    state_time_ns: int
    log_ahead_ms: float  # milliseconds that the log's time is ahead of this node's clock
    waiting: int  # commands that are not committed yet
    commands_applied: int
    orders_per_second: float | None
    commit_p50_ms: float | None
    commit_p99_ms: float | None
    loop_lag_ms: float | None
    certificate_days_left: int | None
    signing_key: str  # the id of the key that signs tokens
    signing_keys: list[str]  # the ids of the keys whose tokens are accepted
    history_gaps: list[tuple[int, int]]  # ranges of log entries (first, last) whose history rows this node lacks
    holiday_warning: str | None
    refused_links: dict[str, int]  # rejected connections of other nodes, by reason
    sockets: int  # open WebSocket connections
    installs: list[Installation]  # snapshot transfers in progress
    membership_version: int
    membership_committed: bool
    removed: str | None  # set if this node was removed from the cluster
    members: list[MemberStatus]
    risk_warning: str | None = None  # uncovered debts, or margins smaller than a day's price move
    settlement_warning: str | None = None  # the settlement is overdue
    market_halted: bool = False  # an administrator has halted the whole market
    disk_room: str = "plenty"  # or "low", or "full": the node rejects orders or transfers leadership
    backups: ScheduledBackups | None = None  # null if no backups are scheduled
    disk_warning: str | None = None  # the free space and the suggested action
    compiled: bool = False  # this node runs the compiled build of the exchange
    interpreted_because: str | None = None  # why this node does not run the compiled build
    node_key: str | None = None  # id of this node's own token signing key; null if it uses `signing_key`
    # (log index, state hash), newest first. Nodes that are a few entries apart have one of these in common.
    recent_hashes: list[HashAt] = []
    now_ns: int = 0  # the node's clock
    order_count: int = 0  # orders accepted since the start of the log
    commit_count: int = 0  # submissions that this process has committed as the leader
    commit_total_ms: float = 0.0  # the sum of their latencies
    forwards: bool = False  # `[api] forward_to_leader`: every node serves every request, and `?node=NAME` works
    history_fetching: bool = False  # this node is fetching the rows of `history_gaps` from other members
    history_sources: list[str] = []  # the members that may have those rows
    invariant_broken: bool = False  # in the last snapshot that this node wrote or loaded
    config_warnings: list[str] = []  # edits of this node's cluster.toml that had no effect
    forming: str | None = None  # why this node, which has no history, does not form a cluster
    blocked_commands: int = 0  # failed commands whose repeats this node rejects while it leads
    in_sync: int | None = None  # voters that could form the next majority; a follower repeats `reachable`
    sheds: bool = False  # this leader is healthy, but rejects writes for a moment while its history catches up
    stalls: list[str] = []  # what has been stalled on this node for seconds: the log's disk or the history
    keeps_up: bool = True  # its history is within its limits, and has not stalled in the last five minutes
    pause_warning: str | None = None  # stops or liquidations have waited long for a market's quotes
    election_min_ms: int = 0  # this node's setting
    majority_round_trip_ms: float | None = None  # what the network adds to a write if this node leads
    leaders_api_closed: bool = False  # this follower has just failed to reach the leader's API
    usual_sync_ms: float = 0.0  # the shortest of the latest syncs of its log
    snapshot_running_s: float = 0.0  # how long it has been writing its current snapshot
    has_real_prices: bool = False  # the latest prices came from a live feed, so `qaexchange up` simulates none
    problems: list[Problem] = []  # the most severe first; only the leader lists those of the whole exchange
    settings: dict[str, str] = {}  # a checksum of each setting that must be the same on all nodes
    plays_only_recording: bool = False  # a recording is playing or paused, and the generator is stopped
    processed_index: int = 0  # like `applied_index`, but it also counts entries without commands, such as an election's
    caught_up: bool = True  # this node can commit, or has applied its leader's committed log once since its start
    raft: dict[str, int] = {}  # the `[raft]` settings with which this node runs
    boot_id: str = ""  # changes whenever this node's machine starts; empty unless it runs Linux


class Election(msgspec.Struct, frozen=True):
    """A change of Raft leader, term or role, as observed by the node.

    `without_leader_ms` is the time from the old leader's last message until the new leader was known. It is null if
    there is no leader, and 0 for the first leader since the node started.
    """

    time_ns: int
    term: int
    leader: str | None
    role: str  # the responding node's role: leader, follower or candidate
    without_leader_ms: float | None  # milliseconds between the old leader's last message and the new leader


class Elections(msgspec.Struct):
    """The most recent leader changes since the node started, newest first."""

    node: str
    elections: list[Election]


class KeysLeft(msgspec.Struct):
    """Secret key files that a node still has after its removal from the cluster, and how to invalidate them."""

    files: str
    allow: str  # what those files let their holder do
    command: str  # the command that invalidates them
    then: str  # what to do after that command


class MembersChanged(msgspec.Struct):
    """The result of a membership change. `keys_left` lists the secrets still held by the removed node."""

    index: int  # the log index of the change
    version: int  # the membership's new version
    note: str
    members: list[Member]
    keys_left: list[KeysLeft] = []


class LeaderChanged(msgspec.Struct):
    """The new leader after a leadership transfer."""

    leader: str
    url: str | None


class SnapshotWritten(msgspec.Struct):
    """The node that wrote a snapshot, and the snapshot's log index."""

    node: str
    index: int  # the last log entry that the snapshot includes
