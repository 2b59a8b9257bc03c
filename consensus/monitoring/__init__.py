"""A replica's measurements: its `health`, its `failing_writes`, its `latency`, and the `round_trips` to its peers."""
