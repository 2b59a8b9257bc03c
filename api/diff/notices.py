"""DIFF `notify` messages, which report logins, rejected requests and account notices to the user in Chinese."""

from __future__ import annotations

from collections import deque
from typing import Any, Final

from api.base.errors import INTERNAL_ERROR, ErrorBody
from api.diff.errors import display_text
from api.operations.responses.qifi import local_time
from qaexchange.bodies.events import NoticeEvent

WAITING_MAX: Final = 100  # per client; the oldest notice is evicted
INFO, WARNING, ERROR = "INFO", "WARNING", "ERROR"
LEVELS: Final = {"info": INFO, "warning": WARNING, "critical": ERROR}


class Notices:
    """The queue of notifications, such as error messages, that are waiting to be sent to one DIFF client."""

    def __init__(self, session_id: str) -> None:
        self._session_id = session_id
        self._waiting: deque[dict[str, Any]] = deque(maxlen=WAITING_MAX)
        self._count = 0

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def add(self, level: str, code: int, content: str) -> None:
        self._count += 1
        self._queue(f"{self._session_id}.{self._count}", level, code, content)

    def add_account_notice(self, notice: NoticeEvent) -> None:
        """Queue an account notice, such as a margin call, for the client.

        The notice keeps its id, so that the client can recognize a duplicate after reconnecting.
        """
        content = f"{notice.message_zh}（{local_time(notice.time_ns)[:19]}）"
        self._queue(notice.notice_id, LEVELS[notice.level], 0, content, kind=notice.kind)

    def _queue(self, key: str, level: str, code: int, content: str, **more: str) -> None:
        notice = {"type": "MESSAGE", "level": level, "code": code, "content": content, "session_id": self._session_id}
        self._waiting.append({key: notice | more})

    def notify_error(self, error: ErrorBody, what: str) -> None:
        """Queue an error under the title `what`. A title that reports a failure is cut if the outcome is unknown."""
        if error.outcome == "unknown":
            what = what.removesuffix("失败").removesuffix("被拒绝")
        level = ERROR if error.code == INTERNAL_ERROR.code else WARNING
        self.add(level, error.code, f"{what}: {display_text(error)}")

    def take(self) -> dict[str, Any]:
        """Remove and return all queued notifications, keyed by id."""
        taken: dict[str, Any] = {}
        for notice in self._waiting:
            taken |= notice
        self._waiting.clear()
        return taken
