"""Compares a range of random queries: `python -m tests.storage.queries.comparison FIRST_SEED LAST_SEED`."""

import sys
import tempfile
from pathlib import Path

from tests.storage.queries.comparison.compare import compare
from tests.storage.queries.comparison.tables import Databases

first, last = map(int, sys.argv[1:])
with tempfile.TemporaryDirectory() as directory:
    report = compare(Databases(Path(directory)), range(first, last + 1))
for line in dict.fromkeys([*report.refused, *report.failures()]):
    print(line)
print(f"{report.queries} queries: {len(report.wrong)} wrong, {len(report.refused)} refused")
sys.exit(bool(report.failures()))
