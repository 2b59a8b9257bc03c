"""Programs enter the exchange's modules in any order, so an import cycle must not depend on which comes first."""

import subprocess
import sys

import pytest

PROGRAM = """
import importlib, os, pathlib, msgspec, sortedcontainers, node
root = pathlib.Path(node.__file__).parent
for path in sorted((root / "exchange").rglob("[!_]*.py")):
    name = ".".join(path.relative_to(root.parent).with_suffix("").parts)
    if not os.fork():
        importlib.import_module(name)
        os._exit(0)
    print(name, os.wait()[1], flush=True)
"""


@pytest.mark.integration
def test_each_module_can_be_imported_first():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    statuses = dict(line.split() for line in done.stdout.splitlines())
    assert len(statuses) > 100 and set(statuses.values()) == {"0"}, done.stderr
