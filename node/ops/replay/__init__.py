"""Replay of a recorded trading day against the exchange, checking every execution and every book.

* `cli`: the `qaexchange replay` command; `run` sends the day through the public client
* `accounts` assigns orders to accounts; `sessions` registers the users and opens their sockets
* `checker` compares results with the recording; `book_stream` and `published_books` check the market data
* `direct` converts the day to state machine commands; `instrument` defines the traded instrument
"""

from node.ops.replay.cli import app

__all__ = ["app"]
