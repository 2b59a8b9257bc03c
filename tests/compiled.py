"""A pytest plugin that runs tests on the native build: `python -m pytest -p tests.compiled PATH`.

Compiled code checks its type annotations at run time, which finds callers that pass stand-in objects. Tests that patch
a compiled module fail with this plugin, because compiled code does not see the patch.
"""

from __future__ import annotations

from node.native import loader

if not loader.use():
    raise ImportError(f"no native build: {loader.why_not()}; run `qaexchange compile`")
