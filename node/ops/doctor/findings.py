"""Result types of the diagnostics."""

from __future__ import annotations

from typing import Literal

import msgspec

Area = Literal["configuration", "machine", "disk", "secrets", "ports", "cluster"]


class Finding(msgspec.Struct, frozen=True):
    """One error or warning from `qaexchange doctor`. The text includes the remedy."""

    area: Area
    text: str
    nodes: tuple[str, ...] = ()  # empty if it concerns the whole machine or cluster
    wrong: bool = True  # True for an error, False for a warning


class Forecast(msgspec.Struct, frozen=True):
    """An estimate of when the history of the nodes on one disk will fill it."""

    nodes: tuple[str, ...]
    free_bytes: int
    bytes_per_day: int  # at present; retention may lower it later
    days_left: int | None  # None: more than ten years


class Diagnosis(msgspec.Struct, frozen=True):
    """All errors and warnings from `qaexchange doctor`, in the form that `--json` prints."""

    healthy: bool  # no errors
    summary: str  # one line
    findings: list[Finding]
    forecasts: list[Forecast] = []
    round_trips: str = ""  # one line
