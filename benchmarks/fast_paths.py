"""What does each fast path for orders gain? One that gains less than 5% should be removed.

    python -m benchmarks.fast_paths [--rounds N] [--seconds S] [--json]

The product has no switches for these paths, so this compiles a copy of the last commit in which an environment variable
turns one off. A node then gets the batches of `benchmarks.headline`, in turn with the path and without it. Each
figure is the matching thread's CPU time per request without the path, beside the time with it.
"""

from __future__ import annotations

import argparse
import os
import tempfile
from pathlib import Path
from statistics import median
from typing import Final

import trio

from benchmarks.headline import builds
from benchmarks.headline.load import MATCHING_THREAD
from benchmarks.headline.rounds import load, running
from benchmarks.report import Figure, show

SWITCH: Final = "QAEXCHANGE_BENCH_WITHOUT"
JSON_CLIENT: Final = "0.9.0"  # this release's client sends JSON batches, and so gets its events from the templates
TEMPLATES: Final = "JSON templates"
_PLACE: Final = (
    "PlaceOrder(group.account_id, group.fields.instrument_id, DIRECTION_CODES[group.fields.direction], "
    "OFFSET_CODES[group.fields.offset], self.volume, 0, ticks, group.time_condition, 0, 0, False, 0, self.key)"
)
# For each path, the file that chooses it and the replacements that make the choice depend on `_OFF`.
EDITS: Final = {
    "direct orders": ("node/exchange/machine.py", {"if halted or recorded_time": "if _OFF or halted or recorded_time"}),
    "plain encoding": (
        "api/backend/records.py",
        {
            "return encode_order_after(": f"return encode_command({_PLACE}) if _OFF else encode_order_after(",
            "return encode_cancel(": (
                'return encode_command(CancelOrder(account.account_id, self.value, "", self.key)) '
                "if _OFF else encode_cancel("
            ),
            "from node.exchange.state import": (
                "from node.exchange.codec import encode_command\n"
                "from node.exchange.commands import CancelOrder, PlaceOrder\n"
                "from node.exchange.state import"
            ),
        },
    ),
    TEMPLATES: ("api/ws/dispatch.py", {"and IS_COMPILED:": "and IS_COMPILED and not _OFF:"}),
}


def with_switch(name: str, source: str) -> str:
    """Return the source of the file that chooses the fast path `name`, changed so that `SWITCH` can turn it off."""
    file, replacements = EDITS[name]
    for old, new in replacements.items():
        if source.count(old) != 1:
            raise SystemExit(f"{file} has changed: it must contain {old!r} exactly once")
        source = source.replace(old, new)
    return f"{source}\nimport os\n\n_OFF: Final = os.environ.get({SWITCH!r}) == {name!r}\n"


async def compare(name: str, build: builds.Build, client: builds.Build, rounds: int, seconds: float) -> Figure:
    used: dict[str, list[float]] = {"": [], name: []}
    for _ in range(rounds):
        for without, values in used.items():
            os.environ[SWITCH] = without
            async with running(build, 1) as cluster:
                values.append((await load(cluster, client, "batches", seconds)).cpu_us[MATCHING_THREAD])
    return Figure(f"without {name}", median(used[name]), "µs", None, None, True, "", "with it", median(used[""]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5, help="default: 5")
    parser.add_argument("--seconds", type=float, default=4.0, help="length of each load (default: 4)")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="qaexchange-release-") as folder:
        build = builds.release("HEAD", Path(folder), compiled=True)
        for name, (file, _) in EDITS.items():
            (build.root / file).write_text(with_switch(name, (build.root / file).read_text("utf-8")), "utf-8")
        builds.prepare([build])
        clients = {TEMPLATES: builds.release(JSON_CLIENT, Path(folder), compiled=False)}
        figures = [
            trio.run(compare, name, build, clients.get(name, build), options.rounds, options.seconds) for name in EDITS
        ]
    show("CPU time of the matching thread per request", figures, options.json, compiled=True)


if __name__ == "__main__":
    main()
