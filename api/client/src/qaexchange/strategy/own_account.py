"""A run needs an account of its own. This module chooses the account, refuses one that has manual lots, and warns
once if somebody else trades there later.

No rule can make a shared account safe, because a manual close or a bust does not say whose lots went.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import Final

from qaexchange import errors, models
from qaexchange.strategy.holdings import Holdings
from qaexchange.strategy.live_host import LiveHost
from qaexchange.strategy.marks import parse
from qaexchange.strategy.records import StrategyError, is_expiry
from qaexchange.strategy.stop_file import Saved
from qaexchange.strategy.stop_owner import Side, change_of, describe_lots, lots_by_side, side_of
from qaexchange.strategy.trader import Trader
from qaexchange.sync_client import SyncClient

LOOKUPS_MAX: Final = 200  # of the orders behind an account's lots, before a run starts
WARNING_LOOKUPS_MAX: Final = 20  # of those behind the run's own lots; its stops wait meanwhile


def choose(accounts: Sequence[models.Account], wanted: str, run_name: str) -> models.Account:
    """Return the account `wanted`, or else the only one, or else the one with the run's name. Raises StrategyError."""
    if not accounts:
        name = run_name if run_name.isidentifier() else "main"
        raise StrategyError(f"you have no account; open one with `qaexchange account open {name} --cash 1000000`")
    found = [account for account in accounts if wanted in ("", account.account_id, account.account_name)]
    if run_name and not wanted and len(found) > 1:
        found = [account for account in accounts if account.account_name == run_name]
    if len(found) != 1:
        raise StrategyError(choices(accounts))
    return found[0]


def choices(accounts: Sequence[models.Account]) -> str:
    names = ", ".join(f"{account.account_id} ({account.account_name})" for account in accounts)
    return f"choose one of your accounts with --account: {names}"


def refuse_manual_lots(account_id: str, holdings: Holdings, saved: Saved) -> None:
    """Raise StrategyError if somebody has opened lots by hand, unless the run's saved stops still protect lots."""
    if not holdings.lots or holdings.still_has(map(side_of, saved.stops), saved.bookmark):
        return
    if manual := _manual_lots(holdings):
        lots = ", ".join(describe_lots(side, count) for side, count in manual.items())
        raise StrategyError(
            f"account {account_id} has lots that no run has opened ({lots}), and this run could close them. "
            "Give it an account of its own with `qaexchange account open NAME --cash 1000000` and --account NAME, "
            f"or let it trade those lots with --account {account_id}"
        )


def _manual_lots(holdings: Holdings) -> Counter[Side]:
    """Return the lots that were opened by hand, as far as they can be traced. A manual close takes such lots first,
    and any other close takes them last.
    """
    held_lots = holdings.lots.copy()
    trades = list(_trades_since_flat(reversed(holdings.trades), held_lots, LOOKUPS_MAX))

    @cache
    def is_manual(order_id: str) -> bool:
        order = holdings.order(order_id)
        return order is not None and _is_manual(order)

    manual = Counter[Side]()
    for trade in reversed(trades):
        side, change = change_of(trade)
        held_lots[side] += change
        if _has_order(trade) and is_manual(trade.order_id):
            manual[side] += change
        manual[side] = max(0, min(manual[side], held_lots[side]))
    return +manual


def may_hold_lots(holdings: Holdings, strategies: Collection[str], or_untraced: bool) -> bool:
    """Return True if orders with one of these marks have led to an account's lots, or with `or_untraced`, if some lots
    are too old to trace.
    """
    if not holdings.lots:
        return False
    untraced = holdings.lots.copy()
    trades = _trades_since_flat(reversed(holdings.trades), untraced, LOOKUPS_MAX)
    order_ids = dict.fromkeys(trade.order_id for trade in trades if trade.order_id)
    if any(holdings.strategy_of(order_id) in strategies for order_id in order_ids):
        return True
    return or_untraced and bool(+untraced)


def _trades_since_flat(
    newest_first: Iterable[models.Trade], lots: Counter[Side], orders_max: int
) -> Iterator[models.Trade]:
    """Yield the trades that have led to these lots, for up to `orders_max` orders. Each trade is taken out of `lots`,
    which ends with the older ones.
    """
    order_ids = set()
    for trade in newest_first:
        side, change = change_of(trade)
        if lots[side] > 0 and not trade.busted:
            lots[side] -= change
            if trade.order_id:
                order_ids.add(trade.order_id)
            yield trade
        if not +lots or len(order_ids) == orders_max:
            return


def _has_order(trade: models.Trade) -> bool:
    return bool(trade.order_id) and not is_expiry(trade.trade_id)


def _is_manual(order: models.Order) -> bool:
    """Return True if neither a run nor a liquidation has placed an order."""
    source = getattr(order, "source", "")  # a test's fake client may lack the field
    return parse(order.client_order_id or "") is None and source != "liquidation"


class SharingWarning:
    """Warns of the first lots, order or trade in the run's contracts that come from somebody else.

    It never repeats a failed lookup of an order, because a warning must not hold up the run's stops.
    """

    def __init__(self, host: LiveHost, trader: Trader, client: SyncClient) -> None:
        self._host = host
        self._trader = trader
        self._client = client
        self._has_warned = False
        self._checked: set[str] = set()  # the contracts whose earlier lots were checked

    def check_lots(self, positions: Iterable[models.Position]) -> None:
        """Check the lots in the contracts that the run has begun to watch since the last call.

        Any run's lots pass, because an edit of the name or instruments changes a strategy's mark.
        """
        contracts = self._trader.watches.keys() - self._checked
        self._checked |= contracts
        held = Counter({side: lots for side, lots in lots_by_side(positions).items() if lots and side[0] in contracts})
        if self._has_warned or not held:
            return
        with suppress(errors.ClientError):
            trades = _trades_since_flat(self._host.reader.listed_trades(), held.copy(), WARNING_LOOKUPS_MAX)
            sides = {trade.order_id: side_of(trade) for trade in trades if _has_order(trade)}
            for order_id, side in sides.items():
                if _is_manual(self._client.order(order_id)):
                    self._warn(f"its position of {describe_lots(side, held[side])} includes somebody else's trades")
                    return

    def check_order(self, order: models.Order) -> None:
        if not self._has_warned and self._is_foreign(order):
            self._warn(f"order {order.order_id} in {order.instrument_id} is not this strategy's")

    def check_trades(self, trades: Iterable[models.Trade]) -> None:
        """Check new trades, except those whose orders have been checked while they were live."""
        for trade in trades:
            if self._has_warned:
                return
            if trade.instrument_id not in self._trader.watches or trade.order_id in self._trader.placed:
                continue
            with suppress(errors.ClientError):
                if _has_order(trade) and self._is_foreign(self._client.order(trade.order_id)):
                    self._warn(f"trade {trade.trade_id} in {trade.instrument_id} is not this strategy's")

    def _is_foreign(self, order: models.Order) -> bool:
        mark = parse(order.client_order_id or "")
        if mark is None:
            return _is_manual(order)
        return not self._host.marks.is_own(order.order_id, mark)

    def _warn(self, finding: str) -> None:
        self._has_warned = True
        self._trader.log(
            f"warning: account {self._host.account_id} is shared: {finding}. This run may close lots or cancel orders "
            "that are not its own, so it needs an account of its own. Close its lots before you change accounts, "
            "because they would stay here without their stops. Then use `qaexchange account open NAME` and "
            "--account NAME"
        )
