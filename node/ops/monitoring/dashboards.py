"""Generator of the Grafana dashboards in `monitoring/dashboards`.

    python -m node.ops.monitoring.dashboards      # writes the JSON files; a test checks that they are current

Panels are laid out on Grafana's 24-column grid. The user selects `$datasource` and `$job` at the top of the page.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from node.ops.monitoring.monitoring_files import DASHBOARDS, directory

SCHEMA: Final = 39  # Grafana 10's schema version; later versions migrate it
COLUMNS: Final = 24
HEIGHT: Final = 8
SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
NODE: Final = "{{instance}}"


@dataclass(frozen=True, slots=True)
class Panel:
    """One dashboard panel. `queries` holds (PromQL, legend) pairs."""

    title: str
    about: str
    unit: str  # Grafana unit id
    queries: Sequence[tuple[str, str]]
    width: int = 8
    kind: str = "timeseries"

    def render(self, number: int, x: int, y: int) -> dict[str, Any]:
        return {
            "id": number,
            "type": self.kind,
            "title": self.title,
            "description": self.about,
            "datasource": SOURCE,
            "gridPos": {"h": HEIGHT, "w": self.width, "x": x, "y": y},
            "fieldConfig": {"defaults": {"unit": self.unit, "min": 0}, "overrides": []},
            "options": {"legend": {"displayMode": "list", "placement": "bottom"}, "tooltip": {"mode": "multi"}}
            if self.kind == "timeseries"
            else {"reduceOptions": {"calcs": ["lastNotNull"]}, "colorMode": "value", "textMode": "value_and_name"},
            "targets": [
                {"refId": chr(ord("A") + position), "datasource": SOURCE, "expr": query, "legendFormat": name}
                for position, (query, name) in enumerate(self.queries)
            ],
        }


def _quantiles(name: str, by: str = "job") -> list[tuple[str, str]]:
    """Return the p50 and p99 queries for a histogram."""
    rate = f'sum by ({by}, le) (rate(qaexchange_{name}_duration_seconds_bucket{{job="$job"}}[$__rate_interval]))'
    legend = f"{NODE} " if by == "instance" else ""
    return [(f"histogram_quantile({share}, {rate})", f"{legend}p{share * 100:g}") for share in (0.5, 0.99)]


def _each(metric: str, labels: str = "", legend: str = NODE) -> list[tuple[str, str]]:
    return [(f'{metric}{{job="$job"{labels}}}', legend)]


def _rate(metric: str, by: str, legend: str, how: str = "sum") -> list[tuple[str, str]]:
    return [(f'{how} by ({by}) (rate({metric}{{job="$job"}}[$__rate_interval]))', legend)]


CLUSTER: Final = (
    Panel("Leader with quorum", "1 if the node accepts orders. Exactly one node should.", "none",
          _each("qaexchange_raft_can_commit"), 6, "stat"),
    Panel("Reachable voters", "Voting members that each node can reach, including itself.", "none",
          _each("qaexchange_raft_voters_reachable"), 6, "stat"),
    Panel("Release", "The release that each node runs.", "none",
          [('qaexchange_info{job="$job"}', "{{node}} {{release}}")], 6, "stat"),
    Panel("Time without a leader", "Time since each node last had contact with a leader.",
          "s", _each("qaexchange_raft_leaderless_seconds"), 6,
          "stat"),
    Panel("Commit", "Time from the submission of an order to its execution, on the leader.", "s", _quantiles("commit")),
    Panel("Queue", "Time that submissions wait before they are appended to the log.", "s", _quantiles("queue")),
    Panel("Acknowledgement", "Time until an entry is on a majority of nodes and the leader has applied it.", "s",
          _quantiles("acknowledgement")),
    Panel("Log sync", "Time that each node takes to sync its log to disk.", "s", _quantiles("log_sync", "instance")),
    Panel("Apply", "Time that the exchange takes to apply a committed entry.", "s", _quantiles("apply", "instance")),
    Panel("Raft scheduling delay",
          "Time that Raft waits for the event loop (p99). More than a few tens of ms is too long.", "s",
          [('histogram_quantile(0.99, sum by (instance, le) (rate('
            'qaexchange_raft_turn_wait_seconds_bucket{job="$job"}[$__rate_interval])))', NODE)]),
    Panel("Follower lag", "Log entries by which each follower trails the leader.", "none",
          _each("qaexchange_raft_peer_lag_entries", legend="{{peer}}")),
    Panel("Terms", "The Raft term. Each increase is an election.", "none", _each("qaexchange_raft_term")),
    Panel("Clocks", "Offset of each node's clock from the majority's clocks.",
          "s", [('abs(qaexchange_clock_off_seconds{job="$job"})', NODE)]),
    Panel("Disk", "Used fraction of the file system that holds the data directory.", "percentunit",
          [('1 - qaexchange_disk_free_bytes{job="$job"} / qaexchange_disk_bytes{job="$job"}', NODE)]),
    Panel("Log", "Size of the log entries that each node holds on disk and in memory.",
          "bytes", _each("qaexchange_log_bytes")),
    Panel("Memory", "Resident memory of the node process.", "bytes", _each("process_resident_memory_bytes")),
    Panel("Processor", "CPU cores used by each node. One thread does nearly all the work.", "none",
          _rate("process_cpu_seconds_total", "instance", NODE)),
    Panel("Certificates", "Time until each certificate expires.", "s",
          _each("qaexchange_certificate_remaining_seconds", legend="{{instance}} {{shown_to}}")),
    Panel("Snapshot", "Age of the last entry in the latest snapshot.", "s", _each("qaexchange_snapshot_age_seconds")),
)  # fmt: skip

MARKET: Final = (
    Panel("Orders", "Orders accepted per second.", "ops", _rate("qaexchange_orders_total", "job", "orders", "max"), 12),
    Panel("Trades", "Trades per second.", "ops", _rate("qaexchange_trades_total", "job", "trades", "max"), 12),
    Panel("Rejected commands", "Commands that the exchange rejects per second, by reason.", "ops",
          [('max by (name) (rate(qaexchange_rejects_total{job="$job"}[$__rate_interval]))', "{{name}}")], 12),
    Panel("Orders in memory", "Live and finished orders in the exchange state.", "none",
          [('max(qaexchange_orders_held{job="$job"})', "orders")], 12),
    Panel("Debts and insurance fund",
          "Total owed by accounts with a negative balance, and the insurance fund that covers it. "
          "Empty unless Prometheus sends an API key, or [api] public_fund_metrics is true.", "currencyCNY",
          [('max(qaexchange_debts_yuan{job="$job"})', "debts"), ('max(qaexchange_fund_yuan{job="$job"})', "fund")]),
    Panel("Liquidations", "Accounts that are being liquidated.", "none",
          [('max(qaexchange_liquidations_running{job="$job"})', "accounts")]),
    Panel("Users, accounts and instruments", "Number of users, accounts and instruments.", "none",
          [(f'max(qaexchange_{name}{{job="$job"}})', name) for name in ("users", "accounts", "instruments")]),
    Panel("History", "Applied log entries that are not yet durable in the history.", "none",
          [('qaexchange_raft_index{job="$job",stage="applied"} - on (instance) '
            'qaexchange_history_index{job="$job",stage="durable"}', NODE)], 12),
    Panel("Rows", "Rows in the history, excluding the archive.", "none", _each("qaexchange_history_rows"), 12),
)  # fmt: skip

CLIENTS: Final = (
    Panel("Sockets", "Authenticated WebSocket connections.", "none", _each("qaexchange_sockets")),
    Panel("Connections", "Open connections of all kinds.", "none", _each("qaexchange_queue", ',queue="connections"')),
    Panel("Load shedding", "Commands rejected per second because the queueing delay is too high.", "ops",
          _rate("qaexchange_commands_crowded_out_total", "instance", NODE)),
    Panel("REST responses", "Responses per second, by HTTP status.", "reqps",
          _rate("qaexchange_http_answers_total", "status", "{{status}}"), 12),
    Panel("REST latency", "Time from the last byte of a request to its response.", "s", _quantiles("http"), 12),
    Panel("Queues", "Fill level of each queue. A full queue rejects new work.", "percentunit",
          [('max by (queue) (qaexchange_queue{job="$job"} / qaexchange_queue_max{job="$job"})', "{{queue}}")], 12),
    Panel("Fan-out", "Time to pass an entry's events to streams, books, candles and history.",
          "s", _quantiles("fan_out"), 12),
)  # fmt: skip

ALL: Final = {
    "cluster": ("qaexchange: cluster", CLUSTER),
    "market": ("qaexchange: market", MARKET),
    "clients": ("qaexchange: clients", CLIENTS),
}


def _lay_out(panels: Sequence[Panel]) -> Iterator[dict[str, Any]]:
    """Lay out the panels from left to right, wrapping into rows."""
    x = y = 0
    for number, panel in enumerate(panels, 1):
        if x + panel.width > COLUMNS:
            x, y = 0, y + HEIGHT
        yield panel.render(number, x, y)
        x += panel.width


def dashboard(name: str) -> dict[str, Any]:
    """Return a dashboard in Grafana's import format."""
    title, panels = ALL[name]
    variables = [
        {"name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus"},
        {
            "name": "job",
            "label": "Cluster",
            "type": "query",
            "datasource": SOURCE,
            "definition": "label_values(qaexchange_raft_term, job)",
            "query": {"query": "label_values(qaexchange_raft_term, job)", "refId": "job"},
            "refresh": 2,
            "sort": 1,
        },
    ]
    links = {"type": "dashboards", "tags": ["qaexchange"], "title": "", "keepTime": True, "includeVars": True}
    return {
        "id": None,
        "uid": f"qaexchange-{name}",
        "title": title,
        "tags": ["qaexchange"],
        "timezone": "browser",
        "editable": True,
        "graphTooltip": 1,
        "schemaVersion": SCHEMA,
        "version": 1,
        "refresh": "30s",
        "time": {"from": "now-3h", "to": "now"},
        "timepicker": {},
        "annotations": {"list": []},
        "links": [links],
        "templating": {"list": variables},
        "panels": list(_lay_out(panels)),
    }


def to_json(name: str) -> str:
    return json.dumps(dashboard(name), indent=1) + "\n"


if __name__ == "__main__":
    for each in ALL:
        (directory() / DASHBOARDS / f"{each}.json").write_text(to_json(each), "utf-8")
