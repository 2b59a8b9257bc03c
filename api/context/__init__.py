"""Gives the API access to the node that it runs on.

`parts` defines `ApiContext`, through which the API reaches the rest of the node. `leader` tracks which node is the
leader, `monitoring` checks the node's health, and `supervisor` runs background tasks. `shared_standings` caches the
leaderboards that the web pages poll.
"""
