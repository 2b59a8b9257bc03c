"""An exchange that has run for weeks: how to build one, and what its queries cost."""
