"""The warning about an idle run whose lots are still held.

A start cannot tell an edit of that run from its sibling, so it does not resume it, but says how to.
"""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from qaexchange.strategy.marks import Marks
from qaexchange.strategy.stop_file import Saved
from qaexchange.strategy.stop_owner import Side, describe, describe_lots, side_of


def saved_lots(saved: Saved) -> Counter[Side]:
    """Return a run's lots as far as its file tells: a template's `pos`, or else the lots of its stops."""
    lots = Counter[Side]()
    for stop in saved.stops:
        lots[side_of(stop)] += stop.volume
    for month, pos in saved.lots.items():
        lots[month, "SELL" if pos > 0 else "BUY"] = abs(pos)
    return lots


def warning(path: Path, saved: Saved, held: Mapping[Side, int], shared: Mapping[Side, int], marks: Marks) -> str:
    """Describe an idle run to the run that has `marks`, whose own position includes the `shared` lots of it."""
    positions = [describe_lots(side, lots) for side, lots in held.items()]
    stops = [describe(stop) for stop in saved.stops if side_of(stop) in held]
    effect = "This run does not take it over"
    if shared:
        counted = ", ".join(describe_lots(side, lots) for side, lots in shared.items())
        effect = f"This run counts {counted} as its own position, but gets none of that run's stops or variables"
    return (
        f"warning: an idle run of this class has left {', '.join(positions)} (stops: {', '.join(stops) or 'none'}). "
        f"{effect}. No stop of an idle run triggers. {_remedy(saved, marks)}. "
        f"If you have closed those lots, or manage them by hand, delete {path}"
    )


def _remedy(saved: Saved, marks: Marks) -> str:
    if saved.copy > 1:
        return f"It was another copy (number {saved.copy}); to resume it, run its command {saved.copy} times at once"
    if saved.name:
        return f"To resume it, start it with its instruments and --name {shlex.quote(saved.name)}"
    options = ""
    for key, value in (saved.parameters or {}).items():
        if value != marks.parameters.get(key):
            options += " --set " + shlex.quote(f"{key}={value}")
    advice = "To resume it, start it with its parameters and instruments"
    if options:
        advice = f"It had other parameters; to resume it, start it with{options}"
    advice += ". Add a new --name then, so that later edits keep its lots and stops"
    if marks.name:
        advice += f". Do not reuse {shlex.quote(marks.name)}, because only a name's first start takes over a run"
    return advice
