"""The FIX 4.4 acceptor. docs/fix.md is its manual, and `api.socket_backend.fix.streams` explains the failover.

`server` accepts connections and admits a client (`logon`, `schedule`), and `session` applies the session rules to its
messages. Those go to `order_entry` (which uses `order_messages`, `instruments` and `plain_orders`),
`queries` and `market_data`. `sender` numbers and writes all output, `delivery` finds out what arrived, and `reports`
encodes execution reports. `framing` and `messages` handle the wire format.
"""
