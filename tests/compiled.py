"""A pytest plugin that runs tests on the native build: `python -m pytest -p tests.compiled PATH`.

Compiled code checks its type annotations at run time, which finds callers that pass stand-in objects. It does not see
patched functions, so tests that need one have the mark `interpreted`, and are left out. Tests that lower a limit of a
compiled module run only on the build of `tests.node.host.native.line_coverage`.
"""

from __future__ import annotations

import inspect
import os
from collections.abc import Iterator
from pathlib import Path
from types import CodeType

import pytest

from node.host.native import fallback, loader

if not loader.use():
    raise ImportError(f"no native build: {loader.why_not()}; run `qaexchange compile`")

from tests.node.host.native.line_coverage import PATCHED  # only after the build is loaded


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = [item for item in items if item.get_closest_marker("interpreted") is None]
    if not os.environ.get(loader.SWITCH):  # the build that users get
        items[:] = [item for item in items if not _lowers_a_limit(item)]


def _lowers_a_limit(item: pytest.Item) -> bool:
    """Return True if a test or one of its fixtures names a constant that the compiler inlines."""
    if not isinstance(item, pytest.Function):  # a scenario of tests/golden
        return False
    fixtures = [definitions[-1].func for definitions in item._fixtureinfo.name2fixturedefs.values()]
    functions = [inspect.unwrap(function) for function in (item.function, *fixtures)]
    return any(_has_patched_name(function.__code__) for function in functions if inspect.isfunction(function))


def _has_patched_name(code: CodeType) -> bool:
    texts = [value for value in code.co_consts if isinstance(value, str)]
    inner = [value for value in code.co_consts if isinstance(value, CodeType)]
    return any(text.rpartition(".")[2] in PATCHED for text in texts) or any(map(_has_patched_name, inner))


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Add each costly test that has passed to the file QAEXCHANGE_PASSED, for `--leave-out`."""
    path = os.environ.get("QAEXCHANGE_PASSED")
    if path and report.when == "call" and report.passed and "integration" in report.keywords:
        with Path(path).open("a", encoding="utf-8") as file:
            print(report.nodeid, file=file)


@pytest.fixture(autouse=True)
def compiled_code_does_not_fail(request: pytest.FixtureRequest, caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Fail a test that passed only because a node caught an exception of compiled code, or restarted interpreted."""
    folder = request.getfixturevalue("tmp_path") if "tmp_path" in request.fixturenames else None
    yield
    if request.node.get_closest_marker("compiled_code_fails") is None:
        errors = [record.exc_info[1] for record in caplog.get_records("call") if record.exc_info]
        assert not [failure for error in errors if error and (failure := fallback.describe(error, fatal=False))]
        for log in folder.rglob("node.log") if folder else ():
            assert fallback.RESTARTING.encode() not in log.read_bytes(), log
