"""The quick inference of trades agrees with the full one."""

from itertools import product

from node.recordings import trades
from node.recordings.model import Snapshot


def test_the_shortcut_gives_what_the_full_inference_gives():
    before, taken = Snapshot(0, [(10, 1)], [(12, 1)], [], last=11), 0
    for last, lots, excess in product(range(9, 14), range(1, 6), (None, *range(-9, 10))):
        now = Snapshot(1, [(11, 1)], [(12, 1)], [], last=last, high=13, low=9)
        turnover = None if excess is None else last * lots + excess
        if found := trades.at_one_or_two_prices(before, now, lots, turnover):
            assert found == trades.infer(before, now, lots, turnover, ())
            taken += 1
    assert taken == 130
