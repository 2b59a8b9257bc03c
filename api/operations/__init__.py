"""What all protocols do with a request.

`commands` turns a write into a command for the log, `queries` reads the state and the history, and `responses` builds
the objects that clients receive. `tables` parses uploaded tables.
"""
