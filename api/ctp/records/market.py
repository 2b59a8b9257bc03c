"""The records of contracts, their status and their quotes."""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from typing import Final

from api.ctp.interface.layout import Row
from api.ctp.records.common import DATED_LOTS, FAR_AHEAD, LONG_AGO, compact, moment, names
from qaexchange import Instrument, Level
from qaexchange.bodies.accounts import Fees
from qaexchange.models import Tick

NO_PRICE: Final = sys.float_info.max
DEPTH: Final = 5
SNAPSHOT_NS: Final = 500_000_000
NOT_TRADING: Final = "1"
AUTOMATIC: Final = "1"  # the reasons for a status
BY_HAND: Final = "2"
_MONTH: Final = re.compile(r"[A-Za-z]+([0-9]{1,2})(0[1-9]|1[012])")
# In order of precedence: a product has the first status that one of its contracts has.
_STATUSES: Final = {
    "continuous": "2", "auction_order": "3", "auction_no_cancel": "3", "auction_match": "5", "pre_open": "0",
    "break": NOT_TRADING, "closed": "6",
}  # fmt: skip


def delivery(code: str, expiry: str, trading_day: str) -> tuple[int, int]:
    """Return the year and month in a contract's code, or else those of its expiry. The trading day gives the decade.

    >>> delivery("sc2702", "20270129", "20261201"), delivery("AP001", FAR_AHEAD, "20190804")
    ((2027, 2), (2020, 1))
    """
    if not (found := _MONTH.fullmatch(code)):
        return int(expiry[:4]), int(expiry[4:6])
    span = 10 ** len(found[1])
    earliest = int(trading_day[:4]) - span // 2
    return earliest + (int(found[1]) - earliest) % span, int(found[2])


def instrument(terms: Instrument, trading_day: str) -> Row:
    """Return one row that fills the records of a contract, its product, its margin rates and its order fees."""
    listed, expiry = compact(terms.listing_day) or LONG_AGO, compact(terms.expiry_day) or FAR_AHEAD
    order_fee = sum(tier.amount for tier in terms.order_fees if not tier.above)  # CTP has no field for later tiers
    year, month = delivery(terms.instrument_id.partition(".")[2], expiry, trading_day)
    product_name = terms.name.rstrip("0123456789") or terms.product  # 沪铜 of 沪铜2701
    return names(terms.instrument_id) | {
        "InstrumentName": terms.name, "ProductID": terms.product, "ProductName": product_name, "ProductClass": "1",
        "PriceTick": terms.price_tick, "VolumeMultiple": terms.volume_multiple, "UnderlyingMultiple": 1,
        "DeliveryYear": year, "DeliveryMonth": month,
        "MinLimitOrderVolume": terms.volume_min, "MaxLimitOrderVolume": terms.volume_max,
        "MinMarketOrderVolume": terms.volume_min, "MaxMarketOrderVolume": terms.market_volume_max or terms.volume_max,
        "CreateDate": listed, "OpenDate": listed, "ExpireDate": expiry,
        "StartDelivDate": expiry, "EndDelivDate": expiry,
        "InstLifePhase": "2" if terms.status == "suspended" else "1", "IsTrading": int(terms.status == "active"),
        "PositionType": "2", "PositionDateType": "1" if terms.exchange_id in DATED_LOTS else "2",
        "CombinationType": "0", "MaxMarginSideAlgorithm": "1" if terms.margin_rule == "larger_side" else "0",
        "TradeCurrencyID": "CNY", "InvestorRange": "1", "HedgeFlag": "1",
        "LongMarginRatio": terms.margin_long_rate, "ShortMarginRatio": terms.margin_short_rate,
        "LongMarginRatioByMoney": terms.margin_long_rate, "LongMarginRatioByVolume": terms.margin_long_amount,
        "ShortMarginRatioByMoney": terms.margin_short_rate, "ShortMarginRatioByVolume": terms.margin_short_amount,
        "OrderCommByVolume": order_fee, "OrderActionCommByVolume": order_fee,
    }  # fmt: skip


def commission(fees: Fees) -> Row:
    return names(fees.instrument_id) | {
        "InvestorRange": "1", "BizType": "1", "OpenRatioByMoney": fees.open_rate, "OpenRatioByVolume": fees.open_amount,
        "CloseRatioByMoney": fees.close_rate, "CloseRatioByVolume": fees.close_amount,
        "CloseTodayRatioByMoney": fees.close_today_rate, "CloseTodayRatioByVolume": fees.close_today_amount,
    }  # fmt: skip


def statuses(listed: Sequence[Instrument]) -> dict[tuple[str, str], str]:
    """Return the status of each product, and of each contract whose own status differs, by exchange and code."""
    ranked = list(_STATUSES.values())
    own = [_STATUSES.get(terms.phase, NOT_TRADING) if terms.status == "active" else NOT_TRADING for terms in listed]
    found: dict[tuple[str, str], str] = {}
    for terms, status in zip(listed, own, strict=True):
        product = terms.exchange_id, terms.product
        found[product] = min(found.get(product, status), status, key=ranked.index)
    for terms, status in zip(listed, own, strict=True):
        if status != found[terms.exchange_id, terms.product]:
            found[terms.exchange_id, terms.instrument_id.partition(".")[2]] = status
    return found


def suspended(listed: Sequence[Instrument]) -> set[tuple[str, str]]:
    """Return the suspended contracts, and the products that have no other ones, by exchange and code."""
    found: set[tuple[str, str]] = set()
    trading: set[tuple[str, str]] = set()
    for terms in listed:
        codes = terms.product, terms.instrument_id.partition(".")[2]
        (found if terms.status == "suspended" else trading).update((terms.exchange_id, code) for code in codes)
    return found - trading


def status(name: tuple[str, str], state: str, time_ns: int, *, is_suspended: bool) -> Row:
    exchange, code = name
    reason = BY_HAND if is_suspended else AUTOMATIC
    row = {"InstrumentStatus": state, "EnterTime": moment(time_ns)[1], "EnterReason": reason}
    return names(f"{exchange}.{code}") | row


def quote(
    terms: Instrument, day: Tick | Instrument, bids: Sequence[Level], asks: Sequence[Level], time_ns: int, closed: bool
) -> Row:
    """Return a snapshot. Its time is a whole or a half second, since vn.py would read 5 ms as 500."""
    date, time = moment(time_ns)
    per_unit = terms.exchange_id == "CZCE"  # Zhengzhou's turnover lacks the multiplier; elsewhere the average has it
    prices = {
        "LastPrice": day.last_price, "PreSettlementPrice": terms.pre_settlement, "PreClosePrice": day.pre_close,
        "OpenPrice": day.open, "HighestPrice": day.high, "LowestPrice": day.low,
        "ClosePrice": day.last_price if closed else None,
        "SettlementPrice": day.settlement, "UpperLimitPrice": terms.upper_limit, "LowerLimitPrice": terms.lower_limit,
    }  # fmt: skip
    row = names(terms.instrument_id) | {
        "ActionDay": date, "UpdateTime": time, "UpdateMillisec": time_ns // SNAPSHOT_NS % 2 * 500,
        "Volume": day.volume, "OpenInterest": day.open_interest, "PreOpenInterest": day.pre_open_interest,
        "Turnover": day.turnover / (terms.volume_multiple if per_unit else 1),
        "AveragePrice": (day.average_price or 0) * (1 if per_unit else terms.volume_multiple),
    }  # fmt: skip
    for side, levels in (("Bid", bids), ("Ask", asks)):
        for place in range(DEPTH):
            prices[f"{side}Price{place + 1}"] = levels[place].price if place < len(levels) else None
            row[f"{side}Volume{place + 1}"] = levels[place].volume if place < len(levels) else 0
    return row | {name: NO_PRICE if price is None else price for name, price in prices.items()}


def dated(row: Row, trading_day: str, *, strict: bool) -> Row:
    """Add the trading day to a snapshot. At night the real DCE sends it as ActionDay too, and CZCE not at all."""
    if strict and not "06:00:00" <= row["UpdateTime"] < "18:00:00":
        if row["ExchangeID"] == "DCE":
            return row | {"TradingDay": trading_day, "ActionDay": trading_day}
        if row["ExchangeID"] == "CZCE":
            return row | {"TradingDay": row["ActionDay"]}
    return row | {"TradingDay": trading_day}
