"""Errors and per-cell problems reported by the table reader."""

from __future__ import annotations

from typing import Final

from qaexchange.bodies.admin.tables import TableProblem

VALUE_SHOWN_MAX: Final = 80  # characters


class Unreadable(ValueError):
    """A table or a cell cannot be read. The message says what to write instead, in English and in Chinese."""

    def __init__(self, message: str, message_zh: str, line: int = 0) -> None:
        super().__init__(f"line {line}: {message}" if line else message)
        self.message = message
        self.message_zh = message_zh
        self.line = line

    def at(self, line: int = 0, column: str = "", value: str = "") -> TableProblem:
        """Convert this parse error to an error report (`TableProblem`) for the given line and column of a table."""
        return problem(line or self.line, column, value, self.message, self.message_zh)


def problem(line: int, column: str, value: str, message: str, message_zh: str) -> TableProblem:
    return TableProblem(line, shortened(column), shortened(value), message, message_zh)


def shortened(text: str) -> str:
    return text if len(text) <= VALUE_SHOWN_MAX else f"{text[:VALUE_SHOWN_MAX]}…"
