"""The membership value: allowed changes, peer admission and encoding."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from consensus.errors import ChangeRefused
from consensus.log import entry
from consensus.log.entry import MalformedEntry
from consensus.members import membership
from consensus.members.membership import Membership, describe_fault_tolerance, one_change
from consensus.network.peer_admission import PeerInfo, PeerRejection, classify_peer
from consensus.ports import FormerMember, Member
from storage.errors import LaterFormat


def member(name: str, disk: str | None = None, voter: bool = True) -> Member:
    return Member(
        name, "127.0.0.1", 7000 + ord(name[-1]), f"http://{name}", f"disk-{name}" if disk is None else disk, voter
    )


def of(names: str) -> Membership:
    return Membership.first(member(name) for name in names)


def test_a_new_node_is_a_learner_and_counts_only_when_it_is_promoted() -> None:
    before = of("abc")
    learning = before.adding(member("d"))
    assert (learning.version, learning.voters, learning.quorum) == (1, frozenset("abc"), 2)
    assert learning.names == frozenset("abcd")
    voting = learning.promoting("d")
    assert (voting.version, voting.voters, voting.quorum) == (2, frozenset("abcd"), 3)


def test_a_replacement_disk_is_a_new_node() -> None:
    after = of("abc").replacing("c", member("c", "other"))
    assert after.voters == frozenset("ab")
    assert after.get("c") == member("c", "other", voter=False)
    elsewhere = of("abc").replacing("c", member("d"))
    assert (elsewhere.voters, elsewhere.names) == (frozenset("ab"), frozenset("abd"))


@pytest.mark.parametrize(
    "change, why",
    [
        (lambda m: m.adding(member("a")), "a is a member already, as a voter"),
        (lambda m: m.adding(member("d", "")), "it has no disk id"),
        (lambda m: m.adding(member("d", "disk-a")), "disk disk-a belongs to a"),
        (lambda m: m.adding(replace(member("d"), port=7000 + ord("b"))), "127.0.0.1:7098 is the address of b"),
        (lambda m: m.adding(replace(member("d"), api_url="http://c")), "http://c is the API address of c"),
        (lambda m: m.adding(replace(member("d"), port=0)), "port = 0: must be 1 to 65535"),
        (lambda m: m.adding(replace(member("d"), host="a\nb")), "unprintable"),
        (lambda m: m.removing("z"), "'z' is not a member; the members are a, b, c"),
        (lambda m: m.removing("b").removing("c").removing("a"), "a is the last voter"),
        (lambda m: m.adding(member("d")).removing("a").removing("b").removing("c"), "c is the last voter"),
        (lambda m: m.replacing("a", member("a")), "a already has this disk id"),
        (lambda m: m.replacing("a", member("b")), "b is a member already"),
        (lambda m: m.promoting("a"), "a is not a learner"),
        (lambda m: [m := m.adding(member(name)) for name in "defghij"], "the maximum of 9 members"),
    ],
)
def test_an_impossible_change_is_refused_with_the_reason(change: object, why: str) -> None:
    with pytest.raises(ChangeRefused, match=why):
        change(of("abc"))  # type: ignore[operator]


@pytest.mark.parametrize(
    "count, words",
    [
        (1, "1 voter: 1 needed, tolerates none"),
        (2, "2 voters: 2 needed, tolerates none, the same as 1 voter; add a third or remove one"),
        (3, "3 voters: 2 needed, tolerates 1"),
        (4, "4 voters: 3 needed, tolerates 1, the same as 3 voters; add a fifth or remove one"),
        (5, "5 voters: 3 needed, tolerates 2"),
    ],
)
def test_a_size_is_explained(count: int, words: str) -> None:
    assert describe_fault_tolerance(count) == words


def test_members_can_update_their_details_but_not_their_disk() -> None:
    first = Membership.first(member(name, "") for name in "abc")
    bound = first.described([member("a"), replace(member("b"), port=9, voter=False)])
    assert (bound.version, bound.get("a"), bound.get("c")) == (1, member("a"), member("c", ""))
    assert bound.get("b") == replace(member("b"), port=9)  # still a voter
    assert bound.described([member("a"), member("b", "stolen"), member("c", "")]) is bound
    assert bound.described([member("z")]) is bound


@pytest.mark.integration
@given(st.data())
def test_majorities_of_successive_memberships_overlap(data: st.DataObject) -> None:
    current, disks = of("abc"), 0
    for _ in range(12):
        names, disks = sorted(current.names), disks + 1
        new = member(data.draw(st.sampled_from("abcdef")), f"disk{disks}")
        name = data.draw(st.sampled_from(names))
        changes = [
            lambda m, new=new: m.adding(new),
            lambda m, name=name: m.removing(name),
            lambda m, name=name, new=new: m.replacing(name, new),
            lambda m, name=name: m.promoting(name),
        ]
        try:
            after = data.draw(st.sampled_from(changes))(current)
        except ChangeRefused:
            continue
        assert one_change(current, after)
        assert after.version == current.version + 1
        either = len(current.voters | after.voters)
        assert current.quorum + after.quorum > either, "two majorities could do without each other"
        assert membership.decode(membership.encode(after)) == after
        current = after


def test_only_the_canonical_encoding_is_accepted() -> None:
    value = of("abc").adding(member("d"))
    data = entry.encode_membership(value)
    entry.verify(data)
    assert entry.is_membership(data) and not entry.is_commands(data) and entry.time_of(data) is None
    assert entry.decode_membership(data) == value
    for position in range(len(data)):
        damaged = bytearray(data)
        damaged[position] ^= 1
        with pytest.raises(MalformedEntry):
            entry.verify(bytes(damaged))
    with pytest.raises(MalformedEntry):
        entry.verify(data[:-1])


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b"[]",
        b"{}",
        b'{"members":[],"version":1}',
        b'{"version":1,"members":[{"name":"a"}]}',
        b'{"members":[],"version":1}' + b" " * 20_000,
        membership.encode(of("a")).replace(b'"voter":true', b'"voter":false'),
        membership.encode(of("a")).replace(b'"port":7097', b'"port":"7097"'),
        membership.encode(of("a")).replace(b'"version":0', b'"version":-1'),
        membership.encode(of("a")).replace(b":", b": "),
    ],
)
def test_invalid_membership_text_is_rejected(text: bytes) -> None:
    with pytest.raises(ValueError):
        membership.decode(text)


def card(name: str, disk: str | None = None, *, joining: bool = False, version: int = 1, expects: str = "") -> PeerInfo:
    return PeerInfo(member(name, disk), joining, version, expects)


V1 = replace(of("abc"), version=1)


@pytest.mark.parametrize(
    "caller, result",
    [
        (card("b"), "member"),
        (card("b", version=0), "member"),
        (card("b", "other"), "disk"),
        (card("b", "other", joining=True), "disk"),
        (card("b", "other", version=2), "stranger"),  # it claims a membership in which it has that disk
        (card("b", expects="disk-a"), "member"),
        (card("b", expects="lost"), "disk"),  # it expects this node's previous disk
        (card("b", expects="lost", version=0), "member"),  # it will learn of the new disk
        (card("b", "other", expects="lost", version=0), "disk"),  # its own disk is unknown, whatever it expects
        (card("d"), "removed"),
        (card("d", joining=True, version=0), "stranger"),
        (card("d", version=2), "stranger"),
    ],
)
def test_callers_are_identified_by_name_and_disk(caller: PeerInfo, result: str) -> None:
    met = classify_peer(caller, card("a"), V1, V1)
    assert (met.why if isinstance(met, PeerRejection) else met) == result


def test_a_node_is_notified_of_its_removal_only_after_the_commit() -> None:
    after = V1.removing("c")
    assert classify_peer(card("c"), card("a"), after, V1) == "guest"
    met = classify_peer(card("c"), card("a"), after, after)
    assert isinstance(met, PeerRejection) and met.why == "removed"


def test_a_node_is_admitted_until_its_replacement_is_committed() -> None:
    after = V1.replacing("c", member("c", "new"))
    assert classify_peer(card("c", "new"), card("a"), after, V1) == "member"
    assert classify_peer(card("c"), card("a"), after, V1) == "guest"
    met = classify_peer(card("c"), card("a"), after, after)
    assert isinstance(met, PeerRejection) and met.why == "removed"


@pytest.mark.parametrize("caller", [card("b", "other", version=2), card("d", version=2)])
def test_a_caller_claiming_a_newer_membership_is_admitted_if_others_confirm_it(caller: PeerInfo) -> None:
    assert classify_peer(caller, card("a"), V1, V1, vouched=True) == "guest"
    assert classify_peer(caller, card("a"), V1, V1, trusted=True) == "guest", "nobody here could know better"


@pytest.mark.parametrize(
    "after", [V1.removing("c"), V1.replacing("c", member("d")), V1.replacing("c", member("c", "e"))]
)
def test_a_removed_node_is_rejected_whatever_it_claims(after: Membership) -> None:
    for later in (after, after.adding(member("f")), membership.decode(membership.encode(after))):
        for version in (0, later.version, later.version + 1, 1 << 60):
            met = classify_peer(card("c", version=version), card("a"), later, later, trusted=True)
            assert isinstance(met, PeerRejection) and met.why == "removed" and "a, b" in met.reason


def test_a_removed_node_stays_listed_until_its_disk_is_added_again() -> None:
    out = V1.removing("c")
    assert out.removed == (FormerMember("c", "disk-c"),)
    assert out.adding(member("c", "other")).removed == out.removed, "another disk is another node"
    assert out.adding(member("c")).removed == ()
    assert V1.replacing("c", member("c", "other")).removed == out.removed


def test_the_list_of_removed_nodes_and_its_encoding_are_limited() -> None:
    for length in (8, 255):
        current = V1
        for number in range(membership.REMOVED_MAX + 20):
            current = current.adding(member("d", f"{number:0{length}}")).removing("d")
            assert len(membership.encode(current)) <= membership.BYTES_MAX
        assert 30 < len(current.removed) <= membership.REMOVED_MAX
        assert current.removed[-1] == FormerMember("d", f"{membership.REMOVED_MAX + 19:0{length}}")


def test_unknown_keys_of_a_removed_node_are_not_ignored() -> None:
    data = membership.encode(V1.removing("c"))
    with pytest.raises(LaterFormat, match="with the unknown fields since"):
        membership.decode(data.replace(b'"name":"c"}]', b'"name":"c","since":1}]'))


def test_a_founder_with_an_unknown_disk_cannot_join_with_a_later_directory() -> None:
    first = Membership.first(member(name, "") for name in "abc")
    assert classify_peer(card("b", version=0), card("a", version=0), first, first) == "member"
    met = classify_peer(card("b", version=0, joining=True), card("a", version=0), first, first)
    assert isinstance(met, PeerRejection) and met.why == "disk" and "node recover b" in met.reason
