"""Peer admission: both ends of a new link decide whether to accept it before they exchange any Raft message.

A name alone proves nothing: a node that lost its disk keeps its name but has forgotten its votes (P22). Each end
therefore sends its disk id, the disk id that it expects of the other end, and its membership version. A node that was
offline may meet members that it does not know yet, and must accept them to learn the new membership. A removed node
could make the same claim, so other nodes must confirm it (`peers`).

On protocol 2, peer info and rejections have exactly the bytes of the first release. Later protocols allow new fields
(`protocols`): each gets a default with `added_field`, and older nodes ignore it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal

from consensus.members.membership import TEXT_BYTES_MAX, Membership, is_disk, mark, short, validate_member
from consensus.network import protocols
from consensus.ports import Member
from storage.added_fields import added_field, known_fields, serialized_fields

Standing = Literal["member", "guest"]
Why = Literal["stranger", "removed", "disk", "other"]  # other: a reason that only a later release knows
_WHYS: Final[tuple[Why, ...]] = ("stranger", "removed", "disk", "other")
TEXT_MAX: Final = 2048  # bytes of an encoded `PeerInfo` or `PeerRejection`
_REASON_MAX: Final = 1024
_VERSION_MAX: Final = 1 << 62


@dataclass(frozen=True, slots=True)
class PeerInfo:
    """The description of itself that a node sends when it connects to a peer: its addresses, data directory id and
    membership version.
    """

    member: Member  # name, addresses and disk id
    joining: bool  # its data directory was created after the cluster
    version: int  # newest membership version that it knows to be committed
    expects: str = ""  # the disk id that it expects of the other end
    vow_ms: int = 0  # its lease guarantee: how long it withholds its vote after hearing the leader (`lease`)
    release: str = added_field("")  # qaexchange version
    members: str = added_field("")  # fingerprints of the members of that membership (`Membership.marks`)

    def names(self, other: PeerInfo) -> bool:
        """Return True if the peer that sent this description lists the node `other` as a cluster member."""
        name, disk = other.member.name, other.member.disk
        marks = self.members.split()
        return mark(name, disk) in marks or (not other.joining and mark(name, "") in marks)


@dataclass(frozen=True, slots=True)
class PeerRejection:
    """The reason why a peer connection was rejected. Both nodes log it."""

    why: Why
    reason: str
    version: int = 0  # newest membership version that the rejecting node knows to be committed


def is_disk_of(member: Member, disk: str, joining: bool) -> bool:
    """Return True if the node whose data directory has the id `disk` is the given `member`, rather than a replacement
    with the same name.
    """
    return is_disk(member.disk, disk, joining)


def classify_peer(
    card: PeerInfo,
    me: PeerInfo,
    in_force: Membership,
    committed: Membership,
    *,
    vouched: bool = False,
    trusted: bool = False,
) -> Standing | PeerRejection:
    """Classify a connecting node as a cluster member or as a non-member that may stay connected ("guest"), or reject
    it.

    `committed` is the newest membership known here to be committed. `vouched` means that other nodes confirm that the
    peer belongs to a newer membership. `trusted` means that no linked node could confirm it, so the peer's own claim is
    accepted unless it was removed.
    """
    name = card.member.name
    member = in_force.get(name)
    out = committed.is_out(card.member, card.joining)
    newer = card.version > in_force.version and (vouched or (trusted and not out))
    if card.expects not in ("", me.member.disk) and committed.version <= card.version:
        return PeerRejection(
            "disk", _lost_disk_message(me.member.name, card.expects, me.member.disk), committed.version
        )
    # Otherwise a peer that expects another disk here will learn from the log that this node replaced it.
    former = committed.get(name)
    leaving = former is not None and is_disk_of(former, card.member.disk, card.joining)
    if member is None:
        if newer or leaving:
            return "guest"
        if out:
            return _removed(card, committed)
        if card.version > in_force.version:
            return _unconfirmed(card, in_force, committed)
        if card.joining and card.version == 0:
            return PeerRejection(
                "stranger",
                f"{name} is not a member yet (membership {in_force.version}: {', '.join(sorted(in_force.names))}); "
                f"add it with `qaexchange node add {name}`",
                committed.version,
            )
        if in_force != committed:
            reason = f"{name} is not in membership {in_force.version}, which is not committed yet"
            return PeerRejection("stranger", reason, committed.version)
        reason = f"{name} is no longer a member, since membership {committed.version} at the latest"
        return PeerRejection("removed", reason, committed.version)
    if not is_disk_of(member, card.member.disk, card.joining):
        if newer or leaving:  # it may be the leader and not know yet that it was replaced
            return "guest"
        if out:
            return _removed(card, committed)
        if card.version > in_force.version:
            return _unconfirmed(card, in_force, committed)
        return PeerRejection("disk", _lost_disk_message(name, member.disk, card.member.disk), committed.version)
    return "member"


def _removed(card: PeerInfo, committed: Membership) -> PeerRejection:
    disk = f" with disk {short(card.member.disk)}" if card.member.disk else ""
    reason = (
        f"{card.member.name}{disk} was removed from the cluster; the members are "
        f"{', '.join(sorted(committed.names))} (membership {committed.version})"
    )
    return PeerRejection("removed", reason, committed.version)


def _unconfirmed(card: PeerInfo, in_force: Membership, committed: Membership) -> PeerRejection:
    name = card.member.name
    reason = (
        f"{name} claims to belong to membership {card.version}, but no other node confirms it; this node has "
        f"membership {in_force.version}: {', '.join(sorted(in_force.names))}"
    )
    return PeerRejection("stranger", reason, committed.version)


def _lost_disk_message(name: str, known: str, found: str) -> str:
    was = f"is known with disk {short(known)}" if known else "is one of the first members"
    return (
        f"{name} {was} and comes with disk {short(found)}: it has lost its disk, and with it its votes; run "
        f"`qaexchange node recover {name}` on its machine"
    )


def encode(value: PeerInfo | PeerRejection, protocol: int = protocols.OLDEST) -> bytes:
    """Encode a node's description or a connection rejection for the peer handshake, in the given protocol version."""
    fields = serialized_fields(value, first=protocol < protocols.EXTENSIBLE)
    return json.dumps(fields, sort_keys=True, separators=(",", ":")).encode()


def decode_peer_info(data: bytes, name: str | None, protocol: int = protocols.OLDEST) -> PeerInfo:
    """Decode the description that a peer sent in its handshake. If `name` is given, it must describe the node of that
    name.

    Raises ValueError for invalid data. On protocol 2 that includes any bytes that `encode` would not have written.
    """
    fields = _fields(data)
    try:
        info = _build(PeerInfo, {**fields, "member": _build(Member, fields["member"], protocol)}, protocol)
    except (TypeError, KeyError) as error:
        raise ValueError(f"invalid peer info: {error}") from error
    problem = validate_member(info.member)
    if problem is not None or info.member.name != (name or info.member.name):
        raise ValueError(f"invalid peer info from {name}: {problem or f'it describes {info.member.name}'}")
    sound = isinstance(info.joining, bool) and _version(info.version) and isinstance(info.expects, str)
    sound = sound and _version(info.vow_ms) and isinstance(info.release, str) and info.release.isprintable()
    sound = sound and isinstance(info.members, str) and info.members.isprintable()
    sound = sound and max(len(text.encode()) for text in (info.expects, info.release, info.members)) <= TEXT_BYTES_MAX
    if not sound or _not_canonical(info, data, protocol):
        raise ValueError(f"the peer info from {name} is damaged")
    return info


def decode_rejection(data: bytes, protocol: int = protocols.OLDEST) -> PeerRejection:
    """Decode a peer's reason for rejecting our connection. Raises ValueError for invalid data."""
    fields = _fields(data)
    if protocol >= protocols.EXTENSIBLE and fields.get("why") not in _WHYS:
        fields["why"] = "other"
    try:
        refusal = _build(PeerRejection, fields, protocol)
    except TypeError as error:
        raise ValueError(f"invalid link rejection: {error}") from error
    sound = refusal.why in _WHYS and isinstance(refusal.reason, str) and _version(refusal.version)
    if not sound or len(refusal.reason.encode()) > _REASON_MAX or not refusal.reason.isprintable():
        raise ValueError("the link rejection is damaged")
    if _not_canonical(refusal, data, protocol):
        raise ValueError("the link rejection is not canonically encoded")
    return refusal


def _build[T: ("PeerInfo", "PeerRejection", Member)](kind: type[T], reported: Mapping[str, Any], protocol: int) -> T:
    return kind(**(known_fields(kind, reported) if protocol >= protocols.EXTENSIBLE else reported))


def _not_canonical(value: PeerInfo | PeerRejection, data: bytes, protocol: int) -> bool:
    """Return True if a peer's handshake data must be rejected because it is not exactly what `encode` writes for
    `value`. Only protocol versions that allow no unknown fields require that.
    """
    return protocol < protocols.EXTENSIBLE and encode(value, protocol) != data


def _version(number: object) -> bool:
    return isinstance(number, int) and not isinstance(number, bool) and 0 <= number < _VERSION_MAX


def _fields(data: bytes) -> dict[str, Any]:
    if len(data) > TEXT_MAX:
        raise ValueError(f"the handshake has {len(data)} bytes; the limit is {TEXT_MAX}")
    try:
        fields = json.loads(data)
    except RecursionError as error:
        raise ValueError("the handshake is nested too deeply") from error
    if not isinstance(fields, dict):
        raise ValueError(f"the handshake is a {type(fields).__name__}, not an object")  # noqa: TRY004 (its bytes are wrong)
    return fields
