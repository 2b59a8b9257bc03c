"""Request handling that all protocols share.

`commands` turns write requests into commands for the log, `queries` reads the state and the history, and `responses`
builds the objects that clients receive. `tables` parses uploaded tables and writes CSV files.
"""
