"""Adds the last lines of its nodes' logs to the report of a failed test.

If QAEXCHANGE_EVIDENCE names a folder, each failure also gets a folder there with its report and those logs, and a
summary in `failures.txt`. `.ci/run` prints that file at its end.
"""

import os
import re
import shutil
import tempfile
import time
from pathlib import Path

import pytest

STARTED = pytest.StashKey[float]()
LOGS_MAX = 6
LINES_SHOWN = 12
LINE_WIDTH = 300


def evidence_folder():
    name = os.environ.get("QAEXCHANGE_EVIDENCE")
    return Path(name) if name else None


def pytest_configure(config):
    """Keep the runs of pytest that tests start out of the summary. Some of them fail on purpose."""
    config.evidence = None if "PYTEST_CURRENT_TEST" in os.environ else evidence_folder()
    if config.evidence and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Summary(config.evidence))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    item.stash[STARTED] = time.time()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        root = item.config._tmp_path_factory.getbasetemp()
        logs = logs_written_since(root, item.stash.get(STARTED, 0) - 1)
        for log in logs:
            report.sections.append((f"End of {log.relative_to(root)}", last_lines(log.read_text("utf-8", "replace"))))
        if item.config.evidence:
            keep(item.config.evidence, report, root, logs)
    return report


def logs_written_since(root, moment):
    """Return the newest logs. A cluster that several tests share is not in the test's own folder."""
    found = []
    for folder, _, names in root.walk():
        if "node.log" in names:
            found.append(((folder / "node.log").stat().st_mtime, folder / "node.log"))
    return sorted(log for written, log in sorted(found)[-LOGS_MAX:] if written >= moment)


def last_lines(text):
    return "\n".join(line[:LINE_WIDTH] for line in text.splitlines()[-LINES_SHOWN:])


def keep(evidence, report, root, logs):
    name = re.sub(r"\W+", "-", report.nodeid)[-100:]
    folder = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=evidence))
    captured = "".join(f"\n\n{title}\n{text}" for title, text in report.sections)
    (folder / "report.txt").write_text(report.longreprtext + captured, "utf-8", "replace")
    for log in logs:
        shutil.copy(log, folder / "-".join(log.relative_to(root).parts))


class Summary:
    """Runs in the main process, which also learns of crashed workers and of files that cannot be imported."""

    def __init__(self, evidence):
        self.path = evidence / "failures.txt"

    def pytest_runtest_logreport(self, report):
        if not report.failed:
            return
        errors = [line for line in report.longreprtext.splitlines() if line.startswith("E ")]
        parts = [f"FAILED {report.nodeid}", last_lines("\n".join(errors[:LINES_SHOWN]) or report.longreprtext)]
        for title, text in report.sections:
            if title.startswith(("End of", "Captured log")):
                parts += [f"--- {title}", last_lines(text)]
        with self.path.open("a", encoding="utf-8", errors="replace") as file:
            print(*parts, "", sep="\n", file=file)

    pytest_collectreport = pytest_runtest_logreport
