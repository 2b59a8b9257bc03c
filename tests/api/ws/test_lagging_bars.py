"""A `kline` feed whose bars are behind the exchange's state, as after a restart."""

from types import SimpleNamespace

import pytest

from api.socket_backend.queries import BarsAreBehind, MarketSnapshotOf, OpenBar, TradingDay
from api.transport.sockets.klines import Klines
from api.ws.channels import BarFeed
from node.views.candles import DAY, Bar

MARCH_4_NS = 1_709_481_600 * 10**9  # midnight in Shanghai


class LaggingBackend:
    """Each query of bars works off a part of the backlog. A bar's volume is its number, and bar 0 is open at first."""

    def __init__(self, period):
        self.period = period
        self.steps = -15
        self.taken = -5

    def bar(self, number):
        return Bar("cu", self.period, MARCH_4_NS + number * self.period * 10**9, 1, 1, 1, 1, number, 1, self.steps, 1)

    def ask(self, query):
        if isinstance(query, TradingDay):
            return 20240304
        if isinstance(query, MarketSnapshotOf):
            return SimpleNamespace(time_ns=MARCH_4_NS)
        if isinstance(query, BarsAreBehind):
            return True
        self.steps += 1
        number = self.steps // 3
        if isinstance(query, OpenBar):
            return self.bar(number)
        closed = [self.bar(earlier) for earlier in range(self.taken, number)]
        self.taken = number
        return closed


@pytest.mark.parametrize("period", [60, DAY])
def test_a_new_feed_sends_only_new_bars_in_order(period):
    backend = LaggingBackend(period)
    feed = BarFeed(backend, "cu", period)
    sent = []
    feed.to_broadcast = lambda bar, closed: (bar.volume, closed)
    feed.send = sent.append
    klines = Klines(backend)
    klines.add(feed)
    first = feed.state()
    while backend.taken < 4:
        feed.touched(SimpleNamespace(trades=[1], busted=False))
        klines.publish()
    assert sent == sorted(sent)
    assert first is None
    assert sent[0] == (0, False)
    assert [number for number, closed in sent if closed] == [0, 1, 2, 3]


def test_a_feed_follows_the_open_bar_until_the_backlog_is_gone():
    backend = LaggingBackend(60)
    feed = BarFeed(backend, "cu", 60)
    sent = []
    feed.to_broadcast = lambda bar, closed: bar.volume
    feed.send = sent.append
    klines = Klines(backend)
    klines.add(feed)
    feed.touched(SimpleNamespace(trades=[1, 2, 3], busted=False))
    answers = {}
    backend.ask = lambda query: answers.get(type(query), [])
    for volume in (1, 2, 3):
        answers[BarsAreBehind] = volume < 3
        answers[OpenBar] = Bar("cu", 60, MARCH_4_NS, 1, 1, 1, 1, volume, 1, volume, 1)
        klines.publish()
    assert sent == [1, 2, 3]
    assert not feed.expects_change
