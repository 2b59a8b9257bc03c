"""The records of an account's funds and positions, and the running totals that they need."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from decimal import Decimal
from typing import Any, Final

from api.ctp.interface.layout import Row
from api.ctp.records.common import DATED_LOTS, LONG_AGO, compact, names, trade_number
from qaexchange import Account, Instrument, Position, Trade
from qaexchange.models import Lot

SIDES: Final = ("long", "short")
TODAY, OLDER = "1", "2"  # PositionDate


def account(funds: Account) -> Row:
    return {
        "PreBalance": funds.pre_balance, "Deposit": funds.deposit, "Withdraw": funds.withdraw, "Balance": funds.balance,
        "FrozenMargin": funds.frozen_margin, "FrozenCommission": funds.frozen_commission, "CurrMargin": funds.margin,
        "ExchangeMargin": funds.margin, "Commission": funds.commission, "CloseProfit": funds.close_profit,
        "PositionProfit": funds.position_profit, "Available": funds.available, "WithdrawQuota": funds.withdraw_quota,
        "CurrencyID": funds.currency, "BizType": "1",
    }  # fmt: skip


def side_of(fill: Trade) -> str:
    """Return the side of the position that a trade has changed."""
    return SIDES[(fill.direction == "BUY") != (fill.offset == "OPEN")]


def empty(account_id: str, terms: Instrument, side: str) -> Row:
    """Return the record of a side without lots."""
    return dict(_parts(Position(account_id, terms.instrument_id), terms, side, 0))[TODAY]


class DayTotals:
    """An account's openings and closes of today, which give its positions at the start of the day.

    CTP's YdPosition is fixed for the day, whereas the exchange counts only the older lots that are left.
    """

    def __init__(self) -> None:
        self._totals: defaultdict[tuple[str, str, str], Counter[str]] = defaultdict(Counter)  # by contract, side, date
        self._at_start: dict[str, list[int]] = {}  # by contract, then side
        self._busted: set[tuple[str, str]] = set()
        self.traded: dict[str, None] = {}  # the contracts

    def add(self, fill: Trade, sign: int = 1) -> None:
        opens = fill.offset == "OPEN"
        side = side_of(fill)
        is_older = fill.offset not in ("OPEN", "CLOSETODAY") and fill.instrument_id.partition(".")[0] in DATED_LOTS
        totals: Any = self._totals[fill.instrument_id, side, OLDER if is_older else TODAY]
        totals["OpenVolume" if opens else "CloseVolume"] += sign * fill.volume
        totals["OpenAmount" if opens else "CloseAmount"] += sign * fill.volume * fill.price
        totals["Commission"] += sign * fill.commission
        totals["CloseProfit"] += sign * fill.close_profit
        self.traded[fill.instrument_id] = None

    def subtract_busted(self, fills: Iterable[Trade]) -> None:
        """Subtract each busted trade once. Its position stays listed, like one that was closed."""
        for fill in fills:
            if fill.busted and (fill.order_id, fill.trade_id) not in self._busted:
                self._busted.add((fill.order_id, fill.trade_id))
                self.add(fill, -1)
                self._at_start.pop(fill.instrument_id, None)  # it may have been derived after the bust

    def observe(self, positions: Iterable[Position]) -> None:
        """Derive the start of the day from positions that reflect exactly the trades added so far."""
        for held in positions:
            if held.instrument_id not in self._at_start:
                lots = (held.volume_long, held.volume_short)
                self._at_start[held.instrument_id] = [
                    now + sum(self._net_closed(held.instrument_id, side, date) for date in (TODAY, OLDER))
                    for side, now in zip(SIDES, lots, strict=True)
                ]

    def rows(self, held: Position, terms: Instrument) -> Iterator[Row]:
        """Yield a record for each side; on SHFE and INE, one for older lots and one for today's.

        A position that was closed today stays, with 0 lots, because vn.py updates only what is listed.
        """
        self.observe([held])
        for side, at_start in zip(SIDES, self._at_start[held.instrument_id], strict=True):
            for date, row in _parts(held, terms, side, at_start):
                totals: Any = self._totals.get((held.instrument_id, side, date), Counter())
                if row["Position"] or row["YdPosition"] or totals:
                    amounts = {name: totals[name] * terms.volume_multiple for name in ("OpenAmount", "CloseAmount")}
                    yield row | totals | amounts | {"CloseProfitByDate": totals["CloseProfit"]}

    def _net_closed(self, instrument_id: str, side: str, date: str) -> int:
        totals = self._totals.get((instrument_id, side, date), Counter())
        return totals["CloseVolume"] - totals["OpenVolume"]


def _parts(held: Position, terms: Instrument, side: str, at_start: int) -> Iterator[tuple[str, Row]]:
    def value(name: str) -> Any:
        return getattr(held, name.format(side))

    total, today, older = value("volume_{}"), value("volume_{}_today"), value("volume_{}_his")
    cost, open_cost, at_start = value("position_cost_{}"), value("open_cost_{}"), max(at_start, older)
    parts = [(TODAY, total, today, at_start, value("volume_{}_frozen"), cost, open_cost)]
    if terms.exchange_id in DATED_LOTS:  # older lots are carried at the last settlement price, today's at their own
        new_cost = cost - older * (terms.pre_settlement or 0) * terms.volume_multiple if today else Decimal(0)
        parts = [
            (OLDER, older, 0, at_start, value("volume_{}_frozen_his"), cost - new_cost, open_cost - new_cost),
            (TODAY, today, today, 0, value("volume_{}_frozen_today"), new_cost, new_cost),
        ]
    for date, lots, new_lots, start_lots, frozen, part_cost, part_open_cost in parts:
        gain = held.last_price * lots * terms.volume_multiple - part_cost
        margin = _margin(held, terms, side, lots, part_cost)
        yield date, names(held.instrument_id) | margin | {
            "PosiDirection": "2" if side == "long" else "3", "HedgeFlag": "1", "PositionDate": date, "Position": lots,
            "TodayPosition": new_lots, "YdPosition": start_lots, "PositionCost": part_cost, "OpenCost": part_open_cost,
            "ShortFrozen" if side == "long" else "LongFrozen": frozen,  # named after the closing orders' direction
            "PositionProfit": gain if side == "long" else -gain,
            "PreSettlementPrice": terms.pre_settlement, "SettlementPrice": held.last_price,
        }  # fmt: skip


def _margin(held: Position, terms: Instrument, side: str, lots: int, cost: Decimal) -> Row:
    """Return the margin fields of a position or a detail, with the share of a side's margin that some lots need."""
    rate, amount = getattr(terms, f"margin_{side}_rate"), getattr(terms, f"margin_{side}_amount")
    whole = getattr(held, f"position_cost_{side}") * rate + getattr(held, f"volume_{side}") * amount
    margin = getattr(held, f"margin_{side}") * (cost * rate + lots * amount) / (whole or 1)
    rates = {"MarginRateByMoney": rate, "MarginRateByVolume": amount}
    return rates | dict.fromkeys(("UseMargin", "ExchangeMargin", "Margin", "ExchMargin"), margin)


def detail(lot: Lot, held: Position, terms: Instrument) -> Row:
    """Return the record of the lots that one trade opened."""
    is_long = lot.side == "LONG"
    carried_at = lot.open_price if lot.is_today else terms.pre_settlement or lot.open_price
    gain = (held.last_price - carried_at) * lot.volume * terms.volume_multiple
    margin = _margin(held, terms, lot.side.lower(), lot.volume, carried_at * lot.volume * terms.volume_multiple)
    return names(lot.instrument_id) | margin | {
        "Direction": "0" if is_long else "1", "HedgeFlag": "1", "TradeType": "0", "Volume": lot.volume,
        "OpenDate": compact(lot.open_day) or LONG_AGO, "OpenPrice": lot.open_price,
        "TradeID": lot.trade_id and trade_number(terms.exchange_id, lot.trade_id),
        "PositionProfitByDate": gain if is_long else -gain, "PositionProfitByTrade": lot.float_profit,
        "LastSettlementPrice": terms.pre_settlement, "SettlementPrice": held.last_price,
    }  # fmt: skip
