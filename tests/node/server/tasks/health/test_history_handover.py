"""A leader whose history has stalled hands over, but only to a node that is well."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
import trio

from api.base.ports import MemberRules
from consensus.errors import TransferFailed
from consensus.leadership.successors import Successor
from node.server.tasks.health.history_handover import HistoryHandover

WELL = MemberRules("n3", keeps_up=True, room="plenty")


async def transfers(others, *, seconds=5, backpressure="behind", leads=True, fails=False):
    """Return the targets of the transfers that the task starts. The node stays the leader, as if handed back."""
    targets = []
    status = SimpleNamespace(backpressure=backpressure)

    def successors(milder_than, known):
        ranked = sorted(known, key=known.get)
        return [Successor(name, known[name]) for name in ranked if max(known[name], default=0) < milder_than]

    async def transfer(target):
        targets.append(target)
        if fails:
            raise TransferFailed("too slow")
        return target

    async def ask():
        return others

    replica = SimpleNamespace(leads=lambda: leads, status=lambda: status, transfer=transfer, successors=successors)
    with trio.move_on_after(seconds):
        await HistoryHandover(replica, lambda: True, ask).run()
    return targets


async def test_the_leader_hands_over_to_the_node_that_keeps_up(autojump_clock):
    assert set(await transfers([MemberRules("n2", keeps_up=False), WELL])) == {"n3"}


@pytest.mark.parametrize(
    ("other", "situation"),
    [
        (MemberRules("n3", keeps_up=False), {}),
        (MemberRules("n3", problem="does not answer"), {}),
        (MemberRules("n3", keeps_up=True, room="full"), {}),
        (WELL, {"backpressure": None}),
        (WELL, {"leads": False}),
    ],
)
async def test_no_handover_without_a_stall_and_a_well_voter(autojump_clock, other, situation):
    assert await transfers([other], **situation) == []


async def test_a_node_that_has_just_recovered_takes_over_after_a_longer_stall(autojump_clock):
    recovered = MemberRules("n3", keeps_up=False)
    assert await transfers([recovered], seconds=10) == []
    assert set(await transfers([recovered], seconds=20)) == {"n3"}
    assert await transfers([MemberRules("n3", keeps_up=False, is_stalled=True)], seconds=600) == []


async def test_a_node_that_keeps_up_is_preferred(autojump_clock):
    assert set(await transfers([MemberRules("n2", keeps_up=False), WELL], seconds=600)) == {"n3"}


async def test_a_failed_transfer_is_tried_with_the_next_node(autojump_clock):
    assert (await transfers([MemberRules("n2"), WELL], fails=True))[:2] == ["n2", "n3"]


@pytest.mark.parametrize("fails", [False, True])
async def test_repeated_attempts_back_off(autojump_clock, fails):
    assert 2 < len(await transfers([WELL], seconds=600, fails=fails)) < 20
