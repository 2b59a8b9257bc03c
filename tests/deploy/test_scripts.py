"""The image's scripts, run without a container: first start, health check, graceful stop and second start."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import pytest

from node.ops.local.ports import free_ports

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


def test_with_the_charts_variables_a_start_applies_the_bundle_and_an_empty_volume_waits(tmp_path, qaexchange):
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "qaexchange").write_text(f'#!/bin/sh\n[ "$1" = serve ] && echo serves || exec {qaexchange} "$@"\n')
    (programs / "qaexchange").chmod(0o755)
    environ = {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "HOSTNAME": "qaexchange-0",
        "AWS_EC2_METADATA_DISABLED": "true",
        "QAEXCHANGE_REPLACE": "yes",
        "QAEXCHANGE_FORMING": str(tmp_path / "forming"),
    }

    def run(directory, *command, bundles="ours"):
        (tmp_path / directory).mkdir(exist_ok=True)
        own = environ | {"QAEXCHANGE_BUNDLES": str(tmp_path / bundles / "bundles")}
        done = subprocess.run(command, cwd=tmp_path / directory, env=own, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def is_joining(volume):
        return json.loads((tmp_path / volume / "data/n1/identity.json").read_bytes())["joining"]

    api, raft = free_ports(2)
    for cluster in ("ours", "other"):
        run(cluster, qaexchange, "init", "--hosts", f"127.0.0.1:{api}:{raft}", "--id", cluster)
    (tmp_path / "forming").touch()
    run("first", DEPLOY / "start")
    (tmp_path / "forming").unlink()
    run("emptied", DEPLOY / "start")

    ours = tmp_path / "ours/cluster.toml"
    ours.write_text(ours.read_text().replace("token_hours = 24", "token_hours = 12"))
    run("ours", qaexchange, "node", "bundle", "n1")
    assert "serves" in run("first", DEPLOY / "start")
    said = run("first", DEPLOY / "start", bundles="other")
    assert "starts with its old files" in said and "serves" in said
    assert (tmp_path / "first/cluster.toml").read_text() == ours.read_text()
    assert (is_joining("first"), is_joining("emptied")) == (False, True)
    assert not list(tmp_path.glob("*/.bundle*"))


def first_and_second_start(tmp_path: Path, *programs: Path, more: Mapping[str, str] | None = None) -> None:
    """Start and stop a node twice, using the Python and `qaexchange` in `programs`."""
    prepared, place = tmp_path / "prepared", tmp_path / "volume"
    prepared.mkdir()
    place.mkdir()
    environ = {
        "PATH": os.pathsep.join([*map(str, programs), os.environ["PATH"]]),
        "HOME": str(place),
        "HOSTNAME": "qaexchange-0",
        "AWS_EC2_METADATA_DISABLED": "true",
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
