"""A contract stays suspended while any paused contest halts it (RULES.md, contest-halts)."""

import random
from collections import Counter
from dataclasses import dataclass

import pytest

from node.exchange import commands, rejects
from node.exchange.admin.contests import Status
from node.exchange.commands import SetContestStatus, SetInstrumentStatus
from node.exchange.events import CommandRejected, OrderAccepted
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus
from node.views.messages.render import english
from tests.node.exchange.driver import BUY, YUAN, Driver, copper
from tests.node.exchange.rejections import refused

ADMIN = "U00000001"
CU = "SHFE.cu2701"
NAMES = ("Monday", "Tuesday", "Friday")
PRODUCTS = ("cu", "al")
SCOPES = ([], ["cu"], ["al"], ["cu2701"], ["cu2701", "al"])


class School(Driver):
    """Three open classes that trade everything, and a trader who is in none."""

    def __init__(self, **options):
        super().__init__(copper(), copper("SHFE.al2701", product="al"), **options)
        self.do(commands.RegisterUser("root", "$2b$hash", 0x80))
        self.begin_day()
        self.outsider = self.account()
        for number, name in enumerate(NAMES, 1):
            self.accept(commands.CreateContest(name, 100_000 * YUAN, by=ADMIN))
            self.accept(SetContestStatus(number, 1, Status.OPEN))

    def accept(self, command):
        event = self.do(command)[0]
        assert not isinstance(event, CommandRejected), event

    def halt(self, number):
        self.accept(SetContestStatus(number, 1, Status.PAUSED, halt_market=True))

    def takes_orders(self, contract):
        event = self.place(self.outsider, BUY, 1, 7_000, instrument=contract)[0]
        if not isinstance(event, OrderAccepted):
            assert event.code == rejects.INSTRUMENT_NOT_TRADING.code
            return False
        self.accept(commands.CancelOrder(self.outsider, event.order_id))
        return True


@dataclass
class Course:
    """A teacher's own notes on a class."""

    number: int
    name: str
    scope: list
    status: str = "open"  # or pending, paused, halted, finished
    round: int = 1

    def has(self, contract):
        return not self.scope or any(contract.startswith(f"SHFE.{text}") for text in self.scope)


class Term:
    """Random steps of a teacher. The expected market follows from the notes alone, never from the exchange's state."""

    def __init__(self, seed, **options):
        self.rng = random.Random(seed)
        self.school = School(**options)
        self.courses = [Course(number, name, []) for number, name in enumerate(NAMES, 1)]
        self.contracts = [CU, "SHFE.al2701"]
        self.suspended = set()  # by the administrator
        self.seen = Counter()

    def halting(self, contract):
        return {course.name for course in self.courses if course.status == "halted" and course.has(contract)}

    def run(self, steps):
        for _ in range(steps):
            course = self.rng.choice(self.courses)
            if self.rng.random() < 0.3:
                self.rng.choice((self.list_month, self.relist, self.toggle, self.school.settle, self.restart))()
            elif course.status == "finished":
                self.reset(course)
            elif course.status == "pending":
                self.open(course)
            else:
                actions = self.pause, self.open, self.change_scope, self.finish, self.reset
                self.rng.choices(actions, (5, 3, 2, 1, 1))[0](course)
            for contract in self.contracts:
                is_stopped = contract in self.suspended or bool(self.halting(contract))
                assert self.school.takes_orders(contract) != is_stopped, (contract, self.courses)

    def pause(self, course):
        halts = self.rng.random() < 0.75
        self.school.accept(SetContestStatus(course.number, course.round, Status.PAUSED, halts))
        course.status = "halted" if halts else "paused"

    def open(self, course):
        others = {name: self.halting(name) - {course.name} for name in self.contracts if course.has(name)}
        blocking = set().union(*others.values())
        free = [name for name in others if not others[name] and name not in self.suspended]
        command = SetContestStatus(course.number, course.round, Status.OPEN)
        if course.status in ("paused", "halted") and blocking and not free:
            (rejection,) = self.school.do(command)
            assert {name for name in NAMES if name in english(rejection.detail)} == blocking | {course.name}
            self.seen["refused"] += 1
        else:
            self.school.accept(command)
            course.status = "open"
            self.seen["opened beside a halt"] += bool(blocking)

    def change_scope(self, course):
        course.scope = self.rng.choice(SCOPES)
        self.school.accept(commands.ModifyContest(course.number, course.name, course.scope, 0, 0))

    def finish(self, course):
        if self.rng.random() < 0.5:
            self.school.accept(SetContestStatus(course.number, course.round, Status.FINISHED))
        else:
            end_ns = self.school.machine.time_ns + 10**9
            self.school.accept(commands.ModifyContest(course.number, course.name, course.scope, 0, end_ns))
            self.school.let_pass(2)
        course.status = "finished"

    def reset(self, course):
        self.school.accept(commands.ResetContest(course.number, course.round))
        course.round += 1
        course.status = "pending"

    def list_month(self):
        product = self.rng.choice(PRODUCTS)
        contract = f"SHFE.{product}{28 + len(self.contracts)}01"
        self.school.accept(copper(contract, product=product))
        self.contracts.append(contract)
        self.seen["listed in a halt"] += bool(self.halting(contract))

    def relist(self):
        contract = self.rng.choice(self.contracts)
        self.school.accept(commands.DelistInstrument(contract))
        self.school.accept(commands.RelistInstrument(contract, "a mistake", by=ADMIN))
        self.suspended.discard(contract)

    def toggle(self):
        contract = self.rng.choice(self.contracts[:2])
        self.suspended ^= {contract}
        status = InstrumentStatus.SUSPENDED if contract in self.suspended else InstrumentStatus.ACTIVE
        self.school.accept(SetInstrumentStatus(contract, status, "news"))

    def restart(self):
        self.school.machine = Machine.restore(self.school.machine.snapshot())


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 304), marks=pytest.mark.slow)], ids=["few", "many"])
def test_a_contract_trades_only_while_no_class_halts_it(seeds):
    seen = Counter()
    for seed in seeds:
        print("seed", seed)
        term = Term(seed)
        term.run(60)
        seen += term.seen
    assert set(seen) == {"refused", "opened beside a halt", "listed in a halt"}


def test_a_refused_resume_changes_nothing_and_says_how_to_lift_the_halt():
    school = School()
    school.halt(1)
    school.halt(2)
    message = refused(school, SetContestStatus(2, 1, Status.OPEN), rejects.CONTEST_CONFLICT)
    assert "Monday (K1)" in message
    assert "contest pause K1 --keep-market" in message


def test_a_halt_outlasts_the_suspension_of_a_product_but_an_administrator_can_override_it():
    school = School()
    school.halt(1)
    for status in (InstrumentStatus.SUSPENDED, InstrumentStatus.ACTIVE):
        school.accept(commands.SetProductStatus("SHFE.cu", status))
    assert school.machine.instruments[CU].status_reason == "contest K1 is paused"
    for _ in range(2):
        school.accept(SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
        assert school.takes_orders(CU)


def test_level_12_keeps_only_the_first_halt_and_the_upgrade_adopts_it():
    school = School(level=12)
    school.halt(1)
    school.halt(2)
    school.accept(SetContestStatus(1, 1, Status.OPEN))
    assert school.takes_orders(CU)
    school.halt(1)
    school.accept(commands.RaiseRules(13))
    refused(school, SetContestStatus(2, 1, Status.OPEN), rejects.CONTEST_CONFLICT)
    school.accept(SetContestStatus(1, 1, Status.OPEN))
    assert school.takes_orders(CU)
