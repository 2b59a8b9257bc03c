"""Runs the API: accepts connections, and hands them to the protocols. `app` is the entry point.

`http_servers` serves the REST routes, and `workers` serves WebSockets in separate processes. `rest_calls` lets sockets
call REST handlers. `spec` describes the whole API.
"""
