"""The table of error codes in docs/errors.md, generated from the catalogue in `api.base.errors`.

python -m api.server.spec.error_codes      # regenerates the table; a test checks it
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from api.base import errors
from api.base.errors import ErrorCode, Retry

PATH: Final = Path(__file__).parents[3] / "docs" / "errors.md"
_TABLE: Final = re.compile(r"(<!-- begin errors -->\n).*(<!-- end errors -->)", re.DOTALL)

_RETRIES: Final[dict[ErrorCode, tuple[Retry, ...]]] = {
    errors.INTERNAL_ERROR: ("same_id",),
    errors.OUTCOME_UNKNOWN: ("same_id",),
    errors.NOT_LEADER: ("after_ms",),
    errors.NO_QUORUM: ("after_ms",),
    errors.OVERLOADED: ("after_ms", "no"),
    errors.REMOVED: ("after_ms",),
    errors.DISK_FULL: ("after_ms",),
    errors.TOO_MANY_REQUESTS: ("after_ms", "no"),
    errors.CHANGES_MISSING: ("after_ms",),
    errors.LOGIN_DELAYED: ("after_ms",),
    errors.SERVICE_UNAVAILABLE: ("after_ms", "no"),
}


def retries(code: ErrorCode) -> tuple[Retry, ...]:
    """Return the possible values of the `retry` field, which tells clients how to retry, for an error code."""
    return _RETRIES.get(code, ("after_ms",) if code.code in errors.RETRY_MS_OF_REJECT else ("no",))


def render_page(text: str) -> str:
    """Return the text of docs/errors.md with its table regenerated."""
    lines = ["| Name | Code | HTTP status | Retry | Message | 中文 |", "|---|---|---|---|---|---|"]
    for code in errors.CATALOGUE:
        retry = " or ".join(f"`{one}`" for one in retries(code))
        lines.append(f"| `{code.name}` | {code.code} | {code.status} | {retry} | {code.message} | {code.message_zh} |")
    return _TABLE.sub(lambda found: found[1] + "\n".join(lines) + "\n" + found[2], text)


if __name__ == "__main__":
    PATH.write_text(render_page(PATH.read_text("utf-8")), "utf-8")
