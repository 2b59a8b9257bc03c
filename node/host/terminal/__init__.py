"""Terminal output: `screen` prints safely, and `tables` fits tables to the terminal."""
