"""The node's history: turns applied log entries into table rows, and queries, archives and repairs those tables.

`storage` has the engine, the file formats and the query processes.
"""
