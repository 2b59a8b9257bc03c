"""Turns each applied log entry into the events that listeners receive. `hub` is the entry point."""
