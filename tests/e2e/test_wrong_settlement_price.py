"""The runbook for a wrong settlement price, on a real node with the shipped products, margins and trading hours."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from node.cli import main
from qaexchange import NewOrder
from qaexchange.testing import Exchange

RUNBOOK = Path(__file__).parents[2] / "chaos/runbooks/administrator-mistake.md"
DAY = "2027-01-15"  # cu2701 expires, and cu2801 is listed
PRICES = {"cu2702": 70_000, "cu2703": 70_000, "TA705": 5_200, "m2703": 3_000}


@pytest.fixture
def exchange(tmp_path, monkeypatch):
    with Exchange(trading_day=DAY, directory=tmp_path / "exchange") as running:
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
        monkeypatch.setenv("QAEXCHANGE_CONFIG", str(tmp_path / "exchange/cluster.toml"))
        monkeypatch.setenv("QAEXCHANGE_TOKEN", running.admin.token)
        yield running


def holdings(trader):
    account = trader.account()
    lots = {one.instrument_id: (one.volume_long, one.volume_short) for one in trader.positions()}
    return account.balance, account.margin, account.liquidating, lots


@pytest.fixture
def run(exchange, capsys):
    def run(line):
        status = main(shlex.split(line))
        shown, error = capsys.readouterr()
        assert status == 0, error
        for _ in range(2):  # a risk check, and a step of its liquidation
            exchange.advance(seconds=1)
        return shown + error

    return run


def follow_runbook(run):
    """Run the runbook's commands in their order. Return the months with busts, and the correction's output."""
    steps = RUNBOOK.read_text("utf-8").partition("## A wrong settlement price")[2]
    commands = re.findall(r"`qaexchange (.*?)`", steps)
    bust = next(one for one in commands if "$TRADE" in one)
    commands.remove(bust)
    products = {"cu"}
    busted = []
    shown = correction = ""

    def listed(query):
        trades = dict.fromkeys(re.findall(r"[A-Z]+\.(\w+) +(\d+)", run(query)))
        return [one for one in trades if one not in busted]

    for command in commands:
        if command.startswith("query"):
            while trades := listed(command):
                for product in sorted({month.rstrip("0123456789") for month, _ in trades} - products):
                    run(f"market suspend {product}")
                    products.add(product)
                for month, trade_id in trades:
                    run(bust.replace("cu2703", month).replace("$TRADE", trade_id) + " --yes")
                busted += trades
        elif command.startswith("correct settlement"):
            correction = run(f"{command} --yes")
        elif "$HOLDER" in command:
            for account_id in re.findall(r"(ACC_\d+).*running", shown):
                run(command.replace("$HOLDER", account_id) + " --yes")
        elif command == "market resume cu":
            for product in sorted(products):
                run(f"market resume {product}")
        else:
            shown = run(command)
    return {month for month, _ in busted}, correction


@pytest.mark.integration
@pytest.mark.slow
def test_the_runbook_restores_every_trader(exchange, run):
    other = exchange.trader(cash=10_000_000)

    def holder(cash, **lots):
        trader = exchange.trader(cash=cash)
        for month, volume in lots.items():
            other.client.submit(NewOrder(other.account_id, month, "SELL", "OPEN", volume, PRICES[month]))
            trader.client.submit(NewOrder(trader.account_id, month, "BUY", "OPEN", volume, PRICES[month]))
        return trader

    def bid(month, volume, price):
        other.client.submit(NewOrder(other.account_id, month, "BUY", "OPEN", volume, price, time_condition="GTC"))

    two_products = holder(78_000, cu2703=1, TA705=20)  # its forced sale in a thin market lowers TA's price
    two_months = holder(130_000, cu2703=1, cu2702=2)
    no_copper = holder(42_000, TA705=20)  # that lower price liquidates it
    traders = two_products, two_months, no_copper, holder(80_000, cu2703=2), other
    bid("TA705", 5, 5_000)
    bid("cu2702", 1, 69_000)
    before = [holdings(one) for one in traders]
    run(f"settle {DAY} --price cu2703=63500")
    assert no_copper.account().liquidating
    (unrelated,) = holder(100_000, m2703=1).trades()  # its bust must not hide the forced trades
    run(f"correct bust m2703 {unrelated.trade_id} --reason unrelated --yes")
    preview = run("correct settlement cu2703=70000 --reason typo --dry-run")
    assert f"lots in CZCE.TA705 of {two_products.account_id}, SHFE.cu2702 of {two_months.account_id}." in preview
    bid("cu2703", 1, 64_000)

    busted, correction = follow_runbook(run)

    for month, price in PRICES.items():
        bid(month, 20, price)  # a liquidation that still ran would sell here
    exchange.advance(minutes=1)
    assert [holdings(one) for one in traders] == before
    assert busted == {"cu2702", "cu2703", "TA705"}
    (query,) = re.findall(r"`qaexchange (query .*?)`", RUNBOOK.read_text("utf-8"))
    assert "ACC_" not in run(query)
    assert two_products.client.statement(two_products.account_id, DAY).position_profit == 0
    assert "also closed lots" not in correction

    assert "SHFE.cu2801 is new" in correction
    new_month = exchange.admin.instrument("cu2801")
    assert new_month.status == "suspended"
    assert new_month.upper_limit < 70_000
    run(f"settle 2027-01-18 --price cu2801={new_month.upper_limit}")
    run("market resume cu2801")
    bid("cu2801", 1, 70_000)
