"""Descriptions of the field names that mean the same throughout the API. A comment on a field takes precedence."""

from __future__ import annotations

from typing import Final

_ACCOUNT_ID: Final = "The account, such as `ACC_00000001`."
_INSTRUMENT_ID: Final = "A contract, such as `SHFE.cu2701` or `cu2701`."

IN_PATHS: Final = {
    "account_id": _ACCOUNT_ID,
    "announcement_id": "The announcement's `announcement_id`.",
    "client_order_id": "The idempotency key with which the order was submitted.",
    "conditional_order_id": "The conditional order, such as `C0000000001`.",
    "contest_id": "The contest, such as `K1`.",
    "date": "The settled trading day, such as `2026-11-23`.",
    "exchange": "An exchange, such as `SHFE`, or the id of one calendar.",
    "index": "The entry's log index, as in a receipt's `log_index`.",
    "instrument_id": f"{_INSTRUMENT_ID} In a GET request, a product such as `cu` means its main contract.",
    "key_id": "The API key's id or name.",
    "log_id": "The audit record's `log_id`.",
    "order_id": "The order, such as `O0000000001`.",
    "product": "A product, such as `cu` or `SHFE.cu`.",
    "session_id": "The login session's `session_id`.",
    "system": "`windows` or `linux`.",
    "trading_day": "The settled trading day, such as `2026-11-23`.",
    "user_id": "The user, such as `U00000001`.",
    "username": "The user's login name.",
    "version": "A CTP version that `GET /api/ctp` lists.",
}

IN_REQUESTS: Final = {
    "account_id": _ACCOUNT_ID,
    "client_order_id": "An idempotency key of your choice. A retry with the same key returns the first result.",
    "code": "The current two-factor code, or a recovery code. Required if two-factor authentication is on.",
    "direction": "Whether to buy or sell.",
    "dry_run": "Only show the effect, and change nothing.",
    "block_token": "The `block_token` that you read. The request is rejected if another freeze or stop is in force.",
    "email": "The user's email address, for password resets.",
    "end_ns": "The end of the time range, inclusive, in nanoseconds since 1970 or as `2026-11-23 15:00:00`.",
    "instrument_id": _INSTRUMENT_ID,
    "language": "The language of the column titles.",
    "new_password": "The new password, of 8 to 72 bytes.",
    "phone": "The user's phone number.",
    "preview_token": "The token of a preview. The request is rejected if it would do more than that preview showed.",
    "real_name": "The user's real name, which administrators see.",
    "reason": "Why. The audit log records it.",
    "request_id": "An idempotency key of your choice. A retry with the same key returns the first result.",
    "simulated": "The prices were not recorded from a real market.",
    "start_ns": "The start of the time range, inclusive, in nanoseconds since 1970 or as `2026-11-23 09:00:00`.",
    "stop_loss": "The trigger price that closes the position at a loss.",
    "take_profit": "The trigger price that closes the position at a profit.",
    "username": "The user's login name, in any letter case.",
}


def _of_sides(template: str, text: str) -> dict[str, str]:
    return {template.format(side): text.format(side) for side in ("long", "short")}


_FUNDS: Final = {
    "available": "Yuan free for new orders: the balance, less margin and the reservations of live orders.",
    "balance": "Equity in yuan, including the profit of open positions.",
    "close_profit": "Profit of closed lots in yuan, before fees. Lots of earlier days count from the last settlement.",
    "commission": "Fees in yuan.",
    "debt": "Yuan that the account owes, because its balance is negative.",
    "deposit": "Yuan paid in on this trading day.",
    "float_profit": "Profit of open lots in yuan, from their opening prices.",
    "frozen_commission": "Fees that live orders have reserved, in yuan.",
    "frozen_margin": "Margin that live orders have reserved, in yuan.",
    "frozen_premium": "Always 0, because there are no options.",
    "margin": "Margin of open positions, in yuan.",
    "position_profit": "Profit of open lots in yuan. Lots of earlier days count from the last settlement price.",
    "pre_balance": "The balance after the previous settlement, in yuan.",
    "premium": "Always 0, because there are no options.",
    "static_balance": "`pre_balance` plus today's deposits, less today's withdrawals.",
    "withdraw": "Yuan paid out on this trading day.",
    "withdraw_quota": "The most yuan that can be withdrawn now. A larger withdrawal is rejected.",
}
_RISK: Final = {
    "critical_percent": "The risk ratio, in percent, from which an account is critical and cannot open positions.",
    "elevated_percent": "The risk ratio, in percent, from which an account's risk is elevated.",
    "high_percent": "The risk ratio, in percent, from which an account's risk is high.",
    "liquidation_percent": "The risk ratio, in percent, from which an account is liquidated.",
    "liquidation_retries_max": "How often a liquidation retries before it gives up.",
    "liquidation_retry_ns": "Nanoseconds between the steps of a liquidation.",
    "liquidation_step_ticks": "How many ticks each retry of a liquidation moves its price.",
    "release_percent": "The risk ratio, in percent, below which a liquidation ends.",
    "alert_interval_ns": "The fewest nanoseconds between two alerts for one account and level.",
    "orders_alive_max": "The most live orders of one account.",
    "order_turnover_max": "The most yuan that one order may be worth. 0 or null: no limit.",
}
IN_REQUESTS.update(_RISK)
_POSITIONS: Final = {
    **_of_sides("volume_{}", "All {} lots."),
    **_of_sides("volume_{}_today", "The {} lots opened on this trading day."),
    **_of_sides("volume_{}_his", "The {} lots opened on earlier days."),
    **_of_sides("volume_{}_frozen", "The {} lots that closing orders have reserved."),
    **_of_sides("volume_{}_frozen_today", "Today's {} lots that closing orders have reserved."),
    **_of_sides("volume_{}_frozen_his", "The earlier {} lots that closing orders have reserved."),
    **_of_sides("pos_{}_today", "QIFI's other name for `volume_{}_today`."),
    **_of_sides("pos_{}_his", "QIFI's other name for `volume_{}_his`."),
    **_of_sides("volume_{}_yd", "The same as `volume_{}_his`. Unlike CTP's YdPosition, it falls with each close."),
    **_of_sides("open_price_{}", "The average opening price of the {} lots."),
    **_of_sides("open_cost_{}", "The value of the {} lots at their opening prices, in yuan."),
    **_of_sides("position_price_{}", "The average price of the {} lots, with earlier ones at the last settlement."),
    **_of_sides("position_cost_{}", "The value of the {} lots at that average price, in yuan."),
    **_of_sides("float_profit_{}", "`float_profit` of the {} lots."),
    **_of_sides("position_profit_{}", "`position_profit` of the {} lots."),
    **_of_sides("margin_{}", "Margin of the {} lots in yuan, before the two sides are offset."),
}
_TERMS: Final = {
    **_of_sides("margin_{}_rate", "Margin of a {} position as a fraction of its value. 0.12 is 12%."),
    **_of_sides("margin_{}_amount", "Margin in yuan per {} lot, on top of the rate."),
    "open_rate": "Fee for opening, as a fraction of turnover.",
    "open_amount": "Fee in yuan per lot opened, on top of the rate.",
    "close_rate": "Fee for closing lots of earlier days, as a fraction of turnover.",
    "close_amount": "Fee in yuan per lot of an earlier day closed, on top of the rate.",
    "close_today_rate": "Fee for closing today's lots, as a fraction of turnover.",
    "close_today_amount": "Fee in yuan per lot of today closed, on top of the rate.",
    "limit_up_rate": "The largest daily rise, as a fraction of `pre_settlement`. 0: no limit.",
    "limit_down_rate": "The largest daily fall, as a fraction of `pre_settlement`. 0: no limit.",
    "market_volume_max": "The most lots in a MARKET, BEST or FIVELEVEL order.",
    "position_limit": "The most lots that an account may hold on one side. 0 or null: no limit.",
    "volume_max": "The most lots in one order.",
    "volume_min": "The fewest lots in an opening order.",
}
_MARKET: Final = {
    "asks": "Sell orders, lowest price first.",
    "average_price": "The average price of the trades, weighted by volume.",
    "bids": "Buy orders, highest price first.",
    "exchange_id": "The exchange, such as `SHFE`.",
    "lower_limit": "The lowest price allowed on this trading day.",
    "open_interest": "Open lots, counted on one side.",
    "pre_close": "The last traded price of the previous trading day.",
    "pre_open_interest": "The open interest at the previous settlement, in lots.",
    "pre_settlement": "The previous settlement price, on which the day's price limits are based.",
    "trading_day": "The trading day. An evening belongs to the next one.",
    "turnover": "Value traded in yuan: price × lots × multiplier.",
    "upper_limit": "The highest price allowed on this trading day.",
    "volume": "A number of lots.",
}
_ORDERS: Final = {
    "cancel_reason": "Why the order was cancelled, or null if it was not.",
    "cancelled_orders": "The ids of the resting orders that this request cancelled.",
    "client_order_id": "The idempotency key with which the order was submitted.",
    "filled_volume": "Lots traded so far.",
    "offset": "Whether it opens a position (OPEN) or closes one.",
    "volume_left": "Lots that have not traded.",
}
_NODES: Final = {
    "can_commit": "This node is a leader that can commit writes now.",
    "commit_p50_ms": "The median time to commit one of the last few thousand commands, in milliseconds.",
    "commit_p99_ms": "The 99th percentile of the time to commit a command, in milliseconds.",
    "durable_index": "The last log entry that is safely on this node's disk.",
    "last_index": "The last log entry that this node has.",
    "log_index": "The position in the replicated log at which this happened or was read.",
    "loop_lag_ms": "How late the node's event loop runs, in milliseconds.",
    "node": "The name of the node that responded.",
    "role": "The node's role: leader, follower or candidate.",
    "state_hash": "The hash of the exchange's state after that log entry. It is the same on every node.",
    "sync_p50_ms": "The median time to sync the log to disk, in milliseconds.",
    "sync_p99_ms": "The 99th percentile of the time to sync the log to disk, in milliseconds.",
    "term": "The Raft term, which rises with every election.",
    "voter": "The member votes and counts towards the majority.",
}
IN_RESPONSES: Final = {
    **_FUNDS,
    **_RISK,
    **_POSITIONS,
    **_TERMS,
    **_MARKET,
    **_ORDERS,
    **_NODES,
    "consequences": "What a preview found that the request would do, and the token that confirms it.",
    "dry_run": "This is a preview, and nothing was changed.",
    "liquidating": "A forced liquidation of the account is running.",
    "repeated": "The request had been executed before, and this is its first result.",
    "risk_level": "normal, elevated, high, critical or liquidation.",
    "risk_ratio": "Margin divided by balance; 0.8 is 80%. Null if there is margin but no positive balance.",
    "total": "The number of items, on all pages.",
}
