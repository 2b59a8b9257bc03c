"""PySyncObj's transport: every message to or from the library passes through here.

It holds outgoing messages until the state that they promise is durable, and checks incoming ones before the library
sees them (`guards`). It owns no sockets: `links` or the simulator moves the bytes.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from pysyncobj.node import Node
from pysyncobj.transport import Transport as PySyncObjTransport

from consensus.errors import Fatal
from consensus.flow_control.send_window import SendWindow
from consensus.leadership import lease
from consensus.leadership.elections import Elections
from consensus.log.journal import Journal
from consensus.members.cluster_clock import ClusterClock
from consensus.monitoring.round_trips import REPORT_S, Report
from consensus.network import outbox, protocols, wire
from consensus.network.wire import Frame, Message
from consensus.protocol import guards
from consensus.protocol.guards import Progress, Votes
from consensus.protocol.peers import Peer, PeerSet
from consensus.protocol.sync_barrier import SyncBarrier

if TYPE_CHECKING:
    from consensus.snapshotting.snapshot_receiver import SnapshotReceiver
    from consensus.snapshotting.snapshot_sender import SnapshotSender


log = logging.getLogger(__name__)

# Frequent messages, which mostly need no step. Their handlers ask for one when they do.
_ROUTINE = frozenset(("append_entries", "next_node_idx", "ping", "clock", "held", "snapshotting", "report"))
_SLOW_FRAME_S = 0.1  # a frame that takes longer to arrive is noticed before it is complete
_QUEUE_SHARE = 1 / 4  # of the time for an answer, which a request may spend behind other data


class Library(Protocol):
    """The part of `consensus.protocol.raft.Raft` that the transport uses."""

    @property
    def term(self) -> int: ...

    @property
    def is_leader(self) -> bool: ...

    @property
    def raftCommitIndex(self) -> int: ...  # noqa: N802 (its own name)

    def doTick(self, time_to_wait: float = 0.0) -> None: ...  # noqa: N802

    def send_soon(self) -> None: ...

    def send_heartbeat(self, peer: Peer) -> None: ...

    def skip_ahead(self, node: Node) -> None: ...

    def record_response(self, node: Node) -> None: ...

    def next_index_kept(self, node: Node) -> AbstractContextManager[None]: ...


@dataclass(slots=True)
class Following:
    """A follower's replication progress under its current leader."""

    leader: str
    term: int
    verified: int = 0  # this log equals the leader's up to here
    acked: int = 0  # last index acknowledged to the leader
    sequence: int = 0  # the newest request, echoed in the next acknowledgement
    commit_index: int = 0  # the leader's last known commit index
    owed: bool = False  # received entries still need an acknowledgement


class Transport(PySyncObjTransport):  # type: ignore[misc]
    """Passes messages between PySyncObj and the peer connections. It runs on the trio thread and never blocks or
    awaits.
    """

    ready = True  # PySyncObj asks twice in each tick

    def __init__(
        self,
        peer_set: PeerSet,
        journal: Journal,
        elections: Elections,
        now: Callable[[], float],
        wake: Callable[[], None],
        clocks: ClusterClock,
        remembered_s: float,
    ) -> None:
        """Create the transport between PySyncObj and the peer connections. Responses to requests older than
        `remembered_s` are too late: they neither extend the lease nor let the leader go on logging.
        """
        super().__init__(None, None, None)
        self.peer_set = peer_set
        self.peers = peer_set.peers
        self.following: Following | None = None
        self.heard_note: Callable[[bytes], None] = lambda _: None
        # if true, even responses that commit nothing wake the consensus loop
        self.awaits_answers: Callable[[], bool] = lambda: True
        self.on_copy: Callable[[], None] = wake  # a follower's acknowledgement may commit an entry
        self.on_append: Callable[[], None] = wake  # an append was accepted
        self.held = 0  # every reachable member has the log up to this index, so it may be trimmed (`snapshots`)
        self.heard_snapshotting: Callable[[], None] = lambda: None  # a peer says that it is writing a snapshot
        # a follower passes on a request for a transfer: the target or None, and a command to log first
        self.asked_to_transfer: Callable[[str | None, bytes], None] = lambda _target, _command: None
        self.sequence = 0  # counts the append_entries sent, over all peers
        self.reaches_api: dict[str, bool] = {}  # see `Report`
        self.own_faults: Callable[[], tuple[str, ...]] = tuple  # likewise
        self._journal = journal
        self._elections = elections
        self._now = now
        self._wake = wake
        self._clocks = clocks
        self._clock_told = 0.0
        self._report_at = lease.NEVER
        self._remembered_s = remembered_s
        self._barrier = SyncBarrier()
        self._votes = Votes()
        self._sent_times = lease.SentTimes(remembered_s)
        self._agreed_term = 0  # the term in which this node campaigns at its leader's request
        self._raft: Library
        self._sending: SnapshotSender
        self._receiving: SnapshotReceiver
        self._handlers: dict[str, Callable[[Peer, Frame], None]] = {
            "append_entries": self._on_append,
            "next_node_idx": self._on_acknowledgement,
            "request_vote": self._on_request_vote,
            "response_vote": self._on_vote,
            "prevote": self._on_prevote,
            "prevote_ok": self._on_prevote_granted,
            "higher_term": self._on_higher_term,
            "ping": self._on_ping,
            "clock": self._on_clock,
            "card": self._on_card,
            "note": self._on_note,
            "report": self._on_report,
            "transfer": self._on_transfer,
            "timeout_now": self._on_timeout_now,
            "held": self._on_held,
            "snapshotting": self._on_snapshotting,
            "install_begin": self._on_install,
            "install_chunk": self._on_install,
            "install_ack": self._on_install_ack,
        }

    def attach(self, raft: Library) -> None:
        self._raft = raft
        self.peer_set.part = self._disconnect

    def attach_installs(self, sending: SnapshotSender, receiving: SnapshotReceiver) -> None:
        self._sending, self._receiving = sending, receiving

    # Outgoing messages.

    def send(self, node: Node, message: Message) -> bool:
        """Send a message for PySyncObj. Return False, and drop it, if the peer is disconnected."""
        peer = self.peers[node.id]
        kind = message["type"]
        if not peer.outgoing:
            return False
        if kind == "append_entries":
            self._send_append(peer, message)
        elif kind == "next_node_idx":
            # PySyncObj's acknowledgement means "stored". Ours means "durable", and `_acknowledge` sends it.
            if not message["success"]:
                self._refuse(peer, message)
        elif kind in ("request_vote", "response_vote"):
            if kind == "response_vote":
                self._elections.postpone(self._now(), peer.round_trip.value)
            elif message["term"] == self._agreed_term:
                message = message | {"agreed": True}
            frame = wire.encode(message, self._raft.term, 0)
            self._barrier.after(self._journal.end_position, partial(self._post, peer, frame))
        else:
            # P18: followers never forward commands through PySyncObj.
            raise Fatal(
                f"PySyncObj wanted to send {kind!r}, which this node never does; this is a bug, report it to the "
                "qaexchange maintainers"
            )
        return True

    def send_term(self, peer: Peer) -> None:
        """Reply with the current term to a message from an older term (hazard P8). PySyncObj would not reply, so a
        deposed leader would carry on.
        """
        self._post(peer, self._encode({"type": "higher_term", "term": self._raft.term}))

    def hand_over(self, peer: Peer) -> None:
        """Ask `peer` to start an election now, to take over the leadership. The request is valid in this term, until
        the peer receives a later AppendEntries.
        """
        self._post(peer, self._encode({"type": "timeout_now", "term": self._raft.term}, self.sequence))

    def ask_for_transfer(self, leader: Peer, target: str | None, command: bytes) -> None:
        """Ask the leader of this term to hand over. The link must have protocol 3."""
        self._post(leader, self._encode({"type": "transfer", "target": target or "", "command": command}))

    def ask_prevote(self, term: int) -> None:
        question = {
            "type": "prevote",
            "term": term,
            "last_log_index": self._journal.last_index,
            "last_log_term": self._journal.last_term,
        }
        for peer in self.peer_set.voters:
            self._post(peer, self._encode(question))

    def ping_silent(self, now: float, after_s: float) -> None:
        """Ping each peer to which this node has sent nothing for `after_s` seconds."""
        for peer in self.peers.values():
            if peer.outgoing and now - peer.sent >= after_s:
                self._post(peer, self._encode({"type": "ping"}), replaces="ping")

    def broadcast_clock(self, now: float, every_s: float) -> None:
        """Send this node's clock reading to all peers (`cluster_clock`)."""
        if now - self._clock_told >= every_s:
            self._clock_told = now
            for peer in self.peers.values():
                self._send_clock(peer)

    def _send_clock(self, peer: Peer) -> None:
        if peer.protocol >= protocols.EXTENSIBLE:
            self._post(peer, self._encode({"type": "clock", "time_ns": self._clocks.own_ns()}), replaces="clock")

    def broadcast_report(self, now: float) -> None:
        """Tell the peers about this node's links (`round_trips`), at intervals and when one of them changes."""
        if now < self._report_at:
            return
        self._report_at = now + REPORT_S
        round_trips_s = self.peer_set.round_trips_s(now)
        faults = self.own_faults()
        for peer in self.peer_set.members:
            if peer.protocol >= protocols.EXTENSIBLE:
                report = Report(now, peer.round_trip.echo(now), round_trips_s, self.reaches_api, faults)
                self._post(peer, self._encode({"type": "report", "report": report}), replaces="report")

    def broadcast_note(self, data: bytes) -> None:
        """Broadcast a small application message to the peers. Delivery is best effort: peers on protocol 2, for
        example, do not get it.
        """
        for peer in self.peers.values():
            if peer.protocol >= protocols.EXTENSIBLE:
                self._post(peer, self._encode({"type": "note", "data": data}))

    def broadcast_snapshotting(self) -> None:
        """Tell the peers that this node is writing a snapshot (`snapshot_turns`)."""
        for peer in self.peers.values():
            if peer.protocol >= protocols.EXTENSIBLE:
                self._post(peer, self._encode({"type": "snapshotting"}), replaces="snapshotting")

    def broadcast_membership(self) -> None:
        """Send the newest committed membership to the peers that have not been sent it yet (`peer_admission`)."""
        version = self.peer_set.committed().version
        for peer in self.peers.values():
            if peer.outgoing and peer.protocol >= protocols.EXTENSIBLE and peer.told != version:
                peer.told = version
                self._post(peer, self._encode({"type": "card", "card": self.peer_set.card(peer.member.name)}))

    def broadcast_held_index(self, now: float, within_s: float) -> None:
        """Broadcast the highest log index that every reachable member has on disk, so that no member compacts its log
        beyond it.

        Only the leader calls this. Unreachable members are ignored, because they can get a snapshot.
        """
        within_reach = [peer.progress.acked for peer in self.peer_set.members if peer.heard_within(now, within_s)]
        acked = min(within_reach, default=self._journal.durable_index)
        self.held = max(self.held, min(acked, self._journal.durable_index))
        for peer in self.peer_set.members:
            self._post(peer, self._encode({"type": "held", "index": self.held}), replaces="held")

    def _post(self, peer: Peer, frame: bytes, replaces: str | None = None) -> None:
        if peer.outgoing:
            peer.outbox.put(frame, replaces)
            peer.sent = self._now()

    def post_install(self, peer: Peer, message: Message, offer: int) -> None:
        """Send a message that belongs to a snapshot transfer. `offer` is the sequence number of the transfer's
        offer.
        """
        frame = self._encode(message, offer)
        self._post(peer, frame)
        if message["type"] == "install_chunk":
            peer.window.sent(self.sequence + 1, len(frame), self._now())
            if not peer.guest:  # PySyncObj forgets a removed member before its link closes
                self._raft.send_heartbeat(peer)  # its answer shows that the chunk has arrived
        self._wake()

    def sends_snapshot_to(self, peer: Peer) -> bool:
        """Return True while `peer` gets a snapshot, and therefore no entries."""
        return self._sending.occupies(peer)

    def _encode(self, message: Message, sequence: int = 0) -> bytes:
        return wire.encode(message, self._raft.term, sequence)

    def _send_append(self, peer: Peer, message: Message) -> None:
        self.sequence += 1
        peer.last_request = self.sequence
        now = self._now()
        self._sent_times.sent(self.sequence, now, self._journal.last_index)
        if self._sending.occupies(peer):
            message = message | {"entries": []}  # they would be rejected, and would compete with the snapshot
        elif message["entries"] and message["entries"][0][1] <= self._journal.compressed_to:
            message = message | {"entries": [self._journal.at(index) for _, index, _ in message["entries"]]}
        heartbeat = None if message["entries"] else f"heartbeat {message['term']} {message['prevLogIdx']}"
        frame = wire.encode(message, self._raft.term, self.sequence)
        if heartbeat is None:
            peer.window.sent(self.sequence, len(frame), now)
        if not self._journal.hard_state_durable:
            # A sole voter elects itself at once. If a crash lost the term, it would lead the same term again with other
            # entries.
            self._barrier.after(self._journal.hard_state_position, partial(self._post, peer, frame))
            return
        self._post(peer, frame, heartbeat)
        if peer.outbox.size > outbox.HIGH_WATER_BYTES:
            self._update_raft_connection(peer)

    def _refuse(self, peer: Peer, message: Message) -> None:
        following = self.following
        if following is None or following.leader != peer.member.name:
            return
        hint = guards.next_index_hint(self._journal, message["next_node_idx"], self._raft.raftCommitIndex)
        self._post(peer, self._encode(message | {"next_node_idx": max(2, hint)}, following.sequence))

    def _acknowledge(self) -> None:
        """Acknowledge log entries to the leader, but only those that are on this node's disk (hazard P4) and known to
        match the leader's log (P5).
        """
        following = self.following
        if following is None or following.term != self._raft.term or not self._journal.hard_state_durable:
            return
        index = min(following.verified, self._journal.durable_index)
        if index < 1:
            return
        following.acked = index
        following.owed = index < following.verified
        leader = self.peers.get(following.leader)
        if leader is not None:
            frame = wire.encode_acknowledgement(index, following.term, following.sequence)
            self._post(leader, frame, "acknowledgement")

    # Durability.

    def on_durable(self) -> None:
        """Send the votes and acknowledgements that waited for a WAL sync."""
        self._barrier.release(self._journal.durable_position)
        following = self.following
        if following is not None and following.owed:
            self._acknowledge()
        if self._raft.is_leader:
            self._count_all()

    # Incoming messages.

    def receive(self, peer: Peer, data: bytes) -> None:
        """Handle one message from `peer`, given without its length prefix. If this raises MalformedFrame, the caller
        must close the connection.
        """
        frame = wire.decode(data)
        if self.peers.get(peer.member.name) is not peer:
            return  # the peer was removed, and its link is closing
        peer.heard = self._now()
        kind = frame.message["type"]
        self._handlers[kind](peer, frame)
        if kind not in _ROUTINE:
            self._wake()

    def receive_part(self, peer: Peer) -> None:
        """Record that a part of a frame has arrived. One large entry can occupy a thin link for seconds.

        A follower repeats its last answer, so that neither end takes the other for dead. It does not put off an
        election, because the frame may be from a leader that has long stepped down.
        """
        now = self._now()
        if peer.heard is not None and now - peer.heard < _SLOW_FRAME_S:
            return
        peer.heard = now
        if self.following is not None and self.following.leader == peer.member.name:
            self._acknowledge()

    def _inject(self, peer: Peer, message: Message) -> None:
        self._onMessageReceived(peer.node, message)

    def _on_append(self, peer: Peer, frame: Frame) -> None:
        message = frame.message
        term = message["term"]
        if term < self._raft.term:
            self.send_term(peer)
            return
        if term == self._raft.term and self._raft.is_leader:
            raise Fatal(
                f"{peer.member.name} and this node both lead term {term}: a vote was forgotten. Stop the cluster, keep "
                "the data directories, and bring the node that lost its disk back as a new member"
            )
        self._elections.hear(peer.member.name, self._now())
        following = self.following
        if following is None or (following.leader, following.term) != (peer.member.name, term):
            following = self.following = Following(peer.member.name, term)
        following.sequence = frame.sequence
        following.commit_index = max(following.commit_index, message["commit_index"])
        is_heartbeat = not message["entries"]
        if is_heartbeat and self._is_known(message, following):
            following.owed = True
            self._acknowledge()
            self.on_append()
            return
        verified = guards.rebase(self._journal, message)
        self._inject(peer, message)
        if verified is None:
            self._wake()
            return
        following.verified = max(following.verified, verified)
        following.owed = True
        # Entries are acknowledged after their sync. A heartbeat is acknowledged at once with the durable index, so that
        # a slow disk does not look like a dead node.
        if is_heartbeat or self._journal.durable_index >= following.verified:
            self._acknowledge()
        self.on_append()

    def _is_known(self, heartbeat: Message, following: Following) -> bool:
        """Return True if a heartbeat would change nothing in PySyncObj, which already follows this leader and has its
        last entry and commit index.
        """
        return bool(
            heartbeat["prevLogIdx"] == following.verified == self._journal.last_index
            and heartbeat["prevLogTerm"] == self._journal.last_term
            and heartbeat["commit_index"] <= self._raft.raftCommitIndex
            and following.term == self._raft.term
        )

    def _on_acknowledgement(self, peer: Peer, frame: Frame) -> None:
        raft, message, progress = self._raft, frame.message, peer.progress
        if frame.term != raft.term or peer.guest:
            return  # P6: it belongs to an earlier term, or the peer has left the membership
        if not raft.is_leader:
            self._drop_stale_requests(peer, frame.sequence)
            return
        peer.window.is_accepting = message["success"]
        if message["success"]:
            progress.acknowledge(message["next_node_idx"] - 1, self._journal.last_index)
            self._record_answer(peer, frame.sequence)
            self._count(peer)
            if not self.peer_set.own_vote:
                self._count_all()  # this leader has no vote, so more of the other members' copies may count now
        elif message["next_node_idx"] > self._journal.last_index + 1:
            raise wire.MalformedFrame(
                f"a follower asked for entry {message['next_node_idx']}, but this leader's log is shorter"
            )
        else:
            # A follower rejects everything while it gets a snapshot, and it may be needed for the majority.
            self._record_answer(peer, frame.sequence)
            raft.record_response(peer.node)
            if not progress.admit_refusal(frame.sequence, self.sequence):
                return
            self._wake()
            asked, first = message["next_node_idx"], self._journal.first_index
            # A member may already have the log's base entry, so probe at that index before sending a snapshot.
            base_refused, progress.asked_before = progress.asked_before and asked < first, asked < first
            if self._sending.lacks(peer, asked, base_refused=base_refused):
                raft.skip_ahead(peer.node)
                return
            self._inject(peer, message | {"next_node_idx": max(first, asked)})
            raft.send_soon()

    def _drop_stale_requests(self, peer: Peer, answered: int) -> None:
        """Reset the link to a peer that goes on answering this former leader, and has more requests to come.

        A thin link can hold many seconds of heartbeats, and each of them puts off the election. The time counts from
        the first such answer, because a node that was only paused reads its whole backlog at once.
        """
        if answered >= peer.last_request:
            return
        now = self._now()
        progress = peer.progress
        if progress.still_following_since is None:
            progress.still_following_since = now
        elif now - progress.still_following_since >= self._remembered_s:
            peer.outbox.stale = True
            self._wake()

    def _record_answer(self, peer: Peer, sequence: int) -> None:
        progress = peer.progress
        if sequence <= progress.echoed:
            return
        sent = self._sent_times.at(sequence)
        progress.answered(sequence, sent)
        now = self._now()
        if now - sent < self._remembered_s:
            progress.answered_at = now
            peer.round_trip.add(now - sent, now)
        if peer.window.answered(sequence, now):
            self._raft.send_soon()
            self._wake()

    def lacks(self, peer: Peer) -> int:
        """Return the number of entries that a follower lacks, without those that are only on their way to it.

        Under load, a far follower is always a round trip's worth of entries behind.
        """
        last_index = self._journal.last_index
        progress = peer.progress
        if self._now() - progress.confirmed < 2 * peer.round_trip.value:
            last_index = self._sent_times.last_index_at(progress.echoed) or last_index
        return max(0, last_index - progress.acked)

    def _count_all(self) -> None:
        bound = self.peer_set.countable(self._journal.durable_index)
        for peer in self.peer_set.members:
            if peer.progress.counted < min(peer.progress.acked, bound):
                self._count(peer)

    def _count(self, peer: Peer) -> None:
        index = peer.progress.countable(self.peer_set.countable(self._journal.durable_index))
        message = {"type": "next_node_idx", "next_node_idx": index + 1, "reset": False, "success": True}
        with self._raft.next_index_kept(peer.node):  # P5
            self._inject(peer, message)
        if self.awaits_answers():
            self._wake()
        elif index > self._raft.raftCommitIndex:
            self.on_copy()

    def _on_request_vote(self, peer: Peer, frame: Frame) -> None:
        if frame.message["term"] < self._raft.term:
            self.send_term(peer)
            return
        # PySyncObj would vote for any candidate. But a pre-vote is not binding, so this node may have heard the leader
        # since then. The leader's lease relies on this node withholding its vote (`lease`), unless the leader gave up
        # the lease for a transfer.
        agreed = frame.message.pop("agreed", False)
        if not agreed and not self._raft.is_leader and self._elections.withholds_vote(self._now()):
            return
        self._inject(peer, frame.message)

    def _on_timeout_now(self, peer: Peer, frame: Frame) -> None:
        """Campaign immediately, because the current leader asks this node to take over.

        Waiting for the next step would be unsafe: an append that arrived meanwhile would be answered in the old term,
        which the leader takes as proof that the transfer failed (`leadership_transfer`). For the same reason, a request
        that an append has overtaken is ignored.
        """
        following, term = self.following, self._raft.term
        if following is None or (following.leader, following.term) != (peer.member.name, term):
            return
        if frame.message["term"] != term or frame.term != term or frame.sequence < following.sequence:
            return
        if not self.peer_set.may_campaign():
            return
        self._agreed_term = term + 1
        self._elections.command()
        self._raft.doTick(0)
        self._elections.gate_open = False  # if no peer was linked, do not campaign later
        if self._raft.term == term:
            # the leader's consent to the transfer expires too, because it will use its lease again
            self._agreed_term = 0

    def _on_vote(self, peer: Peer, frame: Frame) -> None:
        term = frame.message["term"]
        if not (term == self._raft.term == frame.term and peer.member.voter):
            return
        if not self._votes.admit(peer.member.name, term):
            return
        if self.peer_set.own_vote:
            self._inject(peer, frame.message)
        elif len(self._votes) >= self.peer_set.membership.quorum:
            # PySyncObj always counts this node's own vote, but this node is not a voter. So pass on the other nodes'
            # votes only once they form a majority.
            for _ in range(len(self._votes)):
                self._inject(peer, frame.message)

    def _on_prevote(self, peer: Peer, frame: Frame) -> None:
        message = frame.message
        if message["term"] <= self._raft.term:
            self.send_term(peer)
            return
        theirs = (message["last_log_term"], message["last_log_index"])
        mine = (self._journal.last_term, self._journal.last_index)
        if theirs == mine and self.peer_set.formation.obstacle() is not None:
            return  # the candidate has no history either, and its release may not wait for every member
        if self._raft.is_leader or not self._elections.consider(
            peer.member.name, message["term"], theirs, mine, self._now(), peer.round_trip.value
        ):
            return
        grant = partial(self._post, peer, self._encode({"type": "prevote_ok", "term": message["term"]}))
        if self._journal.hard_state_durable:
            grant()
        else:
            # This node's last vote still waits for the disk. A grant that overtook it would make the candidate give up
            # the term that it is about to win, again and again.
            self._barrier.after(self._journal.hard_state_position, grant)

    def _on_prevote_granted(self, peer: Peer, frame: Frame) -> None:
        if not self._raft.is_leader and peer.member.voter:
            self._elections.granted(peer.member.name, frame.message["term"], self._raft.term)

    def _on_higher_term(self, peer: Peer, frame: Frame) -> None:
        if frame.message["term"] > self._raft.term:
            # A vote request with an empty log is never granted, but makes PySyncObj adopt the term and step down
            # through its own code.
            empty = {"last_log_index": 0, "last_log_term": 0}
            self._inject(peer, {"type": "request_vote", "term": frame.message["term"], **empty})

    def _on_held(self, peer: Peer, frame: Frame) -> None:
        # Every reachable member has the entries up to this index on disk, so this node may trim them.
        self.held = max(self.held, frame.message["index"])

    def _on_install(self, peer: Peer, frame: Frame) -> None:
        """Handle a snapshot offer or chunk from the leader. It also counts as a heartbeat, because on a slow connection
        the real heartbeat may be queued behind it.
        """
        term, following, message = self._raft.term, self.following, frame.message
        if frame.term < term:
            self.send_term(peer)
            return
        if frame.term > term or following is None or (following.leader, following.term) != (peer.member.name, term):
            return  # wait for its append_entries; the leader repeats the offer
        self._elections.hear(peer.member.name, self._now())
        if message["type"] == "install_begin":
            self._receiving.offered(peer, message, frame.sequence)
        else:
            self._receiving.piece(message, frame.sequence)

    def _on_install_ack(self, peer: Peer, frame: Frame) -> None:
        if frame.term == self._raft.term and self._raft.is_leader:
            self._sending.answered(peer, frame.message, frame.sequence)

    def _on_ping(self, peer: Peer, frame: Frame) -> None:
        if frame.term < self._raft.term:
            self.send_term(peer)

    def _on_clock(self, peer: Peer, frame: Frame) -> None:
        self._clocks.record_reading(peer, frame.message["time_ns"])

    def _on_snapshotting(self, peer: Peer, frame: Frame) -> None:
        self.heard_snapshotting()

    def _on_note(self, peer: Peer, frame: Frame) -> None:
        self.heard_note(frame.message["data"])

    def _on_report(self, peer: Peer, frame: Frame) -> None:
        if peer.round_trip.report is None:  # the peer has just become reachable
            self._report_at = lease.NEVER
            self._wake()
        peer.round_trip.record(frame.message["report"], self._now())

    def _on_transfer(self, peer: Peer, frame: Frame) -> None:
        if self._raft.is_leader and frame.term == self._raft.term and not peer.guest:
            self.asked_to_transfer(frame.message["target"] or None, frame.message["command"])

    def _on_card(self, peer: Peer, frame: Frame) -> None:
        info = frame.message["card"]
        if info.member.name != peer.member.name:
            raise wire.MalformedFrame(f"{peer.member.name} sent the peer info of {info.member.name}")
        self.peer_set.renewed(peer, info)

    # Links and roles.

    def link_changed(
        self,
        peer: Peer,
        *,
        outgoing: bool | None = None,
        incoming: bool | None = None,
        protocol: int = protocols.NEWEST,
    ) -> None:
        """Record that a connection to or from `peer` opened or closed. `protocol` is the protocol version of the
        outgoing connection.
        """
        if self.peers.get(peer.member.name) is not peer:
            return  # the peer was removed, together with its links
        self._report_at = lease.NEVER
        if outgoing is not None:
            peer.outgoing = outgoing
            peer.outbox.clear()
            peer.last_request = 0
            self._reset_window(peer)
            self._sending.link_changed(peer)
            if outgoing:
                peer.protocol, peer.told = protocol, -1
                self._send_clock(peer)  # before any vote, so that a new leader knows the clocks of its voters
                self.broadcast_membership()  # it may have changed since the hello
        if incoming is not None:
            peer.incoming = incoming
            peer.round_trip.report = None
            if not incoming:
                peer.silent_since = peer.silent_since if peer.heard is None else peer.heard
                peer.heard = None
                self._elections.closed(peer.member.name, self._now())
        self._update_raft_connection(peer)
        self._wake()

    def _reset_window(self, peer: Peer) -> None:
        flowed_at = peer.window.flowed_at  # a follower reconnects after it has received a snapshot
        peer.window = SendWindow(peer.round_trip, _QUEUE_SHARE * self._remembered_s)
        peer.window.flowed_at = flowed_at

    def _disconnect(self, peer: Peer) -> None:
        """Disconnect a peer that is being removed."""
        self.link_changed(peer, outgoing=False, incoming=False)
        self._sending.gone(peer)

    def drained(self, peer: Peer) -> None:
        """Let PySyncObj send entries to a peer again, because its send queue has emptied."""
        if peer.outgoing and not peer.known_to_raft:
            self._update_raft_connection(peer)
            self._raft.send_soon()
            self._wake()

    def _update_raft_connection(self, peer: Peer) -> None:
        # PySyncObj sends to a connected peer without limit, so a congested peer is reported as disconnected until its
        # outbox drains.
        congested = peer.outbox.size > (outbox.LOW_WATER_BYTES if not peer.known_to_raft else outbox.HIGH_WATER_BYTES)
        known = peer.outgoing and not congested
        if known != peer.known_to_raft:
            peer.known_to_raft = known
            (self._onNodeConnected if known else self._onNodeDisconnected)(peer.node)

    def role_changed(self) -> None:
        """Reset the peers' replication state after PySyncObj has changed its role."""
        for peer in self.peers.values():
            peer.progress = Progress(refusals_after=peer.progress.refusals_after)
            self._reset_window(peer)
        if self._raft.is_leader:
            self.following = None
        self._sending.stop()
        self._elections.postpone(self._now())

    def destroy(self) -> Any:
        raise Fatal("PySyncObj tried to close the links, which only the replica may do")
