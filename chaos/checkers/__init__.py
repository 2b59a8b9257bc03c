"""Checkers for a recorded run, one guarantee per module.

`base` defines the interface and `chaos.results.verdict` runs them all. `api_values`, `connections`, `reads`, `requests`
and `trade_prices` are helpers.
"""
