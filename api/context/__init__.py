"""What the API knows about its node.

`parts` holds the parts of the node that the API uses. `leader` tracks the leader, `monitoring` judges the node's
health, and `supervisor` runs its background tasks. `shared_standings` caches the leaderboards that pages poll.
"""
