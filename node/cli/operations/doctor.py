"""`qaexchange doctor`: diagnose problems with this machine and the cluster."""

from __future__ import annotations

from pathlib import Path

import msgspec

from node.host.terminal.screen import print_json, say
from node.ops.doctor.diagnose import examine
from node.ops.doctor.growth import describe


def run(path: Path | None, *, as_json: bool, timeout_s: float) -> int:
    """Diagnose the cluster and this machine, and print the findings. Return 1 if there are errors, and 0 otherwise."""
    found = examine(path, timeout_s=timeout_s)
    if as_json:
        print_json(msgspec.json.format(msgspec.json.encode(found), indent=2))
        return 0 if found.healthy else 1
    for one in found.findings:
        whose = f"{', '.join(one.nodes)}: " if one.nodes else ""
        say(f"{'error' if one.wrong else 'warning'}: {whose}{one.text}")
    for forecast in found.forecasts:
        say(f"note: {', '.join(forecast.nodes)}: {describe(forecast)}")
    if found.round_trips:
        say(f"note: {found.round_trips}")
    wrong = sum(one.wrong for one in found.findings)
    count = "No problems" if found.healthy else "1 problem" if wrong == 1 else f"{wrong} problems"
    say(f"{count} found; {found.summary}.")
    return 0 if found.healthy else 1
