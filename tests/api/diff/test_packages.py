"""The unmodified TqSdk packages trade against the exchange, each version in its own process."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from node.exchange.commands import Deposit, OpenAccount, PlaceOrder
from tests.api.diff.market import INDEX, newest_exchange, sign_with_own_key
from tests.api.diff.packages import PYTHON_VERSIONS, javascript, python, run
from tests.api.exchange import COPPER, PASSWORD, Node
from tests.node.exchange.driver import BUY, OPEN, SELL, YUAN

pytestmark = pytest.mark.integration


DONE = {"status": "FINISHED", "left": 0, "traded": 2, "is_error": False, "last_msg": "全部成交"}
CANCELLED = {"status": "FINISHED", "left": 1, "traded": 0, "is_error": False, "last_msg": "已撤单"}


async def open_market(node: Node) -> None:
    """Set up bids, asks and one bar in both instruments, and two accounts for Alice."""
    alice, _ = await node.add_trader("alice")
    ((second, *_),) = await node.apply(OpenAccount(alice, "alice's second account", 0))
    await node.apply(Deposit(second.account_id, 10_000_000 * YUAN))  # type: ignore[attr-defined]
    (_, maker), (_, other) = [await node.add_trader(name, cash=10**9) for name in ("maker", "other")]
    quotes = ((maker, BUY, 20, -1), (maker, SELL, 20, 1), (other, SELL, 1, -1))
    await node.apply(
        *(
            PlaceOrder(account, name, side, OPEN, volume, 0, middle + ticks)
            for name, middle in ((COPPER, 7_000), (INDEX, 19_000))
            for account, side, volume, ticks in quotes
        )
    )


def held(node: Node, place: int) -> int:
    """Return the net copper lots in one of Alice's accounts, negative if short."""
    (alice,) = [user for user in node.machine.users.values() if user.username == "alice"]
    position = [*alice.accounts.values()][place].positions[COPPER]
    return int(position.long.volume - position.short.volume)


def check_orders(told: dict[str, Any]) -> None:
    assert (told["filled"], told["cancelled"]) == (DONE, CANCELLED)
    assert told["refused"]["is_error"] and "70010 和 70020" in told["refused"]["last_msg"]


@pytest.mark.parametrize("version", [pytest.param(PYTHON_VERSIONS[0], marks=pytest.mark.slow), *PYTHON_VERSIONS[1:]])
async def test_tqsdk_for_python(tqsdk_python: Path, tmp_path: Path, version: str) -> None:
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await open_market(node)
        sign_with_own_key(node)
        second = [*node.machine.accounts][1]
        command = python(tqsdk_python, version, "strategy.py", "alice", PASSWORD, second)
        reported = await run(*command, node.url, tmp_path / "home")
        assert reported["version"] == version
        alone, several = reported["alone"], reported["several"]
        market = alone["market"]
        assert (market["last_price"], market["price_tick"], market["tick"]) == (69_990, 10, 69_990)
        assert (market["bars"], market["beside"]) == ({"5": 69_990, "60": 69_990, "86400": 69_990}, 3_799.8)
        assert (alone["contracts"], alone["volume_multiple"]) == ([INDEX, COPPER], [5, 300])
        main = alone["main"]
        assert main["quote"][:2] == [COPPER, "CONT"]
        assert (main["asked"], main["names"]) == ([INDEX, COPPER], ["KQ.m@CFFEX.IF", "KQ.m@SHFE.cu"])
        # Trade in the background, so that quotes, bars and ticks arrive in separate frames.
        assert {main["quote"][2], main["close"], main["tick"]} <= {69_990, 70_010}
        check_orders(alone["orders"])
        check_orders(several["orders"])
        assert several["positions"] == [held(node, 0), held(node, 1)] == [-3, 2]
        assert reported["named"] == 2
        assert alone["margin"] == 3 * 35_000


async def test_tqsdk_for_javascript(tqsdk_javascript: Path, tmp_path: Path) -> None:
    async with newest_exchange(tmp_path, public_market_data=True) as cluster:
        node = await cluster.leader()
        await open_market(node)
        command = javascript(tqsdk_javascript, "strategy.js", "alice", PASSWORD)
        reported = await run(*command, node.url, tmp_path / "home")
        assert (reported["class"], reported["last_price"], reported["close"]) == ("FUTURE", 69_990, 69_990)
        filled, cancelled, refused = reported["orders"]
        assert filled == {"status": "FINISHED", "accepted": True, "traded": 2, "last_msg": "全部成交"}
        assert cancelled == {"status": "FINISHED", "accepted": True, "traded": 0, "last_msg": "已撤单"}
        assert not refused["accepted"] and "70010 和 70020" in refused["last_msg"]
        assert (reported["trades"], reported["position"], reported["balance"]) == (1, 2, 9_999_965)
