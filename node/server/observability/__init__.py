"""The measurements of a node. None of them is part of the replicated state.

`meters` measures applied entries, `stats` gives a node's statistics to the API, and `tracing` exports OpenTelemetry
spans.
"""
