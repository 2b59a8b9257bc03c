"""The wheel passes `tests/portable` on a Python for Windows, under Wine."""

import re
import shutil

import pytest

from tests.install import wine
from tests.install.pythons import ROOT, NotHere

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1_800)]

TOOLS = ("hypothesis", "pytest", "pytest-timeout", "pytest-trio", "pytest-xdist")


@pytest.fixture
def windows(tmp_path):
    try:
        wine.windows_python()
    except NotHere as reason:
        pytest.skip(f"cannot test Windows: {reason}")
    with wine.booted(tmp_path / "wine") as windows:
        yield windows


def test_the_wheel_works_under_wine(windows, wheels):
    windows.install(wheels.exchange, *TOOLS)
    project = windows.drive / "project"
    for name in ("examples", "tests"):
        shutil.copytree(ROOT / name, project / name, ignore=shutil.ignore_patterns("__pycache__", "released"))
    shutil.copy(ROOT / "pyproject.toml", project)
    options = ("-n", "0", "--assert", "plain")  # rewriting assertions would compile the whole wheel twice
    output = windows.python("-m", "pytest", *options, "--durations", "5", "tests/portable", folder="project")
    print(output)
    assert re.search(r"= \d\d+ passed in ", output)
