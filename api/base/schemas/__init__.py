"""Request schemas and JSON encoding.

`trading` and `admin` declare request bodies and query strings, and `coercion` accepts alternative spellings of their
values. `encoding` and `big_integers` encode responses. Response types are in `qaexchange.bodies`.
"""
