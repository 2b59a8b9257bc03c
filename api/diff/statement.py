"""Plain-text settlement statement for one account and trading day."""

from __future__ import annotations

from typing import Final

from api.operations.responses.objects import day, money, price
from api.socket_backend.values import Statement

_LINES: Final = (
    ("期初结存 Balance b/f", "pre_balance"),
    ("入金 Deposit", "deposit"),
    ("出金 Withdrawal", "withdraw"),
    ("平仓盈亏 Realized P/L", "close_profit"),
    ("持仓盯市盈亏 MTM P/L", "position_profit"),
    ("手续费 Commission", "commission"),
    ("期末结存 Balance c/f", "balance"),
    ("保证金占用 Margin Occupied", "margin"),
    ("可用资金 Fund Avail.", "available"),
)


def text(statement: Statement) -> str:
    found = statement.settled
    head = [
        "交易结算单 Settlement Statement",
        f"账户 Account: {found.account_id} ({statement.account_name})",
        f"交易日 Trading Day: {day(found.trading_day)}",
        "",
    ]
    lines = [f"{name}: {money(getattr(found, field))}" for name, field in _LINES]
    if statement.expiries:
        lines += ["", "到期平仓 Closed at Expiry"]
    for closed, contract in statement.expiries:
        side = "买 Buy" if closed.direction > 0 else "卖 Sell"
        trade = f"{closed.instrument_id} {side} {closed.volume} @ {price(contract, closed.price_ticks)}"
        lines.append(f"{trade}, 平仓盈亏 Realized P/L: {money(closed.profit_units)}")
    return "\n".join(head + lines)
