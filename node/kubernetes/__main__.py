"""`python -m node.kubernetes prepare|roll FILE`: run one of the chart's Jobs. FILE describes the release."""

from __future__ import annotations

import logging
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from node.errors import OperatorError
from node.kubernetes import prepare, release, roll
from node.kubernetes.client import Kubernetes

JOBS: Final = {"prepare": prepare.run, "roll": roll.run}


def main(job: str, file: str) -> int:
    logging.basicConfig(format="%(message)s")
    logging.getLogger("node.kubernetes").setLevel(logging.INFO)
    try:
        with TemporaryDirectory() as scratch:
            JOBS[job](Kubernetes.in_pod(), release.decode(Path(file).read_text("utf-8")), Path(scratch))
    except OperatorError as error:
        sys.stderr.write(f"error: {error}\n")
        return error.exit_status
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
