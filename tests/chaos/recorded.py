"""Helpers that record a real in-process run, and corrupt copies of it for the checkers to reject."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import trio

from api.base.settings import Bank
from chaos.checkers.base import Checker, Violation
from chaos.records.evidence import HISTORY, LOG, Evidence, Step
from chaos.records.history import History, Seen
from chaos.records.replicated_log import Entry, LogCollector, ReplicatedLog
from chaos.scenarios import Scenario
from chaos.workload import Size, Workload
from consensus.log import entry
from consensus.log.journal import Base, Journal
from consensus.log.log_records import LogEntryRecord
from node.backup.rebuild import Rebuilt
from storage.snapshot_store import Header, SnapshotStore
from tests.api.exchange import Exchange, exchange

SMALL = Size(traders=5, savers=3, operations=50, pause_s=0.0)
PAUSE_S = 0.15
Line = dict[str, Any]
Change = Callable[[list[Line]], None]


def calm(scenario: Scenario) -> Scenario:
    """Return the scenario with slower clients, leaving CPU for the nodes and other tests."""
    return replace(scenario, size=replace(scenario.size, pause_s=PAUSE_S))


async def record(directory: Path, size: Size = SMALL, seed: int = 1) -> None:
    """Run a workload of `size` and record it in `directory`."""
    root = directory / "nodes"
    async with exchange(root, banks=(Bank(id="icbc", name="工商银行"),)) as cluster:
        keeper = LogCollector({name: root / name for name in cluster.nodes}, directory / LOG)
        with History.create(directory / HISTORY) as history:
            urls = [node.url for node in cluster.nodes.values()]
            async with Workload(urls, history, seed=seed, size=size) as workload, trio.open_nursery() as nursery:
                nursery.start_soon(_watch, cluster, history)
                await workload.run()
                await workload.collect()
                nursery.cancel_scope.cancel()
        keeper.finish()


async def _watch(cluster: Exchange, history: History) -> None:
    while True:
        for node in cluster.nodes.values():
            reported = node.replica.status()
            history.write(
                Seen(
                    history.now(),
                    node.name,
                    reported.role,
                    reported.term,
                    reported.commit_index,
                    reported.applied_index,
                    reported.digest.hex(),
                )
            )
        await trio.sleep(0.02)


def corrupted(run: Path, into: Path, change: Change) -> Path:
    """Copy a run with a modified history."""
    lines = [json.loads(line) for line in (run / HISTORY).read_text().splitlines()]
    change(lines)
    (into / HISTORY).write_text("".join(json.dumps(line) + "\n" for line in lines))
    (into / LOG).symlink_to(run / LOG)
    return into


def violations_of(judge: Checker, run: Path, alter: Callable[[Step], Step] = lambda step: step) -> Sequence[Violation]:
    """Return one checker's violations for a run. `alter` modifies the replayed steps."""
    evidence = Evidence(run)
    for line, record in evidence.records():
        judge.record(line, record)
    begin = evidence.begin()
    judge.begin(begin)
    for step in evidence.steps(begin):
        judge.step(alter(step))
    for index, line in evidence.unfounded:
        judge.unfounded(index, line)
    judge.finish()
    return judge.violations


def find(lines: Sequence[Line], kind: str, **wanted: Any) -> Iterator[Line]:
    """Yield the records with these field values, in order."""
    return (line for line in lines if line["kind"] == kind and all(line.get(k) == v for k, v in wanted.items()))


def asked(lines: Sequence[Line], action: str, *, diff: bool = False, **answer: Any) -> Iterator[tuple[Line, Line]]:
    """Yield requests of one kind with their responses, in response order, from DIFF clients or from all others."""
    requests = {line["op"]: line for line in find(lines, "invoke", action=action) if ("diff" in line["client"]) == diff}
    return ((requests[done["op"]], done) for done in find(lines, "done", **answer) if done["op"] in requests)


def begun_late(run: Path, into: Path, index: int) -> Path:
    """Copy a run, replacing its log up to `index` with a snapshot."""
    entries = list(ReplicatedLog(run / LOG).entries({}))
    rebuilt = Rebuilt()
    for item in entries[:index]:
        rebuilt.apply(LogEntryRecord(item.index, item.term, _command(item)))
    kept = into / LOG / "n1.1"
    store = SnapshotStore(into / "snapshots")
    draft = store.begin(Header("test", index, entries[index - 1].term, rebuilt.time_ns, rebuilt.state_hash, ""))
    for chunk in rebuilt.body():
        draft.write(chunk)
    kept.mkdir(parents=True)
    snapshot = draft.finish()
    snapshot.rename(kept / snapshot.name)
    _write(kept, entries[index:], Base(index, entries[index - 1].term, rebuilt.time_ns))
    (into / HISTORY).symlink_to(run / HISTORY)
    return into


def with_a_hole(run: Path, into: Path, first: int, last: int) -> Path:
    """Copy a run without the log entries from `first` to `last`."""
    entries = list(ReplicatedLog(run / LOG).entries({}))
    _write(into / LOG / "n1.1", entries[: first - 1])
    _write(into / LOG / "n2.1", entries[last:], Base(last, entries[last - 1].term, entries[last - 1].time_ns))
    (into / HISTORY).symlink_to(run / HISTORY)
    return into


def _write(kept: Path, entries: Sequence[Entry], base: Base | None = None) -> None:
    journal = Journal(kept, f"test/{kept.stem}")
    if base is not None:
        journal.reset_to(base)
    for item in entries:
        journal.add(_command(item), item.index, item.term)
    journal.close()


def _command(item: Entry) -> bytes:
    return entry.encode(item.time_ns, item.commands) if item.commands else entry.NO_OP
