"""Choosing a leader and replacing it.

* `elections` times the votes; `lease` and `reads` let the leader serve reads
* `leadership_transfer` hands over to a node that `successors` ranks first
* `giving_way` decides when to do so, from `slow_leader` and `poor_links`
"""
