"""The shipped faults for Kubernetes, with a stand-in for kubectl."""

import subprocess
import tomllib
from pathlib import Path

import pytest

FILE = Path(__file__).parents[2] / "examples/chaos/attach/kubectl.toml"
FAULTS = tomllib.loads(FILE.read_text("utf-8"))["faults"]

# The pod's status still says Ready, as it does just after a kill. The node answers only the second check.
KUBECTL = """#!/bin/sh
[ "$1" = exec ] || exit 0
[ "$*" = "exec qaexchange-1 -- healthy" ] || exit 1
if [ -e asked ]; then touch answered; else touch asked; exit 1; fi
"""


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault["name"])
def test_a_heal_waits_until_the_node_answers(fault, tmp_path):
    for name, script in {"kubectl": KUBECTL, "sleep": "#!/bin/sh\n"}.items():
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o700)
    environ = {"PATH": f"{tmp_path}:/usr/bin:/bin", "CHAOS_HOST": "qaexchange-1.qaexchange"}
    subprocess.run(["sh", "-euc", fault["heal"]], cwd=tmp_path, env=environ, check=True, timeout=60)
    assert (tmp_path / "answered").exists()
