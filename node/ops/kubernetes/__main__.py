"""Runs the chart's steps.

python -m node.ops.kubernetes prepare|roll FILE        a Job; FILE describes the release
python -m node.ops.kubernetes permit CONFIGMAP NODE    a node's init container, in the directory of its volume
"""

from __future__ import annotations

import logging
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from node.host.errors import OperatorError
from node.ops.kubernetes import permit, prepare, release, roll
from node.ops.kubernetes.client import Kubernetes

JOBS: Final = {"prepare": prepare.run, "roll": roll.run}


def main(step: str, *arguments: str) -> int:
    logging.basicConfig(format="%(message)s")
    logging.getLogger("node.ops.kubernetes").setLevel(logging.INFO)
    try:
        if step == "permit":
            name, node = arguments
            permit.use(Kubernetes.in_pod(), name, node, Path.cwd())
        else:
            (file,) = arguments
            with TemporaryDirectory() as scratch:
                JOBS[step](Kubernetes.in_pod(), release.decode(Path(file).read_text("utf-8")), Path(scratch))
    except OperatorError as error:
        sys.stderr.write(f"error: {error}\n")
        return error.exit_status
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
