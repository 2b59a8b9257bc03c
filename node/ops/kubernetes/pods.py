"""The state of a release's pods, as Kubernetes and the nodes themselves report it."""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from typing import Final

from node.host.config.loader import ClusterConfig, NodeConfig
from node.host.errors import OperatorError
from node.host.status.cluster_status import Overview, explain, look_once
from node.ops.kubernetes.client import ApiUnavailable, Kubernetes, Object
from node.ops.kubernetes.release import Release

TIMEOUT_S: Final = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    name: str
    manifest: Object | None  # None while the pod is missing or terminating
    is_ready: bool = False
    has_old_template: bool = False
    has_old_bundle: bool = False
    responds: bool = False  # its node reports a status, so it may be voting
    leads: bool = False
    problem: str = ""  # why the cluster cannot rely on it

    @property
    def is_outdated(self) -> bool:
        return self.has_old_template or self.has_old_bundle


def look(kubernetes: Kubernetes, release: Release, config: ClusterConfig) -> list[Pod]:
    """Return every pod of the release. The nodes' newest certificates must be in `config.tls_dir`."""
    revision = _revision(kubernetes, release)
    overview = look_once(config, TIMEOUT_S)
    pods = []
    for node, name in release.pods.items():
        manifest = kubernetes.get("pods", name)
        if manifest is None or "deletionTimestamp" in manifest["metadata"]:
            pods.append(Pod(name=name, manifest=None, problem="is terminating" if manifest else "does not exist"))
            continue
        conditions = manifest["status"].get("conditions", [])
        is_ready = any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)
        pod = Pod(
            name=name,
            manifest=manifest,
            is_ready=is_ready,
            has_old_template=manifest["metadata"]["labels"]["controller-revision-hash"] != revision,
            has_old_bundle=_has_other_certificate(config, config.node(node)),
            responds=overview.result_for(node).view is not None,
            leads=overview.leader is not None and overview.leader.node == node,
            problem=_node_problem(overview, node) if is_ready else f"is not ready ({_why_not_ready(manifest)})",
        )
        pods.append(pod)
    return pods


def _revision(kubernetes: Kubernetes, release: Release) -> str:
    """Return the revision of the StatefulSet's newest pod template."""
    nodes = kubernetes.get("statefulsets", release.name)
    if nodes is None:
        raise OperatorError(f"the StatefulSet {release.name} does not exist")
    status = nodes.get("status", {})
    if status.get("observedGeneration", 0) < nodes["metadata"]["generation"]:
        raise ApiUnavailable(f"Kubernetes has not yet processed the change of the StatefulSet {release.name}")
    return str(status["updateRevision"])


def _has_other_certificate(config: ClusterConfig, node: NodeConfig) -> bool:
    try:
        served = ssl.get_server_certificate((node.api.host, node.api.port), timeout=TIMEOUT_S)
    except OSError:
        return False  # the node does not respond, which is reported as its problem
    newest = (config.tls_dir / f"{node.name}.pem").read_text("ascii")
    return ssl.PEM_cert_to_DER_cert(served) != ssl.PEM_cert_to_DER_cert(newest)


def _node_problem(overview: Overview, node: str) -> str:
    """Ask the cluster too, because the pod of a dead machine stays ready for most of a minute."""
    if problem := overview.result_for(node).problem:
        return f"is ready, but reports no status ({problem})"
    if overview.leader is None or not overview.can_commit:
        return f"is ready, but the cluster is not ({explain(overview)})"
    member = next((one for one in overview.leader.members if one.name == node), None)
    if member is None or not member.voter:
        return "is not a voter"
    return f"is not in sync ({member.fault})" if member.fault else ""


def _why_not_ready(manifest: Object) -> str:
    status = manifest["status"]
    for container in (*status.get("initContainerStatuses", []), *status.get("containerStatuses", [])):
        if waiting := container["state"].get("waiting"):
            return str(waiting.get("reason", "waiting"))
    for condition in status.get("conditions", []):
        if condition["type"] == "PodScheduled" and condition["status"] == "False":
            return str(condition.get("message", "not scheduled"))
    return f"see `kubectl logs {manifest['metadata']['name']}`"
