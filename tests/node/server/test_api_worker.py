"""When a node starts API workers, and how cores are counted."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.host import cores
from node.host.config.loader import ClusterConfig, config_of
from node.server import api_worker

ONE_MACHINE = "127.0.0.1", "127.0.0.1", "127.0.0.1"
THREE_MACHINES = "10.0.0.1", "10.0.0.2", "10.0.0.3"


def configured(hosts: tuple[str, ...], more: str) -> ClusterConfig:
    nodes = "".join(
        f'[[nodes]]\nname = "n{number}"\nraft = "{host}:{7100 + number}"\napi = "{host}:{8100 + number}"\n'
        for number, host in enumerate(hosts)
    )
    return config_of(Path("cluster.toml"), f'[cluster]\nid = "t"\n{nodes}{more}', {})


@pytest.mark.parametrize(("workers", "count"), [('"auto"', 0), ("0", 0), ("3", 3)])
def test_api_workers_start_only_when_asked_for(workers: str, count: int) -> None:
    config = configured(THREE_MACHINES, f"[api]\nworkers = {workers}\n")
    assert api_worker.count(config) == count


def test_container_cpu_quota_limits_the_cores(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.sched_getaffinity", lambda _: {*range(16)})
    quota = tmp_path / "cpu.max"
    assert cores.available(quota) == 16
    for text, count in (("max 100000\n", 16), ("400000 100000\n", 4), ("50000 100000\n", 1), ("6400000 100000\n", 16)):
        quota.write_text(text)
        assert cores.available(quota) == count


@pytest.mark.parametrize(
    ("membership", "files", "count"),
    [
        ("0::/system.slice/n1.service", {"system.slice/n1.service/cpu.max": "300000 100000"}, 3),
        ("0::/a.slice/n1.service", {"a.slice/n1.service/cpu.max": "max 100000", "a.slice/cpu.max": "200000 100000"}, 2),
        ("4:cpu,cpuacct:/n1", {"cpu,cpuacct/n1/cpu.cfs_quota_us": "500", "cpu,cpuacct/n1/cpu.cfs_period_us": "100"}, 5),
        ("4:cpu,cpuacct:/docker/1f", {"cpu/cpu.cfs_quota_us": "400000", "cpu/cpu.cfs_period_us": "100000"}, 4),
        ("4:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 16),
    ],
)
def test_systemd_or_cgroup_v1_quota_limits_the_cores(tmp_path, monkeypatch, membership, files, count):
    monkeypatch.setattr("os.sched_getaffinity", lambda _: {*range(16)})
    for name, text in {**files, "membership": f"7:memory:/other\n{membership}\n"}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert cores.available(tmp_path / "cpu.max", tmp_path / "membership") == count


@pytest.mark.parametrize(
    ("hosts", "available", "workers", "threads"),
    [(THREE_MACHINES, 2, 0, 1), (THREE_MACHINES, 8, 2, 4), (ONE_MACHINE, 8, 0, 4), (THREE_MACHINES, 64, 0, 8)],
)
def test_passwords_are_hashed_on_spare_cores(monkeypatch, hosts, available, workers, threads):
    monkeypatch.setattr(cores, "available", lambda: available)
    assert cores.password_threads(configured(hosts, ""), "n0", workers) == threads
