"""Parses the tables that users upload: CSV files and cells pasted from a spreadsheet.

`encodings` detects a file's encoding, and `text` splits it into records.
`reader` finds the header and maps cells to columns, and `numbers` and `dates` parse cells.
`orders`, `holidays` and `roster` apply them to one kind of table each;
`node.cli.admin.import_rows` does the same for users. The web pages use this package through `api.rest.tables`, and the
command line imports it. `writer` writes CSV files.

An ambiguous or invalid value is never guessed, but reported as a `Problem` with its line. Nothing here does I/O.
"""
