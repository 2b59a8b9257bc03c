"""Admission control sheds load on a standing queue but not on a burst, and its retry hints match capacity."""

from __future__ import annotations

import random
from collections import Counter, deque

import pytest

from consensus.flow_control.overload import (
    BURST_S,
    CALM_S,
    PRIORITY_FACTOR,
    PRIORITY_WINDOW,
    READ_FIRST_S,
    RESERVED_SHARE,
    RETRY_MS_MAX,
    RETRY_MS_MIN,
    TARGET_DELAY_S,
    WINDOW_MIN,
    AdmissionController,
)

MANY = 10 * WINDOW_MIN
TURN_S = 0.01
LATE_S = 2 * TARGET_DELAY_S


def stand(
    admission: AdmissionController, since: float, seconds: float, oldest_s: float = LATE_S, waiting: int = MANY
) -> float:
    """Run iterations in which the oldest command has waited `oldest_s`. Return the time at the end."""
    now = since
    while now < since + seconds:
        admission.look(now, oldest_s, waiting, 0)
        now += TURN_S
    return now


def test_a_burst_is_admitted_and_a_standing_queue_is_shed() -> None:
    admission = AdmissionController()
    now = stand(admission, 0.0, BURST_S)
    assert admission.refusal() is None
    stand(admission, now, 2 * TURN_S)
    refusal = admission.refusal()
    assert refusal is not None and refusal.retry_after_ms > 0
    assert f"wait {LATE_S * 1000:.0f} ms" in str(refusal)


def test_admission_resumes_only_while_the_queue_is_shorter() -> None:
    admission = AdmissionController()
    now = stand(admission, 0.0, 2 * BURST_S)
    assert admission.refusal() is not None
    admission.look(now, TARGET_DELAY_S / 2, WINDOW_MIN, 0)
    assert admission.refusal() is None
    admission.look(now + TURN_S, LATE_S, MANY, 0)  # the same overload gets no second burst allowance
    assert admission.refusal() is not None
    admission.look(now + 2 * TURN_S, 0.0, 0, 0)
    stand(admission, now + 2 * CALM_S, TURN_S)
    assert admission.refusal() is None


def test_a_minimum_is_admitted_however_slow_the_machine_is() -> None:
    admission = AdmissionController()
    stand(admission, 0.0, 1.0, oldest_s=1.0, waiting=WINDOW_MIN - 1)
    assert admission.refusal() is None


def test_network_latency_and_a_slow_disk_are_not_overload() -> None:
    admission = AdmissionController()
    admission.round_trip.add(0.1, 0.0)
    admission.sync.add(0.05, 0.0)
    stand(admission, 0.0, 1.0, oldest_s=0.3)
    assert admission.refusal() is None
    stand(admission, 1.0, 1.0, oldest_s=0.4)
    assert admission.refusal() is not None


def test_risk_reducing_commands_are_shed_much_later() -> None:
    admission = AdmissionController()
    now = stand(admission, 0.0, 1.0)
    assert admission.refusal() is not None
    assert admission.refusal(relief=True) is None
    for _ in range(100):
        now = stand(admission, now, TURN_S, oldest_s=1.1 * PRIORITY_FACTOR * TARGET_DELAY_S, waiting=PRIORITY_WINDOW)
        told = admission.refusal(MANY)
    assert told is not None and told.retry_after_ms == RETRY_MS_MAX
    few = admission.refusal(relief=True)
    assert few is not None and few.retry_after_ms == RETRY_MS_MIN, "a greedy user's wait is not everybody's"


def test_retry_hints_soon_limit_arrivals_to_twice_the_capacity() -> None:
    """A hundred times the capacity of one iteration arrives at once, and served clients return immediately."""
    admission, served_a_turn, taken, now = AdmissionController(), 10, 0, 0.0
    coming = Counter({0: 100 * served_a_turn})  # by iteration
    refused: list[int] = []
    for turn in range(1_000):
        now += TURN_S
        admission.look(now, LATE_S, MANY, taken)
        count = coming.pop(turn, 0)
        served = min(count, served_a_turn)
        taken += served
        coming[turn + 1] += served
        refusal = admission.refusal(count - served)
        refused.append(count - served if refusal is not None else 0)
        retry_turns = refusal.retry_after_ms / 1000 / TURN_S if refusal is not None else 1
        for number in range(count - served):  # with the jitter of our client
            coming[turn + 1 + int(retry_turns * (1 + number / (count - served) / 2))] += 1
    assert admission.refusal().retry_after_ms <= RETRY_MS_MAX  # type: ignore[union-attr]
    assert sum(refused[-500:]) <= 2 * 500 * served_a_turn
    assert taken >= 0.9 * served_a_turn * 1_000


def test_the_window_grows_with_short_waits_and_shrinks_with_unread_requests() -> None:
    admission = AdmissionController()
    now = stand(admission, 0.0, 2 * BURST_S)
    taken = []
    for unheard_s in (0.0, 0.0, 0.0, *[LATE_S] * 20):
        admission.unheard_s = unheard_s
        admission.look(now, TARGET_DELAY_S / 2, WINDOW_MIN, 0)
        now += TARGET_DELAY_S
        taken.append(WINDOW_MIN + next(count for count in range(MANY) if admission.refusal() is not None))
    assert taken[0] < taken[1] < taken[2] > taken[8] > taken[9]
    assert taken[-1] == WINDOW_MIN
    assert admission.refusal(relief=True) is None


def test_a_leader_behind_on_reading_catches_up_first_for_a_limited_time() -> None:
    admission = AdmissionController()
    now = stand(admission, 0.0, BURST_S + 2 * TURN_S)

    def taken(at: float, unheard_s: float) -> int:
        admission.unheard_s = unheard_s
        admission.look(at, 0.0, 0, 0)
        return next(count for count in range(MANY) if admission.refusal() is not None)

    usual = taken(now, 0.0)
    assert usual > 2 * WINDOW_MIN
    assert taken(now + TURN_S, LATE_S) == WINDOW_MIN
    assert admission.refusal(relief=True) is None
    assert taken(now + 2 * TURN_S, 0.0) >= usual, "at once, and no tenth at a time"
    assert taken(now + 3 * TURN_S, LATE_S) == WINDOW_MIN
    assert taken(now + 3 * TURN_S + READ_FIRST_S, LATE_S) >= usual


def test_clients_that_ignore_retry_hints_leave_capacity_for_others_and_are_shed_first() -> None:
    admission = AdmissionController()
    now = stand(admission, 0.0, BURST_S + 2 * TURN_S)

    def taken(*, insists: bool) -> int:
        return next(count for count in range(MANY) if admission.refusal(insists=insists) is not None)

    admission.look(now, 0.0, 0, 0)
    insisting, others = taken(insists=True), taken(insists=False)
    assert insisting > WINDOW_MIN and others == pytest.approx(RESERVED_SHARE * (insisting + others), abs=1)
    assert admission.refusal(relief=True, insists=True) is None
    admission.unheard_s = TARGET_DELAY_S / 2
    admission.look(now + TURN_S, 0.0, 0, 0)
    assert taken(insists=True) == 0 and taken(insists=False) >= insisting + others


def test_workers_of_one_leader_converge_to_equal_shares() -> None:
    """Each sees only its own commands, and one has the leader to itself before the other starts."""
    controllers, queues = (AdmissionController(), AdmissionController()), (deque[float](), deque[float]())
    order: deque[int] = deque()  # the owner of each queued command
    done: list[int] = []
    for turn in range(1_500):
        now = turn * TURN_S
        for _ in range(min(300, len(order))):
            done.append(order.popleft())
            queues[done[-1]].popleft()
        here = (0, 1) if turn >= 500 else (0,)
        for whose in here:
            queue = queues[whose]
            controllers[whose].look(now, now - queue[0] if queue else 0.0, len(queue), 0)
        for whose in here * 30:
            if controllers[whose].refusal(20) is None:
                queues[whose].extend([now] * 20)
                order.extend([whose] * 20)
    assert len(done) >= 0.95 * 300 * 1_500
    assert 0.4 < sum(done[-100_000:]) / 100_000 < 0.6


@pytest.mark.parametrize(("way", "share"), [(3, 0.95), (30, 0.5)])
def test_the_leader_stays_busy_under_overload(way: int, share: float) -> None:
    """Capacity is ten commands per iteration, each finishing some iterations after admission, and far more arrive.
    Nearly every iteration runs at capacity, and no command waits too long. If even a short queue waits long, half of
    the capacity is used.
    """
    admission = AdmissionController()
    queue: deque[float] = deque()  # the arrival time of each command
    waits: list[float] = []
    taken = done = 0
    for turn in range(3_000):
        now = turn * TURN_S
        for _ in range(10):
            if queue and queue[0] <= now - way * TURN_S:
                waits.append(now - queue.popleft())
                done += 1
        admission.look(now, now - queue[0] if queue else 0.0, len(queue), taken)
        for _ in range(100):
            if admission.refusal() is None:
                queue.append(now)
                taken += 1
    assert done >= share * 10 * 3_000
    assert sorted(waits[-10_000:])[9_900] < 1.5 * admission.target_delay_s


def test_a_new_leader_grants_no_burst_allowance() -> None:
    """All requests of the previous leader's clients arrive at once."""
    admission = AdmissionController()
    admission.lead(0.0)
    admission.look(TURN_S, LATE_S, MANY, 0)
    assert admission.refusal() is not None


def shed_of_light_users(seed: int, stall_s: float, unheard_s: float) -> int:
    """Ten thousand users send 1,000 orders a second. Each commit takes 0.1 s, and after a second they stall once."""
    rng = random.Random(seed)
    admission = AdmissionController()
    admission.unheard_s = unheard_s
    queue: deque[tuple[float, int]] = deque()
    in_flight: Counter[int] = Counter()
    for turn in range(400):
        now = turn * TURN_S
        while queue and queue[0][0] <= now - 0.1 and not 1 <= now < 1 + stall_s:
            in_flight[queue.popleft()[1]] -= 1
        admission.look(now, now - queue[0][0] if queue else 0.0, len(queue), 0)
        for user in rng.choices(range(10_000), k=10):
            if admission.refusal(relief=not in_flight[user]) is None:
                queue.append((now, user))
                in_flight[user] += 1
    return admission.refused


@pytest.mark.parametrize(("stall_s", "unheard_s"), [(0.0, 0.5), (0.8, 0.0), (0.8, 0.5)])
def test_light_users_are_not_shed_by_a_busy_leader_or_a_short_stall(stall_s: float, unheard_s: float) -> None:
    assert [shed_of_light_users(seed, stall_s, unheard_s) for seed in range(3)] == [0, 0, 0]


def test_light_users_are_shed_in_a_long_stall_or_by_a_leader_that_is_far_behind() -> None:
    assert shed_of_light_users(0, stall_s=2.5, unheard_s=0.0) > 1_000
    assert shed_of_light_users(0, stall_s=0.0, unheard_s=2.0) > 0


def test_a_flood_gains_little_from_the_priority_commands_of_others() -> None:
    admission = AdmissionController()
    stand(admission, 0.0, 1.0)
    assert admission.refusal(10 * MANY, relief=True) is None
    assert admission.refusal(insists=True) is not None
    assert sum(admission.refusal() is None for _ in range(MANY)) == WINDOW_MIN
