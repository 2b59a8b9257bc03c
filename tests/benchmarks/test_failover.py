"""The failover benchmark gives etcd the faults that the results page compares."""

from __future__ import annotations

import os
import subprocess
import sys
from types import SimpleNamespace

import msgspec
import trio

from benchmarks import failover
from benchmarks.catalogue import BENCHMARKS, KILL, PAUSE
from benchmarks.etcd import failover as etcd_failover
from benchmarks.report import Figure, Report


def test_a_paused_process_stops_and_continues() -> None:
    async def status_while_paused(pid: int) -> int:
        async with etcd_failover.paused(SimpleNamespace(pid=lambda name: pid), "e1"):
            _, status = await trio.to_thread.run_sync(os.waitpid, pid, os.WUNTRACED)
        return status

    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert os.WIFSTOPPED(trio.run(status_while_paused, process.pid))
        assert os.WIFCONTINUED(os.waitpid(process.pid, os.WCONTINUED)[1])


def test_each_of_etcds_outages_stands_beside_ours_after_the_same_fault(monkeypatch, capsys) -> None:
    ours = {"SIGKILL": 0.1, "SIGSTOP": 0.6}
    theirs = {etcd_failover.killed: 0.3, etcd_failover.paused: 0.4}

    async def gaps(directory, strikes, writers, fault):
        return [theirs[fault]], 100, 1

    monkeypatch.setattr(etcd_failover, "gaps", gaps)
    monkeypatch.setattr(failover.etcd, "found", lambda: "etcd")
    monkeypatch.setattr(failover, "surroundings", lambda directory: [])
    monkeypatch.setattr(failover, "measure", lambda kind, strikes, traders: ())
    monkeypatch.setattr(failover, "figures", lambda kind: [Figure(f"{kind}, p50", ours[kind], "s")] * 4)
    monkeypatch.setattr("benchmarks.report.nodes_run_compiled", lambda: True)
    monkeypatch.setattr(sys, "argv", ["failover", *BENCHMARKS["failover"].arguments, "--json"])
    failover.main()
    figures = {figure.name: figure for figure in msgspec.json.decode(capsys.readouterr().out, type=Report).figures}
    assert (figures[KILL.beside].value, figures[KILL.beside].peer_value) == (0.3, 0.1)
    assert (figures[PAUSE.beside].value, figures[PAUSE.beside].peer_value) == (0.4, 0.6)
