"""Each declared metric has a unique name and appears where it is declared to."""

from __future__ import annotations

from collections import Counter

from api.services.metrics import METRICS, MetricSpec
from tests.api.exchange import Node, client


def test_metric_names_are_unique() -> None:
    names = Counter((figure.name, figure.labels) for figure in METRICS)
    places = Counter(place for figure in METRICS for place in figure.places)
    assert [name for name, count in (names + places).items() if count > 1] == []  # type: ignore[operator]


def test_a_metrics_default_name_comes_from_its_first_json_key() -> None:
    def called(*places: str) -> str:
        return MetricSpec("", lambda _: 0, places).name

    assert called("performance.loop_lag_ms", "cluster.lag") == "loop_lag_seconds"
    assert called("storage.archive.days") == "archive_days"


async def test_json_responses_and_prometheus_agree(node: Node) -> None:
    async with client(node) as http:
        cluster = (await http.get("/api/cluster")).json()["data"]
        metrics = (await http.get("/metrics")).text
    assert f"qaexchange_raft_term {cluster['term']:.1f}\n" in metrics
