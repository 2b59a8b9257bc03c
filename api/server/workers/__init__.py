"""API workers: processes that serve WebSockets beside the node, to use more than one core.

The exchange runs in one thread. With `[api] workers` above 0, worker processes handle the TLS, framing and JSON of
`/ws`. They reach the exchange only through `api.socket_backend`, over a socket pair:

    client ──► node: accepts, reads the head ──passes the descriptor──► worker: api.transport.sockets, api.ws
                 ▲                                                         │
                 └── BackendServer ◄─────── MessagePack batches ───────► RemoteBackend

| module | purpose |
|---|---|
| `pool`, `worker` | starts and restarts the workers; the worker process itself |
| `protocol`, `link` | the messages between node and worker; their batching and flow control |
| `remote_backend`, `backend_server` | the worker's `Backend`; the node's side of it |
| `replica_status` | the worker's copy of the node's leader and clock |
| `backpressure` | read scheduling and admission control in a worker |
| `shared_rates` | rate limits across all processes |
| `handoff`, `tls_handoff` | passing a connection to a worker, without and with TLS |

`/ws/diff` stays in the node, because its clients mirror their accounts and every update queries the exchange.

A worker owns nothing but the sockets. The node keeps each client's identity, session, rate limits and connection slot.
If a worker dies, its clients count as disconnected and reconnect.
"""
