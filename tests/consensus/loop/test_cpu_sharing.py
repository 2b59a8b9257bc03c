"""When background work yields its core."""

import sys
from types import SimpleNamespace

import pytest

from consensus.loop import cpu_sharing

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")


class Machine:
    """A clock, and other processes that keep a yielded core for `keeps_s`."""

    def __init__(self, keeps_s):
        self.keeps_s = keeps_s
        self.now = 1000.0
        self.yields = 0

    def sched_yield(self):
        self.yields += 1
        self.now += self.keeps_s

    def work(self, sharing, pieces):
        for _ in range(pieces):
            self.now += 0.001
            sharing.yield_core()


@pytest.fixture
def machine(monkeypatch):
    machine = Machine(keeps_s=0.0005)
    monkeypatch.setattr(cpu_sharing, "os", machine)
    monkeypatch.setattr(cpu_sharing, "time", SimpleNamespace(perf_counter=lambda: machine.now))
    return machine


def test_the_core_is_always_yielded_while_it_comes_back_soon(machine):
    machine.work(cpu_sharing.CpuSharing(), 100)
    assert machine.yields == 100


@pytest.mark.parametrize("keeps_s", [0.0015, 0.004, 0.02])
def test_an_overloaded_machine_takes_about_a_hundredth_of_the_time(machine, keeps_s):
    machine.keeps_s = keeps_s
    machine.work(cpu_sharing.CpuSharing(), 20_000)
    assert machine.yields * keeps_s == pytest.approx(0.2, rel=0.15)


def test_yielding_resumes_soon_after_a_long_pause_of_the_process(machine):
    sharing = cpu_sharing.CpuSharing()
    machine.keeps_s = 60.0
    sharing.yield_core()
    machine.keeps_s = 0.0
    machine.now += cpu_sharing.BACKOFF_MAX_S
    machine.work(sharing, 10)
    assert machine.yields == 11
