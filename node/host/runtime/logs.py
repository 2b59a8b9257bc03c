"""Structured logging to stderr, with one line per event, as text or JSON.

    2026-11-22T18:29:15.123Z INFO  n1 elected leader term=4
    2026-11-22T18:29:16.420Z ERROR n1 commit failed exception="OSError: No space left on device"
        | Traceback (most recent call last): ...

A line has the time (UTC), level, node, event and key=value pairs. The pairs come from `extra=fields(...)`. Packages
that cannot import `node` pass `extra={"fields": mapping}` instead. Only tracebacks span several lines, each marked with
`|`.

With `[log] format = "json"`, each line is an object with `time`, `level`, `node`, `event`, `logger` and `fields`, plus
`exception` and `traceback` for errors.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import IO, Any, Final, Literal

import msgspec

from node.host.runtime import sd_notify
from node.host.runtime.plain_text import json_text

LogFormat = Literal["text", "json"]
LINE_CHARACTERS_MAX: Final = 8_192
_TRACEBACK_MARGIN: Final = "    | "
# Libraries that log every request or frame. At DEBUG, botocore also logs session tokens.
_CHATTY: Final = ("botocore", "urllib3", "httpx", "httpcore", "hypercorn.access", "websockets", "trio-websocket")

log = logging.getLogger(__name__)


def fields(**pairs: object) -> dict[str, Mapping[str, object]]:
    """Build the key=value pairs for a log call: `log.info("elected leader", extra=fields(term=4))`."""
    return {"fields": pairs}


def configure(node: str, level: str, stream: IO[str] | None = None, *, form: LogFormat = "text") -> None:
    """Send all logs of this process to `stream` (default: stderr), replacing any existing handlers."""
    stream = sys.stderr if stream is None else stream
    formatter = JsonFormatter(node) if form == "json" else LineFormatter(node)
    handler = logging.StreamHandler(stream)
    handler.setFormatter(_JournalFormatter(formatter) if sd_notify.is_journal(stream) else formatter)
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level)
    for name in _CHATTY:
        logging.getLogger(name).setLevel(max(logging.WARNING, root.level))
    logging.captureWarnings(True)


class LineFormatter(logging.Formatter):
    """Single-line text formatter. Values with spaces, quotes, `=` or control characters are quoted and escaped."""

    def __init__(self, node: str) -> None:
        super().__init__()
        self._node = node

    def format(self, record: logging.LogRecord) -> str:
        head = f"{_time(record)} {record.levelname:<7} {self._node}"
        parts = [head, _one_line(record.getMessage())]
        pairs: Any = getattr(record, "fields", None)
        if isinstance(pairs, Mapping):
            parts += [f"{key}={_value(value)}" for key, value in pairs.items()]
        trace = ""
        if record.exc_info and record.exc_info[1] is not None:
            error = record.exc_info[1]
            parts.append(f"exception={_value(f'{type(error).__name__}: {error}')}")
            trace = "".join(
                f"\n{_TRACEBACK_MARGIN}{line}" for line in self.formatException(record.exc_info).splitlines()
            )
        line = " ".join(parts)
        if len(line) > LINE_CHARACTERS_MAX:
            line = f"{line[:LINE_CHARACTERS_MAX]}… ({len(line)} characters)"
        return line + trace


class JsonFormatter(logging.Formatter):
    """JSON formatter. Numbers stay numbers, and other values become strings."""

    def __init__(self, node: str) -> None:
        super().__init__()
        self._node = node

    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, object] = {
            "time": _time(record),
            "level": record.levelname,
            "node": self._node,
            "event": _cut(record.getMessage()),
            "logger": record.name,
        }
        pairs: Any = getattr(record, "fields", None)
        if isinstance(pairs, Mapping):
            line["fields"] = {str(key): _plain(value) for key, value in pairs.items()}
        if record.exc_info and record.exc_info[1] is not None:
            error = record.exc_info[1]
            line["exception"] = _cut(f"{type(error).__name__}: {error}")
            line["traceback"] = self.formatException(record.exc_info).splitlines()
        return json_text(msgspec.json.encode(line), None)


class _JournalFormatter(logging.Formatter):
    """Wrapper that adds systemd journal priorities to another formatter's output."""

    def __init__(self, formatter: logging.Formatter) -> None:
        super().__init__()
        self._formatter = formatter

    def format(self, record: logging.LogRecord) -> str:
        return sd_notify.with_priority(record.levelno, self._formatter.format(record))


class RoleLog:
    """A listener that logs each change of this node's Raft role or of the leader."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._role: str | None = None
        self._leader: str | None = None

    def changed(self, role: str, leader: str | None, term: int) -> None:
        """Log a change of Raft role or leader. `role` is leader, follower or candidate; `leader` is the leader, if
        known.
        """
        was, self._role = self._role, role
        known, self._leader = self._leader, leader
        if role == "leader":
            if was != "leader":
                log.info("elected leader", extra=fields(term=term))
        elif was == "leader":
            log.warning("stepped down", extra=fields(term=term, leader=leader or "unknown"))
        elif role == "candidate":
            if was is None:
                log.info("looking for a leader", extra=fields(term=term))
            elif was != "candidate":
                log.warning("no contact with a leader; starting an election", extra=fields(term=term))
        elif leader is None:
            if known is not None:
                log.warning("lost contact with the leader", extra=fields(term=term, was=known))
        elif leader != known or was == "candidate":
            log.info("follows", extra=fields(leader=leader, term=term))


def _time(record: logging.LogRecord) -> str:
    when = datetime.fromtimestamp(record.created, UTC)
    return f"{when:%Y-%m-%dT%H:%M:%S}.{when.microsecond // 1000:03d}Z"


def _plain(value: object) -> object:
    """Convert a log field's value for JSON: keep None, floats and 64-bit integers, and turn anything else into text."""
    if value is None or isinstance(value, float) or (isinstance(value, int) and abs(value) < 2**63):
        return value
    return _cut(str(value))


def _cut(text: str) -> str:
    if len(text) > LINE_CHARACTERS_MAX:
        text = f"{text[:LINE_CHARACTERS_MAX]}… ({len(text)} characters)"
    return text.encode("utf-8", "backslashreplace").decode()  # file names may contain lone surrogates


def _one_line(text: str) -> str:
    """Escape control characters, so that client input cannot forge a log line."""
    return text if text.isprintable() else "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)


def _value(value: object) -> str:
    if isinstance(value, float):
        return f"{value:.6g}"
    text = _one_line(str(value))
    if text and not any(character in ' "=' for character in text):
        return text
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
