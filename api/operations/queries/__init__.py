"""Read-only queries for REST and WebSocket.

`state`, `products` and `risk_warnings` read the in-memory state. `pagination` and `merged_pages` paginate orders and
trades; `all_accounts` scans all accounts. `history_pages` and `history_lists` read the history, and `evicted_orders`
continues order lists from it. `ranking` picks the accounts that a preview lists. `busts` and `busted_bars` look up a
trade to bust.
"""
