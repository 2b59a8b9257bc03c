from __future__ import annotations

import gc
import os
import signal
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from itertools import chain, groupby, islice
from pathlib import Path
from typing import Any

import bcrypt
import hypothesis
import pytest
from hypothesis.internal.conjecture import providers

from node.history import query_pool
from node.host import open_files
from node.host.native import loader as native_loader
from node.ops.local import cluster as local_cluster
from tests.portable import IS_PORTABLE, SELECTION

if not IS_PORTABLE:  # only Linux has what the fork servers need
    from tests.cli_server import forked_cli
    from tests.fork_server import ForkServerPool, quick_salt
    from tests.shared_fork_servers import SharedForkServers

pytest_plugins = ["tests.skips", "tests.evidence"]
if hasattr(signal, "SIGALRM"):
    pytest_plugins.append("tests.timeouts")
collect_ignore = [] if IS_PORTABLE else ["portable"]

GC_THRESHOLD = (
    50_000  # allocations between collections; at Python's default of 700, collection takes a tenth of the run
)
SHARED_SERVERS = pytest.StashKey["SharedForkServers"]()
FOLDERS_SHOWN = 20
LONG_S = 600  # a test with at least this timeout counts as long

# Without bytecode caching, every node process would recompile our packages, which dominates its start time.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
# Run the exchange interpreted: tests patch its functions, and a native build takes a minute.
if native_loader.why_not():  # unless `tests.compiled` has loaded a build
    os.environ["QAEXCHANGE_COMPILED"] = "no"
# No test, and no process that it starts, may use this machine's AWS keys or roles. Only the instance role needs no
# variable, so its look-up is turned off.
for _name in list(os.environ):
    if _name.startswith("AWS_"):
        del os.environ[_name]
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
# Requests to the tests' S3 servers must not go to a proxy.
os.environ["no_proxy"] = ",".join(filter(None, ["127.0.0.1", os.environ.get("no_proxy", os.environ.get("NO_PROXY"))]))
# A script that starts pytest with `&` makes it ignore SIGINT. The commands under test would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
# Property tests draw the same examples in every run, and a busy machine does not fail them.
hypothesis.settings.register_profile(
    "seeded", derandomize=True, deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow]
)
hypothesis.settings.load_profile("seeded")
gc.set_threshold(GC_THRESHOLD, 20, 50)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--million", action="store_true", help="fuzz the exchange with a million commands, not 60 000")
    parser.addoption("--integration", action="store_true", help="run the costly tests too, as CI does")
    parser.addoption("--slow", action="store_true", help="run all tests, including those too slow for CI")
    parser.addoption("--leave-out", type=Path, metavar="FILE", help="deselect the tests whose ids this file lists")


def pytest_configure(config: pytest.Config) -> None:
    """Let the options that choose tests choose from all of them, and not only from `testpaths`.

    Windows and macOS have a selection of their own.
    """
    option = config.option
    chooses = option.integration or option.slow or option.keyword or option.markexpr
    if config.args_source is not pytest.Config.ArgsSource.TESTPATHS:
        return
    if IS_PORTABLE:
        config.args = list(SELECTION)
    elif chooses:
        config.args = ["tests"]


def pytest_xdist_auto_num_workers(config: pytest.Config) -> int | None:
    """Choose the worker count for `-n auto`, the default. `-n` and PYTEST_XDIST_AUTO_NUM_WORKERS override it.

    Directories run in parallel. Selected tests run in this process, where output and the debugger work.
    """
    if "PYTEST_XDIST_AUTO_NUM_WORKERS" in os.environ:
        return None
    if config.getoption("--slow"):  # chaos scenarios use all cores, and some fail on a stray election
        return 0
    if config.option.keyword or config.option.capture == "no" or not any(Path(one).is_dir() for one in config.args):
        return 0
    if IS_PORTABLE:  # without fork servers, each process starts slowly
        return 2
    # tests also wait on timers and disks; more workers make nodes miss heartbeats
    return len(os.sched_getaffinity(0)) + 2


def pytest_sessionstart(session: pytest.Session) -> None:
    """Start the shared fork servers in the controller. In a worker, pre-import its share of the test modules.

    Every worker imports all selected tests. In a fresh clone, compiling them is the main cost, so each worker starts
    with different files.
    """
    worker = getattr(session.config, "workerinput", None)
    if worker is None:
        if session.config.getoption("numprocesses", None) and not IS_PORTABLE:
            ancestors = session.config.stash[SHARED_SERVERS] = SharedForkServers()
            session.config.add_cleanup(ancestors.close)
        return
    root = Path(__file__).parents[1]
    folders = [(session.config.invocation_params.dir / word).resolve() for word in session.config.args]
    found = (file for file in (root / "tests").glob("*/**/test_*.py") if any(map(file.is_relative_to, folders)))
    files = sorted(file.relative_to(root) for file in found)
    part = len(files) // int(worker["workercount"]) + 1
    begin = part * int(worker["workerid"].removeprefix("gw"))
    for file in files[begin : begin + part]:
        with suppress(Exception, pytest.skip.Exception):  # collection will report the error
            import_module(".".join(file.with_suffix("").parts))


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    """Pass the fork servers' directory to an xdist worker before it starts."""
    if not IS_PORTABLE:
        node.workerinput["ancestors"] = node.config.stash[SHARED_SERVERS].folder


def pytest_collection() -> None:
    """Raise the open-file limit, as a node does. A login shell allows 1,024, and in-process nodes and their clients
    share that."""
    open_files.raise_to(8192)
    # Hypothesis would also draw the constants of whichever modules the run has imported. No setting turns that off.
    providers.is_local_module_file = lambda path: False


def pytest_collection_finish() -> None:
    """Freeze the collected tests and modules, which live for the whole run, so that garbage collection skips them."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(GC_THRESHOLD, 20, 50)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print one line per reason for skipping (`-rs` lists every skipped test instead). With `--durations`, also print
    where the time went.
    """
    if terminalreporter.config.option.durations:
        _print_minutes(terminalreporter)
    reasons = Counter(
        " ".join(report.longrepr[2].removeprefix("Skipped: ").split())
        for report in terminalreporter.stats.get("skipped", ())
    )
    if reasons and not terminalreporter.hasopt("s"):
        terminalreporter.section("skipped tests")
        for reason, count in reasons.most_common():
            terminalreporter.line(f"{count:4}  {reason}")


def _print_minutes(reporter: pytest.TerminalReporter) -> None:
    seconds: Counter[str] = Counter()
    for report in chain(*reporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds["/".join(report.location[0].split("/")[:-1][:3])] += report.duration
    reporter.section("minutes by folder, summed over the workers")
    for folder, total in seconds.most_common(FOLDERS_SHOWN):
        reporter.line(f"{total / 60:5.1f}  {folder}")


def pytest_unconfigure() -> None:
    """Unfreeze objects, or DuckDB reports them as leaked at exit, in fifty lines per process."""
    gc.unfreeze()


@pytest.fixture(scope="session", autouse=True)
def processes_are_forked(request: pytest.FixtureRequest) -> Iterator[ForkServerPool | None]:
    if IS_PORTABLE:
        yield None
        return
    worker = getattr(request.config, "workerinput", None)
    pool = ForkServerPool(worker and Path(worker["ancestors"]))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bcrypt, "gensalt", quick_salt)
        patch.setattr(local_cluster, "start_process", pool.start)
        patch.setattr(query_pool.QueryProcess, "start", pool.start_worker)
        yield pool
    pool.close()


@pytest.fixture(scope="session", autouse=True)
def saved_stops_are_temporary(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep the stops of strategies in this process out of the home directory. A subprocess needs XDG_STATE_HOME."""
    folder = tmp_path_factory.mktemp("stops")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("qaexchange.strategy.stop_file.folder", lambda: folder)
        yield


@pytest.fixture
def qaexchange(processes_are_forked: ForkServerPool) -> Iterator[Path]:
    """Yield a fast-starting `qaexchange` executable. Processes that it leaves running are killed after the test."""
    if IS_PORTABLE:
        yield Path(sys.executable).with_name("qaexchange")
        return
    with forked_cli(processes_are_forked) as program:
        yield program


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.getoption("--slow"):
        for item in items:
            if item.get_closest_marker("slow") is not None:
                item.add_marker(pytest.mark.skip(reason="too slow for CI; --slow runs it"))
        if not (config.getoption("--integration") or config.option.markexpr or config.option.keyword):
            leave_out_costly(config, items)
    if path := config.getoption("--leave-out"):
        listed = set(path.read_text("utf-8").splitlines())
        deselect(config, items, {item for item in items if item.nodeid in listed})
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    if workers > 1:
        items[:] = long_ones_first(items, workers)


def leave_out_costly(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the tests with the mark `integration`, except in files that the command line or `testpaths` names."""
    named = {(config.invocation_params.dir / word.partition("::")[0]).resolve() for word in config.args}
    costly = {item for item in items if item.get_closest_marker("integration") and item.path.resolve() not in named}
    deselect(config, items, costly)


def deselect(config: pytest.Config, items: list[pytest.Item], unwanted: set[pytest.Item]) -> None:
    config.hook.pytest_deselected(items=list(unwanted))
    items[:] = [item for item in items if item not in unwanted]


def long_ones_first(items: list[pytest.Item], workers: int) -> list[pytest.Item]:
    """Reorder tests so that each worker starts with the longest ones, and no long test is left to run alone at the
    end. The long tests of one file go to one worker, which then builds their fixtures once.
    """
    files = [list(long) for _, long in groupby(filter(_may_be_long, items), key=lambda item: item.path)]
    others = iter([item for item in items if not _may_be_long(item)])
    ordered: list[pytest.Item] = []
    for number in range(workers):
        size = (len(items) - len(ordered)) // (workers - number)  # matches how xdist's worksteal splits the list
        heads = [item for long in files[number::workers] for item in long]
        ordered += [*heads, *islice(others, max(0, size - len(heads)))]
    return ordered


def _may_be_long(item: pytest.Item) -> bool:
    timeout = item.get_closest_marker("timeout")
    return timeout is not None and timeout.args[0] >= LONG_S and item.get_closest_marker("skip") is None
