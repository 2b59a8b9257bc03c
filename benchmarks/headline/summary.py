"""Turns the measurements of the headline benchmark into figures, each beside the release's."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from statistics import mean, median
from typing import Final

from benchmarks.headline.load import USERS, Sample
from benchmarks.headline.rounds import Measurements
from benchmarks.repeats import ORDER_MIX
from benchmarks.report import Figure

WINDOW_S: Final = 10
TITLES: Final = {
    "sustained": "batches of 100",
    "json": "batches from the release's client, in a short run",
    "alone": "batches of 100 on one node alone",
    "singles": "single orders on 50 sockets",
    "offered": "5,000 per second offered",
    "one": "one order at a time",
    "users_1000": "200 users with TLS, 1,000 per second offered",
    "users_5000": "200 users with TLS, 5,000 per second offered",
}


def steadiness(timeline: Sequence[int]) -> float:
    """Return the rate of the slowest ten consecutive seconds, as a share of the mean rate."""
    windows = (timeline[start : start + WINDOW_S] for start in range(len(timeline) - WINDOW_S + 1))
    return min(map(mean, windows)) / mean(timeline)


def problems(samples: Sequence[Sample]) -> str:
    """Describe the errors and elections during the samples, or return an empty string."""
    counts: Counter[str] = sum((Counter(sample.counts) for sample in samples), Counter())
    return ", ".join(f"{count:,} × {what}" for what, count in counts.items() if what.startswith(("error", "election")))


def mix(sample: Sample) -> str:
    """Describe what the requests of a sample were."""
    counts = Counter(sample.counts)
    cancels, closes, fills = (100 * counts[what] / counts["requests"] for what in ("cancels", "closes", "fills"))
    return f"{ORDER_MIX} {cancels:.0f} cancels and {closes:.0f} closing orders, and cause {fills / 2:.0f} trades"


def figures(ours: Measurements, theirs: Measurements | None, release: str) -> Iterator[Figure]:
    """Yield the median over the rounds of everything that was measured."""

    def figure(name: str, unit: str, read: Callable[[Measurements], Sequence[float]], note: str = "") -> Figure:
        baseline = median(read(theirs)) if theirs else None
        return Figure(name, median(read(ours)), unit, note=note, peer=release, peer_value=baseline)

    def each(scenario: str, read: Callable[[Sample], float]) -> Callable[[Measurements], list[float]]:
        return lambda side: [read(sample) for sample in side.samples[scenario]]

    scenarios = [scenario for scenario in TITLES if scenario in ours.samples]
    for scenario in scenarios:
        title, notes = TITLES[scenario], [problems(ours.samples[scenario])]
        if scenario == "sustained":
            notes.insert(0, mix(ours.samples[scenario][0]))
        if theirs and (found := problems(theirs.samples[scenario])):
            print(f"{title}, on {release}: {found}", file=sys.stderr)
        note = "; ".join(filter(None, notes))
        if scenario in ("offered", "one", *USERS):
            yield figure(f"{title}: median latency", "ms", each(scenario, lambda one: one.p50_ms), note)
            yield figure(f"{title}: p99 latency", "ms", each(scenario, lambda one: one.p99_ms))
        else:
            yield figure(title, "per s", each(scenario, lambda one: one.per_second), note)
        if scenario != "sustained":
            continue
        (sample,) = ours.samples[scenario]
        if len(sample.timeline) >= WINDOW_S:
            share = steadiness(sample.timeline)
            baseline = steadiness(theirs.samples[scenario][0].timeline) if theirs else None
            name = f"{title}: slowest {WINDOW_S} s"
            yield Figure(name, share, "of the mean", peer=release, peer_value=baseline)
        memory = each(scenario, lambda one: median(one.megabytes))
        yield figure(f"{title}: memory of a node, median", "MB", memory)
        yield figure(f"{title}: memory of a node, peak", "MB", each(scenario, lambda one: max(one.megabytes)))
        if all(side.samples[scenario][0].history_s for side in (ours, theirs or ours)):
            yield figure(f"{title}: SQL counts every trade after", "s", each(scenario, lambda one: one.history_s or 0))
        elif sample.history_s:
            note = f"{release} did not count them all"
            yield Figure(f"{title}: SQL counts every trade after", sample.history_s, "s", note=note)
    if ours.reads_per_second:
        yield figure("REST reads of an account", "per s", lambda side: side.reads_per_second)
        yield figure("REST reads of an account: CPU per request", "µs", lambda side: side.read_cpu_us)
    if ours.idle_cores:
        yield figure("three idle nodes", "% of a core", lambda side: [100 * one for one in side.idle_cores])
    if ours.status_s:
        yield figure("qaexchange status", "s", lambda side: side.status_s)
    for scenario in scenarios:
        for who in ours.samples[scenario][0].cpu_us:
            cpu = each(scenario, lambda one, who=who: one.cpu_us[who])  # type: ignore[misc]
            yield figure(f"{TITLES[scenario]}: CPU per request, {who}", "µs", cpu)
