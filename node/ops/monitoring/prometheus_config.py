"""Merges the cluster's scrape job into an existing `prometheus.yml`.

We own only our job's targets, scheme and CA file, and one entry of `rule_files`. All else is the operator's, comments
included: without the `alerting` section, alerts would fire and reach nobody.
"""

from __future__ import annotations

import io
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final

from ruamel.yaml import YAML, YAMLError
from ruamel.yaml.nodes import ScalarNode
from ruamel.yaml.resolver import VersionedResolver

AUTHORITY: Final = "qaexchange-ca.pem"  # the file that the scrape job trusts
Section = dict[str, Any]


def merge(existing: str, generated: str, directory: Path) -> str | None:
    """Return `existing` with the job and rules of `generated`, or None if that cannot be done safely.

    `directory` holds the file. Text that needs no change is returned as it is. ruamel.yaml rejects some files that
    Prometheus reads, and may write invalid YAML next to a comment, so the result is read back.
    """
    ours = _yaml().load(generated)
    try:
        config = _yaml().load(existing)
        if config is None:  # it has at most comments
            existing = f"{existing}\n{generated}"
            config = _yaml().load(existing)
        before = _dump(config)
        _add_rules(config, ours["rule_files"][0], directory.resolve())
        _update_job(config, ours)
        after = _dump(config)
        if _yaml().load(after) != config:
            return None
    except YAMLError, AttributeError, TypeError, ValueError:  # the last three: a value has the wrong type
        return None
    return existing if after == before else after


class _TextResolver(VersionedResolver):
    """Reads booleans, numbers and dates as text, so that a label such as `+86` keeps its spelling."""

    def resolve(self, kind: Any, value: Any, implicit: Any) -> Any:
        tag = super().resolve(kind, value, implicit)
        if kind is ScalarNode and str(tag).endswith((":bool", ":int", ":float", ":timestamp")):
            return self.DEFAULT_SCALAR_TAG
        return tag


def _yaml() -> YAML:
    yaml = YAML()
    yaml.Resolver = _TextResolver
    yaml.preserve_quotes = True
    yaml.width = 10_000  # do not wrap the operator's lines
    yaml.indent(mapping=2, sequence=4, offset=2)
    return yaml


def _dump(config: Section) -> str:
    text = io.StringIO()
    _yaml().dump(config, text)
    return text.getvalue()


def _list_at(section: Section, key: str) -> list[Any]:
    """Return a list of a section. Create it if the key is missing or has no value."""
    if section.get(key) is None:
        section[key] = []
    return section[key]


def _add_rules(config: Section, name: str, directory: Path) -> None:
    patterns = _list_at(config, "rule_files")
    paths = [directory / pattern for pattern in patterns]
    if not any(path.parent.resolve() == directory and fnmatchcase(name, path.name) for path in paths):
        patterns.append(name)


def _update_job(config: Section, ours: Section) -> None:
    (wanted,) = ours["scrape_configs"]
    jobs = _list_at(config, "scrape_configs")
    job = next((job for job in jobs if job.get("job_name") == wanted["job_name"]), None)
    if job is None:
        wanted["scrape_interval"] = ours["global"]["scrape_interval"]  # the rules need several samples a minute
        jobs.append(wanted)
        return
    scheme = wanted.get("scheme", "http")
    if job.get("scheme", "http") != scheme:
        job["scheme"] = scheme
    _update_authority(job, wanted)
    if not any(key.endswith("_sd_configs") for key in job):
        _update_targets(_list_at(job, "static_configs"), wanted["static_configs"][0]["targets"])


def _update_authority(job: Section, wanted: Section) -> None:
    """Set the CA file, or remove our copy if none is needed. Other jobs may share the old mapping by an anchor."""
    before = dict(job.get("tls_config") or {})
    after = dict(before)
    if Path(after.get("ca_file") or "").name == AUTHORITY:
        del after["ca_file"]
    after.update(wanted.get("tls_config", {}))
    if after != before:
        job["tls_config"] = after


def _update_targets(groups: list[Section], wanted: list[str]) -> None:
    """Keep each node in its group, which may have labels. New nodes join the only group, or get one of their own."""
    missing = list(wanted)
    for group in groups:
        targets = _list_at(group, "targets")
        for target in list(targets):
            if target in missing:
                missing.remove(target)
            else:
                targets.remove(target)
    if len(groups) == 1:
        groups[0]["targets"].extend(missing)
    elif missing:
        groups.append({"targets": missing})
