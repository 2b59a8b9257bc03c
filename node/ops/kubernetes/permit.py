"""The permit that lets empty volumes start a new exchange.

`prepare` writes it with a new exchange's keys, with one entry for each node. A pod uses up its entry before its node
first starts, and a cluster forms only when every node runs. So no entry is left once the exchange can trade, whatever
happens to Helm or the Jobs.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from node.host.config.loader import config_of
from node.host.security import disk_identity
from node.ops.install.bundle import CONFIG
from node.ops.kubernetes.client import Kubernetes
from node.ops.kubernetes.release import Release

log = logging.getLogger(__name__)

RETRY_S: Final = 60.0


def grant(kubernetes: Kubernetes, release: Release, keys: Mapping[str, bytes]) -> None:
    kubernetes.write_config_map(release.forming, _exchange(keys) | dict.fromkeys(release.pods, "unused"))


def review(kubernetes: Kubernetes, release: Release, keys: Mapping[str, bytes], *, has_volumes: bool) -> None:
    """Delete or renew the permit that an unfinished install has left."""
    permit = kubernetes.get("configmaps", release.forming)
    if permit is None:
        return
    entries = permit.get("data", {})
    is_for_these_keys = _exchange(keys).items() <= entries.items()
    has_unstarted_node = any(node in entries for node in release.pods)
    if not (is_for_these_keys and has_unstarted_node):
        kubernetes.delete_config_map(release.forming)
    elif not has_volumes:  # the cluster has never formed, and no node can start meanwhile
        grant(kubernetes, release, keys)


def use(kubernetes: Kubernetes, name: str, node: str, volume: Path) -> None:
    """Make `volume` one of the new cluster's first disks, if the ConfigMap `name` still has an entry for `node`.

    The node must not start before this has succeeded. It can be repeated. Raises OperatorError.
    """
    kubernetes = kubernetes.with_retries(RETRY_S)
    entries = (kubernetes.get("configmaps", name) or {}).get("data", {})
    if node not in entries:  # the pod's mounted copy was out of date
        return
    config = config_of(volume / CONFIG, entries[CONFIG], {})
    if not disk_identity.path_of(config, node).exists():
        config.data_dir.mkdir(exist_ok=True)
        disk_identity.create_founder(config, node)
    kubernetes.remove_from_config_map(name, node)
    log.info("This volume starts the new exchange as %s. Any later one waits for `qaexchange node recover`.", node)


def _exchange(keys: Mapping[str, bytes]) -> dict[str, str]:
    return {name: keys[name].decode("utf-8-sig") for name in (CONFIG, "ca.pem")}
