"""The exchange rejects a command that would do more than its sender saw, and changes nothing."""

from node.exchange import commands, rejects
from node.exchange.admin.freeze_checks import as_previewed, token_of_account
from node.exchange.types import FreezeKind, Offset
from tests.node.exchange.driver import Driver, copper, outcome
from tests.node.exchange.rejections import refused


def test_an_unfreeze_lifts_no_newer_freeze():
    driver = Driver(copper())
    account_id = driver.account()
    driver.do(commands.FreezeAccount(account_id, int(FreezeKind.FULL), True, "review"))
    seen = as_previewed(token_of_account(driver.machine.accounts[account_id]))
    driver.do(commands.FreezeAccount(account_id, int(FreezeKind.FULL), False, "review"))
    refused(driver, commands.FreezeAccount(account_id, int(FreezeKind.NONE), previewed=seen), rejects.BLOCK_CHANGED)


def test_a_cancellation_reaches_no_order_that_its_preview_lacked():
    driver = Driver(copper())
    account_id = driver.account(10**9)
    assert not outcome(driver.do(commands.PlaceOrder(account_id, "SHFE.cu2701", 1, int(Offset.OPEN), 1, 0, 7_000)))
    refused(driver, commands.CancelByAdministrator(account_id, "runaway", previewed=[]), rejects.PREVIEW_OUTDATED)
