"""State snapshots: `scheduler` decides when to take one, `writer` writes it, and `views` adds the derived data."""
