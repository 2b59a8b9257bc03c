"""Flow control on the leader.

`overload` admits commands, `group_commit` packs them into entries, and `fanout` and `send_window` pace those to the
followers.
"""
