"""The Job before an install, an upgrade or a rollback: checks the settings, and writes the nodes' bundles.

It stores nothing until every check has passed, and it stops no pod.
"""

from __future__ import annotations

import hashlib
import logging
from pathlib import Path
from typing import Final

from node.host.config.loader import ClusterConfig
from node.host.errors import SecretsError
from node.host.security import certificates, private_files, sealing, secrets
from node.ops.install import bundle, join
from node.ops.kubernetes import permit, settings, storage
from node.ops.kubernetes.client import Kubernetes
from node.ops.kubernetes.release import Release

log = logging.getLogger(__name__)

NODES_MAX: Final = 5
SHARED: Final = ("jwt.json", "admin.json", sealing.NAME)
AUTHORITY: Final = ("ca.pem", "ca.key")
CHECKSUM: Final = "checksum"  # of everything that the stored bundles were made from


def run(kubernetes: Kubernetes, release: Release, scratch: Path) -> None:
    """Raises OperatorError. `scratch` is an empty private directory."""
    # Kubernetes ends this Job after `wait_seconds`, and deletes its log. Fail sooner, so that Helm shows the cause.
    kubernetes = kubernetes.with_retries(release.wait_seconds / 2)
    storage.check_unchanged(kubernetes, release)
    keys = kubernetes.read_secret(release.keys)
    is_new = keys is None
    claims = _claims(kubernetes, release)
    if keys is None:
        _check_no_volumes(claims, release)
        base = settings.first_file(release)
        config = settings.write(scratch / bundle.CONFIG, base, release)
        settings.check_backup_chosen(config, release)
        keys = {bundle.CONFIG: base.encode(), **_new_keys(config)}
    else:
        _check_complete(keys, release)
        config = settings.write(scratch / bundle.CONFIG, keys[bundle.CONFIG].decode("utf-8-sig"), release)
        private_files.make_directory(config.secrets_dir, {name: keys[name] for name in SHARED if name in keys})
        private_files.make_directory(config.tls_dir, {name: keys[name] for name in AUTHORITY})

    if not is_new and (current := kubernetes.get("configmaps", release.public)):
        settings.check_backup_change(config, current["data"][bundle.CONFIG], release)

    checksum = _checksum(config, keys, release)
    bundles = kubernetes.read_secret(release.bundles) or {}
    if bundles.get(CHECKSUM) != checksum:
        bundles = {CHECKSUM: checksum, **_new_bundles(config)}

    if is_new:
        # This comes first: a repeated Job that finds the keys never lets a cluster form.
        permit.grant(kubernetes, release, keys)
        kubernetes.write_secret(release.keys, keys)
        log.info("Created the CA and the keys of a new exchange, in the Secret %s.", release.keys)
    else:
        permit.review(kubernetes, release, keys, has_volumes=bool(claims))
    kubernetes.write_secret(release.bundles, bundles)
    public = {bundle.CONFIG: config.path.read_text("utf-8"), "ca.pem": keys["ca.pem"].decode()}
    for node in release.pods:
        public[f"{node}.pem"] = bundles[f"{node}.pem"].decode()
    kubernetes.write_config_map(release.public, public)
    log.info("The settings of cluster %r are valid.", config.id)


def _claims(kubernetes: Kubernetes, release: Release) -> list[str]:
    names = [f"data-{release.name}-{number}" for number in range(NODES_MAX)]
    return [name for name in names if kubernetes.get("persistentvolumeclaims", name) is not None]


def _check_no_volumes(claims: list[str], release: Release) -> None:
    if claims:
        raise SecretsError(
            f"the volume {claims[0]} exists, but the Secret {release.keys} does not, and new keys would not fit its "
            "data. Create the Secret from your copy; see docs/kubernetes-manifest.md#move-to-the-chart"
        )


def _check_complete(keys: dict[str, bytes], release: Release) -> None:
    needed = {bundle.CONFIG, *SHARED, *AUTHORITY} - {sealing.NAME}  # clusters from earlier releases lack that one
    if missing := sorted(needed - keys.keys()):
        raise SecretsError(f"the Secret {release.keys} lacks {', '.join(missing)}; see docs/kubernetes.md#restore")


def _new_keys(config: ClusterConfig) -> dict[str, bytes]:
    password = secrets.initialise(config, shared_key=False)
    certificates.initialise(config)
    paths = [*(config.secrets_dir / name for name in SHARED), *(config.tls_dir / name for name in AUTHORITY)]
    return {"password": password.encode(), **{path.name: path.read_bytes() for path in paths}}


def _checksum(config: ClusterConfig, keys: dict[str, bytes], release: Release) -> bytes:
    parts = [config.path.read_bytes(), release.restart, *(keys.get(name) for name in (*SHARED, *AUTHORITY))]
    return hashlib.sha256(repr(parts).encode()).hexdigest().encode()


def _new_bundles(config: ClusterConfig) -> dict[str, bytes]:
    """Return each node's bundle, and the new certificate in it. `roll` recognises the bundle by that certificate."""
    files = {}
    for node in config.nodes:
        certificates.issue(config, node.name)
        path = bundle.write(config, node.name)
        if problem := join.secrets_problem(bundle.read(path), config):
            raise SecretsError(problem)
        files[path.name] = path.read_bytes()
        files[f"{node.name}.pem"] = (config.tls_dir / f"{node.name}.pem").read_bytes()
    return files
