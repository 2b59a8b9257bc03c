"""Which exceptions count as failures of compiled code. tests/e2e/test_failing_command.py tests the restart."""

from __future__ import annotations

import signal
import subprocess
import sys

import pytest

from node.exchange.execution.book import Book
from node.host.native import fallback, loader

# Compiled code leaves frames with the relative path of its source, as `compile` does here.
AS_COMPILED = "exec(compile('def fail(call=lambda: 1 // 0): call()', 'node/exchange/execution/book.py', 'exec'))"


def raised(call, *arguments) -> BaseException:
    with pytest.raises(Exception) as caught:
        call(*arguments)
    return caught.value


def test_an_exception_counts_only_if_the_module_is_compiled() -> None:
    failure = fallback.describe(raised(Book().leave, None), fatal=False)
    assert bool(failure) == (not loader.why_not())


def test_an_exception_that_only_passes_through_compiled_code_counts_if_it_is_fatal() -> None:
    names = {}
    exec(AS_COMPILED, names)
    stop = RuntimeError("stopping")
    stop.__cause__ = raised(names["fail"], lambda: 1 // 0)
    error = ExceptionGroup("a nursery", [KeyError(), stop])
    assert fallback.describe(error, fatal=True) == "ZeroDivisionError at node/exchange/execution/book.py:1"
    assert fallback.describe(error, fatal=False) == ""


@pytest.mark.parametrize(
    ("code", "signalled"),
    [
        ("fail()", True),
        ("try: fail()\nexcept Exception: logging.exception('a request failed')", True),
        ("try: fail()\nexcept Exception: pass", False),
        ("1 // 0", False),
    ],
)
def test_a_worker_signals_its_node(code: str, signalled: bool) -> None:
    start = "import logging, os\nfrom node.host.native import fallback\nfallback.watch(os.getppid())"
    received = []
    before = signal.signal(fallback.SIGNAL, lambda *_: received.append(True))
    try:
        subprocess.run([sys.executable, "-c", f"{start}\n{AS_COMPILED}\n{code}"], capture_output=True, check=False)
    finally:
        signal.signal(fallback.SIGNAL, before)
    assert bool(received) == signalled
