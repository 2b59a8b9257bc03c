"""A seeded, simulated market. Nothing here reads a clock or does I/O; `node.server.tasks.market.generator` plays it.

* `profile`: the five numbers that describe how a product trades
* `price_path`: the fair price and trading activity of a product; `book`: the order book and trades of one contract
* `months`: which months of a product are busiest; `turns`: when each is quoted
* `market`: all contracts together, with scenarios
* `history`: past K-lines that end at the reference price; `backfill` decides which contracts get them
* `statistics`: measures a real or generated day; `fit`: finds the profile that matches a real day
"""
