"""The HTTP server: it reads HTTP/1.1 and HTTP/2 requests, with or without TLS, and passes them to `dispatch`.

`app` and `websocket_routes` are the Quart application, which `hypercorn_server` serves. `fast_path` answers simple
requests without Quart or Hypercorn.
"""
