"""Builds the stock QuickFIX initiator that the tests and benchmarks drive through pipes."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

# `pip install quickfix` puts the dictionary here, and so does `.ci/quickfix`, which also unpacks the library.
PREFIX: Final = Path(sys.prefix)
DICTIONARY: Final = Path(os.environ.get("QUICKFIX_DICTIONARY", PREFIX / "share/quickfix/FIX44.xml"))
UNPACKED: Final = PREFIX / "quickfix"
SOURCE: Final = Path(__file__).parents[1] / "tests/e2e/quickfix_initiator.cpp"


def is_installed() -> bool:
    has_library = any((root / "include/quickfix/Session.h").exists() for root in (UNPACKED, Path("/usr")))
    return bool(shutil.which("g++")) and has_library and DICTIONARY.exists()


def build_initiator(folder: Path) -> Path:
    program = folder / "initiator"
    paths = [f"-I{UNPACKED}/include", f"-L{UNPACKED}/lib", f"-Wl,-rpath,{UNPACKED}/lib"]
    subprocess.run(["g++", "-std=c++14", "-w", *paths, SOURCE, "-o", program, "-lquickfix", "-pthread"], check=True)
    return program
