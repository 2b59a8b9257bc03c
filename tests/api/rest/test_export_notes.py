"""An export that differs from what was requested says so."""

import warnings

import pytest

from api.ports import QueryLimits
from qaexchange import TrioClient, export_notes
from tests.api.exchange import PASSWORD
from tests.api.rest.test_history_queries import sql, traded


@pytest.mark.integration
async def test_the_client_warns_of_each_cut_file_and_of_ignored_filters(node, monkeypatch):
    await traded(node)
    monkeypatch.setattr(node.applied.queries, "limits", QueryLimits(export_rows_max=1))
    async with TrioClient([node.url], timeout_s=100) as program:
        await program.login("alice", PASSWORD)
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("default", RuntimeWarning)
            await program.export(sql="SELECT * FROM trades LIMIT 1")
            await program.export(table="trades")
            await program.export_query(sql("SELECT * FROM trades"), format="parquet")
            await program.export(sql="SELECT COUNT(*) FROM trades", start_ns=5)
    cut = "the file was truncated to 1 rows; export fewer days at a time to get all"
    ignored = "start_ns was ignored, because it applies only to table; with sql, use WHERE"
    assert [str(warning.message) for warning in warned if warning.category is RuntimeWarning] == [cut, cut, ignored]


def test_the_headers_of_an_older_node_become_notes():
    assert export_notes.read({"x-truncated": "false"}) == ()
    assert export_notes.read({"x-truncated": "true", "x-row-count": "2"}) == ("the file was truncated to 2 rows",)
    assert export_notes.read({"x-gaps": "[[3,9]]"}) == ("the file lacks the rows of log entries [[3,9]]",)
