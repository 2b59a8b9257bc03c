"""The recent trades that are kept encoded for lookups by id."""

from __future__ import annotations

from collections import deque
from random import Random

import msgspec
import pytest

from node.exchange.events import TradeExecuted
from node.views import tape
from node.views.fill import Fill
from node.views.trade_index import BLOCK, TradeIndex


def fill(trade_id: int, number: int) -> Fill:
    sides = ("ACC_1", 1, 0, 0, 0, 0), ("ACC_2", 2, 0, 0, 0, 0)
    return Fill(TradeExecuted(trade_id, "SHFE.cu2612", 7_000, 1, 1, *sides[0], *sides[1]), 10**18, number, number)


def test_tape_saves_each_trade_once_and_in_log_order(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tape, "TRADES_BY_ID_MAX", BLOCK + 3)  # the accounts' lists keep older trades than that
    fills = [fill(-number if number % 50 == 0 else number, number) for number in range(1, 4 * BLOCK)]
    for one in fills[::3]:
        one.trade = msgspec.structs.replace(one.trade, instrument_id="DCE.m2701")
    recent = tape.Tape()
    recent.restore(fills)
    assert recent.held() == fills


@pytest.mark.parametrize("length_max", [5, BLOCK, 2 * BLOCK + 7])
def test_index_keeps_exactly_the_last_trades(length_max: int) -> None:
    rng, index, expected = Random(length_max), TradeIndex(length_max), deque[Fill](maxlen=length_max)
    trade_id = 0
    for number in range(1, 4 * BLOCK + 2):
        trade_id += rng.choice((1, 1, 1, 3))
        index.append(fill(trade_id, number))
        expected.append(fill(trade_id, number))
        if number % 61 and number % BLOCK > 1:
            continue
        busted = rng.choice(expected)
        busted.busted = True
        index.mark_busted("SHFE.cu2612", busted.trade.trade_id)
        index.mark_busted("SHFE.al2612", rng.choice(expected).trade.trade_id)  # another instrument: no effect
        by_id = {one.trade.trade_id: one for one in expected}
        assert [index.find(one) for one in range(-1, trade_id + 2)] == list(map(by_id.get, range(-1, trade_id + 2)))
        assert msgspec.msgpack.encode(list(index.items())) == msgspec.msgpack.encode(
            [(one.number, one) for one in expected]
        )
        assert len(index._blocks) <= length_max // BLOCK + 1
