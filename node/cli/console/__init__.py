"""The cluster's status as `up` and `status` show it: `cluster_table`, and the lines below that table."""
