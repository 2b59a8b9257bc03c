"""Backups of a running node, and recovery from them.

stream           streams a node's snapshots, log and history as one tar file
archive          the file format: writing it, and opening it with every byte checked
scheduler        scheduled backups; `retention` keeps those from before a loss of history rows
stores           where those are kept: a directory, or an S3 `bucket` (with `s3_client` and `s3_keys`)
identity         tells exchanges with the same name apart; `owners` applies it to the backups in a store
log_shipping     uploads the committed log beside them; `log_archive` is its layout, `shipped_log` a node's view of it
divergence       notices another history in the store, by its `checkpoints`, and renews the identity
sources          a backup or a node's data directory, read in the same way
point_in_time    a backup continued by the shipped log, up to an index or a time
rebuild          the state at an index, by replay
tables           the history in a backup and in a restore
restore          creates a new cluster, with `id_jump`, `carried_secrets` and `recording`
later_data       finds the entries after the source of a restore, in the store and on the old nodes
later_access     replays them, so that `revocations` can apply their losses of access to the restored state
drill            tests that the newest backup and the log after it can be restored, with a `live_comparison`
rehearsal        replays a backup under the next rules level
"""
