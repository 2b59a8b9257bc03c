"""No query sees a key in the audit trail, wherever its row is stored."""

from __future__ import annotations

import polars as pl

from storage.history import AUDIT
from storage.queries.dataframes import TableScan
from tests.storage.days import Days

PUBLIC_PART = "qxk_U00000001_0123456789ab_"


class DaysWithKeys(Days):
    def _step(self):
        super()._step()
        key = PUBLIC_PART + "s3cr3t-_" * 4
        self._put(AUDIT, actor="", action="EndKey", subject=key, code=0, detail=f"key {key}!")


def test_keys_are_hidden_before_filters_run(tmp_path):
    (rows,) = DaysWithKeys(tmp_path, 5, steps=10).view().frames([TableScan("audit")])
    texts = rows.filter(action="EndKey").select("subject", "detail").collect().rows()
    assert texts == 50 * [(f"{PUBLIC_PART}[redacted]", f"key {PUBLIC_PART}[redacted]!")]
    assert rows.filter(pl.col("detail").str.contains("s3cr")).collect().is_empty()
