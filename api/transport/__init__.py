"""The code that carries the protocols' messages: `http` for requests, and `sockets` for WebSockets."""
