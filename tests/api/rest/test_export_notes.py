"""An export that differs from what was requested says so."""

import warnings

import pytest

from api.base.ports import QueryLimits
from qaexchange import ClientError, TrioClient
from tests.api.exchange import PASSWORD
from tests.api.rest.test_history_queries import sql, traded


@pytest.mark.integration
async def test_the_client_warns_of_each_cut_file(node, monkeypatch):
    await traded(node)
    monkeypatch.setattr(node.applied.queries, "limits", QueryLimits(export_rows_max=1))
    async with TrioClient([node.url], timeout_s=100) as program:
        await program.login("alice", PASSWORD)
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("default", RuntimeWarning)
            await program.export(sql="SELECT * FROM trades LIMIT 1")
            await program.export(table="trades")
            await program.export_query(sql("SELECT * FROM trades"), format="parquet")
    cut = "the file was truncated to 1 rows; export fewer days at a time to get all"
    assert [str(warning.message) for warning in warned if warning.category is RuntimeWarning] == [cut, cut]


async def test_an_export_of_sql_rejects_the_filters_of_a_table(node):
    await traded(node)
    async with TrioClient([node.url], timeout_s=100) as program:
        await program.login("alice", PASSWORD)
        for name, value in {"start_ns": 5, "end_ns": 5, "account_id": "ACC_1", "instrument_id": "cu"}.items():
            with pytest.raises(ClientError, match=f"{name} filters only a table.*WHERE"):
                await program.export(sql="SELECT * FROM fills", **{name: value})
