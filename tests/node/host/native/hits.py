"""The counters of a build made by `line_coverage`: one byte per statement, shared by all processes."""

import mmap
import os
from pathlib import Path

with Path(os.environ["QAEXCHANGE_COMPILED"], "hits").open("r+b") as file:
    HITS = mmap.mmap(file.fileno(), 0)
