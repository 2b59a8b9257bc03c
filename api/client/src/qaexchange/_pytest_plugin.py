"""The pytest plugin. Every test run loads it, so it imports `qaexchange.testing` only for a test that uses it."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Generator, Iterator
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

import pytest

from qaexchange._reserved import RESERVED

if TYPE_CHECKING:
    from qaexchange.testing import Exchange


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Undo what installing a plugin does to other code. This hook runs before any conftest.py is imported."""
    # pytest would rewrite the assertions of every package in our wheel, and of users' modules of the same names.
    # That makes each import of a backtest slow, and pytest has no public way to turn it off.
    getattr(pluginmanager.rewrite_hook, "_must_rewrite", set()).difference_update(("qaexchange", *RESERVED))
    # The last plugin's fixture wins, and those from `-p` come before this one.
    taken = {name for plugin in pluginmanager.get_plugins() for name in _fixture_names(plugin)}
    fixtures = ModuleType("qaexchange-fixtures")
    if "exchange" not in taken:
        vars(fixtures)["exchange"] = pytest.fixture(exchange)
    if "module_exchange" not in taken:
        vars(fixtures)["module_exchange"] = pytest.fixture(module_exchange, scope="module")
    pluginmanager.register(fixtures)


def _fixture_names(plugin: object) -> Iterator[str]:
    """Yield the names of a plugin's fixtures. pytest has no public way to list them."""
    for attribute, value in inspect.getmembers_static(plugin):
        if type(value).__name__ == "FixtureFunctionDefinition":  # from pytest 8.4
            yield getattr(value, "name", attribute)
        elif type(value) is FunctionType and (marker := getattr(value, "_pytestfixturefunction", None)):
            yield marker.name or attribute


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "qaexchange(nodes=1, trading_day=..., rules_level=...): options of the test exchange"
    )


def exchange(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Exchange]:
    """A new qaexchange for this test. Give it options with @pytest.mark.qaexchange(nodes=3, trading_day=...)."""
    yield from _run_exchange(request, tmp_path_factory)


def module_exchange(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Exchange]:
    """A qaexchange that the tests of this module share. It takes its options from the module's `pytestmark`."""
    yield from _run_exchange(request, tmp_path_factory)


def _run_exchange(request: pytest.FixtureRequest, factory: pytest.TempPathFactory) -> Iterator[Exchange]:
    from qaexchange.testing import Exchange
    from qaexchange.testing._host import keep_only_logs

    options: dict[str, Any] = {}
    for mark in request.node.iter_markers("qaexchange"):  # the closest comes first
        if mark.args:
            raise TypeError(f"@pytest.mark.qaexchange takes keywords, such as nodes=3, not {mark.args[0]!r}")
        options = {**mark.kwargs, **options}
    directory = factory.mktemp("qaexchange")
    earlier_failures = request.session.testsfailed
    with Exchange(**options, directory=directory) as running:
        yield running
    if request.session.testsfailed == earlier_failures:
        keep_only_logs(directory)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Reject the mark of a test or class if it would have no effect, because the module's exchange cannot see it."""
    fixtures = getattr(getattr(item, "_fixtureinfo", None), "name2fixturedefs", {})
    shared = fixtures.get("module_exchange")
    if not shared or shared[-1].func.__module__ != __name__ or "exchange" in fixtures:
        return
    for node, _ in item.iter_markers_with_node("qaexchange"):
        if isinstance(node, pytest.Function | pytest.Class):
            raise TypeError(
                f"module_exchange is shared, so it cannot use the qaexchange mark of {node.name}; "
                "write `pytestmark = pytest.mark.qaexchange(...)` in the module, or use the fixture `exchange`"
            )


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport() -> Generator[None, Any, None]:
    """Add the end of the nodes' logs to the report of a failure."""
    report = (yield).get_result()
    if report.failed and (module := sys.modules.get("qaexchange.testing._exchange")):
        report.sections += [("Captured qaexchange log", one._running().log_tail()) for one in module.RUNNING]
