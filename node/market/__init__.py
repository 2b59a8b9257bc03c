"""Market data derived from events. It is rebuilt from the log and is not part of the state hash.

`tape` and `trade_index` keep recent trades (`fill`), `quotes` samples the books, `candles` aggregates trades into
K-lines, and `bars` feeds events to `candles`. `summary` makes one pass over an entry's events for all of them.
"""
