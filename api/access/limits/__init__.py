"""Limits that protect a node from overload.

* `defaults`: the fixed limits and timeouts.
* `connections`, `concurrency`, `rate`: limits on open connections, requests in progress and requests per second.
* `request_cost`, `loop_load`: a budget for large responses, which applies while the event loop is busy.
* `chunking`: renders long lists without blocking the event loop.
"""
