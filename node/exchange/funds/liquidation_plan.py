"""Selects the positions that a forced liquidation closes: largest margin first, and only as many lots as needed.

Positions that share a margin are evaluated together. Where only the larger side counts, closing the smaller side frees
nothing, and closing the larger frees margin only down to the other side. Both sides are therefore cut to the same
margin, which preserves the hedge. Where the sum counts, the sides are closed one after the other. While some lots
cannot trade, the other side is cut no further than to their margin.

The volume is found by simulating the account: margins as clearing computes them, fills at the best opposite price, fees
included. The next step re-evaluates the actual fills.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from node.exchange.codes import CLOSE, CLOSETODAY, CONTINUOUS, LIQUIDATION
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution import private_orders
from node.exchange.execution.book import Level
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds import clearing
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import PositionSide
from node.exchange.levels.shared_contests import backstop
from node.exchange.types import MarginRule, half_even

SUM: Final = int(MarginRule.SUM)
PLAYED_STEPS: Final = 5  # the most steps behind the best price in a played market, which fills an order at its limit


class Closing(NamedTuple):
    """A closing order that a forced liquidation should place. `at_limit` is True if its price is the day's price
    limit, and `marketable` if it reaches the best opposite price.
    """

    instrument: Instrument
    direction: int  # direction of the order
    offset: int
    lots: int
    price_ticks: int
    at_limit: bool
    marketable: bool = False


class Holding:
    """A long or short position in one instrument that a forced liquidation can close now."""

    __slots__ = ("closing_ticks", "in_contest", "instrument", "lots", "opposite_ticks", "side")

    def __init__(self, instrument: Instrument, side: PositionSide, own: Counter[Level] | None = None) -> None:
        """`own` counts the liquidation's resting orders per price level. They are not counterparties."""
        self.instrument = instrument
        self.side = side
        self.lots = side.volume
        opposite = instrument.book.side(side.direction)  # a long is sold to the bids
        levels = (opposite.levels[key] for key in reversed(opposite.keys))
        best = next((level for level in levels if not own or level.count > own[level]), None)
        price = 0 if best is None else side.direction * min(best.key, opposite.edge_key)
        self.opposite_ticks = price if instrument.book.allows(price) else 0  # 0: there is no counterparty
        self.closing_ticks = 0  # the price at which an entrant's copy of the market takes any number of lots
        self.in_contest = False  # an entrant does not compete with other users for the market's lots

    def after(self, lots: int) -> tuple[int, int]:
        """Return the margin that this position side would need, and the change in the account's balance, if `lots` were
        closed.
        """
        side, instrument = self.side, self.instrument
        history_lots, today_lots = clearing.split(instrument.close_takes, lots, side.his, side.today)
        cost = side.his_cost + side.today_cost
        if history_lots:
            cost -= side.his_cost if history_lots == side.his else half_even(side.his_cost * history_lots, side.his)
        if today_lots:
            cost -= side.today_cost if today_lots == side.today else half_even(side.today_cost * today_lots, side.today)
        charge = instrument.margin_long if side.direction > 0 else instrument.margin_short
        price = self.opposite_ticks or (instrument.mark_ticks if instrument.private_fills else instrument.last_ticks)
        moved = side.direction * (price - instrument.mark_ticks) * lots * instrument.tick_value
        return charge.of(cost, self.lots - lots), moved - clearing.closing_fee(
            instrument, price, history_lots, today_lots
        )


Chosen = list[tuple[Holding, int]]  # each holding with the lots to close


class Group:
    """A set of positions whose margin is computed together. If only the larger of a product's long and short margins is
    charged, the set holds both sides; otherwise it holds one.
    """

    __slots__ = ("holdings", "least", "totals")

    def __init__(self, totals: Sequence[int]) -> None:
        self.totals = totals  # margin of each side, including positions that cannot be closed now
        self.holdings: list[list[Holding]] = [[] for _ in totals]
        self.least = 0  # the margin below which no side is cut

    def without(self, locked: Collection[Holding]) -> Group:
        """Return this group as it would be if some holdings could not be closed now."""
        group = Group(self.totals)
        group.holdings = [[holding for holding in holdings if holding not in locked] for holdings in self.holdings]
        return group

    def keep_hedge(self) -> None:
        """Cut no side below the margin of the lots that cannot be closed now, because that would free nothing."""
        for total, holdings in zip(self.totals, self.holdings, strict=True):
            closable = sum(holding.side.margin for holding in holdings)
            self.least = max(self.least, total - closable)

    @property
    def counted(self) -> int:
        return max(self.totals)

    @property
    def liquid(self) -> bool:
        """True if the order book has a counterparty for every position in this group."""
        return all(holding.opposite_ticks for holdings in self.holdings for holding in holdings)

    def cut(self, part: int, whole: int) -> tuple[Chosen, int, int]:
        """Simulate closing enough lots to reduce this group's margin by the fraction `part` / `whole`.

        Return the lots to close, the group's resulting margin, and the change in the account's balance.
        """
        most = max(self.least, -(-self.counted * (whole - part) // whole))
        chosen: Chosen = []
        counted = change = 0
        for total, holdings in zip(self.totals, self.holdings, strict=True):
            closed, margin, money = _cut_side(holdings, total, most)
            chosen += closed
            counted = max(counted, margin)
            change += money
        return chosen, counted, change

    def lots_beyond_hedge(self) -> dict[Holding, int]:
        """Return, for each holding that has a counterparty, the most lots whose closing frees margin while the other
        side's holdings without a counterparty stay open.
        """
        allowed: dict[Holding, int] = {}
        liquid = [[holding for holding in holdings if holding.opposite_ticks] for holdings in self.holdings]
        for index, holdings in enumerate(liquid if len(liquid) > 1 else ()):
            stuck = self.totals[1 - index] - sum(holding.side.margin for holding in liquid[1 - index])
            if stuck > 0:
                allowed |= dict.fromkeys(holdings, 0)
                allowed |= dict(_cut_side(holdings, self.totals[index], stuck)[0])
        return allowed

    def all_lots(self) -> Chosen:
        """Return all lots that may be closed now."""
        if self.least:
            return self.cut(1, 1)[0]
        return [(holding, holding.lots) for holdings in self.holdings for holding in holdings]


def _cut_side(holdings: list[Holding], total: int, most: int) -> tuple[Chosen, int, int]:
    """Simulate closing lots until a side's margin has fallen from `total` to `most`. Return the lots to close, the
    resulting margin, and the change in the account's balance.
    """
    chosen: Chosen = []
    change = 0
    for holding in holdings:
        excess, margin = total - most, holding.side.margin
        if excess <= 0 or margin == 0:
            break
        lots = holding.lots if margin <= excess else -(-excess * holding.lots // margin)
        rest, money = holding.after(lots)
        total -= margin - rest
        change += money
        chosen.append((holding, lots))
    return chosen, total, change


def holds_lots(account: Account) -> bool:
    return any(position.long.volume or position.short.volume for position in account.positions.values())


def released(parameters: RiskParameters, margin: int, balance: int) -> bool:
    """Return True if the risk ratio (margin / balance) is below the level at which a forced liquidation ends."""
    return margin * 100 < balance * parameters.release_percent


def closings(
    parameters: RiskParameters,
    account: Account,
    everything: bool,
    retries: int,
    paused: Collection[Instrument] = (),
    *,
    spares_hedges: bool = False,
    passes_locks: bool = False,
) -> tuple[list[Closing], list[Instrument]]:
    """Return the closing orders that an account's forced liquidation should place now, and the instruments that must
    wait because they are not in continuous trading, or are among `paused`.

    If `everything` is true, all positions are closed. The first attempt closes the largest margin first. Retries put
    positions without a counterparty last, so that a market locked at its price limit does not keep the account from
    closing elsewhere. With `spares_hedges`, an account that has equity left keeps the lots that hedge those
    which wait or have no counterparty.

    With `passes_locks`, a locked position queues the lots that the first attempt would close. They may never fill, so
    the other positions are closed as if it could not trade.
    """
    groups, halted = _groups(account, paused)
    keeps_hedges = spares_hedges and not everything and account.marked_balance() > 0
    locked = _locked(parameters, groups, retries) if passes_locks else {}
    chosen: Chosen = []
    if locked:
        first_attempt = _choose(parameters, account, groups, 0, everything=everything, keeps_hedges=keeps_hedges)
        chosen = [(holding, lots) for holding, lots in first_attempt if holding in locked]
        groups = [group.without(locked) for group in groups]
        groups = [group for group in groups if any(group.holdings)]
    chosen = _choose(parameters, account, groups, retries, everything=everything, keeps_hedges=keeps_hedges) + chosen
    found: list[Closing] = []
    for holding, lots in chosen:
        found += _orders(holding, lots, _concession_ticks(parameters, holding, retries))
    return found, halted


def _choose(
    parameters: RiskParameters,
    account: Account,
    groups: list[Group],
    retries: int,
    *,
    everything: bool,
    keeps_hedges: bool,
) -> Chosen:
    """Return the lots to close from some groups."""
    groups = sorted(groups, key=lambda group: (retries > 0 and not group.liquid, -group.counted))
    allowed: dict[Holding, int] = {}
    if keeps_hedges:
        for group in groups:
            group.keep_hedge()
            allowed |= group.lots_beyond_hedge()
    chosen: Chosen = []
    if not everything:
        chosen, everything = _needed(parameters, account, groups)
    if everything:
        chosen = [closed for group in groups for closed in group.all_lots()]
    return [(holding, min(lots, allowed.get(holding, lots))) for holding, lots in chosen]


def _concession_ticks(parameters: RiskParameters, holding: Holding, retries: int) -> int:
    """Return how far a closing order's price moves towards the price limit."""
    played = holding.instrument.played
    steps = min(retries + 1, PLAYED_STEPS) if played is not None and played.mark_ticks else retries + 1
    return parameters.liquidation_step_ticks * steps


def _locked(parameters: RiskParameters, groups: list[Group], retries: int) -> dict[Holding, None]:
    """Return the holdings whose orders would wait at a price limit, without a counterparty."""
    holdings = (holding for group in groups for side in group.holdings for holding in side)
    return {
        holding: None
        for holding in holdings
        if not holding.opposite_ticks
        and _orders(holding, 1, _concession_ticks(parameters, holding, retries))[0].at_limit
    }


def _groups(account: Account, paused: Collection[Instrument]) -> tuple[list[Group], list[Instrument]]:
    """Group an account's positions by shared margin, largest first. Return the groups, and the instruments that are
    left out because they are not trading.
    """
    groups: dict[tuple[str, int], Group] = {}
    halted: list[Instrument] = []
    own = Counter(
        order.level
        for order in account.live.values()
        if order.source == LIQUIDATION and order.level is not None and order.instrument.rules.paces_liquidations
    )
    for position in account.positions.values():
        instrument, product = position.instrument, position.product
        if not position.long.volume and not position.short.volume:
            continue
        if instrument.phase != CONTINUOUS or instrument in paused:
            halted.append(instrument)
            continue
        name = instrument.margin_group
        for index, side in enumerate((position.long, position.short)):
            if not side.volume:
                continue
            if product.rule == SUM:
                key, place = (name, index), 0
                totals: Sequence[int] = (product.short if index else product.long,)
            else:
                key, place = (name, 0), index
                totals = (product.long, product.short)
            group = groups.get(key)
            if group is None:
                group = groups[key] = Group(totals)
            holding = Holding(instrument, side, own)
            holding.in_contest = account.entrant is not None
            if private_orders.applies(account, instrument):
                holding.opposite_ticks = private_orders.best_ticks(account, instrument, -side.direction, True)
                holding.closing_ticks = private_orders.closing_ticks(instrument, -side.direction)
            elif instrument.played is not None and (worst := backstop(account, instrument, -side.direction)):
                queues = instrument.played.side(side.direction).queues  # users' orders are no counterparty
                holding.opposite_ticks = abs(max(queues)) if queues else worst
            elif instrument.contested and account.entrant is not None:
                holding.opposite_ticks = 0
            group.holdings[place].append(holding)
    for group in groups.values():
        for holdings in group.holdings:
            holdings.sort(key=lambda holding: -holding.side.margin)
    return list(groups.values()), halted


def _needed(parameters: RiskParameters, account: Account, groups: list[Group]) -> tuple[Chosen, bool]:
    """Return the fewest lots to close for the liquidation to end, and a flag that is True if even closing all of them
    is not enough.
    """
    margin, balance = account.margin, account.marked_balance()
    needed: Chosen = []
    for group in groups:
        whole = max(sum(holding.lots for holding in holdings) for holdings in group.holdings)
        chosen, counted, change = group.cut(whole, whole)
        others = margin - group.counted
        if not released(parameters, others + counted, balance + change):
            needed += chosen
            margin, balance = others + counted, balance + change
            continue
        too_few, enough = 0, whole
        while enough - too_few > 1:
            part = (too_few + enough) // 2
            tried, counted, change = group.cut(part, whole)
            if released(parameters, others + counted, balance + change):
                enough, chosen = part, tried
            else:
                too_few = part
        return needed + chosen, False
    return needed, True


def _has_queue(instrument: Instrument, direction: int, limit_ticks: int) -> bool:
    """Return True if orders of this direction wait beyond the price bound, or at the day's limit."""
    side = instrument.book.side(direction)
    return bool(side.keys) and (side.keys[-1] > side.edge_key or side.keys[-1] == direction * limit_ticks)


def _orders(holding: Holding, lots: int, towards_limit_ticks: int) -> list[Closing]:
    """Return the orders that close `lots` of a long or short position. Today's lots get a separate CLOSETODAY order on
    exchanges that require one.
    """
    instrument, side = holding.instrument, holding.side
    direction = -side.direction
    limit = instrument.upper_limit_ticks if direction > 0 else instrument.lower_limit_ticks
    price = holding.closing_ticks or (holding.opposite_ticks or instrument.last_ticks) + direction * towards_limit_ticks
    played = instrument.played
    if played is not None and played.mark_ticks and not holding.opposite_ticks:
        # The returning market would fill the order at any worse price.
        price = played.mark_ticks if played.bid_ticks or played.ask_ticks else instrument.mark_ticks
        if played.high_ticks and not holding.in_contest and _has_queue(instrument, direction, limit):
            price = limit  # for its rank; the bound keeps its fills near the market
    price = max(instrument.lower_limit_ticks, min(price, instrument.upper_limit_ticks))
    reach = instrument.reach(direction)
    price = min(price, reach) if direction > 0 else max(price, reach)
    marketable = holding.opposite_ticks != 0 and direction * price >= direction * holding.opposite_ticks
    history_lots = min(lots, side.his) if instrument.splits_today else lots
    buckets = ((CLOSE, history_lots), (CLOSETODAY, lots - history_lots))
    return [
        Closing(instrument, direction, offset, part, price, price == limit, marketable)
        for offset, part in buckets
        if part
    ]
