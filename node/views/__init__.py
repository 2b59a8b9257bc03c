"""Views that are derived from events. They are rebuilt from the log, and are not part of the state hash.

`tape` keeps recent trades (`fill`) in packed lists (`trade_list`, `trade_index`), `quotes` samples the books,
`candles` aggregates trades into K-lines, and `bars` feeds events to `candles`. `summary` makes one pass over an entry's
events for all of them. `messages` has the texts of rejections.
"""
