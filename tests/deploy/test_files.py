"""Offline checks that the container files are valid and match the product."""

from __future__ import annotations

import os
import re
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from api.rest import ROUTES
from node.host.config.loader import load_config
from node.ops.install.hosts import API_PORT, RAFT_PORT

pytestmark = pytest.mark.integration


ROOT = Path(__file__).parents[2]
COMPOSE = ROOT / "deploy/compose.yaml"
KUBERNETES = ROOT / "deploy/kubernetes/qaexchange.yaml"
RULES = "{extends: default, rules: {line-length: {max: 120}, document-start: disable, braces: {max-spaces-inside: 0}}}"


def documents(path: Path) -> list[Any]:
    yaml = pytest.importorskip("yaml", reason="PyYAML is not installed: pip install -e .[dev]")
    return list(yaml.safe_load_all(path.read_text("utf-8")))


@pytest.mark.parametrize("path", [COMPOSE, KUBERNETES], ids=lambda path: path.name)
def test_yaml_passes_the_linter(path: Path) -> None:
    linter = pytest.importorskip("yamllint.linter", reason="yamllint is not installed: pip install -e .[dev]")
    config = pytest.importorskip("yamllint.config").YamlLintConfig(RULES)
    assert list(map(str, linter.run(path.read_text("utf-8"), config))) == []


def test_manifests_match_the_kubernetes_schemas() -> None:
    reason = "kubernetes-validate is not installed: pip install -e .[dev]"
    validator = pytest.importorskip("kubernetes_validate", reason=reason)
    manifests = documents(KUBERNETES)
    assert sorted(one["kind"] for one in manifests) == ["PodDisruptionBudget", "Service", "Service", "StatefulSet"]
    for manifest in manifests:
        validator.validate(manifest, validator.latest_version(), strict=True)
        with pytest.raises(validator.ValidationError):
            validator.validate(manifest | {"spec": manifest["spec"] | {"replica": 3}}, "1.30", strict=True)


def test_ports_paths_and_names_match_the_product() -> None:
    service, for_clients, budget, nodes = documents(KUBERNETES)
    ports = {"api": API_PORT, "raft": RAFT_PORT}
    pod = nodes["spec"]["template"]
    (container,) = pod["spec"]["containers"]
    assert {one["name"]: one["port"] for one in service["spec"]["ports"]} == ports
    assert {one["name"]: one["containerPort"] for one in container["ports"]} == ports
    labels = pod["metadata"]["labels"]
    assert service["spec"]["selector"] == labels == budget["spec"]["selector"]["matchLabels"]
    assert nodes["spec"]["serviceName"] == service["metadata"]["name"]
    assert for_clients["spec"]["selector"] == labels and not for_clients["spec"].get("publishNotReadyAddresses")
    assert [(one["port"], ports[one["targetPort"]]) for one in for_clients["spec"]["ports"]] == [(API_PORT, API_PORT)]
    assert f"--public {for_clients['metadata']['name']}," in (ROOT / "docs/kubernetes-manifest.md").read_text("utf-8")
    known = {route.path for route in ROUTES}
    assert {
        container[probe]["httpGet"]["path"] for probe in ("startupProbe", "livenessProbe", "readinessProbe")
    } <= known
    image = (ROOT / "deploy/Containerfile").read_text("utf-8")
    assert f"EXPOSE {RAFT_PORT} {API_PORT}" in image
    (volume,) = re.findall(r"^VOLUME (.*)$", image, re.MULTILINE)
    assert volume in {mount["mountPath"] for mount in container["volumeMounts"]}

    services = documents(COMPOSE)[0]["services"]
    hosts = re.search(r"--hosts (\S+)", services.pop("prepare")["command"][-1])
    assert hosts is not None and hosts[1].split(",") == list(services)
    assert [one["environment"]["QAEXCHANGE_NODE"] for one in services.values()] == ["n1", "n2", "n3"]
    assert all(one["volumes"][0] == f"{name}:{volume}" for name, one in services.items())


def test_compose_prepares_a_cluster_that_the_host_can_use(tmp_path: Path, qaexchange: Path) -> None:
    services = documents(COMPOSE)[0]["services"]
    environ = os.environ | {"PATH": os.pathsep.join([str(qaexchange.parent), *os.get_exec_path()])}
    subprocess.run(services.pop("prepare")["command"], cwd=tmp_path, env=environ, check=True, capture_output=True)
    config = load_config(tmp_path / "cluster.toml", environ={})
    assert config.api.forward_to_leader
    for name, service in services.items():
        certificate = x509.load_pem_x509_certificate((config.tls_dir / f"{name}.pem").read_bytes())
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        published = service["ports"][0].partition(":")[0]
        assert {name, published, "localhost"} <= {str(one.value) for one in names}


def copied() -> dict[str, str]:
    """Return the files that the image's build stage copies, keyed by their path under `/src`."""
    build = (ROOT / "deploy/Containerfile").read_text("utf-8").partition(" AS build")[2].partition("\nFROM ")[0]
    found = {}
    for names, target in re.findall(r"^COPY (.+) /src(/?\S*)$", build, re.MULTILINE):
        found |= {name if target == "/" else target.removeprefix("/"): name for name in names.split()}
    return found


def test_image_build_copies_everything_that_the_wheel_needs() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
    wheel = project["tool"]["hatch"]["build"]["targets"]["wheel"]
    needed = {*wheel["only-include"], *wheel["force-include"], project["project"]["readme"], "pyproject.toml"}
    needed |= set(project["project"]["license-files"])
    there = copied()
    assert all(name == target for target, name in there.items())
    assert [name for name in needed if name.partition("/")[0] not in there] == []


@pytest.mark.parametrize("path", [ROOT / "deploy/Containerfile", COMPOSE, KUBERNETES], ids=lambda path: path.name)
def test_no_registry_is_named(path: Path) -> None:
    """Image names are unqualified, so that users can choose the registry."""
    images = re.findall(r"^(?:FROM |ARG BASE=|\s*image: )(\S+)", path.read_text("utf-8"), re.MULTILINE)
    assert images and not [name for name in images if "/" in name]
