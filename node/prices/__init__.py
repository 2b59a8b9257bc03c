"""The sources of market prices: `generator` simulates a market, `playback` plays a recording, and `live` a real feed.

The leader's tasks in `node.server.tasks.market` propose their commands.
"""
