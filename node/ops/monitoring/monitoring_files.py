"""Export of the monitoring setup: the shipped alert rules and dashboards, and a Prometheus scrape job."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from node.host.config.loader import ClusterConfig
from node.host.errors import OperatorError
from node.host.runtime.old_copies import keep_copy
from node.host.security import client_tls
from node.ops.monitoring.prometheus_config import AUTHORITY, merge

_HERE: Final = Path(__file__).resolve().parents[2]
RULES: Final = "rules.yml"
PROMETHEUS: Final = "prometheus.yml"
DASHBOARDS: Final = "dashboards"
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")
_RUNBOOK: Final = "runbook_url: docs/"


class MonitoringError(OperatorError):
    """A monitoring file cannot be written, or already exists with different content."""


class NotMerged(MonitoringError):
    """The existing prometheus.yml was left as it is. `written` has the other files."""

    def __init__(self, path: Path, written: list[Path]) -> None:
        super().__init__(
            f"{path} was not changed, because this command cannot edit it safely. Add this cluster's job to its "
            f"`scrape_configs` yourself, and {RULES} to its `rule_files`"
        )
        self.written = written


def directory() -> Path:
    """Return the `monitoring` directory: inside the `node` package in a wheel, or at the root of a checkout."""
    packed = _HERE / "monitoring"
    return packed if packed.exists() else _HERE.parent / "monitoring"


def rules(docs: str = "") -> str:
    """Return the Prometheus rules. `docs` is the base URL for the alerts' runbook links."""
    text = (directory() / RULES).read_text("utf-8")
    return text.replace(_RUNBOOK, f"runbook_url: {docs.rstrip('/')}/") if docs else text


def scrape(config: ClusterConfig, ca_file: str = "") -> str:
    """Return a Prometheus configuration that scrapes the cluster and loads its rules. `ca_file` names a copy of the
    cluster's CA certificate.
    """
    targets = [urlsplit(node.api_url).netloc for node in config.nodes]
    lines = [
        "global: {scrape_interval: 15s, evaluation_interval: 15s}",
        f"rule_files: [{RULES}]",
        "scrape_configs:",
        f"  - job_name: {json.dumps(config.id)}",
    ]
    if config.tls.clients == "tls":
        lines.append("    scheme: https")
        if (original := authority(config)) is not None:
            lines.append(f"    tls_config: {{ca_file: {json.dumps(ca_file or str(original.absolute()))}}}")
    lines += ["    static_configs:", f"      - targets: {json.dumps(targets)}"]
    return "\n".join(lines) + "\n"


def job(config: ClusterConfig) -> str:
    """Return the cluster's entry of `scrape_configs`, for an operator to paste."""
    _, _, entry = scrape(config, AUTHORITY).partition("scrape_configs:\n")
    return f"{entry}    scrape_interval: 15s\n"


def authority(config: ClusterConfig) -> Path | None:
    """Return the CA file that Prometheus needs, if any. It gets a copy, because it cannot read the secrets."""
    return client_tls.authority(config) if config.tls.clients == "tls" else None


def _ca_certificates(config: ClusterConfig) -> str:
    """Return the certificates in the CA file, without any key that it also holds. Return "" if it cannot be read."""
    path = authority(config)
    try:
        text = "" if path is None else path.read_text("ascii", "ignore")
    except OSError:
        return ""
    return "".join(f"{certificate}\n" for certificate in _CERTIFICATE.findall(text))


def files(config: ClusterConfig, docs: str = "") -> Iterator[tuple[str, str]]:
    """Yield the name and content of every monitoring file."""
    yield PROMETHEUS, scrape(config, AUTHORITY)
    if certificates := _ca_certificates(config):
        yield AUTHORITY, certificates
    yield RULES, rules(docs)
    for path in sorted((directory() / DASHBOARDS).glob("*.json")):
        yield f"{DASHBOARDS}/{path.name}", path.read_text("utf-8")


def write(config: ClusterConfig, target: Path, docs: str = "", *, replace: bool = False) -> list[Path]:
    """Write all files under `target` and return the new or changed ones. Raises MonitoringError.

    An existing prometheus.yml keeps the operator's settings. If it cannot be edited, the other files are written and
    NotMerged is raised. Both it and rules.yml are copied aside before they change.
    """
    wanted = {target / name: text for name, text in files(config, docs)}
    try:
        found = {path: path.read_text("utf-8") for path in wanted if path.exists()}
        prometheus = target / PROMETHEUS
        is_merged = True
        if prometheus in found and found[prometheus] != wanted[prometheus]:
            merged = merge(found[prometheus], wanted[prometheus], target)
            is_merged = merged is not None
            wanted[prometheus] = merged or found[prometheus]
        changed = [path for path, text in wanted.items() if found.get(path) != text]
        others = [path for path in changed if path in found]
        if others and not replace:
            raise MonitoringError(
                f"these files already exist and differ: {', '.join(map(str, others))}; nothing was changed. "
                f"--replace updates this cluster's job in {PROMETHEUS}, and overwrites the other files"
            )
        copies = [keep_copy(path) for path in others if path.name in (PROMETHEUS, RULES)]
        for path in changed:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(wanted[path], "utf-8")
    except (OSError, UnicodeDecodeError) as error:
        raise MonitoringError(f"{target}: cannot be written ({error})") from error
    if not is_merged:
        raise NotMerged(prometheus, changed + copies)
    return changed + copies


def names_alertmanager(target: Path) -> bool:
    """Return whether the prometheus.yml in `target` has a list of Alertmanagers outside its comments."""
    return bool(re.search(r"^[^#\n]*\balertmanagers\b", (target / PROMETHEUS).read_text("utf-8"), re.MULTILINE))
