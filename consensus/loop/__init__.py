"""The sharing of the event loop: `pacing` runs consensus, `scheduler` the clients' tasks, and `ticks` the timers."""
