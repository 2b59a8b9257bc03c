"""Plays the ticks of a real market on a running exchange (docs/live.md).

    ctp_feed, or any source ─ ticks ─► follower ─ POST /admin/live ─► leader ─ PlaySnapshot ─► the log

* In the source's process: `ticks` has the type, each contract's `tracker` cleans them and infers their trades, the
  `follower` sends them, and the `recorder` saves them. All that must outlast a failover is kept here.
* On the leader: `leader` proposes the snapshots and watches for silence, and `day_terms` follows the feed's contracts,
  price limits and settlement prices.
* `hours` tells both when the real market trades, and `holidays` has the days that the exchange adds.
"""
