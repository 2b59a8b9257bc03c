"""Fixed limits and timeouts of the API server.

Configurable limits are in `api.base.settings`. `api.rest.limit_list` lists every limit and what happens when it is
exceeded.
"""

from __future__ import annotations

from typing import Final

REQUESTS_IN_FLIGHT_MAX: Final = 512
WAITING_CONSUMERS_MAX: Final = 1_024  # requests that wait for the change feed; they do not count as in flight
USER_WAITING_CONSUMERS_MAX: Final = 16
FORWARDED_WAITS_MAX: Final = 1_536  # more than a leader lets wait, so that it still serves ready changes
CONSUMER_RETRY_MS: Final = 3_000  # long, because consumers retry for ever, and each refusal costs CPU time
UPLOADS_MAX: Final = 512  # plus a third in spare and reserved slots; each may hold `body_bytes_max` of memory
ADDRESS_UPLOADS_MAX: Final = 128  # per address, or per user if authenticated
FORWARDED_MAX: Final = 512  # requests that a follower has forwarded, or holds until a leader is elected
LEADER_WAIT_S: Final = 2.0  # how long a follower holds a request during an election
HANDSHAKES_MAX: Final = 512
HANDSHAKE_TIMEOUT_S: Final = 10.0  # same as `HEAD_TIMEOUT_S`
HEAD_BYTES_MAX: Final = 16 * 1024
HEAD_TIMEOUT_S: Final = 10.0
SHARED_MEMORY_BYTES: Final = 16 * 1024 * 1024  # repeats the ring size in `qaexchange.market_file`, which is loaded late
METRICS_S: Final = 0.1  # cache time of /metrics, which takes a millisecond to build and has no rate limit
HOLDERS_AT_LEAST: Final = 40  # users guaranteed to fit on a full node: each keeps 1/40 of the connections
KEEP_ALIVE_S: Final = 30.0  # idle timeout of a REST connection
BODY_TIMEOUT_S: Final = 15.0
SEND_PIECE_BYTES: Final = 256 * 1024
SEND_TIMEOUT_S: Final = 5.0  # for a REST client to read that much of a response...
SEND_TOTAL_S: Final = 60.0  # ...and all of one that is held in memory
LINGER_S: Final = 1.0  # how long unwanted input is drained before a REST connection closes
RETRY_MS: Final = 100
BURST_S: Final = 2.0  # a bucket holds this many seconds' worth of tokens
CANCELS_PER_ORDER: Final = 2  # every order can be modified and cancelled, even at the full order rate
# The budget for repeated FIX subscriptions, as a share of the row rate. One log entry can spend its whole burst.
UPDATE_ROWS_SHARE: Final = 0.25
BUCKETS_MAX: Final = 100_000  # users or addresses tracked; the least recently used is evicted
