"""Lets unmodified CTP programs trade on the exchange (docs/ctp.md).

    program ─ virtual calls ─► library.c ─ TCP: slot, request id, raw record ─► front ─ /ws and REST ─► leader

* `interface`: what each CTP version looks like in memory, as a table of method order, field names and widths.
* `library`: the C library that replaces the vendor's two, how it is built, and how a program is made to load it.
* `front`: the server that the library talks to. It uses the Python client, and runs outside the nodes.
* `records`: translations between the exchange's objects and CTP's records, without I/O.
"""
