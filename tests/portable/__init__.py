"""The tests that run on Windows and macOS. On Linux, `python -m pytest -p tests.portable.simulate` runs them."""

import sys

# True where the product takes its portable paths. `simulate` sets it.
IS_PORTABLE = sys.platform != "linux"

# What a run without paths selects then.
SELECTION = (
    "tests/portable",
    "tests/golden",
)
