"""The two HTTP servers, which read requests and pass them to `dispatch`.

`app` and `websocket_routes` are the Quart application, which `hypercorn_server` serves over HTTP/1.1 and HTTP/2.
`fast_path` answers simple requests without Quart or Hypercorn.
"""
