"""The cost of importing users and rosters."""
