"""A scenario learns from the cluster's state whether a failed command took effect, not from the command's words."""

from subprocess import CompletedProcess
from unittest.mock import AsyncMock, Mock

import pytest

from chaos.load.traffic import Stuck
from chaos.scenarios import members


@pytest.fixture
def run(monkeypatch):
    failing = Mock(return_value=CompletedProcess([], 1, "a settlement is already running"))
    monkeypatch.setattr(members, "_run", failing)
    monkeypatch.setattr(members, "_token", AsyncMock(return_value="token"))
    return failing


async def test_a_day_that_stays_open_is_not_settled(run, monkeypatch, autojump_clock):
    monkeypatch.setattr(members, "open_day", AsyncMock(return_value="2027-01-05"))
    with pytest.raises(Stuck, match="settle 2027-01-05"):
        await members.settle_day(Mock(), tries=3)
    assert run.call_count == 3


async def test_a_failed_command_counts_once_the_next_day_is_open(run, monkeypatch, autojump_clock):
    monkeypatch.setattr(members, "open_day", AsyncMock(side_effect=["2027-01-05", "2027-01-05", "2027-01-06"]))
    await members.settle_day(Mock(), tries=3)
    assert run.call_count == 2
