"""The client pings an unresponsive node before abandoning it, and gives a slow node more time."""

from __future__ import annotations

import pytest

from qaexchange.websocket.liveness import LivenessMonitor

A, B = "http://a:1", "http://b:2"


def monitor(url: str = A) -> LivenessMonitor:
    made = LivenessMonitor(ping_after_s=0.1, pong_timeout_s=0.4, reply_timeout_s=2.0, silence_s=10.0)
    made.begin(url)
    return made


def left_after(waiting: LivenessMonitor, step_s: float = 0.05) -> float:
    """Return the time from a request until the client abandons a silent node."""
    now = 0.0
    while waiting.verdict(now, 0.0, 0.0, 0.0) is None:
        waiting.wants_ping(now, 0.0, 0.0)
        now += step_s
    return now


def test_no_ping_without_an_outstanding_request() -> None:
    waiting = monitor()
    assert not waiting.wants_ping(5.0, 5.0, 0.0)
    assert waiting.verdict(5.0, 5.0, 0.0, 0.0) is None


def test_a_node_that_ignores_pings_is_abandoned_quickly() -> None:
    assert left_after(monitor()) == pytest.approx(0.55, abs=0.06)


def test_a_node_that_answers_pings_gets_the_full_reply_timeout() -> None:
    waiting, now, asked = monitor(), 0.0, 0
    while (reason := waiting.verdict(now, 0.0, now, 0.0)) is None:
        asked += waiting.wants_ping(now, 0.0, now - 0.2)
        now += 0.05
    assert reason == "a request is unanswered, and the node sent no message for 2 s"
    assert asked > 5


def test_only_one_ping_is_outstanding() -> None:
    waiting = monitor()
    assert waiting.wants_ping(0.2, 0.0, 0.0)
    assert not waiting.wants_ping(0.3, 0.0, 0.0)
    assert waiting.verdict(0.4, 0.0, 0.35, 0.0) is None
    assert waiting.wants_ping(0.6, 0.0, 0.35)


def test_a_silent_node_is_abandoned_even_when_idle() -> None:
    assert monitor().verdict(10.1, 10.1, 0.0, 0.0) == "received nothing from the node for 10 s"


def test_false_alarms_raise_the_pong_timeout_up_to_the_reply_timeout() -> None:
    waiting = monitor()
    times = []
    for _ in range(5):
        times.append(left_after(waiting))
        waiting.begin(A)
    assert times == sorted(times)
    assert times[1] == pytest.approx(0.95, abs=0.06)
    assert times[-1] <= 2.2


def test_only_the_suspect_gets_a_short_handshake_timeout() -> None:
    waiting = monitor()
    assert waiting.connect_timeout_s(A, 1.0) == 1.0
    left_after(waiting)
    assert waiting.suspect == A
    assert waiting.connect_timeout_s(A, 1.0) == 0.4
    assert waiting.connect_timeout_s(B, 1.0) == 1.0
    waiting.begin(B)
    assert waiting.suspect is None


def test_a_true_alarm_resets_the_timeout_for_the_next_node() -> None:
    waiting = monitor()
    left_after(waiting)
    waiting.begin(A)  # a false alarm
    left_after(waiting)
    waiting.begin(B)  # a true alarm
    assert left_after(waiting) == pytest.approx(0.55, abs=0.06)


def test_a_node_whose_handshake_timed_out_gets_more_time_until_a_node_serves() -> None:
    monitor = LivenessMonitor(ping_after_s=1, pong_timeout_s=1, reply_timeout_s=10, silence_s=30)
    for expected_s in (2, 4, 4):
        monitor.handshake_timed_out("busy")
        assert [monitor.connect_timeout_s(url, 1) for url in ("busy", "other")] == [expected_s, 1]
    monitor.begin("other")
    assert monitor.connect_timeout_s("busy", 1) == 1


def test_an_idle_socket_pings_and_asks_but_leaves_only_after_its_silence() -> None:
    idle = monitor()
    idle.idle_ping_s = 0.5
    assert [idle.wants_ping(now, now, 0.0) for now in (0.4, 0.5, 0.6)] == [False, True, False]
    assert [idle.is_silent(now) for now in (0.55, 0.65)] == [False, True]
    assert idle.verdict(9.9, 9.9, 0.0, 0.0) is None


def test_a_distant_node_is_not_silent_for_its_usual_round_trip() -> None:
    idle = monitor()
    idle.idle_ping_s = 0.5
    assert idle.wants_ping(1.0, 1.0, 0.0)
    idle.verdict(1.3, 1.3, 1.3, 0.0)
    assert idle.wants_ping(2.0, 2.0, 1.3)
    assert [idle.is_silent(now) for now in (2.35, 2.45)] == [False, True]


def test_a_confirmed_leader_gets_the_full_reply_timeout() -> None:
    waiting = monitor()
    waiting.trusted_until = 60.0
    assert left_after(waiting) == pytest.approx(2.0, abs=0.06)
