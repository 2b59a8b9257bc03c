"""Recorder of this release's behaviour, for compatibility tests: `python -m tests.released.record`.

Run it once on the commit of each release, and commit the directory that it writes, which is named after the
release. The tests here check every later release against it. The directory contains:

* `log-SEED.msgpack.xz`: entries (index, time_ns, commands) of a seeded stream with every kind of command, the state
  hash after each entry, the hash of their history rows, and the final snapshot. These start at rules level 1;
* `log-own-NAME.msgpack.xz`: the same at the release's own level (`own_level`);
* `vocabulary.json`: the fields of every command and event, and the history columns;
* `formats.json`: the bytes of everything else that is stored or sent between nodes (`formats`);
* `names.txt`, `signatures.txt` and `interfaces.txt`: the documented Python API;
* `surface.txt`: the command line, routes and metrics;
* `ctp-library.c` and `ctp-stamps.json`: the CTP library's side of its protocol (`ctp_library`);
* `saved-*.tar.xz`: chaos runs and pickled backtest results (`saved_results`);
* `backtests.json`: small files of each documented layout, and the results of backtests on them (`backtests`);
* `COMMIT`: the commit from which tests check out the release.

Only the last release's names are compared, so the recorder deletes the four `.txt` lists of the release before.
"""

from __future__ import annotations

import inspect
import json
import lzma
import shutil
import subprocess
import sys
import tempfile
from hashlib import blake2b
from importlib.util import find_spec
from pathlib import Path
from typing import get_args

import msgspec

from node.exchange import commands, events
from node.exchange.machine import Machine
from node.history.rows import Recorder
from node.host.config import schema as config_schema
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage import history
from storage.release import RELEASE
from tests.node.exchange.stream import run
from tests.released import ctp_library, formats, own_level

SEEDS = (1, 2, 3)
COMMANDS = 2_000
CHECKOUT = Path(__file__).resolve().parents[2]
# Modules that print MODULE.txt, with their arguments. Each gets a new process, in which no test has patched anything.
LISTS = {"names": ["."], "signatures": ["."], "interfaces": ["."], "surface": []}


class Recorded(msgspec.Struct):
    """One command stream and its results."""

    entries: list[tuple[int, int, list[bytes]]]
    hashes: list[bytes]
    snapshot: bytes
    rows: bytes  # hash of all history rows, which nodes of different releases exchange


def replay(entries: list[tuple[int, int, list[bytes]]]) -> Recorded:
    machine, quotes, recorder = Machine(), Quotes(), Recorder(Candles())
    hashes, rows = [], blake2b(digest_size=32)
    for index, time_ns, raws in entries:
        results = machine.apply(index, time_ns, raws)
        hashes.append(machine.digest())
        for key, value in recorder.observe(index, time_ns, raws, results, quotes.observe(machine, time_ns, results)):
            rows.update(len(key).to_bytes(4) + key + len(value).to_bytes(4) + value)
    return Recorded(entries, hashes, b"".join(machine.snapshot()), rows.digest())


def described(field: msgspec.structs.FieldInfo) -> str:
    """Format a field, for example `volume: int` or `price_type: int = 0`."""
    kind = field.type.__name__ if type(field.type) is type else str(field.type)
    return f"{field.name}: {kind}" + ("" if field.required else f" = {field.default!r}")


def fields_of(base: type) -> dict[str, list[object]]:
    """Return the class name and all fields, with types and defaults, for each tag."""
    found: dict[str, list[object]] = {}
    for _, kind in inspect.getmembers(commands if base is commands.Command else events, inspect.isclass):
        config = getattr(kind, "__struct_config__", None)
        if issubclass(kind, base) and config is not None and config.tag is not None:
            found[str(config.tag)] = [kind.__name__, *map(described, msgspec.structs.fields(kind))]
    return dict(sorted(found.items(), key=lambda item: int(item[0])))


def keys_of(table: type, name: str = "") -> dict[str, str]:
    """Return every key of `cluster.toml` with its default, or "required"."""
    found: dict[str, str] = {}
    for field in msgspec.structs.fields(table):
        kinds = [kind for kind in (field.type, *get_args(field.type), *map(_first, get_args(field.type))) if kind]
        inner = next((kind for kind in kinds if isinstance(kind, type) and issubclass(kind, msgspec.Struct)), None)
        path = f"{name}{field.name}"
        if inner is None:
            found[path] = "required" if field.required else repr(field.default)
        else:
            found |= keys_of(inner, f"{path}.")
    return found


def _first(kind: object) -> object:
    """Unwrap a type, for example `NodeConfig` from an annotated `tuple[NodeConfig, ...]`."""
    return next(iter(get_args(kind)), None)


def vocabulary() -> dict[str, object]:
    """Return the schema of logs, snapshots and history."""
    return {
        "commands": fields_of(commands.Command),
        "events": fields_of(events.Event),
        "history": {
            table.name: [table.number, *(f"{column.name}: {column.kind.name}" for column in table.columns)]
            for table in history.TABLES
        },
        "cluster.toml": keys_of(config_schema.File),
        "codes": {
            f"{table.name}.{column.name}": {str(number): word for number, word in column.codes.items()}
            for table in history.TABLES
            for column in table.columns
            if column.codes
        },
    }


def output_of(*command: str) -> bytes:
    return subprocess.run(command, cwd=CHECKOUT, stdout=subprocess.PIPE, check=True).stdout


def write(folder: Path) -> None:
    folder.mkdir()
    (folder / "COMMIT").write_bytes(output_of("git", "rev-parse", "HEAD"))
    for module, arguments in LISTS.items():
        (folder / f"{module}.txt").write_bytes(output_of(sys.executable, "-m", f"tests.released.{module}", *arguments))
    ctp_library.record(folder)
    output_of(sys.executable, "-m", "tests.released.saved_results", str(folder))
    output_of(sys.executable, "-m", "tests.released.backtests", str(folder))
    logs = {str(seed): run(seed, COMMANDS, wild=0.1)[1] for seed in SEEDS} | own_level.logs()
    for log, entries in logs.items():
        (folder / f"log-{log}.msgpack.xz").write_bytes(lzma.compress(msgspec.msgpack.encode(replay(entries)), preset=9))
    text = json.dumps(vocabulary(), indent=1, ensure_ascii=False)
    (folder / "vocabulary.json").write_text(text + "\n")
    (folder / "formats.json").write_text(formats.recorded())


def main(name: str) -> None:
    folder = Path(__file__).parent / name
    if folder.exists():
        sys.exit(f"{folder} exists already, and a recording is never replaced")
    if output_of("git", "status", "--porcelain"):
        sys.exit("commit your changes first, because the recording names the current commit")
    if find_spec("vnpy") is None:
        sys.exit("install the `vnpy` extra first, or the recording would lack the gateway's methods")
    with tempfile.TemporaryDirectory() as scratch:  # so that a failure leaves no partial recording
        write(Path(scratch, "release"))
        shutil.move(Path(scratch, "release"), folder)
    for module in LISTS:
        for listed in folder.parent.glob(f"*/{module}.txt"):
            if listed.parent != folder:
                listed.unlink()
    print(f"{folder}: {sum(path.stat().st_size for path in folder.iterdir()):,} bytes")


if __name__ == "__main__":
    main(sys.argv[1] if len(sys.argv) > 1 else RELEASE)
