"""The interface between WebSocket code and the exchange. Only plain, serializable values cross it.

The exchange runs in one thread, but TLS, framing and JSON can run in other processes as long as they hold no live
objects. `api.transport.sockets`, `api.ws` and `api.diff` therefore use only `interface.Backend`, which has five
methods:

| method | takes | returns |
|---|---|---|
| `submit` | orders and cancels (`requests`) | immediate rejections; the other `replies` follow by callback |
| `ask` | a `Query` | the result, from this node's state |
| `do` | an `Operation`, which uses the log or waits for other nodes | its result |
| `listen`, `leave` | a `Topic` and a listener | each event (`values`), right after its entry is applied |

`queries` defines the queries, operations and topics. msgspec can encode all of these values and the `body` of an
ApiError, which is how `api.server.workers` runs the interface across processes. Only backpressure bypasses it
(`ReplicaPort.check_admission` and `turn`), because that is local to each process.

The per-order and per-event paths cost no more than reading the live objects would:

* Requests and replies are the messages of `/ws` itself, so they need no conversion.
* All orders from one socket read form one submission (`submissions`, `plain_commands`, `records`, `plain_encoding`).
* An event is built once for all listeners, and each protocol encodes it once (`api.base.frame_encoding.Update`).
* A market snapshot is built only for instruments with subscribers, and only to the depth that they need.

`local` implements the interface in the node's process. `api.server.rest_calls` handles operations that need REST code,
such as logins, and `portfolios` serves clients that mirror an account. `hub` receives every applied entry and passes it
to `private`, `books` and `state_changes`, which notify the listeners. `disconnects` implements cancel on disconnect,
and `notices` turns events into notices for account owners.
"""
