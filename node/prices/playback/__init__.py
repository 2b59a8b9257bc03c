"""Plays recordings on a running exchange (docs/market.md). The rules are in `node.exchange.markets.playback`.

* The command line converts the days that `node.recordings` has read: `packing` writes the `files` of a recording, and
  `contracts` gives its instruments their terms.
* Each node keeps those files in its `store`, and exchanges them with its `peers`.
* The leader's `player` proposes the commands that `schedule` derives from the files and the state.
* `opening` makes a new exchange start on a recording's dates.
"""
