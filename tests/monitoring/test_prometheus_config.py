"""`monitoring write` updates the cluster's job, and keeps the rest of the operator's prometheus.yml."""

import random

import pytest
import yaml
from typer.testing import CliRunner

from node.cli.operations.monitoring import app
from node.host.config.loader import load_config
from node.ops.monitoring import monitoring_files
from node.ops.monitoring.prometheus_config import merge

OWN = """\
# 值班: ask the night shift
alerting:
  alertmanagers:
  - static_configs:
    - targets: ['127.0.0.1:9093']  # the pager
rule_files:
  # none yet

scrape_configs:
  - job_name: machines
    basic_auth: {username: 'on', password: 0123}
    static_configs: [{targets: ['127.0.0.1:9100']}]
"""


def cluster(directory, ports=(8101,), clients="plain"):
    text = f'[cluster]\nid = "shop"\n[tls]\nclients = "{clients}"\n'
    for port in ports:
        text += f'[[nodes]]\nname = "n{port}"\nraft = "127.0.0.1:{port - 1000}"\napi = "127.0.0.1:{port}"\n'
    (directory / "cluster.toml").write_text(text)
    return load_config(directory / "cluster.toml", {})


def test_only_the_job_follows_changes_of_the_cluster(tmp_path):
    path = tmp_path / "prometheus.yml"
    path.write_text(OWN, "utf-8")
    with pytest.raises(monitoring_files.MonitoringError, match="--replace"):
        monitoring_files.write(cluster(tmp_path), tmp_path)
    rng = random.Random(1)
    for _ in range(8):
        ports = rng.sample(range(8101, 8107), rng.choice((1, 3, 5)))
        clients = rng.choice(("plain", "tls"))
        config = cluster(tmp_path, ports, clients)
        monitoring_files.write(config, tmp_path, replace=True)
        assert monitoring_files.write(config, tmp_path) == []
        text = path.read_text("utf-8")
        written = yaml.safe_load(text)
        job = written["scrape_configs"].pop()
        assert written == yaml.safe_load(OWN) | {"rule_files": ["rules.yml"]}
        assert all(part in text for part in ("# 值班", "# the pager", "# none yet", "0123"))
        assert sorted(job["static_configs"][0]["targets"]) == [f"127.0.0.1:{port}" for port in sorted(ports)]
        assert (job.get("scheme") == "https") == bool(job.get("tls_config")) == (clients == "tls")


def test_the_job_keeps_its_labels_and_settings_and_the_rules_load_once(tmp_path):
    groups = [{"targets": [f"127.0.0.1:{port}"], "labels": {"site": f"s{port}"}} for port in (8101, 8102)]
    job = {"job_name": "shop", "scrape_interval": "5s", "static_configs": groups}
    own = {"rule_files": [f"{tmp_path}/rule*.yml"], "scrape_configs": [job]}
    path = tmp_path / "prometheus.yml"
    path.write_text(yaml.safe_dump(own))
    monitoring_files.write(cluster(tmp_path, (8101, 8102, 8103)), tmp_path, replace=True)
    groups.append({"targets": ["127.0.0.1:8103"]})
    assert yaml.safe_load(path.read_text()) == own


def test_the_operators_ca_file_stays_if_the_cluster_has_none(tmp_path):
    generated = monitoring_files.scrape(cluster(tmp_path)) + "    scheme: https\n"
    own = generated + "    tls_config: {ca_file: /etc/company-ca.pem}\n"
    assert merge(own, generated, tmp_path) == own


EMPTIED_GROUP = """\
scrape_configs:
  - job_name: shop
    static_configs:
      - targets: ['127.0.0.1:8101']
      - targets:  # its only machine is gone
          - 127.0.0.1:8109
        labels: {site: b}
"""


def run_write(directory):
    return CliRunner().invoke(app, ["write", str(directory), "--replace", "--config", str(cluster(directory).path)])


@pytest.mark.parametrize("own", ["mine", "alerting: [", "scrape_configs: 3", OWN + "---\n", EMPTIED_GROUP])
def test_a_file_that_cannot_be_edited_is_left_alone_and_the_job_is_printed(tmp_path, own):
    (tmp_path / "prometheus.yml").write_text(own, "utf-8")
    result = run_write(tmp_path)
    assert isinstance(result.exception, monitoring_files.NotMerged)
    assert (tmp_path / "prometheus.yml").read_text("utf-8") == own
    (job,) = yaml.safe_load(result.stdout.partition("\n\n")[2])
    assert job["static_configs"] == [{"targets": ["127.0.0.1:8101"]}]
    assert (tmp_path / "rules.yml").exists()


def test_own_rules_are_copied_and_the_missing_alertmanager_is_named(tmp_path):
    (tmp_path / "prometheus.yml").write_text("# nothing yet")
    (tmp_path / "rules.yml").write_text("mine")
    result = run_write(tmp_path)
    assert result.exit_code == 0 and "names no Alertmanager" in result.stderr
    assert "rules.yml.old" in result.stderr
    assert (tmp_path / "rules.yml.old").read_text() == "mine"
    assert yaml.safe_load((tmp_path / "prometheus.yml").read_text())["rule_files"] == ["rules.yml"]


def test_an_unrelated_job_with_the_clusters_name_stays_in_a_copy(tmp_path):
    own = OWN.replace("machines", "shop")
    (tmp_path / "prometheus.yml").write_text(own, "utf-8")
    result = run_write(tmp_path)
    assert result.exit_code == 0
    assert "prometheus.yml.old" in result.stderr
    assert (tmp_path / "prometheus.yml.old").read_text("utf-8") == own


def test_the_rules_load_once_whatever_path_names_the_directory(tmp_path):
    generated = monitoring_files.scrape(cluster(tmp_path))
    patterns = [f"{tmp_path}/rul*.yml"]
    merged = merge(yaml.safe_dump({"rule_files": patterns}), generated, tmp_path / ".." / tmp_path.name)
    assert yaml.safe_load(merged)["rule_files"] == patterns


def test_unquoted_labels_keep_their_spelling(tmp_path):
    labels = "labels: {live: True, country: +86, version: +1.10, since: 2026-01-05T01:02:03Z, rack: 0x1F}"
    own = f"scrape_configs:\n  - job_name: machines\n    static_configs:\n      - {labels}\n"
    merged = merge(own, monitoring_files.scrape(cluster(tmp_path)), tmp_path)
    assert labels in merged
    assert [job["job_name"] for job in yaml.safe_load(merged)["scrape_configs"]] == ["machines", "shop"]
