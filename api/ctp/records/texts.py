"""Rewords the exchange's Chinese messages for CTP's users and its short fields."""

from __future__ import annotations

import re
from typing import Final

from api.ctp.interface.layout import ENCODING

MESSAGE_BYTES: Final = 80  # of ErrorMsg and StatusMsg
_VALUES: Final = {
    "OPEN": "开仓", "CLOSE": "平仓", "CLOSETODAY": "平今", "CLOSEYESTERDAY": "平昨",
    "LIMIT": "限价", "MARKET": "市价", "BEST": "最优价", "FIVELEVEL": "五档价",
    "ANY": "任意数量", "MIN": "最小数量", "ALL": "全部数量",
    "CLOSED": "闭市", "PRE_OPEN": "开盘前", "BREAK": "休市",
    "AUCTION_ORDER": "集合竞价", "AUCTION_NO_CANCEL": "集合竞价", "AUCTION_MATCH": "集合竞价撮合",
    "TRADING": "禁止交易", "WITHDRAW": "禁止出金", "FULL": "全部冻结",
}  # fmt: skip
_FIELDS: Final = {
    "price": "LimitPrice", "limit_price": "LimitPrice", "trigger_price": "StopPrice", "volume": "VolumeTotalOriginal",
    "min_volume": "MinVolume", "gtd_day": "GTDDate", "amount": "TradeAmount", "username": "UserID",
    "password": "Password", "old_password": "OldPassword", "new_password": "NewPassword",
}  # fmt: skip
_WORDS: Final = _VALUES | _FIELDS
_WORD: Final = re.compile(r"""'[^']*'|"[^"]*"|原因：.*|[\w.]+""", re.ASCII)  # a user's own text counts as one word
_SPACE: Final = re.compile(r"(?<=[^ -~]) | (?=[^ -~])")  # beside a Chinese character


def translated(text: str) -> str:
    """Replace the names of the exchange's API with Chinese words or CTP's names."""
    return _WORD.sub(lambda found: _WORDS.get(found[0], found[0]), text)


def message(prefix: str, text: str) -> str:
    """Return a message that fits its field. A long one loses its spaces, then its heading, then its last clauses."""
    text = translated(text)
    tight = _SPACE.sub("", text)
    heading, colon, detail = tight.partition("：")
    clauses = (detail if colon and "，" not in heading else tight).split("，")
    for form in (text, tight, *("，".join(clauses[:count]) for count in range(len(clauses), 0, -1))):
        if len((prefix + form).encode(ENCODING, "replace")) <= MESSAGE_BYTES:
            break
    return prefix + form
