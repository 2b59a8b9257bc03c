"""The pytest plugin, in test runs of their own. tests/install checks that pytest finds it."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.api.diff.packages import PYTHON_VERSIONS
from tests.examples.programs import EXAMPLES
from tests.install.pythons import uv

pytestmark = pytest.mark.integration

ENVIRON = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
PYTEST = (sys.executable, "-m", "pytest", "-p", "qaexchange._pytest_plugin", "--strict-markers", "--basetemp", "tmp")


def run(folder: Path, tests: str, **environ: str) -> str:
    (folder / "test_mine.py").write_text(tests)
    return subprocess.run(PYTEST, cwd=folder, env=ENVIRON | environ, capture_output=True, text=True).stdout


def processes_in(folder: Path) -> list[str]:
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            found += [path.parent.name] * (str(folder).encode() in path.read_bytes())
        except OSError:
            continue
    return found


@pytest.mark.slow
def test_the_example_passes(tmp_path):
    assert " 3 passed" in (output := run(tmp_path, (EXAMPLES / "test_bot.py").read_text())), output


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("example", "packages"),
    [
        ("test_vnpy_strategy.py", ("vnpy==4.5.0", "vnpy_ctastrategy==1.4.1", "vnpy_sqlite")),
        ("test_tqsdk_breakout.py", (f"tqsdk=={PYTHON_VERSIONS[-1]}",)),
    ],
    ids=["vn.py", "TqSdk"],
)
def test_the_examples_with_real_strategies_pass(tmp_path, example, packages):
    target = tmp_path / ".packages"  # hidden, or pytest would collect their own tests
    if not uv("pip", "install", "--python", sys.executable, "--quiet", "--target", target, *packages):
        pytest.skip(f"cannot install {packages}")
    shutil.copy(EXAMPLES / "tqsdk_breakout.py", tmp_path)
    tests = (EXAMPLES / example).read_text("utf-8")
    output = run(tmp_path, tests, HOME=str(tmp_path), PYTHONPATH=str(target))
    assert " 1 passed" in output, output


def test_the_guide_passes(tmp_path):
    blocks = re.findall(r"```python\n(.*?)```", (EXAMPLES.parent / "docs/testing.md").read_text("utf-8"), re.DOTALL)
    assert f" {len(blocks)} passed" in (output := run(tmp_path, "\n".join(blocks))), output


def test_a_run_without_the_fixture_imports_nothing_heavy(tmp_path):
    tests = """
import sys
def test_imports():
    assert not {"httpx", "trio", "msgspec", "node", "api", "storage", "qaexchange.testing"} & sys.modules.keys()
"""
    assert " 1 passed" in (output := run(tmp_path, tests)), output


def test_a_module_shares_an_exchange_beside_the_users_own_names_and_sees_its_log(tmp_path):
    for name in ("api", "node", "storage"):
        (tmp_path / f"{name}.py").write_text("MINE = True")
    tests = """
import asyncio, api, node, storage, pytest
pytestmark = pytest.mark.qaexchange(trading_day="2026-03-02")

def test_first(module_exchange):
    async def settle():
        module_exchange.settle()
    asyncio.run(settle())
    assert api.MINE and node.MINE and storage.MINE

def test_second(module_exchange):
    assert f"now {module_exchange.trading_day}" == "it fails"
"""
    output = run(tmp_path, tests, PYTHONPATH=".", QAEXCHANGE_DATA_DIR=str(tmp_path / "mine"))
    assert "1 failed, 1 passed" in output and "'now 2026-03-03'" in output, output
    assert "warnings summary" not in output, output
    log = output.partition("Captured qaexchange log")[2]
    assert f"{tmp_path}/tmp/qaexchange0/" in log and "elected leader" in log
    assert not (tmp_path / "mine").exists() and not processes_in(tmp_path)


def test_a_test_that_passed_leaves_only_its_text_logs(tmp_path):
    tests = """
def test_fails(exchange):
    assert False
def test_passes(exchange):
    pass
"""
    assert "1 failed, 1 passed" in (output := run(tmp_path, tests)), output
    left = {path.name for path in (tmp_path / "tmp/qaexchange1").rglob("*") if path.is_file()}
    assert left == {"host.log", "node.log"}
    assert list((tmp_path / "tmp/qaexchange0").rglob("*.wal"))


def test_a_mark_that_the_shared_exchange_would_ignore_is_an_error(tmp_path):
    tests = """
import pytest
@pytest.mark.qaexchange(trading_day="2026-03-02")
def test_marked(module_exchange):
    pass
"""
    output = run(tmp_path, tests)
    assert " 1 error" in output and "pytestmark = pytest.mark.qaexchange(" in output, output


def test_no_process_survives_a_killed_run(tmp_path):
    (tmp_path / "test_mine.py").write_text(
        "import pathlib, time\ndef test(exchange):\n    pathlib.Path('ready').touch()\n    time.sleep(600)"
    )
    with subprocess.Popen(PYTEST, cwd=tmp_path, env=ENVIRON, stdout=subprocess.DEVNULL) as tests:
        try:
            while not (tmp_path / "ready").exists():
                assert tests.poll() is None
                time.sleep(0.05)
            assert len(processes_in(tmp_path)) >= 2
        finally:
            tests.kill()
    while processes_in(tmp_path):
        time.sleep(0.05)


def test_an_installed_plugin_leaves_the_users_modules_and_fixtures_alone(tmp_path):
    files = {
        "wheel-1.dist-info/METADATA": "Name: wheel\nVersion: 1",
        "wheel-1.dist-info/entry_points.txt": "[pytest11]\nqaexchange = qaexchange._pytest_plugin",
        "wheel-1.dist-info/RECORD": "api/__init__.py,,\nqaexchange/__init__.py,,",
        "api/__init__.py": "assert True",
        "mine.py": """
import pytest
@pytest.fixture(name="exchange", scope="session", params=["mine"])
def first(request):
    return request.param
@pytest.fixture(name="module_exchange")
def second():
    return "mine too"
""",
        "test_mine.py": """
import api, pytest, qaexchange.errors
def test_nothing_is_rewritten():
    assert "@pytest_ar" not in vars(api) | vars(qaexchange.errors)
def test_my_fixture_wins(exchange):
    assert exchange == "mine"
@pytest.mark.qaexchange("my own meaning")
def test_my_shared_fixture_wins(module_exchange):
    assert module_exchange == "mine too"
""",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    program = "import qaexchange, pytest; pytest.main('-p mine -p no:schemathesis --basetemp tmp'.split())"
    environ = ENVIRON | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": ""}
    output = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, env=environ, text=True)
    assert " 3 passed in" in output, output
