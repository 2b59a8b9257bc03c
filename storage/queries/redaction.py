"""Hides API keys and tokens in the audit trail as its rows are read, because earlier releases stored them.

This happens before any filter or expression runs, so a query cannot spell a key out. Stored rows never change.
"""

from __future__ import annotations

from typing import Final

import polars as pl

from storage.history import AUDIT
from storage.schema import Table

# The patterns of `api.access.identity.redaction`. Neither package may import the other.
CREDENTIAL: Final = (
    r"(qxk_U[0-9]{8,}_[0-9a-f]{12}_)[A-Za-z0-9_-]{16,32}|(eyJ)[A-Za-z0-9_-]{8,200}\.eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+"
)
_SECRET: Final = "|".join(f"[0-9A-Fa-f]{{{at}}}[G-Zg-z_-][A-Za-z0-9_-]{{{31 - at}}}" for at in range(32))
CTP_PASSWORD: Final = rf"(^|[^A-Za-z0-9_-]|\\[nrt])([0-9a-f]{{7}}_)(?:{_SECRET})($|[^A-Za-z0-9_-])"


def redact_rows[Frame: (pl.DataFrame, pl.LazyFrame)](table: Table, rows: Frame) -> Frame:
    """Redact the free text in rows of the audit trail. Return the rows of any other table as they are."""
    if table is not AUDIT:
        return rows
    texts = [name for name in ("subject", "detail") if name in rows.collect_schema()]
    return rows.with_columns(_redacted(pl.col(name)) for name in texts)


def _redacted(text: pl.Expr) -> pl.Expr:
    text = text.str.replace_all(CREDENTIAL, "${1}${2}[redacted]")
    for _ in range(2):  # two words may share the character between them
        text = text.str.replace_all(CTP_PASSWORD, "${1}${2}[redacted]${3}")
    return text
