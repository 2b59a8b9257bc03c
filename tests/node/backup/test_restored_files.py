"""A restore leaves out no part of a node's data directory, and keeps the recording that is being played."""

import ast
import importlib
import re
from pathlib import Path

import pytest

from node.backup.rescue.blocklist import Blocklist
from node.backup.restore import into_directory
from node.backup.sources import open_source
from node.exchange.codec import encode_command
from node.exchange.commands import RegisterUser
from node.exchange.levels.rules import LEVELS
from node.prices.playback import files, opening
from storage.archive import Archive
from tests.node.backup.nodes import records_of, write_node
from tests.node.exchange.driver import MONDAY_NS, Driver, copper

ROOT = Path(__file__).parents[3]
RESTORED = {"archive", "blocked-commands.txt", "history", "identity.json", "raft", "recordings", "snapshots"}
LEFT_OUT = {
    "archive.backup": "exists only during a backup",
    "history.backup": "exists only during a backup",
    "last_settings.json": "each node writes it at its start",
    "log": "the old process's messages",
    "token.key": "each node generates its own",
}
NODE_DIRECTORY = re.compile(r".*\bnode_dir(\(.*\))?")


def names_in_a_node_directory():
    """Yield each NAME that the source joins to a node's directory, as in `config.node_dir(node) / NAME`."""
    for path in (path for package in ("api", "consensus", "node") for path in (ROOT / package).rglob("*.py")):
        text, name = path.read_text("utf-8"), ".".join(path.relative_to(ROOT).with_suffix("").parts)
        is_replica = name.startswith("consensus.")  # there, `data_dir` is the node's directory
        if ("data_dir" if is_replica else "node_dir") not in text:
            continue
        variables = {"config.data_dir"} if is_replica else set(re.findall(r"(\w+) = \S*node_dir\([\w.]*\)\n", text))
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Div):
                left = ast.unparse(node.left)
                if left in variables or NODE_DIRECTORY.fullmatch(left):
                    if isinstance(node.right, ast.Constant):
                        yield node.right.value
                    elif ast.unparse(node.right).rpartition(".")[2].isupper():
                        yield eval(ast.unparse(node.right), vars(importlib.import_module(name)))


def playing(config, *, recorded_time=False):
    """Write node n1 in the middle of a playback. Return its directory and the names of the recording's files."""
    exchange = Driver(level=len(LEVELS))
    exchange.do(RegisterUser("ada", "hash"))
    if not recorded_time:
        exchange.do(copper())
        exchange.begin_day()
    start_ns = MONDAY_NS + 10**9
    part = files.encode([])
    day = files.PlannedDay(2026_12_03, start_ns, start_ns + 10**9, [], [])
    parts = [files.Part(files.digest_of(part), day.last_ns)]
    manifest = files.Manifest(files.FORMAT, "ticks.csv", recorded_time, [copper()], [day], parts)
    exchange.do(manifest.start(files.digest_of(files.encode(manifest)), 1_000, False, "play"))
    assert exchange.machine.playback.active
    records = records_of([(index, time_ns, [raw]) for index, time_ns, raw in exchange.log])
    directory = write_node(config, records, len(records))
    return directory, [opening.store_of(config, "n1").write(data) for data in (files.encode(manifest), part)]


def test_every_part_of_a_node_directory_is_restored_or_left_out_on_purpose(config, tmp_path):
    known = RESTORED | LEFT_OUT.keys()
    assert set(names_in_a_node_directory()) == known, "restore the new one, or add it to LEFT_OUT"
    directory, _ = playing(config)
    Archive(directory / "archive").drop("quotes", 2026_01_05)
    Blocklist(directory).add([encode_command(RegisterUser("bob", "hash"))])
    source = open_source(directory)
    made = into_directory(source, source.last, config, tmp_path / "new").config
    for node in made.nodes:
        assert {path.name for path in made.node_dir(node.name).iterdir()} == RESTORED


@pytest.mark.parametrize("recorded_time", [False, True])
def test_every_node_gets_the_recording_that_is_playing(config, tmp_path, recorded_time):
    directory, digests = playing(config, recorded_time=recorded_time)
    source = open_source(directory.rename(tmp_path / "survivor"))
    made = into_directory(source, source.last, config, tmp_path / "new")
    assert made.missing_recording == ""
    assert all(opening.store_of(made.config, node.name).read(one) for node in config.nodes for one in digests)
    assert opening.is_requested(made.config) == recorded_time


async def test_missing_files_of_the_recording_are_reported(config, command, tmp_path):
    directory, (manifest, part) = playing(config)
    last = open_source(directory).last
    for digest, warning in ((part, "1 of its 1 files are missing"), (manifest, "its files are missing")):
        (directory / "recordings" / digest).write_bytes(b"damaged")
        status, reported = await command("restore", directory, "--until", last, "--to", tmp_path / digest)
        assert status == 0 and f"WARNING: the recording 'ticks.csv' was playing, and {warning}" in reported
