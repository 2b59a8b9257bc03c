"""Latency percentiles are read on every stale read, so they must be cheap."""

from __future__ import annotations

from consensus.monitoring.latency import KNOWN_S, SAMPLES_MAX, Latency


def test_percentiles_are_those_of_the_newest_samples():
    latency = Latency()
    assert latency.percentiles_ms(0.0) is None
    for number in range(2 * SAMPLES_MAX):
        latency.add(number / 1000)
    p50_ms, p99_ms = latency.percentiles_ms(0.0)
    assert (round(p50_ms), round(p99_ms)) == (SAMPLES_MAX * 3 // 2 - 1, SAMPLES_MAX + (SAMPLES_MAX - 1) * 99 // 100)
    assert latency.newest_s == (2 * SAMPLES_MAX - 1) / 1000


def test_repeated_calls_return_cached_percentiles():
    latency = Latency()
    latency.add(0.001)
    told = latency.percentiles_ms(10.0)
    latency.add(0.1)
    assert latency.percentiles_ms(10.0 + KNOWN_S / 2) is told
    assert latency.percentiles_ms(10.0 + KNOWN_S) == (1.0, 1.0)
    latency.add(0.1)
    assert latency.percentiles_ms(10.0 + 2 * KNOWN_S) == (100.0, 100.0)
