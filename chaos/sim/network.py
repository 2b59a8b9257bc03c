"""The simulator's virtual network. Each pair of nodes has one ordered stream of frames (a link) per direction, which is
connected, reset and replaced as in `consensus.network.links`.

As in TCP, frames never go missing mid-stream. A link can be delayed, reset with loss of frames in flight, or overtaken
by a new link. A partition in one or both directions holds frames back until it heals or the sender times out. With
`duplicate`, a link also repeats recent frames, which TCP never does.
"""

from __future__ import annotations

import random
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from chaos.sim.timeline import Timeline
from consensus.network import wire
from consensus.network.links import REDIAL_S, STUCK_S
from consensus.network.peer_admission import PeerInfo, PeerRejection

if TYPE_CHECKING:
    from chaos.sim.process import Process

IN_FLIGHT_BYTES_MAX = 256 * 1024  # per link, modelling the socket buffers of both ends
RETRANSMIT_S = 0.2  # Linux's shortest retransmission timeout
RECORD_BYTES = 16 * 1024  # TLS passes a large frame on in parts of this size
_RECENT_FRAMES = 48  # kept per link, to be duplicated
_REPEATED_FRAMES = 6


@dataclass(slots=True)
class Conditions:
    """The delays (in seconds) and fault probabilities of the simulated network."""

    delay_s: float = 0.0003
    jitter_s: float = 0.0001  # mean of an added exponential delay
    reset: float = 0.0  # probability of a reset per burst of frames
    duplicate: float = 0.0  # probability of duplicated frames per new link; a tenth of it per burst
    loss: float = 0.0  # probability that a packet is lost, which holds up its link until it is retransmitted
    bytes_per_s: float = inf  # the bandwidth


@dataclass(slots=True)
class Link:
    """A simulated one-way connection from one node to another."""

    source: str
    target: str
    number: int = 0  # connection counter
    source_up: bool = False
    target_up: bool = False
    queue: deque[tuple[float, bytes]] = field(default_factory=deque)  # frames with their arrival times
    size: int = 0  # bytes in the queue
    expected: bool = False  # an arrival is scheduled
    watched: bool = False
    recent: deque[bytes] = field(default_factory=lambda: deque(maxlen=_RECENT_FRAMES))
    source_disk: str = ""  # the disk of the node that sent `recent`
    busy_until: float = 0.0  # when the bandwidth has sufficed for all frames so far


class Network:
    """The simulated network, which holds all connections between the nodes."""

    def __init__(self, timeline: Timeline, rng: random.Random) -> None:
        self._timeline = timeline
        self._rng = rng
        self._processes: dict[str, Process] = {}
        self._links: dict[tuple[str, str], Link] = {}
        self.cuts: set[tuple[str, str]] = set()  # (from, to): packets vanish
        self.conditions = Conditions()
        self.routes: dict[tuple[str, str], Conditions] = {}  # (from, to): its own delay and loss
        self.injected: Counter[str] = Counter()  # counts of the faults that took effect
        self.tap: Callable[[str, str, bytes], None] | None = None  # called with each frame sent

    def attach(self, processes: dict[str, Process]) -> None:
        self._processes = processes
        self._links = {(x, y): Link(x, y) for x in processes for y in processes if x != y}

    # Cuts.

    def cut(self, *directions: tuple[str, str]) -> None:
        self.cuts.update(directions)
        for direction in sorted(directions):
            for link in (self._links[direction], self._links[direction[::-1]]):
                self._watch(link)

    def heal(self) -> None:
        self.cuts.clear()
        for link in self._links.values():
            self._expect(link)

    def reset(self, source: str, target: str) -> None:
        """Reset the connection between two simulated nodes. Some of the frames in flight still arrive, and both ends
        are notified.
        """
        link = self._links[source, target]
        for _ in range(self._rng.randint(0, len(link.queue))):
            self.injected["frame lost in a reset"] += 1
            link.size -= len(link.queue.pop()[1])
        self._close_source(link)

    def reset_at_target(self, source: str, target: str) -> None:
        """Reset only the receiving end of a connection, as a firewall can. The sender notices after a timeout."""
        link = self._links[source, target]
        if link.target_up:
            link.target_up = False
            link.queue.clear()
            link.size = 0
            self._processes[target].link_changed(source, incoming=False)
            self._watch(link)

    def repeat(self, source: str, target: str, frame: bytes, delay_s: float) -> None:
        """Deliver a late duplicate of a frame, as if read from an earlier connection."""

        def arrive() -> None:
            if (source, target) not in self.cuts:
                self.injected["late duplicate"] += 1
                self._processes[target].frame_arrived(source, frame)

        self._timeline.after(delay_s, arrive)

    # Processes.

    def started(self, name: str) -> None:
        """Connect a simulated node that has just started, and reset the connections that its peers still have from
        before its restart.
        """
        for link in self._links.values():
            if link.target == name and link.source_up:
                self._timeline.after(self._delay(link), partial(self._refused, link, link.number))
            if link.source == name:
                self._dial_soon(link, 0.0)

    def stopped(self, name: str, silent: bool) -> None:
        """Close the connections of a simulated node that has stopped. With `silent`, as after a power loss, its peers
        are not notified.
        """
        for link in self._links.values():
            if link.source == name:
                link.source_up = False
                if not silent:
                    self._finish(link)
            elif link.target == name:
                link.target_up = False
                link.queue.clear()
                link.size = 0
                if not silent:
                    self._timeline.after(self._delay(link), partial(self._refused, link, link.number))
                self._watch(link)

    def members_changed(self, name: str) -> None:
        """Close a simulated node's connections to peers that were removed from the cluster or replaced."""
        node = self._processes[name].node
        peers = {} if node is None else node.core.transport.peers
        for link in self._links.values():
            if link.source == name and link.source_up:
                peer = peers.get(link.target)
                if peer is None or not peer.outgoing:
                    self._close_source(link)
            elif link.target == name and link.target_up:
                peer = peers.get(link.source)
                if peer is None or not peer.incoming:
                    link.target_up = False
                    link.queue.clear()
                    link.size = 0
                    self._timeline.after(self._delay(link), partial(self._refused, link, link.number))
                    self._watch(link)

    def collect(self, process: Process) -> None:
        """Take the frames that a simulated node has queued for its peers, and send them over the virtual network."""
        node = process.node
        if node is None:
            return
        transport = node.core.transport
        for name, peer in transport.peers.items():
            link = self._links[process.name, name]
            if peer.outbox.stale:
                self._close_source(link)
            if not link.source_up or link.size >= IN_FLIGHT_BYTES_MAX or not peer.outbox:
                continue
            if peer.outbox.overfull:
                self._close_source(link)
                continue
            for frame in node.take_frames(peer):
                if not link.target_up:
                    continue  # the target is gone, and the source has not noticed yet
                arrives = self._transmit(link, len(frame) + wire.LENGTH.size)
                if link.queue:
                    arrives = max(arrives, link.queue[-1][0])
                link.queue.append((arrives, frame))
                link.size += len(frame)
                if self.tap is not None:
                    self.tap(process.name, name, frame)
            transport.drained(peer)
            if self.conditions.reset and self._rng.random() < self.conditions.reset:
                self.reset(process.name, name)
            else:
                self._expect(link)

    # One link.

    def _transmit(self, link: Link, size: int) -> float:
        """Occupy a link with a frame of `size` bytes, and return when its last byte arrives."""
        bytes_per_s = self.routes.get((link.source, link.target), self.conditions).bytes_per_s
        begins = max(self._timeline.now, link.busy_until)
        link.busy_until = begins + size / bytes_per_s
        delay_s = self._delay(link)
        if bytes_per_s < inf:
            for part in range(RECORD_BYTES, size, RECORD_BYTES):
                self._timeline.at(begins + part / bytes_per_s + delay_s, partial(self._arrive_part, link, link.number))
        return link.busy_until + delay_s

    def _arrive_part(self, link: Link, number: int) -> None:
        if link.number == number and link.target_up and link.queue and not self._is_cut(link):
            self._processes[link.target].part_arrived(link.source)

    def _delay(self, link: Link) -> float:
        conditions = self.routes.get((link.source, link.target), self.conditions)
        delay_s = conditions.delay_s + self._rng.expovariate(1.0) * conditions.jitter_s
        if conditions.loss and self._rng.random() < conditions.loss:
            self.injected["packet retransmitted"] += 1
            delay_s += RETRANSMIT_S
        return delay_s

    def _is_cut(self, link: Link) -> bool:
        return (link.source, link.target) in self.cuts or (link.target, link.source) in self.cuts

    def _dial_soon(self, link: Link, delay_s: float) -> None:
        run = self._processes[link.source].run
        self._timeline.after(delay_s, partial(self._dial, link, run))

    def _dial(self, link: Link, run: int) -> None:
        source, target = self._processes[link.source], self._processes[link.target]
        if source.run != run or link.source_up:
            return
        known = source.node is not None and link.target in source.node.core.transport.peers
        if not known or source.paused or target.paused or target.node is None or self._is_cut(link):
            self._dial_soon(link, REDIAL_S)
        else:
            self._timeline.after(2 * self._delay(link), partial(self._accept, link, run))

    def _accept(self, link: Link, run: int) -> None:
        source, target = self._processes[link.source], self._processes[link.target]
        if source.run != run or link.source_up:
            return
        if target.paused or target.node is None or self._is_cut(link):
            self._dial_soon(link, REDIAL_S)
            return
        assert source.node is not None
        met = target.node.core.peer_set.introduce(source.node.core.peer_set.card(link.target))
        if isinstance(met, PeerRejection):
            self._declined(link, met)
            return
        card = target.node.core.peer_set.card(link.source)
        link.number += 1
        self.injected["frame of an earlier link lost"] += len(link.queue)
        link.queue.clear()
        link.expected = link.watched = False
        link.size = 0
        link.busy_until = 0.0
        if link.source_disk != source.config.me.disk:
            link.source_disk = source.config.me.disk
            link.recent.clear()  # a real connection belongs to one member, so it carries no frames of the one before
        self._repeat(link, self.conditions.duplicate)
        link.target_up = True
        target.link_changed(link.source, incoming=True)
        self._expect(link)
        self._timeline.after(self._delay(link), partial(self._establish, link, link.number, run, card))

    def _declined(self, link: Link, refusal: PeerRejection) -> None:
        """Tell a connecting node that its connection was rejected, and schedule its next attempt."""
        source = self._processes[link.source]
        self.injected["link declined"] += 1
        if source.node is not None and (peer := source.node.core.transport.peers.get(link.target)) is not None:
            source.node.core.peer_set.refused(peer, refusal)
        self._dial_soon(link, REDIAL_S)

    def _establish(self, link: Link, number: int, run: int, card: PeerInfo) -> None:
        """Complete the handshake on the connecting node's side. `card` is the handshake message from the node that
        accepted the connection.
        """
        source = self._processes[link.source]
        if link.number != number or source.run != run:
            return
        assert source.node is not None
        if isinstance(source.node.core.peer_set.introduce(card), PeerRejection):
            self._finish(link)
            self._dial_soon(link, REDIAL_S)
            return
        link.source_up = True
        source.link_changed(link.target, outgoing=True)
        if not link.target_up:  # the target stopped during the handshake
            self._timeline.after(self._delay(link), partial(self._refused, link, number))
            self._watch(link)

    def _expect(self, link: Link) -> None:
        """Schedule the delivery of the next frame on a simulated connection."""
        if link.queue and link.target_up and not link.expected:
            link.expected = True
            self._timeline.at(max(link.queue[0][0], self._timeline.now), partial(self._arrive, link, link.number))

    def _repeat(self, link: Link, probability: float) -> None:
        """Send some already delivered frames again on a simulated connection, in their original order and after the
        frames in flight.
        """
        if link.recent and self._rng.random() < probability:
            first = self._rng.randrange(len(link.recent))
            arrives = max(self._timeline.now + self._delay(link), link.queue[-1][0] if link.queue else 0.0)
            for frame in list(link.recent)[first : first + _REPEATED_FRAMES]:
                self.injected["frame repeated"] += 1
                link.queue.append((arrives, frame))
                link.size += len(frame)

    def _arrive(self, link: Link, number: int) -> None:
        if link.number != number:
            return
        link.expected = False
        if (link.source, link.target) in self.cuts:
            self.injected["frame held back by a cut"] += 1
            self._watch(link)  # retransmitted until the cut heals
            return
        target = self._processes[link.target]
        now = self._timeline.now
        while link.queue and link.queue[0][0] <= now and link.target_up and link.number == number:
            _, frame = link.queue.popleft()
            link.size -= len(frame)
            link.recent.append(frame)
            target.frame_arrived(link.source, frame)
        if link.number == number:
            self._repeat(link, self.conditions.duplicate / 10)
            if self._is_cut(link):
                self._watch(link)
            self._expect(link)
        source = self._processes[link.source]
        if link.source_up and source.node is not None:
            peer = source.node.core.transport.peers.get(link.target)
            if peer is not None and peer.outbox:
                source.flush_soon()

    def _watch(self, link: Link) -> None:
        """Start the timeout after which the sending node closes a connection that delivers nothing."""
        if link.source_up and not link.watched:
            link.watched = True
            self._timeline.after(STUCK_S, partial(self._give_up, link, link.number))

    def _give_up(self, link: Link, number: int) -> None:
        if link.number != number:
            return
        link.watched = False
        if link.source_up and (self._is_cut(link) or not link.target_up):
            self._close_source(link)

    def _refused(self, link: Link, number: int) -> None:
        """Reset a connection because the receiving node, which has restarted or closed it, does not know it."""
        if link.number == number and link.source_up and (link.target, link.source) not in self.cuts:
            self._close_source(link)

    def _close_source(self, link: Link) -> None:
        if link.source_up:
            link.source_up = False
            self._processes[link.source].link_changed(link.target, outgoing=False)
            self._dial_soon(link, REDIAL_S)
            self._finish(link)

    def _finish(self, link: Link) -> None:
        """Tell the receiving node that a connection was closed, after the messages in flight have arrived."""
        arrives = self._timeline.now + self._delay(link)
        if link.queue:
            arrives = max(arrives, link.queue[-1][0])
        self._timeline.at(arrives, partial(self._end, link, link.number))

    def _end(self, link: Link, number: int) -> None:
        if link.number == number and link.target_up and (link.source, link.target) not in self.cuts:
            self._arrive(link, number)
            link.target_up = False
            link.queue.clear()
            link.size = 0
            self._processes[link.target].link_changed(link.source, incoming=False)
