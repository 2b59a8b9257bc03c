"""With QAEXCHANGE_SKIPS=listed, a skipped test fails unless its reason is listed here.

`.ci/release` sets that, so that a failed download or a missing tool cannot hide tests behind a pass.
"""

import os

import pytest

# Words of a skip's message, and why a release can do without that test.
LISTED = {
    "too slow for CI": "other steps of .ci/release run it",
    "needs the compiled build": "the compiled step of CI runs it",
    "could not import 'qaexchange.vnpy": "tests/api/client/vnpy imports these modules beside vn.py",
    "podman": "a container cannot start containers; tests/deploy/test_scripts.py runs the image's scripts",
    "huge pages": "the kernel's settings decide whether it applies",
}


def fail_unless_listed(report):
    if os.environ.get("QAEXCHANGE_SKIPS") != "listed" or not report.skipped or hasattr(report, "wasxfail"):
        return report
    reason = report.longrepr[2]
    if not any(words in reason for words in LISTED):
        report.outcome = "failed"
        report.longrepr = f"{reason} (tests/skips.py does not list this reason)"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return fail_unless_listed((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return fail_unless_listed((yield))
