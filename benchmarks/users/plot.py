"""Latency against the number of subscribers, as an SVG chart with logarithmic axes."""

from __future__ import annotations

import re
from collections.abc import Iterable
from math import floor, log10
from typing import Final

from benchmarks.chart import BOTTOM, COLOURS, HEIGHT, LEFT, RIGHT, TOP, WIDTH, heading, line
from benchmarks.report import Figure, number

RATE: Final = 200  # requests per second
POINT: Final = re.compile(r"(\w+) with (\d+) subscribers")
INSET: Final = 30


def point(system: str, users: int, median_ms: float) -> Figure:
    return Figure(f"{system} with {users} subscribers", median_ms, "ms")


def svg(figures: Iterable[Figure]) -> str:
    """Draw the figures that `point` has made."""
    lines: dict[str, dict[int, float]] = {}
    for figure in figures:
        if found := POINT.fullmatch(figure.name):
            lines.setdefault(found[1], {})[int(found[2])] = figure.value
    sizes = sorted({users for points in lines.values() for users in points})
    powers = [floor(log10(ms)) for points in lines.values() for ms in points.values()]
    low, high = min(powers), max(powers) + 1

    def x(users: int) -> float:
        share = log10(users / sizes[0]) / log10(sizes[-1] / sizes[0])
        return round(LEFT + INSET + (WIDTH - LEFT - RIGHT - 2 * INSET) * share, 1)

    def y(ms: float) -> float:
        return round(HEIGHT - BOTTOM - (HEIGHT - TOP - BOTTOM) * (log10(ms) - low) / (high - low), 1)

    parts = heading(f"Median latency in ms at {RATE} requests per second, by subscribers")
    for ms in (10.0**power for power in range(low, high + 1)):
        parts.append(f'<path d="M{LEFT} {y(ms)}H{WIDTH - RIGHT}" stroke="#d8dee4"/>')
        parts.append(f'<text x="{LEFT - 8}" y="{y(ms) + 4}" text-anchor="end">{number(ms)}</text>')
    parts += [f'<text x="{x(users)}" y="{HEIGHT - 14}" text-anchor="middle">{users:,}</text>' for users in sizes]
    for place, (name, points) in enumerate(lines.items()):
        parts += line(place, name, [(x(users), y(ms)) for users, ms in points.items()])
        for users, ms in points.items():
            is_highest = all(ms >= other.get(users, 0) for other in lines.values())
            at = f'x="{x(users)}" y="{y(ms) + (-9 if is_highest else 18):.1f}"'
            parts.append(f'<circle cx="{x(users)}" cy="{y(ms)}" r="4" fill="{COLOURS[place]}"/>')
            parts.append(f'<text {at} text-anchor="middle">{number(ms)}</text>')
    return "\n".join([*parts, "</svg>\n"])
