"""The image's scripts, run without a container: first start, health check, graceful stop and second start."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import pytest

from node.local.ports import free_ports

pytestmark = pytest.mark.integration


DEPLOY = Path(__file__).parents[2] / "deploy"
PATIENCE_S = 240.0


def healthy(place: Path, environ: dict[str, str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run([DEPLOY / "healthy"], cwd=place, env=environ, text=True, capture_output=True)


@pytest.mark.timeout(900)
def test_node_starts_from_its_bundle_becomes_healthy_and_stops_gracefully(tmp_path: Path, qaexchange: Path) -> None:
    first_and_second_start(tmp_path, qaexchange.parent, Path(sys.executable).parent)


def test_paused_container_leaves_its_volume_alone_and_a_missing_bundle_is_named(tmp_path):
    environ = {"PATH": os.environ["PATH"], "HOSTNAME": "qaexchange-2", "QAEXCHANGE_BUNDLES": str(tmp_path)}
    paused = environ | {"QAEXCHANGE_PAUSED": "yes"}
    with subprocess.Popen([DEPLOY / "start"], cwd=tmp_path, env=paused, stdout=subprocess.PIPE, text=True) as container:
        said = container.stdout.readline()
        container.terminate()
    assert container.returncode == 0 and "the node is not started" in said
    started = subprocess.run([DEPLOY / "start"], cwd=tmp_path, env=environ, capture_output=True, text=True)
    assert started.returncode == 1 and "qaexchange node bundle n3" in started.stderr
    assert not list(tmp_path.iterdir())


def first_and_second_start(tmp_path: Path, *programs: Path, more: Mapping[str, str] | None = None) -> None:
    """Start and stop a node twice, using the Python and `qaexchange` in `programs`."""
    prepared, place = tmp_path / "prepared", tmp_path / "volume"
    prepared.mkdir()
    place.mkdir()
    environ = {
        "PATH": os.pathsep.join([*map(str, programs), os.environ["PATH"]]),
        "HOME": str(place),
        "HOSTNAME": "qaexchange-0",
        "QAEXCHANGE_COMPILED": "no",
        **(more or {}),
    }
    api, raft = free_ports(2)
    init = ["qaexchange", "init", "--hosts", f"127.0.0.1:{api}:{raft}"]
    subprocess.run(init, cwd=prepared, env=environ, check=True, capture_output=True)
    (prepared / "bundles/n1.tar.gz").chmod(0o440)  # as Kubernetes mounts it
    environ["QAEXCHANGE_BUNDLES"] = str(prepared / "bundles")

    for start in ("first", "second"):
        with (tmp_path / start).open("w+") as reported:
            node = subprocess.Popen([DEPLOY / "start"], cwd=place, env=environ, stdout=reported, stderr=reported)
            try:
                end = time.monotonic() + PATIENCE_S
                while not (place / "cluster.toml").exists() or (asked := healthy(place, environ)).returncode:
                    assert node.poll() is None and time.monotonic() < end, (tmp_path / start).read_text()
                    time.sleep(0.5)
                assert asked.stdout == ""
            finally:
                node.send_signal(signal.SIGTERM)  # reaches the node directly, because the script uses exec
                status = node.wait(PATIENCE_S)
            text = (tmp_path / start).read_text()
            assert (
                status == 0 and "received a stop signal signal=SIGTERM" in text and text.rstrip().endswith("stopped")
            ), text
        assert ("Installed n1 of cluster" in text) == (start == "first")
        assert ("not used, because the volume holds a node" in text) == (start == "second")
        asked = healthy(place, environ)
        assert asked.returncode == 1 and "refused" in asked.stdout
        subprocess.run(["chmod", "-R", "g+rw", place], check=True)  # as Kubernetes' fsGroup does
    assert not list(place.glob(".bundle*"))
    assert (prepared / "bundles").exists()
