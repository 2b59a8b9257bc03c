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
DAY = "2027-01-05"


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


@pytest.mark.integration
def test_the_runbook_restores_a_liquidated_holder(exchange, capsys):
    """While copper is suspended, the liquidation sells the holder's soybean meal instead."""

    def run(line):
        status = main(shlex.split(line))
        shown, error = capsys.readouterr()
        assert status == 0, error
        for _ in range(2):  # a risk check, and a step of its liquidation
            exchange.advance(minutes=1)
        return shown + error

    holder, other = exchange.trader(cash=150_000), exchange.trader(cash=10_000_000)
    for month, price, bid in (("cu2701", 70_000, 64_000), ("m2703", 3_000, 2_990)):
        other.client.submit(NewOrder(other.account_id, month, "SELL", "OPEN", 2, price))
        holder.client.submit(NewOrder(holder.account_id, month, "BUY", "OPEN", 2, price))
        other.client.submit(NewOrder(other.account_id, month, "BUY", "OPEN", 9, bid, time_condition="GTC"))
    before = holdings(holder), holdings(other)
    run(f"settle {DAY} --price cu2701=63700")
    assert len(holder.trades()) > 2

    steps = RUNBOOK.read_text("utf-8").partition("## A wrong settlement price")[2]
    commands = re.findall(r"`qaexchange (.*?)`", steps)
    bust = next(one for one in commands if "$TRADE" in one)
    commands.remove(bust)
    busted = set()
    for command in commands:
        if command.startswith("correct"):
            assert f"also closed lots in DCE.m2703 of {holder.account_id}." in run(f"{command} --yes")
        elif command.startswith("query"):
            for month, trade_id in re.findall(r"([A-Z]+\.\w+) +(\d+)", run(command)):
                run(bust.replace("cu2701", month).replace("$TRADE", trade_id) + " --yes")
                busted.add(month)
        else:
            run(command)

    assert (holdings(holder), holdings(other)) == before
    assert busted == {"SHFE.cu2701", "DCE.m2703"}
    assert holder.client.statement(holder.account_id, DAY).position_profit == 0
