"""The results of a run: its `verdict`, the `guarantees` that it tested, and its `outages`.

`report` and `timeline` show them in HTML, and `junit` writes them for CI.
"""
