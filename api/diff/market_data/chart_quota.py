"""Per-user quota on the bars and ticks that a node keeps in memory for charts."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from api.base.errors import OVERLOADED, Unavailable
from api.diff.market_data.series import SeriesFeed
from node.exchange.limits.quotas import Quota

BARS: Final = Quota(1_000_000, 500_000, 30_000)  # across all series on a node: 300 MB


def require(series: Iterable[SeriesFeed], count: int, looks_at: Callable[[SeriesFeed], bool]) -> None:
    """Raise Unavailable if a new chart of `count` bars would exceed the user's or the node's quota of bars in memory.

    `series` are the bar series of all users, and `looks_at` returns True for those that this user has open. Bars that a
    series has gained since it was opened count against its users' quotas, but not against the node's.
    """
    opened = [feed for feed in series if feed.subscribers]
    if sum(feed.held for feed in opened) + count <= BARS.plenty:
        return
    taken = sum(feed.count for feed in opened)
    own = sum(feed.held for feed in opened if looks_at(feed))
    most = min(BARS.of_one(taken), BARS.fair)
    if own >= most or taken + count > BARS.whole:
        raise Unavailable(
            OVERLOADED,
            zh=f"您的图表已占用 {own} 根K线，本次请求 {count} 根；本节点已用 {taken}/{BARS.whole} 根，"
            f"占用少于 {most} 根才能打开新图表，请关闭部分图表或减少数量",
        )
