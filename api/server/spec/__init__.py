"""Generated descriptions of the API.

`openapi` builds the OpenAPI and AsyncAPI documents, using `response_types`. `limits` generates docs/limits.md, and
`error_codes` generates docs/errors.md.
"""
