"""A restore keeps a later stop, and the history gets a row for each user whom it freezes."""

from node.backup.revocations import Revocations
from node.exchange import codec, commands, invariants
from node.exchange.codes import BUY
from node.exchange.identity import restored_freezes
from node.exchange.machine import Machine
from node.exchange.trading_day import timers
from node.exchange.types import UserStatus
from node.history.rows import RecorderState
from storage.history import USER_EVENT, USERS
from tests.node.exchange.driver import Driver, copper, outcome
from tests.node.history.test_rows import Recording

COPPER = "SHFE.cu2701"


def restored_before(driver, later_commands):
    """Return the exchange as a restore gives it back, after these commands were lost."""
    restored = Machine.restore(driver.machine.snapshot())
    for command in later_commands:
        assert not outcome(driver.do(command))
    revocations = Revocations(restored)
    revocations.observe_state(driver.machine)
    revocations.finish()
    recording = Recording()
    recording.machine = Machine.restore(restored.snapshot())
    recording.recorder.resume(RecorderState.of(recording.machine))
    return recording


def apply(recording, command):
    machine = recording.machine
    recording.apply(machine.index + 1, machine.real_ns + 1, [codec.encode_command(command)])
    invariants.check(machine)


def catch_up(recording):
    for _ in range(10):
        if 0 < timers.due_ns(recording.machine) <= recording.machine.real_ns:
            apply(recording, commands.AdvanceClock())


def test_each_frozen_user_gets_one_row_that_ends_in_the_true_status(monkeypatch):
    monkeypatch.setattr(restored_freezes, "EVENTS_PER_COMMAND", 1)
    driver = Driver(copper())
    frozen, pardoned, stopped, _ = (driver.machine.accounts[driver.account()].user.user_id for _ in range(4))
    lost = [commands.SetUserStatus(user_id, int(UserStatus.FROZEN)) for user_id in (frozen, pardoned)]
    recording = restored_before(driver, [*lost, commands.StopUser(stopped)])
    apply(recording, commands.SetUserStatus(pardoned, int(UserStatus.ACTIVE)))
    catch_up(recording)
    rows = [(row["user_id"], USER_EVENT[row["event"]]) for row in recording.of(USERS)]
    assert rows == [(pardoned, "UNFROZEN"), (frozen, "FROZEN"), (stopped, "FROZEN")]
    assert not recording.machine.restored_freezes


def test_a_stopped_user_gets_no_order_back():
    driver = Driver(copper())
    account_id = driver.account()
    user_id = driver.machine.accounts[account_id].user.user_id
    assert not outcome(driver.do(commands.PlaceConditional(account_id, COPPER, BUY, 0, 1, 0, 7_020, 2, 0, 7_010)))
    recording = restored_before(driver, [commands.StopUser(user_id)])
    catch_up(recording)
    user = recording.machine.users[user_id]
    assert (user.is_stopped, user.waiting_conditionals) == (True, 0)


def test_later_rules_are_kept_and_cancel_the_orders_that_they_forbid():
    driver = Driver(copper())
    account_id = driver.account()
    driver.do(commands.SetAccountLimits(account_id, 0, 0, rules=commands.RuleValues(7, 0, None)))
    driver.place(account_id, BUY, 1, 7_000)
    later = commands.SetAccountLimits(account_id, 0, 0, rules=commands.RuleValues(0, 3, []))
    restored = Machine.restore(driver.machine.snapshot())
    driver.do(later)
    revocations = Revocations(restored)
    revocations.observe_last_state(driver.machine)
    revocations.finish()
    driver.machine = Machine.restore(restored.snapshot())
    driver.let_pass()
    account = driver.machine.accounts[account_id]
    assert (account.rules.daily_loss_units, account.rules.total_lots, account.rules.products) == (7, 3, [])
    assert not account.live
