"""Notices when a node keeps answering its clients with server errors, whatever the cause.

Errors are lasting if they occur in five of the last ten minutes. Their number does not matter: a failover causes
thousands within a second, and a broken route may cause one a minute.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from api.context import supervisor

WINDOW_MINUTES: Final = 10
LASTING_MINUTES: Final = 5
NO_FILES: Final = "a connection that was refused at the open-file limit"


class ServerErrors:
    """Remembers the latest minutes in which a node had a server error."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._minutes: deque[int] = deque(maxlen=LASTING_MINUTES)
        self._latest = ""

    def count(self, description: str) -> None:
        """Count an error. Its description becomes public."""
        self._latest = description
        minute = self._minute()
        if minute not in self._minutes:
            self._minutes.append(minute)

    def warning(self) -> str:
        if len(self._minutes) < LASTING_MINUTES or self._minute() - self._minutes[0] >= WINDOW_MINUTES:
            return ""
        return (
            f"its clients got server errors in at least {LASTING_MINUTES} of the last {WINDOW_MINUTES} minutes; the "
            f"latest was {self._latest}"
        )

    @contextmanager
    def counting_exceptions(self) -> Iterator[None]:
        """Count the exceptions that the API logs. Every protocol logs one when it fails a request or a connection."""
        handler = _ExceptionCounter(self)
        logger = logging.getLogger("api")
        logger.addHandler(handler)
        try:
            yield
        finally:
            logger.removeHandler(handler)

    def _minute(self) -> int:
        return int(self._now_s() // 60)


class _ExceptionCounter(logging.Handler):
    def __init__(self, errors: ServerErrors) -> None:
        super().__init__(logging.ERROR)
        self._errors = errors

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.name != supervisor.log.name:  # a failing task is a problem of its own
            self._errors.count(f"an exception in {record.name}, whose traceback is in the log")
