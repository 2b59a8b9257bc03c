"""Lints and renders the Helm chart, and loads the settings that it passes to its Jobs. No cluster is needed."""

import os
import random
import re
import shutil
import subprocess
import sys
from datetime import date
from decimal import Decimal
from pathlib import Path

import pytest
import trio
import yaml

from node.host.config.loader import load_config
from node.host.config.writer import with_table
from node.host.security import certificates
from node.ops.kubernetes import release, settings
from tests.deploy.kubernetes import PAGE
from tests.node.backup.running import running_exchange

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[2]
CHART = ROOT / "deploy/helm"
HELM = shutil.which("helm", path=os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()]))
EVERYTHING = """
image: {tag: 20270104, pullPolicy: Never, pullSecrets: [{name: registry}]}
nodes: 5
restart: 1799098000
storage: {size: 1Ti, className: fast}
spreadBy: topology.kubernetes.io/zone
nodeAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - {weight: 1, preference: {matchExpressions: [{key: disk, operator: Exists}]}}
nodeSelector: {pool: trading}
tolerations: [{key: trading, operator: Exists}]
priorityClassName: high
topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: ScheduleAnyway}]
podAnnotations: {team: "yes"}
service: {type: LoadBalancer, port: 443, annotations: {internal: "true"}, publicNames: [exchange.example.com]}
s3: {existingSecret: bucket}
serviceAccount: {annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::123456789012:role/backups"}}
extraEnv: [{name: QAEXCHANGE_MAIL_PASSWORD, valueFrom: {secretKeyRef: {name: mail, key: password}}}]
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}}
drill: {enabled: true, deadlineSeconds: 100000}
networkPolicy: {enabled: true, clients: [{ipBlock: {cidr: 10.0.0.0/8}}]}
jobs: {podAnnotations: {sidecar: "false"}}
config:
  raft: {install_bytes_max: 68719476737, snapshot_entries: 1000000}
  market: {holidays: [2028-01-03]}
  accounts: {banks: [{id: one, name: '工商 "$(HOME)" $$ {{ x }} <&>'}]}
  contracts: [{exchange: SHFE, product: rb, pre_settlement: 3000, open_rate: 0.0000001}]
"""


def helm(*words, values=""):
    if HELM is None:
        pytest.skip("helm is not installed")
    command = [HELM, *words, CHART, "--values", "-", "--set", "image.repository=registry.invalid/qaexchange"]
    environ = os.environ | {"KUBECONFIG": os.devnull}
    return subprocess.run(command, input=values, env=environ, capture_output=True, text=True)


def render(values="", name="qaexchange"):
    """Return the objects by kind and name, such as "Job qaexchange-roll"."""
    done = helm("template", name, "--namespace", "trading", values=values)
    assert done.returncode == 0, done.stderr
    return {f"{one['kind']} {one['metadata']['name']}": one for one in yaml.safe_load_all(done.stdout) if one}


def loaded(objects, tmp_path, name="qaexchange"):
    annotations = objects[f"Job {name}-prepare"]["spec"]["template"]["metadata"]["annotations"]
    described = release.decode(annotations["qaexchange/release"])
    return settings.write(tmp_path / "cluster.toml", settings.first_file(described), described)


@pytest.mark.parametrize("values", ["", EVERYTHING, "{paused: true, spreadBy: '', config: null}"], ids=range(3))
def test_chart_passes_the_linter_and_the_schemas_and_always_renders_the_same(values):
    validator = pytest.importorskip("kubernetes_validate", reason="kubernetes-validate is not installed")
    linted = helm("lint", "--strict", values=values)
    assert linted.returncode == 0, linted.stdout
    objects = render(values)
    assert objects == render(values)
    assert ("Job qaexchange-roll" in objects) == ("paused" not in values)
    for one in objects.values():
        assert one["metadata"]["namespace"] == "trading"
        if not one["apiVersion"].startswith("monitoring."):
            validator.validate(one, validator.latest_version(), strict=True)


@pytest.mark.parametrize(("kind", "policy"), [("LoadBalancer", "Local"), ("ClusterIP", None)])
def test_a_load_balancer_keeps_the_clients_addresses(kind, policy):
    service = render(f"service: {{type: {kind}}}")["Service qaexchange-api"]
    assert service["spec"].get("externalTrafficPolicy") == policy


def test_settings_arrive_unchanged(tmp_path):
    objects = render(EVERYTHING, "desk")
    config = loaded(objects, tmp_path, "desk")
    assert [node.api_url for node in config.nodes] == [f"https://desk-{number}.desk:8101" for number in range(5)]
    assert {"desk-api.trading.svc.cluster.local", "exchange.example.com"} <= set(config.tls.names)
    assert (config.raft.install_bytes_max, config.raft.snapshot_entries) == (68719476737, 1000000)
    assert list(config.market.holidays) == [date(2028, 1, 3)]
    assert config.accounts.banks[0].name == '工商 "$(HOME)" $$ {{ x }} <&>'
    assert f"open_rate = {Decimal('1e-7'):f}\n" in config.path.read_text("utf-8")
    (container,) = objects["StatefulSet desk"]["spec"]["template"]["spec"]["containers"]
    assert container["image"] == "registry.invalid/qaexchange:20270104"


@pytest.mark.parametrize("values", ["", EVERYTHING, "storage: {className: }"], ids=range(3))
def test_the_first_job_knows_the_storage_of_the_stateful_set(values):
    objects = render(values)
    annotations = objects["Job qaexchange-prepare"]["spec"]["template"]["metadata"]["annotations"]
    described = release.decode(annotations["qaexchange/release"])
    (claim,) = objects["StatefulSet qaexchange"]["spec"]["volumeClaimTemplates"]
    assert described.storage_size == claim["spec"]["resources"]["requests"]["storage"]
    assert described.storage_class == claim["spec"].get("storageClassName", "")


def test_the_manuals_values_are_valid(tmp_path):
    for values in re.findall(r"(?ms)^```yaml\n(.*?)^```$", PAGE):
        assert loaded(render(values), tmp_path).tls.clients == "tls"


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ("nodes: 4", "nodes"),
        ("replicas: 5", "replicas"),
        ("storage: {size: large}", "size"),
        ("paused: 1", "paused"),
        ("clusterDomain:", "clusterDomain"),
        ("{drill: {enabled: true}, config: {backup: {to: none}}}", "no backup to test"),
        ("service: {publicNames: ['https://exchange.example.com']}", "publicNames"),
    ],
)
def test_schema_rejects_a_wrong_value(values, named):
    done = helm("template", "qaexchange", values=values)
    assert done.returncode == 1 and named in done.stderr


def test_a_section_may_be_left_empty():
    assert render("{s3: , serviceAccount: , serviceMonitor: , prometheusRule: , drill: , networkPolicy: }") == render()
    assert render("jobs:").keys() == render().keys()
    enabled = render("{serviceMonitor: {enabled: true}, prometheusRule: {enabled: true}}")
    assert render("{serviceMonitor: {enabled: true, labels: }, prometheusRule: {enabled: true, labels: }}") == enabled


def test_only_the_nodes_own_values_replace_their_pods():
    def template(values):
        return render(values)["StatefulSet qaexchange"]["spec"]["template"]

    default = template("")
    assert template("{waitSeconds: 99, service: {type: NodePort}}") == default
    for values in ("restart: now", "config: {log: {level: DEBUG}}", "service: {publicNames: [a.example.com]}"):
        assert template(values) != default


def test_a_new_role_goes_to_the_nodes_service_account_and_replaces_their_pods():
    objects = render("serviceAccount: {annotations: {role: backups}}")
    template = objects["StatefulSet qaexchange"]["spec"]["template"]
    account = template["spec"]["serviceAccountName"]
    assert objects[f"ServiceAccount {account}"]["metadata"]["annotations"] == {"role": "backups"}
    assert template != render()["StatefulSet qaexchange"]["spec"]["template"]


def test_only_the_init_container_has_the_token_for_the_permit():
    objects = render()
    (rule,) = objects["Role qaexchange-node"]["rules"]
    assert (rule["resources"], rule["resourceNames"]) == (["configmaps"], ["qaexchange-forming"])
    pod = objects["StatefulSet qaexchange"]["spec"]["template"]["spec"]
    containers = [*pod["initContainers"], *pod["containers"]]
    assert [one["name"] for one in containers if "'account'" in str(one["volumeMounts"])] == ["permit"]
    paused = render("paused: true")["StatefulSet qaexchange"]["spec"]["template"]["spec"]
    assert [one["name"] for one in paused["initContainers"]] == ["bundle"]


def admits(policy, port, labels):
    """Return whether a NetworkPolicy lets a pod of its namespace reach a port."""
    for rule in policy["spec"]["ingress"]:
        if port in [one["port"] for one in rule["ports"]]:
            selectors = [one["podSelector"]["matchLabels"] for one in rule.get("from", []) if "podSelector" in one]
            if "from" not in rule or any(one.items() <= labels.items() for one in selectors):
                return True
    return False


@pytest.mark.parametrize("clients", ["[]", "[{podSelector: {matchLabels: {app: trader}}}]"])
def test_the_network_policy_admits_the_charts_pods_and_the_clients(clients):
    objects = render(f"{{drill: {{enabled: true}}, networkPolicy: {{enabled: true, clients: {clients}}}}}")
    *_, runner = yaml.safe_load_all((ROOT / "examples/chaos/attach/runner.yaml").read_text("utf-8"))
    pods = {
        "node": objects["StatefulSet qaexchange"]["spec"]["template"]["metadata"]["labels"],
        "roll": objects["Job qaexchange-roll"]["spec"]["template"]["metadata"]["labels"],
        "drill": objects["CronJob qaexchange-drill"]["spec"]["jobTemplate"]["spec"]["template"]["metadata"]["labels"],
        "chaos": runner["metadata"]["labels"],
        "trader": {"app": "trader"},
        "anonymous": {},
    }
    policy = objects["NetworkPolicy qaexchange"]
    assert {name for name, labels in pods.items() if admits(policy, 7101, labels)} == {"node"}
    refused = {name for name, labels in pods.items() if not admits(policy, 8101, labels)}
    assert refused == (set() if clients == "[]" else {"anonymous"})
    assert not {"NetworkPolicy qaexchange", "CronJob qaexchange-drill"} & render().keys()


async def test_the_drill_restores_a_backup_with_only_the_public_files(tmp_path, monkeypatch, qaexchange):
    pod = render("drill: {enabled: true}")["CronJob qaexchange-drill"]["spec"]["jobTemplate"]["spec"]["template"]
    (container,) = pod["spec"]["containers"]
    public, scratch = tmp_path / "public", tmp_path / "scratch"
    for directory in (public, scratch, tmp_path / "exchange"):
        directory.mkdir()
    async with running_exchange(tmp_path / "exchange", monkeypatch, random.Random(1), size=1) as exchange:
        await exchange.back_up()
    text = with_table(exchange.config.path.read_text("utf-8"), "backup", {"to": str(exchange.store)})
    text = with_table(text, "cluster", {"data_dir": "data"})
    (public / "cluster.toml").write_text(with_table(text, "tls", {"clients": "tls", "links": "mutual"}), "utf-8")
    authority = load_config(public / "cluster.toml", {})
    authority.secrets_dir.mkdir(parents=True, mode=0o700)
    certificates.initialise(authority)
    shutil.copy(authority.tls_dir / "ca.pem", public)
    shutil.rmtree(authority.data_dir)
    command = [word.replace("/run/public", str(public)) for word in container["command"]]
    environ = os.environ | {"PATH": f"{qaexchange.parent}{os.pathsep}{os.environ['PATH']}"}
    done = await trio.run_process(command, cwd=scratch, env=environ, capture_stdout=True)
    assert b"was restored successfully" in done.stdout


def test_no_command_of_the_notes_or_the_manual_reads_a_secret_through_a_template():
    """If a template fails, kubectl prints the whole object."""
    for text in (PAGE, (CHART / "templates/NOTES.txt").read_text("utf-8")):
        commands = re.findall(r"get secret .*", text)
        assert commands and all("-o jsonpath=" in command for command in commands)


def test_nodes_are_protected_as_in_the_plain_manifest():
    _, _, budget, plain = yaml.safe_load_all((ROOT / "deploy/kubernetes/qaexchange.yaml").read_text("utf-8"))
    objects = render()
    nodes = objects["StatefulSet qaexchange"]
    for key in ("podManagementPolicy", "updateStrategy", "volumeClaimTemplates"):
        assert nodes["spec"][key] == plain["spec"][key]
    pod, plain_pod = (one["spec"]["template"]["spec"] for one in (nodes, plain))
    for key in ("securityContext", "terminationGracePeriodSeconds", "automountServiceAccountToken"):
        assert pod[key] == plain_pod[key]
    for key in ("securityContext", "resources", "lifecycle", "startupProbe", "livenessProbe", "readinessProbe"):
        assert pod["containers"][0][key] == plain_pod["containers"][0][key]
    assert objects["PodDisruptionBudget qaexchange"]["spec"] == budget["spec"] | {"selector": nodes["spec"]["selector"]}
    assert "qaexchange-keys" not in str(nodes)


def test_jobs_have_rights_only_to_named_objects_and_get_no_traffic():
    objects = render()
    assert not [name for name in objects if name.startswith("Cluster")]
    selector = objects["Service qaexchange-api"]["spec"]["selector"]
    for job in ("prepare", "roll"):
        assert all(rule["resourceNames"] for rule in objects[f"Role qaexchange-{job}"]["rules"])
        assert (
            not selector.items() <= objects[f"Job qaexchange-{job}"]["spec"]["template"]["metadata"]["labels"].items()
        )
    assert "secrets" not in str(objects["Role qaexchange-roll"])


def test_the_chart_has_the_shipped_rules():
    shipped = (ROOT / "monitoring/rules.yml").read_text("utf-8")
    assert (CHART / "rules.yml").read_text("utf-8") == shipped, "copy monitoring/rules.yml into deploy/helm"
    assert render(EVERYTHING)["PrometheusRule qaexchange"]["spec"] == yaml.safe_load(shipped)
