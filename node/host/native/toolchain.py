"""Checks for the tools that compiling needs. It imports only the standard library, so the install hook can use it."""

from __future__ import annotations

import os
import shutil
import sys
import sysconfig
from pathlib import Path


def missing_tool() -> str:
    """Describe the missing build tool, or return an empty string if this machine can compile."""
    if sys.platform == "win32":
        return "compiling needs Linux or macOS"
    compiler = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()[0]
    if shutil.which(compiler) is None:
        return f"there is no C compiler here ({compiler})"
    headers = Path(sysconfig.get_path("include"), "Python.h")
    if not headers.exists():
        return f"the Python C headers are missing ({headers})"
    return ""
