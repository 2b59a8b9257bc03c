"""Error messages for DIFF clients. They are in Chinese, because those clients show them directly to traders."""

from __future__ import annotations

from typing import Final

from api.base.errors import CATALOGUE, ErrorBody, Malformed

_STANDARD_MESSAGES: Final = {entry.code: entry.message for entry in CATALOGUE}


def malformed(detail_zh: str) -> Malformed:
    """Return a Malformed error with a Chinese explanation."""
    return Malformed("", zh=detail_zh)


def display_text(error: ErrorBody) -> str:
    """Return the error's Chinese message. The English one is appended if it has details that the Chinese one lacks."""
    if "：" in error.message_zh or error.message == _STANDARD_MESSAGES.get(error.code):
        return error.message_zh
    return f"{error.message_zh} ({error.message})"
