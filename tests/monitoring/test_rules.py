"""The Prometheus rules are valid, and each alert fires only for its condition and is documented."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from node.host.config.loader import load_config
from node.ops.local.cluster import LocalCluster
from node.ops.monitoring import monitoring_files
from tests.monitoring import ROOT, promtool
from tests.monitoring.scenarios import RULES, alerts

NODES = ("n1", "n2", "n3")  # n1 is the leader
OFTEN = "x400"  # enough repetitions for the whole test
ALWAYS = f"+0{OFTEN}"

# Series of a healthy cluster: (metric, labels, value) on every node, or only on the leader.
HEALTHY: dict[str, Any] = {
    "up": "1",
    "qaexchange_raft_can_commit": {"n1": "1", "n2": "0", "n3": "0"},
    "qaexchange_raft_term": "3",
    'qaexchange_raft_peer_heard_seconds{peer="n3"}': {"n1": "0.1", "n2": "700"},
    'qaexchange_raft_peer_lag_entries{peer="n3"}': {"n1": "2"},
    'qaexchange_raft_member_fault{peer="n3",cause="unreachable"}': {"n1": "0"},
    'qaexchange_raft_member_fault{peer="n3",cause="unsynced"}': {"n1": "0"},
    "qaexchange_history_stalled": "0",
    "qaexchange_clock_seconds": "9+{step}x400",
    'qaexchange_raft_index{stage="applied"}': "150000",
    "qaexchange_snapshot_index": "100000",
    "qaexchange_snapshot_entries": "100000",
    "qaexchange_state_mark_index": "149000",
    "qaexchange_state_mark_hash": "281474976710655",
    'qaexchange_info{release="0.5.0"}': "1",
    "qaexchange_disk_bytes": "100",
    "qaexchange_disk_free_bytes": "50",
    "qaexchange_clock_off_seconds": "-1.5",
    'qaexchange_certificate_remaining_seconds{shown_to="members"}': str(31 * 86_400),
    "qaexchange_history_missing_entries": "0",
    'qaexchange_task_failures_total{task="mail"}': "3",
    "qaexchange_backup_timestamp_seconds": {"n2": "0+{step}x400"},  # a new backup at every step
    "qaexchange_backup_failed": "0",
    "qaexchange_commands_crowded_out_total": "1000",
    'qaexchange_queue{queue="commands"}': "15000",
    'qaexchange_queue_max{queue="commands"}': "20000",
    'qaexchange_problem{kind="debts"}': "0",
    "qaexchange_calendar_ends": "0",
    "qaexchange_live_prices_silent": "0",
    "qaexchange_settlement_overdue_seconds": "0",
    'qaexchange_log_sync_duration_seconds_bucket{le="0.05"}': "0+10x400",
    'qaexchange_log_sync_duration_seconds_bucket{le="0.1"}': "0+10x400",
    'qaexchange_log_sync_duration_seconds_bucket{le="+Inf"}': "0+10x400",
    'qaexchange_commit_duration_seconds_bucket{le="0.25"}': "0+10x400",
    'qaexchange_commit_duration_seconds_bucket{le="1"}': "0+10x400",
    'qaexchange_commit_duration_seconds_bucket{le="+Inf"}': "0+10x400",
}
SILENT = {name: {} for name in HEALTHY}

# Faults, as changes to the healthy series, with the alerts that must fire within 20 minutes.
SOON: list[tuple[dict[str, Any], set[str]]] = [
    ({}, set()),
    ({"qaexchange_raft_can_commit": "0"}, {"ExchangeNoLeader"}),
    ({'qaexchange_problem{alert="ExchangeCriticalProblem"}': {"n1": "0", "n2": "1"}}, {"ExchangeCriticalProblem"}),
    ({'qaexchange_problem{alert="ExchangeProblem"}': {"n1": "0", "n2": "1"}}, {"ExchangeProblem"}),
    ({'qaexchange_problem{alert="ExchangeClockOff"}': "1"}, set()),  # that rule reads its own metric
    ({"qaexchange_clock_seconds": "600+{step}x400"}, {"ExchangeAllClocksOff"}),
    ({"qaexchange_clock_seconds": "-600+{step}x400"}, {"ExchangeAllClocksOff"}),
    ({"qaexchange_clock_seconds": {"n1": "0+{step}x400", "n2": "600+{step}x400"}}, set()),
    ({"qaexchange_backup_failed": {"n2": "1"}}, {"ExchangeBackupFailed"}),
    (
        {"up": "0", **{name: {} for name in HEALTHY if name != "up"}, "qaexchange_raft_can_commit": "1 1 _x400"},
        {"ExchangeNoLeader", "ExchangeNodeDown"},
    ),
    ({"up": {"n1": "1", "n2": "1", "n3": "0"}}, {"ExchangeNodeDown"}),
    ({'qaexchange_raft_peer_heard_seconds{peer="n3"}': {"n1": "700"}}, {"ExchangeMemberUnheard"}),
    ({'qaexchange_raft_member_fault{peer="n3",cause="unreachable"}': {"n1": "1"}}, {"ExchangeMemberUnheard"}),
    ({'qaexchange_raft_member_fault{peer="n3",cause="distant"}': {"n1": "1"}}, {"ExchangeMemberUnheard"}),
    ({'qaexchange_raft_member_fault{peer="n3",cause="unlinked"}': {"n1": "1"}}, {"ExchangeMemberUnheard"}),
    ({'qaexchange_raft_member_fault{peer="n3",cause="unsynced"}': {"n1": "1"}}, {"ExchangeMemberUnsynced"}),
    ({"qaexchange_history_stalled": {"n1": "0", "n2": "1"}}, {"ExchangeHistoryStalled"}),
    ({'qaexchange_raft_peer_lag_entries{peer="n3"}': {"n1": "5001"}}, {"ExchangeFollowerLags"}),
    ({"qaexchange_state_mark_hash": {"n1": "7", "n2": "7", "n3": "8"}}, {"ExchangeStatesDiffer"}),
    (  # n3 is behind, so its hash is for a different entry
        {
            "qaexchange_state_mark_hash": {"n1": "7", "n2": "7", "n3": "8"},
            "qaexchange_state_mark_index": {"n1": "9", "n2": "9", "n3": "5"},
        },
        set(),
    ),
    ({"qaexchange_raft_term": "0+1x400"}, {"ExchangeLeaderUnsteady"}),
    ({"qaexchange_disk_free_bytes": {"n1": "9", "n2": "50"}}, {"ExchangeDiskNearlyFull"}),
    ({"qaexchange_disk_free_bytes": {"n1": "99-0.1x400", "n2": "50"}}, set()),  # too little history for a forecast
    ({'qaexchange_log_sync_duration_seconds_bucket{le="0.05"}': "0+9x400"}, {"ExchangeSyncsSlow"}),
    ({"qaexchange_snapshot_index": {"n1": "100000", "n2": "0"},
      'qaexchange_raft_index{stage="applied"}': "500001"}, {"ExchangeNoSnapshots"}),
    ({"qaexchange_clock_off_seconds": {"n2": "-2.1"}}, {"ExchangeClockOff"}),
    ({'qaexchange_certificate_remaining_seconds{shown_to="members"}': {"n3": "2505600"}}, {"ExchangeCertificateEnds"}),
    ({"qaexchange_commands_crowded_out_total": {"n1": "0+50x400"}}, {"ExchangeOverloaded"}),
    ({'qaexchange_queue{queue="commands"}': {"n1": "16001"}}, {"ExchangeQueueNearlyFull"}),
    ({'qaexchange_commit_duration_seconds_bucket{le="0.25"}': "0+9x400"}, {"ExchangeCommitsSlow"}),
    ({'qaexchange_task_failures_total{task="mail"}': {"n2": "0+1x400"}}, {"ExchangeTaskFailing"}),
    ({"qaexchange_compiled_failed": {"n1": "0", "n2": "1"}}, {"ExchangeCompiledCodeFailed"}),
    ({"qaexchange_invariant_broken": {"n1": "0", "n2": "1"}}, {"ExchangeInvariantBroken"}),
    ({"qaexchange_live_prices_silent": "1"}, {"ExchangeLivePricesSilent"}),
    ({"qaexchange_settlement_overdue_seconds": "1+15x400"}, {"ExchangeSettlementOverdue"}),
    ({"qaexchange_settlement_overdue_seconds": {"n1": "0", "n2": "0", "n3": "600"}}, set()),  # n3 only lags
    ({'qaexchange_problem{kind="debts"}': "1"}, {"ExchangeDebtsBeyondFund"}),
]  # fmt: skip
# Faults whose alerts must fire within 30 hours.
LATE: list[tuple[dict[str, Any], set[str]]] = [
    ({}, set()),
    (SILENT | {"up": "0", "qaexchange_raft_can_commit": "1 1 _x400"}, {"ExchangeNoLeader", "ExchangeNodeDown"}),
    (SILENT | {"up": "1 1 _x400", "qaexchange_raft_can_commit": "1 1 _x400"}, set()),  # the job was removed
    (SILENT | {"up": "0"}, set()),  # the job of another program
    ({'qaexchange_info{release="0.4.0"}': {"n3": "1"}}, {"ExchangeReleasesDiffer"}),
    ({"qaexchange_backup_timestamp_seconds": {"n2": "3600"}}, {"ExchangeBackupTooOld"}),
    ({"qaexchange_backup_timestamp_seconds": {}}, {"ExchangeBackupTooOld"}),
    ({"qaexchange_history_missing_entries": {"n2": "1"}}, {"ExchangeHistoryIncomplete"}),
    ({"qaexchange_disk_free_bytes": {"n1": "99-1x400", "n2": "50"}}, {"ExchangeDiskNearlyFull"}),
    ({"qaexchange_calendar_ends": "1"}, {"ExchangeCalendarEnds"}),
]
# Faults that are scraped every 15 s, with the alerts that must be firing after 2 minutes.
UNSYNCED = 'qaexchange_raft_member_fault{peer="n3",cause="unsynced"}'
BRIEF: list[tuple[dict[str, Any], set[str]]] = [
    ({UNSYNCED: {"n1": "_x3 1 1 stale _x3", "n2": "_x5 0x3"}}, set()),  # n3 recovered, and n2 took over
    ({UNSYNCED: {"n1": "1x4 stale _x3", "n2": "_x5 1x3"}}, {"ExchangeMemberUnsynced"}),
    ({UNSYNCED: {"n1": "1x4 0 1x2"}}, {"ExchangeMemberUnsynced"}),
]


def series(job: int, changes: dict[str, Any], step_s: int, minutes: int) -> list[dict[str, str]]:
    found = []
    for metric, values in (HEALTHY | changes).items():
        name, _, labels = metric.partition("{")
        for node, value in (values if isinstance(values, dict) else dict.fromkeys(NODES, values)).items():
            where = f'job="{job}",instance="{node}"' + (f",{labels.removesuffix('}')}" if labels else "")
            value = value.replace("{step}", str(step_s)) + ("" if "x" in value else ALWAYS)
            value = value.replace(OFTEN, f"x{minutes * 60 // step_s}")
            found.append({"series": f"{name}{{{where}}}", "values": value})
    return found


@pytest.mark.integration
@pytest.mark.parametrize(
    ("cases", "step_s", "minutes"),
    [(BRIEF, 15, 2), (SOON, 60, 20), (LATE, 1_800, 1_800)],
    ids=["brief", "soon", "late"],
)
def test_alert_fires_only_for_its_condition(
    cases: list[tuple[dict[str, Any], set[str]]], step_s: int, minutes: int, tmp_path: Path
) -> None:
    """All cases share one promtool run. Each is a separate job, named by its position in the list."""
    test = {
        "interval": f"{step_s}s",
        "input_series": [
            one for job, (changes, _) in enumerate(cases) for one in series(job, changes, step_s, minutes)
        ],
        "promql_expr_test": [
            {
                "expr": 'group by (job, alertname) (ALERTS{alertstate="firing"})',
                "eval_time": f"{minutes}m",
                "exp_samples": [
                    {"labels": f'{{job="{job}",alertname="{name}"}}', "value": 1}
                    for job, (_, expected) in enumerate(cases)
                    for name in sorted(expected)
                ],
            }
        ],
    }
    path = tmp_path / "tests.yml"  # JSON is valid YAML
    path.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": f"{step_s}s", "tests": [test]}))
    ran = subprocess.run([promtool(), "test", "rules", str(path)], capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr


def test_every_alert_has_a_case() -> None:
    assert set().union(*(expected for _, expected in SOON + LATE)) == set(alerts())


def test_every_alert_has_a_runbook_section() -> None:
    sections = re.findall(r"^## (Exchange\w+)$", (ROOT / "docs" / "alerts.md").read_text("utf-8"), re.MULTILINE)
    assert sorted(sections) == sorted(alerts())
    for name, rule in alerts().items():
        assert rule["annotations"]["runbook_url"] == f"docs/alerts.md#{name.lower()}"
        assert rule["labels"]["severity"] in ("critical", "warning")


def test_prometheus_accepts_the_generated_files(tmp_path: Path) -> None:
    config = load_config(ROOT / "cluster.toml", {})
    text = (ROOT / "cluster.toml").read_text("utf-8")
    secured = tmp_path / "cluster.toml"
    secured.write_text(text.replace('clients = "plain"', 'clients = "tls"'), "utf-8")
    for number, cluster in enumerate((config, load_config(secured, {}))):
        target = tmp_path / str(number)
        written = monitoring_files.write(cluster, target, "https://wiki.example/exchange/")
        assert {path.name for path in written} >= {"prometheus.yml", "rules.yml"}
        assert monitoring_files.write(cluster, target, "https://wiki.example/exchange") == []
        (job,) = yaml.safe_load((target / "prometheus.yml").read_text("utf-8"))["scrape_configs"]
        assert job["static_configs"][0]["targets"] == [f"{node.api.host}:{node.api.port}" for node in cluster.nodes]
        assert job.get("scheme") == ("https" if number else None)
        assert "runbook_url: https://wiki.example/exchange/alerts.md#" in (target / "rules.yml").read_text("utf-8")
        (target / "rules.yml").write_text("mine")
        with pytest.raises(monitoring_files.MonitoringError, match="--replace"):
            monitoring_files.write(cluster, target)
        assert (target / "rules.yml").read_text() == "mine"
        monitoring_files.write(cluster, target, replace=True)
        # The CA file exists only after `qaexchange init`.
        ran = subprocess.run([promtool(), "check", "rules", str(target / "rules.yml")], capture_output=True, text=True)
        assert ran.returncode == 0, ran.stdout + ran.stderr


def test_the_job_trusts_a_copy_of_the_ca_certificate_without_its_key(tmp_path):
    config = LocalCluster.temporary(tmp_path / "cluster", 1, tls={"clients": "tls"}).config
    original, target = config.tls_dir / "ca.pem", tmp_path / "prometheus"
    certificate = original.read_text()
    original.write_text(original.with_suffix(".key").read_text() + certificate)
    monitoring_files.write(config, target)
    (job,) = yaml.safe_load((target / "prometheus.yml").read_text())["scrape_configs"]
    copy = target / job["tls_config"]["ca_file"]
    assert (copy.parent, copy.read_text()) == (target, certificate)
    assert copy.stat().st_mode == (target / "prometheus.yml").stat().st_mode
