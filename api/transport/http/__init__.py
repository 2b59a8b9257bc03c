"""HTTP requests and responses, whichever server carries them.

`messages`, `head` and `paths` describe a request, and `origins` and `unavailable` reject some. `forwarding`,
`socket_tunnel` and `leader_proxy` pass requests and connections on to the leader.
"""
