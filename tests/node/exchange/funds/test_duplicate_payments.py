"""Two administrators cannot book one payment twice (RULES.md, at-most-once)."""

from __future__ import annotations

import random

import pytest
from msgspec.structs import replace

from node.exchange import commands, invariants, rejects
from node.exchange.codec import decode_command, encode_command
from node.exchange.machine import Machine
from node.exchange.types import FUNDS_FLOWS_KEPT, Role
from tests.node.exchange.driver import YUAN, Driver, outcome

REUSED, BOOKED = rejects.REQUEST_ID_REUSED.code, rejects.PAYMENT_ALREADY_BOOKED.code
EQUAL = rejects.EQUAL_PAYMENT_BOOKED.code


class Office(Driver):
    def __init__(self, **options):
        super().__init__(**options)
        self.admins = [self.do(commands.RegisterUser(name, "hash", Role.ADMIN))[0].user_id for name in "abc"]
        self.hers = self.account(1_000)
        self.owner = self.machine.accounts[self.hers].user.user_id

    def deposit(self, by, key="wire-1", remark=""):
        return outcome(self.do(commands.Deposit(self.hers, 500 * YUAN, key, remark=remark, by=by)))


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("level", [15, 16])
def test_each_payment_is_booked_once_whoever_sends_it(level, seed):
    rng, office = random.Random(seed), Office(level=level)
    admins_own = office.do(commands.OpenAccount(office.admins[0], "own", 0))[0].account_id
    office.do(commands.Deposit(admins_own, 1_000 * YUAN))
    balances = {office.hers: 1_000 * YUAN, admins_own: 1_000 * YUAN}
    used, booked, duplicates = set(), set(), 0
    for number in range(150):
        by, account_id, key = rng.choice(office.admins), rng.choice(list(balances)), f"wire-{rng.randrange(12)}"
        credit, remark = rng.choice((5, -5, 7)) * YUAN, f"remark {number}"
        if rng.random() < 0.3:
            payment = commands.AdjustCash(account_id, credit, remark, 0, key, by)
        else:
            kind = commands.Deposit if credit > 0 else commands.Withdraw
            payment = kind(account_id, abs(credit), key, remark=remark, by=by)
        reference = (account_id, key, credit) if level == 15 else (account_id, key)
        is_own_key, is_duplicate = (by, account_id, key) in used, reference in booked
        assert outcome(office.do(payment)) == (REUSED if is_own_key else BOOKED if is_duplicate else 0)
        used.add((by, account_id, key))
        duplicates += is_duplicate and not is_own_key
        if not (is_own_key or is_duplicate):
            booked.add(reference)
            balances[account_id] += credit
        assert office.machine.accounts[account_id].balance() == balances[account_id]
        if rng.random() < 0.1:  # as on a new leader
            office.machine = Machine.restore(office.machine.snapshot())
    assert duplicates >= 5
    invariants.check(office.machine)


@pytest.mark.parametrize("seed", range(5))
def test_a_condition_rejects_exactly_the_payments_that_missed_an_equal_one(seed):
    rng, office = random.Random(seed), Office()
    booked, unanswered, results = [], [], set()
    for number in range(150):
        by, credit = rng.choice((*office.admins, office.owner)), rng.choice((5, -5, 7)) * YUAN
        key = rng.choice(("", f"wire-{number}"))
        if by != office.owner and rng.random() < 0.3:
            payment = commands.AdjustCash(office.hers, credit, "typo", 0, key, by)
        else:
            kind = commands.Deposit if credit > 0 else commands.Withdraw
            payment = kind(office.hers, abs(credit), key, rng.choice(("", "ICBC")), by=by)
        if unanswered and rng.random() < 0.3:  # a rejection leaves the key free
            payment, credit = unanswered.pop()
        seen = max(0, office.machine.index - rng.randrange(8))
        has_missed_one = any(index > seen and amount == credit for index, amount in booked)
        result = outcome(office.do(replace(payment, unless_equal_after=seen)))
        assert result == (EQUAL if has_missed_one else 0)
        results.add(result)
        if has_missed_one:
            unanswered.append((payment, credit))
        else:
            booked.append((office.machine.index, credit))
        if not has_missed_one and payment.request_id:  # a retry gets the first result, whatever its condition
            assert not outcome(office.do(replace(payment, unless_equal_after=rng.choice((None, 0, seen)))))
        assert office.machine.accounts[office.hers].balance() == 1_000 * YUAN + sum(amount for _, amount in booked)
        if rng.random() < 0.1:
            office.machine = Machine.restore(office.machine.snapshot())
    assert results == {0, EQUAL}
    invariants.check(office.machine)


def test_only_a_condition_changes_the_bytes_of_a_payment():
    payment = commands.Deposit("A", 5)
    assert encode_command(payment) == b"\x98\x0e\xa1A\x05" + b"\xa0" * 5
    conditional = replace(payment, unless_equal_after=0)
    assert decode_command(encode_command(conditional)) == conditional


def test_a_payment_is_recognised_after_many_others_and_a_change_of_role():
    office = Office()
    assert not office.deposit(office.admins[0])
    assert not outcome(office.do(commands.SetRoles(office.admins[0], Role.TRADER)))
    for _ in range(FUNDS_FLOWS_KEPT):
        office.do(commands.Deposit(office.hers, YUAN))
    assert office.deposit(office.admins[1], remark="other words") == rejects.PAYMENT_ALREADY_BOOKED.code


def test_a_payment_from_before_the_upgrade_is_recognised():
    office = Office(level=14)
    assert not office.deposit(office.admins[0])
    assert not office.deposit(office.admins[1])
    office.do(commands.RaiseRules(15))
    assert office.deposit(office.admins[2], remark="other words") == rejects.PAYMENT_ALREADY_BOOKED.code


def test_a_rejected_attempt_blocks_no_colleague():
    office = Office()
    assert outcome(office.do(commands.Withdraw(office.hers, 1_200 * YUAN, "out", by=office.admins[0])))
    office.deposit(office.admins[0])
    assert not outcome(office.do(commands.Withdraw(office.hers, 1_200 * YUAN, "out", by=office.admins[1])))


def test_a_traders_keys_are_separate():
    office = Office()
    for key, senders in (("one", (office.owner, office.admins[0])), ("two", (office.admins[0], office.owner))):
        assert [office.deposit(by, key) for by in senders] == [0, 0]
