"""The WebSocket code that `api.ws` and `api.diff` share.

* `handshake` admits a client, and `protocol` describes the protocol served on a path.
* `connection` is the interface that sessions use. `direct` (with `qaexchange.poller`) and `asgi` implement it.
* `outbox` and `closing` cover send queues and close codes.
* `market`, `feed` and `klines` manage market data subscriptions, and `fanout` sends their messages.
* `tracing` traces orders.
"""
