"""The warning about an idle run whose lots are still held.

That run has another name or none of this run's instruments, so a start only prints the options that resume it.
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
    parameters = options(saved, marks) or " its parameters"
    advice = f"To resume it, start it with{parameters}, its instruments and a new --name"
    if marks.name:
        advice += f". Do not reuse {shlex.quote(marks.name)}, because only a name's first start takes over a run"
    return advice


def options(saved: Saved, marks: Marks) -> str:
    """Return the options that give this run the parameters of a saved one, each after a space."""
    text = ""
    for key, value in (saved.parameters or {}).items():
        if value != marks.parameters.get(key):
            text += " --set " + shlex.quote(f"{key}={value}")
    return text
