"""The checkers accept an earlier release's withdrawal quota only while such a release can be in the cluster."""

from decimal import Decimal

from chaos.checkers.api_values import money
from chaos.checkers.reads import of_account
from node.exchange.commands import RaiseRules
from node.exchange.queries import account_figures
from tests.node.exchange.admin.test_settlement_correction import settled

FEN = Decimal("0.01")


def test_the_former_quota_passes_only_below_level_14():
    market = settled(7_000, level=13, cash=200_000)
    account = market.machine.accounts[market.thin]
    shown = {name: money(value) for name, value in account_figures(account)._asdict().items()}
    shown |= {"account_id": market.thin, "user_id": account.user.user_id}
    quota, former = shown["withdraw_quota"], shown["available"]
    assert shown["margin"] / (shown["balance"] - quota) < Decimal("0.95"), "this release corrects it at every level"

    def accepted():
        values = [None, quota - FEN, quota, quota + FEN, former - FEN, former, former + FEN]
        return [value for value in values if not of_account(shown | {"withdraw_quota": value}, account)]

    assert accepted() == [quota, former]
    market.do(RaiseRules(14))
    assert accepted() == [quota]
