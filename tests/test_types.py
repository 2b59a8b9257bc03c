"""The source passes its type checks. mypy checks the compiled modules strictly."""

from __future__ import annotations

import pytest

from tests.test_repository import BIN, run

pytestmark = pytest.mark.integration

SOURCES = ("api/*.py", "consensus/*.py", "node/*.py", "storage/*.py")
# No other system calls these. Where `up` imports one, tests/portable shows that it can.
LINUX_ONLY = (
    "api/client/src/qaexchange/market_file.py",
    "api/ctp/library/launch.py",
    "api/shm/*",
    "api/server/workers/*",
    "node/cli/trading/ctp_front.py",
    "node/ops/doctor/*",
    "node/history/pipeline.py",
    "node/ops/install/systemd_unit.py",
    "node/host/native/build.py",
    "node/backup/rescue/search.py",
    "node/history/snapshots/writer.py",
    "storage/engine/table_worker.py",
)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("command", [("pyrefly", "check"), ("mypy",)], ids=" ".join)
def test_type_check_passes(command):
    result = run(str(BIN / command[0]), *command[1:])
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.timeout(900)
@pytest.mark.parametrize("system", ["darwin", "win32"])
def test_what_up_and_the_fixture_can_load_passes_for_other_systems(system):
    others = (*LINUX_ONLY, "storage/macos.py" if system == "win32" else "storage/windows.py")
    files = run("git", "ls-files", *SOURCES, *(f":!{pattern}" for pattern in others)).stdout.split()
    result = run(str(BIN / "pyrefly"), "check", "--python-platform", system, *files)
    assert result.returncode == 0, result.stdout + result.stderr
