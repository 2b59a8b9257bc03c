"""The client works beside users' modules that are named like the server's packages. A backtest names such a module."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.install.pythons import ENVIRON, environment, pip_install, run

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

CLIENT = "from qaexchange import SyncClient, admin, calls, errors, market_file, models, strategy"
LAYOUTS = {
    "modules": ("api.py", "node.py", "storage.py"),
    "packages": ("api/__init__.py", "api/client/__init__.py", "api/client/errors.py", "api/inlet.py"),
    "folders": ("api/mine.py", "node/mine/deep.py", "storage/mine.py"),
}


def write(folder, *files):
    for file in files:
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        (folder / file).write_text("WORD = 'mine'\n")


def error_of(folder, *arguments):
    done = subprocess.run([sys.executable, *arguments], cwd=folder, env=ENVIRON, capture_output=True, text=True)
    assert done.returncode
    return done.stderr


@pytest.mark.parametrize("kind", ["editable", "exchange", "client"])
def test_the_client_works_beside_them(kind, request, tmp_path):
    python = Path(sys.executable)
    if kind != "editable":
        python = environment(python, tmp_path, "httpx", "msgspec", "trio", "websockets") / "python"
        pip_install(python, "--no-deps", getattr(request.getfixturevalue("wheels"), kind))
    for layout, files in LAYOUTS.items():
        write(tmp_path / layout, *files)
        modules = [file.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for file in files]
        own = "; ".join(f"from {module} import WORD" for module in modules)
        for program in (f"{CLIENT}; {own}", f"{own}; {CLIENT}"):
            run(python, "-Werror", "-c", program, cwd=tmp_path / layout)


@pytest.mark.parametrize("file", ["api.py", "consensus.py", "node.py", "storage/__init__.py"])
def test_importing_backtests_names_the_file(file, tmp_path):
    write(tmp_path, file)
    error = error_of(tmp_path, "-c", "import qaexchange.backtest")
    assert f"ImportError: {tmp_path / file.partition('/')[0]} has the same name as a package" in error


@pytest.mark.parametrize(
    ("at_import", "at_start"),
    [
        ("from storage import WORD", "pass"),
        ("from storage.history import WORD", "pass"),
        ("import storage", "storage.WORD"),
        ("", "from storage import WORD"),
    ],
)
def test_a_strategy_that_uses_a_hidden_neighbour_is_told_its_path(at_import, at_start, tmp_path):
    write(tmp_path, "storage/__init__.py", "storage/history.py")
    assert f"{tmp_path / 'storage'} has the same name" in error_of(tmp_path, *backtest(tmp_path, at_import, at_start))


def test_a_neighbour_that_the_strategy_does_not_use_is_harmless(tmp_path):
    write(tmp_path, *LAYOUTS["modules"])
    our_modules = "from qaexchange.strategy import Bar; import api.base.errors"
    run(sys.executable, *backtest(tmp_path, our_modules, "pass"), cwd=tmp_path)


def backtest(folder, at_import, at_start):
    """Write a strategy and its bars, and return Python's arguments for their backtest."""
    (folder / "mine.py").write_text(
        f"from qaexchange import Strategy\n{at_import}\nclass Mine(Strategy):\n    def on_start(self): {at_start}\n"
    )
    bars = [f"2026-03-02 09:0{minute}:00,70000,70010,69990,70000,10\n" for minute in range(1, 6)]
    (folder / "cu2606.csv").write_text("".join(["datetime,open,high,low,close,volume\n", *bars]))
    return "-P", "-m", "node", "backtest", "mine.py", "--play", "cu2606.csv", "--stamped", "end"
