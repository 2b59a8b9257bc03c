"""Cluster membership as an immutable value: its changes, validation and encoding.

A node uses the newest membership in its *log*, committed or not. A membership takes effect when it is appended and is
rolled back if its entry is truncated (Ongaro's thesis, section 4.1). Without such an entry the snapshot's membership
applies, and without a snapshot the configured one, version 0 (P23).

Two successive memberships differ by at most one voter, so their majorities always overlap. A new node starts as a
learner and is promoted when it has caught up. A node is identified by its name *and* its disk id (P22), so a node with
a replaced disk is a new node and starts as a learner too.

A membership also lists the `removed` nodes by name and disk id, until that disk is added again. Every member can
therefore recognise a removed node whatever it claims, and members that were offline learn the list from the log.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable
from dataclasses import dataclass, fields, replace
from functools import cached_property
from typing import Any, Final

from consensus.errors import ChangeRefused
from consensus.network.addresses import is_address, is_name
from consensus.ports import AddMember, FormerMember, Member, MemberChange, RemoveMember
from storage.added_fields import added_field, serialized_fields
from storage.errors import LaterFormat

MEMBERS_MAX: Final = 9  # including learners; more than seven voters are not useful
REMOVED_MAX: Final = 100  # older ones drop off the list, and are then rejected like any unknown node
BYTES_MAX: Final = 16 * 1024
MARK_DIGITS: Final = 16
TEXT_BYTES_MAX: Final = 255
DISK_SHOWN: Final = 8  # digits of a disk id in messages


@dataclass(frozen=True)
class Membership:
    """The cluster's members, sorted by name. `version` is 0 for the list in the configuration file, and grows by one
    with each change.
    """

    version: int
    members: tuple[Member, ...]
    removed: tuple[FormerMember, ...] = added_field(())  # newest last

    @staticmethod
    def first(members: Iterable[Member]) -> Membership:
        """Return the cluster's initial membership (version 0), built from the members in the configuration file."""
        return Membership(0, tuple(sorted(members, key=lambda member: member.name)))

    @cached_property
    def voters(self) -> frozenset[str]:
        return frozenset(member.name for member in self.members if member.voter)

    @cached_property
    def quorum(self) -> int:
        """The number of voters that make a majority."""
        return len(self.voters) // 2 + 1

    @cached_property
    def names(self) -> frozenset[str]:
        return frozenset(member.name for member in self.members)

    @cached_property
    def marks(self) -> str:
        """A hash of each member's name and disk id (the id of its data directory). A peer can recognise a member by its
        hash without learning the disk id.
        """
        return " ".join(mark(member.name, member.disk) for member in self.members)

    def get(self, name: str) -> Member | None:
        return next((member for member in self.members if member.name == name), None)

    def is_out(self, member: Member, joining: bool) -> bool:
        """Return True if the node with this name and disk id (the id of its data directory) was removed from the
        cluster and not added again.
        """
        return any(one.name == member.name and is_disk(one.disk, member.disk, joining) for one in self.removed)

    # Changes. Each raises ChangeRefused with the reason, or returns the next membership.

    def changed_by(self, change: MemberChange) -> Membership:
        if isinstance(change, AddMember):
            return self.adding(change.member)
        if isinstance(change, RemoveMember):
            return self.removing(change.name)
        return self.replacing(change.name, change.member)

    def adding(self, member: Member) -> Membership:
        """Return a new membership with `member` added as a learner (a member that does not vote yet)."""
        self._check_new(member)
        return self._next((*self.members, replace(member, voter=False)))

    def removing(self, name: str) -> Membership:
        self._check_leaving(name)
        out = tuple(FormerMember(member.name, member.disk) for member in self.members if member.name == name)
        return self._next((member for member in self.members if member.name != name), out)

    def replacing(self, name: str, member: Member) -> Membership:
        """Return a new membership in which `member` replaces the node `name`, as a learner. This counts as a single
        change, because one voter leaves and none joins.
        """
        self._check_leaving(name)
        rest = self.removing(name)
        rest._check_new(member)
        old = self.get(name)
        if old is not None and old.disk == member.disk:
            raise ChangeRefused(f"{name} already has this disk id; a replacement needs a new data directory")
        return replace(rest._next((*rest.members, replace(member, voter=False))), version=self.version + 1)

    def promoting(self, name: str) -> Membership:
        """Return a new membership in which the learner `name` is a voter."""
        member = self.get(name)
        if member is None or member.voter:
            raise ChangeRefused(f"{name} is not a learner")
        return self._next(replace(one, voter=True) if one.name == name else one for one in self.members)

    def described(self, cards: Iterable[Member]) -> Membership:
        """Return the membership updated with the addresses and data directory ids that the members have reported, or
        self if nothing changed.
        """
        reported = {info.name: info for info in cards}

        def now(member: Member) -> Member:
            info = reported.get(member.name)
            if info is None or not info.disk or member.disk not in ("", info.disk):
                return member
            # Peer info on plain links has no token key.
            return replace(info, voter=member.voter, token_key=info.token_key or member.token_key)

        members = tuple(now(member) for member in self.members)
        return self if members == self.members else self._next(members)

    def _next(self, members: Iterable[Member], out: tuple[FormerMember, ...] = ()) -> Membership:
        there = tuple(sorted(members, key=lambda member: member.name))
        back = {FormerMember(member.name, member.disk) for member in there}
        removed = tuple(one for one in (*self.removed, *out) if one not in back)[-REMOVED_MAX:]
        after = Membership(self.version + 1, there, removed)
        while removed and len(encode(after)) > BYTES_MAX:
            removed = removed[1:]
            after = replace(after, removed=removed)
        return after

    def _check_leaving(self, name: str) -> None:
        if name not in self.names:
            raise ChangeRefused(f"{name!r} is not a member; the members are {', '.join(sorted(self.names))}")
        if self.voters == {name}:
            raise ChangeRefused(f"{name} is the last voter: nothing could be committed without it; add another first")

    def _check_new(self, member: Member) -> None:
        problem = validate_member(member)
        if problem is not None:
            raise ChangeRefused(problem)
        if not member.disk:
            raise ChangeRefused(
                f"{member.name}: it has no disk id; create one with `qaexchange init --node {member.name}`"
            )
        if len(self.members) >= MEMBERS_MAX:
            raise ChangeRefused(f"the cluster has the maximum of {len(self.members)} members; remove one first")
        for other in self.members:
            if other.name == member.name:
                raise ChangeRefused(f"{other.name} is a member already, as a {standing(other)}")
            if other.disk == member.disk:
                raise ChangeRefused(f"disk {short(member.disk)} belongs to {other.name}; was its directory copied?")
            if (other.host, other.port) == (member.host, member.port):
                raise ChangeRefused(f"{member.host}:{member.port} is the address of {other.name}")
            if other.api_url == member.api_url:
                raise ChangeRefused(f"{member.api_url} is the API address of {other.name}")


def one_change(before: Membership, after: Membership) -> bool:
    """Return True if it is safe to change the members from `before` to `after` in one step: any majority of one
    overlaps any majority of the other.
    """
    return len(before.voters ^ after.voters) <= 1


def is_disk(known: str, disk: str, joining: bool) -> bool:
    """Return True if a node's disk id (the id of its data directory) matches the one recorded for that cluster member.

    If none is recorded yet, the member is a founding member, so a data directory that was created later does not match.
    """
    return known == disk if known else not joining


def mark(name: str, disk: str) -> str:
    return hashlib.sha256(f"{name}/{disk}".encode()).hexdigest()[:MARK_DIGITS]


def standing(member: Member) -> str:
    return "voter" if member.voter else "learner"


def short(disk: str) -> str:
    return disk[:DISK_SHOWN] or "unknown"


_ORDINALS: Final = {2: "second", 3: "third", 4: "fourth", 5: "fifth", 6: "sixth", 7: "seventh"}


def describe_fault_tolerance(count: int) -> str:
    """Describe the fault tolerance of `count` voters, and point out an even count.

    For example: "4 voters: 3 needed, tolerates 1, the same as 3 voters; add a fifth or remove one".
    """
    needed = count // 2 + 1
    tolerates = count - needed
    text = f"{count} voter{'s' if count != 1 else ''}: {needed} needed, tolerates {tolerates or 'none'}"
    if count % 2 == 0:
        less = f"{count - 1} voter{'s' if count != 2 else ''}"
        text += f", the same as {less}; add a {_ORDINALS.get(count + 1, 'further one')} or remove one"
    return text


def describe_outcome(changed: Membership) -> str:
    """Describe the fault tolerance after a change. An even number of voters is no cause for advice while a learner is
    about to be promoted, as in every replacement.
    """
    learners = sorted(changed.names - changed.voters)
    if learners and len(changed.voters) % 2 == 0:
        return f"once {learners[0]} has caught up, {describe_fault_tolerance(len(changed.voters) + 1)}"
    return describe_fault_tolerance(len(changed.voters))


def validate_member(member: Member) -> str | None:
    """Validate the fields of one cluster member. Return a description of the problem, or None."""
    for key, text, empty in (
        ("name", member.name, False),
        ("host", member.host, False),
        ("api_url", member.api_url, True),
        ("disk", member.disk, True),
        ("token_key", member.token_key, True),
    ):
        if not isinstance(text, str) or not (empty or text) or len(text.encode()) > TEXT_BYTES_MAX:
            return f"{key} = {text!r}: must be text of at most {TEXT_BYTES_MAX} bytes"
        if not text.isprintable():
            return f"{key} = {text!r}: has unprintable characters"
    if "/" in member.name or len(member.name.encode()) > 64:
        return f"name = {member.name!r}: must be at most 64 bytes without '/'"
    if not (is_address(member.host) or is_name(member.host)):
        return f"host = {member.host!r}: must be an IP address or a host name"
    if not isinstance(member.port, int) or not 0 < member.port <= 65_535:
        return f"port = {member.port!r}: must be 1 to 65535"
    return None if isinstance(member.voter, bool) else f"voter = {member.voter!r}: must be true or false"


def encode(membership: Membership) -> bytes:
    """Encode the cluster's list of members for the Raft log or a snapshot header. Equal lists always give the same
    bytes.
    """
    value: dict[str, Any] = {"version": membership.version}
    value["members"] = [serialized_fields(member) for member in membership.members]
    if membership.removed:
        value["removed"] = [serialized_fields(one) for one in membership.removed]
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()


def decode(data: bytes) -> Membership:
    """Decode the cluster's list of members. Raises ValueError for any bytes that `encode` would not have written.

    Raises LaterFormat for unknown fields: ignoring them would erase them from the cluster at the next change.
    """
    if len(data) > BYTES_MAX:
        raise ValueError(f"the membership is too large: {len(data)} bytes")
    try:
        value: dict[str, Any] = json.loads(data)
        _check_known(value)
        removed = tuple(FormerMember(**one) for one in value.get("removed", ()))
        membership = Membership(value["version"], tuple(Member(**one) for one in value["members"]), removed)
    except (TypeError, KeyError, RecursionError) as error:
        raise ValueError(f"not a membership: {error}") from error
    if not isinstance(membership.version, int) or membership.version < 0:
        raise ValueError(f"invalid membership version {membership.version!r}")
    for member in membership.members:
        if (problem := validate_member(member)) is not None:
            raise ValueError(f"invalid membership: {problem}")
    if not all(isinstance(text, str) for one in removed for text in (one.name, one.disk)):
        raise ValueError("invalid membership: the name or disk id of a removed node is not text")
    if not membership.voters or encode(membership) != data:
        raise ValueError("the membership has no voters, or is not canonically encoded")
    return membership


def _check_known(value: dict[str, Any]) -> None:
    known = {one.name for one in fields(Member)}
    keys = {key for member in value["members"] for key in member} - known
    keys |= {key for one in value.get("removed", ()) for key in one} - {one.name for one in fields(FormerMember)}
    if unknown := sorted((value.keys() - {one.name for one in fields(Membership)}) | keys):
        raise LaterFormat(
            f"a membership with the unknown fields {', '.join(unknown)}", f"{', '.join(sorted(known))} of a member"
        )
