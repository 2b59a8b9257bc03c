"""The checks of a node and its cluster, and the handovers that a faulty leader makes.

* `disk_space`: warns about low disk space, and stops accepting orders before the disk is full
* `api_handover`, `history_handover`: transfer the leadership if the API is unreachable, or the history has stalled
* `member_versions`, `member_faults`: ask the other members for their release, rules level and faults
* `log_probe`: notices deleted log files
* `port_probe`: notices a closed FIX port or CTP front
* `shared_settings`: reports the settings that differ between nodes
* `warnings`: logs the list of problems
"""
