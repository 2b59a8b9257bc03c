"""Administrators' keys are kept for each customer (RULES.md, at-most-once)."""

import pytest

from node.exchange import commands, rejects
from node.exchange.events import RequestRepeated
from node.exchange.limits import administrator_keys
from node.exchange.machine import Machine
from node.exchange.types import REQUEST_MEMORY_NS, Role
from tests.node.exchange.driver import YUAN, of, outcome
from tests.node.exchange.funds.test_duplicate_payments import BOOKED, REUSED, Office


def is_repeat(office, by, key="wire-1"):
    return bool(of(RequestRepeated, office.do(commands.Deposit(office.hers, 500 * YUAN, key, by=by))))


def test_the_keys_count_against_no_quota_and_survive_a_snapshot():
    office = Office(level=16)
    admin = office.admins[0]
    opening = commands.OpenAccount(office.owner, "second", 0, "open-1", admin)
    account_id = office.do(opening)[0].account_id
    assert not is_repeat(office, admin)
    assert office.machine.ids.total == 0
    office.machine = Machine.restore(office.machine.snapshot())
    assert is_repeat(office, admin)
    assert of(RequestRepeated, office.do(opening))[0].ref == account_id
    assert outcome(office.do(commands.OpenAccount(office.owner, "second", 0, "open-1", office.admins[1]))) == REUSED
    assert not outcome(office.do(commands.OpenAccount(office.owner, "her own", 0, "open-1", office.owner)))


def test_a_retry_and_a_colleagues_copy_may_cross_the_switch_of_level():
    office = Office(level=15)
    assert not is_repeat(office, office.admins[0])
    office.do(commands.RaiseRules(16))
    assert is_repeat(office, office.admins[0])
    assert office.deposit(office.admins[1]) == BOOKED


def test_a_demoted_administrator_does_not_repeat_a_payment_into_his_own_account():
    office = Office(level=16)
    office.do(commands.SetRoles(office.owner, Role.ADMIN))
    assert not is_repeat(office, office.owner)
    office.do(commands.SetRoles(office.owner, Role.TRADER))
    assert is_repeat(office, office.owner)


@pytest.fixture
def small_store(monkeypatch):
    monkeypatch.setattr(administrator_keys, "REQUESTS_OF_ALL_KEPT", 3)
    monkeypatch.setattr(administrator_keys, "REQUESTS_MAX", 5)


def test_a_full_store_evicts_its_oldest_keys_but_no_recent_one(small_store):
    office = Office(level=16)
    admin = office.admins[0]
    results = [office.deposit(admin, f"wire-{number}") for number in range(6)]
    assert results == [0] * 5 + [rejects.REQUEST_MEMORY_FULL.code]
    assert is_repeat(office, admin, "wire-0")

    office.do(commands.RegisterUser("later", "hash"), time_ns=office.machine.real_ns + 2 * REQUEST_MEMORY_NS)
    assert not is_repeat(office, admin, "wire-5")
    assert [is_repeat(office, admin, f"wire-{number}") for number in (5, 4, 3, 2, 1)] == [True] * 4 + [False]
