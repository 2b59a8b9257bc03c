"""The Job after an install, an upgrade or a rollback: replaces the outdated pods, and waits until all are ready.

A pod that is ready, or whose node responds, is stopped only while all the others are ready and in sync. Kubernetes' own
rolling update does not keep that rule, so the StatefulSet has the strategy `OnDelete`.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from node.host.config.loader import ClusterConfig, config_of
from node.host.errors import OperatorError
from node.ops.kubernetes import pods
from node.ops.kubernetes.client import ApiUnavailable, Kubernetes
from node.ops.kubernetes.pods import Pod
from node.ops.kubernetes.release import Release

log = logging.getLogger(__name__)

POLL_S: Final = 2.0


def run(kubernetes: Kubernetes, release: Release, scratch: Path) -> None:
    """Raises OperatorError. `scratch` is an empty directory."""
    config = _public_config(kubernetes, release, scratch)
    Roll(kubernetes, release, lambda: pods.look(kubernetes, release, config)).run()


def _public_config(kubernetes: Kubernetes, release: Release, scratch: Path) -> ClusterConfig:
    public = kubernetes.with_retries(release.wait_seconds).get("configmaps", release.public)
    if public is None:
        raise OperatorError(f"the ConfigMap {release.public} does not exist; run `helm upgrade` again")
    config = config_of(scratch / "cluster.toml", public["data"]["cluster.toml"], {})
    config.tls_dir.mkdir(parents=True)
    for name in ("ca", *release.pods):
        (config.tls_dir / f"{name}.pem").write_text(public["data"][f"{name}.pem"], "ascii")
    return config


class Roll:
    def __init__(
        self,
        kubernetes: Kubernetes,
        release: Release,
        look: Callable[[], Sequence[Pod]],
        now_s: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._kubernetes = kubernetes
        self._release = release
        self._look = look
        self._now_s = now_s
        self._sleep = sleep
        self._replaced: set[str] = set()
        forming = kubernetes.with_retries(release.wait_seconds).get("configmaps", release.forming)
        self._is_forming = forming is not None
        self._progress_s = now_s()

    def run(self) -> None:
        """Return when every pod is current and ready. Raises OperatorError after `wait_seconds` without progress.

        A new cluster has no time limit, because its pods may first have to wait for machines and volumes.
        """
        logged = ""
        while True:
            try:
                obstacle = self._step()
            except ApiUnavailable as error:
                obstacle = str(error)
            if not obstacle:
                log.info("All %d pods are up to date and ready.", self._release.nodes)
                return
            if obstacle != logged:
                log.info("Waiting: %s.", obstacle)
                logged = obstacle
            if not self._is_forming and self._now_s() - self._progress_s > self._release.wait_seconds:
                raise OperatorError(
                    f"stopped after waiting {self._release.wait_seconds} s: {obstacle}. Repair that and run `helm "
                    "upgrade` again, or run `helm rollback`; see docs/kubernetes.md#when-an-upgrade-stops"
                )
            self._sleep(POLL_S)

    def _step(self) -> str:
        """Stop one outdated pod if that is safe. Return what remains to wait for, or an empty string."""
        found = self._look()
        if self._is_forming and any(pod.is_ready for pod in found):
            self._kubernetes.delete_config_map(self._release.forming)
            self._is_forming = False
            self._progress_s = self._now_s()
            log.info("The cluster has formed.")
        outdated = [pod for pod in found if pod.is_outdated]
        for pod in outdated:
            if pod.name in self._replaced and pod.is_ready and not pod.has_old_template:
                raise OperatorError(f"{pod.name} rejected its new bundle; `kubectl logs {pod.name}` begins with why")
        # The leader goes last, so that it changes only once.
        for pod in sorted(outdated, key=lambda pod: pod.leads):
            if pod.name not in self._replaced and self._stop(pod, found):
                self._replaced.add(pod.name)
                self._progress_s = self._now_s()
                return f"{pod.name} is being replaced"
        if problems := [f"{pod.name} {pod.problem}" for pod in found if pod.problem]:
            return "; ".join(problems)
        return f"the disruption budget does not let {outdated[0].name} stop" if outdated else ""

    def _stop(self, pod: Pod, found: Sequence[Pod]) -> bool:
        assert pod.manifest is not None, pod.name
        if not (pod.is_ready or pod.responds):
            # Its node is most likely down. The budget would keep it while others are down too, as after a pause.
            return self._kubernetes.delete_unchanged(pod.manifest)
        others = [other for other in found if other is not pod]
        if any(other.problem for other in others):
            return False
        if pod.leads and any(other.is_outdated for other in others):
            return False
        return self._kubernetes.evict(pod.manifest)
