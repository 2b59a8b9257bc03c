"""The deadlines of the consensus loop, without a cluster."""

from __future__ import annotations

from math import inf
from types import SimpleNamespace

import pytest

from consensus.loop.pacing import Pacing
from consensus.replica import STALL_S

START = 100.0


@pytest.fixture
def batch():
    return SimpleNamespace(queued=0, in_flight=0, waiting=0, acknowledged=0)


def paced(batch, election_min_ms=300):
    config = SimpleNamespace(
        heartbeat_ms=40, election_min_ms=election_min_ms, entries_in_flight_max=8, entry_commands_max=500
    )
    return Pacing(config, batch, lambda: START, START)


@pytest.fixture
def leader(batch):
    """A steady leader that has sent a heartbeat in a full step at `START`."""
    pacing = paced(batch)
    pacing.begin_full_step(START)
    pacing.sent_broadcast(START)
    pacing.end_full_step(leads_steadily=True)
    return pacing


def test_only_a_steady_leader_takes_short_steps(batch):
    pacing = paced(batch)
    assert pacing.full_step_due(START) and pacing.broadcast_due(START)
    pacing.begin_full_step(START)
    pacing.end_full_step(leads_steadily=False)
    assert pacing.full_step_due(START) and not pacing.takes_short_steps


def test_short_steps_last_until_the_next_heartbeat(leader):
    assert leader.takes_short_steps
    assert leader.next_short_step() == START + 0.04
    assert not leader.full_step_due(START + 0.039)
    assert leader.full_step_due(START + 0.04)


def test_an_event_during_a_full_step_gets_another_full_step(leader):
    leader.begin_full_step(START)
    leader.require_full_step()
    leader.end_full_step(leads_steadily=True)
    assert leader.full_step_due(START)
    assert not leader.only_heartbeat_due(START + 0.04)


def test_an_idle_leader_sends_three_heartbeats_between_full_steps(leader):
    kinds = []
    for _ in range(4):
        now = leader.next_short_step() + 1e-6
        kinds.append("heartbeat" if leader.only_heartbeat_due(now) else "full")
        leader.sent_idle_heartbeat(now)
    assert kinds == ["heartbeat", "heartbeat", "heartbeat", "full"]


def test_after_a_command_the_heartbeat_needs_a_full_step(leader):
    leader.end_quiet()
    assert leader.takes_short_steps and not leader.only_heartbeat_due(START + 0.04)


def test_later_commits_do_not_postpone_the_commit_notice(leader):
    leader.committed(START)
    leader.committed(START + 0.015)
    assert leader.owes_commit_notice and leader.next_short_step() == START + 0.02
    assert leader.full_step_due(START + 0.02) and leader.broadcast_due(START + 0.02)
    leader.sent_commit_index()
    assert not leader.owes_commit_notice and not leader.broadcast_due(START + 0.02)


def answer(leader, batch, commands, submissions, took_s=0.001):
    """Apply an entry, which ends at `START`."""
    batch.acknowledged += submissions
    leader.applied(commands, START - took_s, START)


def submit(leader, batch, commands):
    batch.queued += commands
    batch.waiting += commands
    return leader.submitted()


@pytest.mark.parametrize(
    ("circulating", "queued", "in_flight", "round_trip_s", "wait_s"),
    [
        pytest.param(1, 0, 0, 0.0, inf, id="nothing is queued"),
        pytest.param(1, 1, 0, 0.0, 0.0, id="a lone command"),
        pytest.param(1, 1, 1, 0.0, 0.0, id="two commands"),
        pytest.param(1, 1, 3, 0.0, 0.003, id="few of the waiting commands"),
        pytest.param(48, 35, 0, 0.0, 0.003, id="less than three quarters"),
        pytest.param(48, 36, 0, 0.0, 0.0, id="three quarters"),
        pytest.param(1000, 99, 1, 0.0, 0.003, id="behind an entry"),
        pytest.param(1000, 100, 1, 0.0, 0.0, id="enough commands"),
        pytest.param(1, 100, 8, 0.0, inf, id="too many entries in flight"),
        pytest.param(1, 1, 0, 0.08, 0.0, id="idle leader on a long link"),
        pytest.param(1, 1, 1, 0.08, 0.01, id="a few commands on a long link"),
        pytest.param(1, 100, 1, 0.08, 0.01, id="spread over the round trip"),
        pytest.param(1, 500, 1, 0.08, 0.0, id="full entry on a long link"),
    ],
)
def test_how_long_commands_are_gathered(leader, batch, circulating, queued, in_flight, round_trip_s, wait_s):
    answer(leader, batch, circulating, circulating)
    leader.appended(START)
    batch.queued = queued
    batch.in_flight = in_flight
    batch.waiting = queued + in_flight
    leader.round_trip_s = round_trip_s
    assert max(0.0, leader.gathered_at() - START) == pytest.approx(wait_s)
    assert leader.is_gathered(START) == (wait_s == 0)
    assert leader.next_short_step() == pytest.approx(START + min(wait_s, 0.04))


@pytest.mark.parametrize(("took_s", "wait_s"), [(0.0001, 0.0003), (0.002, 0.006), (1.0, 0.01)])
def test_a_slow_leader_gathers_longer_up_to_a_limit(leader, batch, took_s, wait_s):
    answer(leader, batch, 48, 16, took_s)
    assert not submit(leader, batch, 3)
    assert leader.gathered_at() - START == pytest.approx(wait_s)


def test_commands_that_waited_behind_an_entry_count_as_circulating(leader, batch):
    submit(leader, batch, 8)
    answer(leader, batch, 40, 40)
    assert not submit(leader, batch, 27)
    assert submit(leader, batch, 1)


@pytest.mark.parametrize("clients", [1, 3])
def test_small_requests_after_large_ones_wait_only_until_all_clients_are_back(leader, batch, clients):
    answer(leader, batch, 500, clients)
    assert [submit(leader, batch, 1) for _ in range(clients)] == [False] * (clients - 1) + [True]
    assert leader.is_gathered(START)


def test_earlier_commits_do_not_postpone_the_next_entry_while_another_is_in_flight(leader, batch):
    leader.appended(START - 0.003)
    batch.in_flight = batch.waiting = 5
    submit(leader, batch, 1)
    answer(leader, batch, 10, 10)
    assert leader.gathered_at() == pytest.approx(START)


def test_a_fast_leader_does_not_use_up_its_entries_early_in_a_round_trip(leader, batch):
    answer(leader, batch, 10, 10, took_s=0.0001)
    leader.appended(START)
    leader.round_trip_s = 0.012
    batch.in_flight = batch.waiting = 5
    submit(leader, batch, 1)
    assert leader.gathered_at() - START == pytest.approx(0.0015)


def test_a_busy_follower_takes_a_full_step_in_each_heartbeat_interval_and_after_an_event(batch):
    follower = paced(batch)
    assert not follower.only_applying_due(START)
    follower.begin_full_step(START)
    assert follower.only_applying_due(START + 0.039) and not follower.only_applying_due(START + 0.04)
    follower.require_full_step()
    assert not follower.only_applying_due(START)


def test_an_idle_follower_steps_with_the_last_heartbeat_before_its_timer(batch):
    follower = paced(batch)
    follower.begin_full_step(START)
    assert follower.next_full_step(leads=False, follows_steadily=True) == pytest.approx(START + 0.2)
    assert not follower.step_nearly_due(START + 0.159)
    assert follower.step_nearly_due(START + 0.161)


@pytest.mark.parametrize("election_min_ms", [100, 150, 300, 2_000])
@pytest.mark.parametrize("follows_steadily", [True, False])
def test_a_follower_can_notice_its_own_stall_before_the_election_timeout(batch, election_min_ms, follows_steadily):
    due = paced(batch, election_min_ms).next_full_step(leads=False, follows_steadily=follows_steadily)
    assert START < due < START + election_min_ms / 1000 - STALL_S


def test_a_leader_without_short_steps_wakes_for_its_heartbeat_and_for_a_spaced_entry(leader, batch):
    leader.require_full_step()
    assert leader.next_full_step(leads=True, follows_steadily=False) == START + 0.04
    batch.queued = batch.in_flight = 1
    leader.round_trip_s = 0.08
    assert leader.next_full_step(leads=True, follows_steadily=False) == START + 0.01
