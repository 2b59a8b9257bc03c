"""Tests of the Containerfile.

Its build stage runs in a temporary directory, without a container. If podman and a base image are available, the image
is also built and its node must become healthy.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from tests.deploy.test_files import copied
from tests.deploy.test_scripts import first_and_second_start

ROOT = Path(__file__).parents[2]
BASE = "QAEXCHANGE_BASE"  # names a local image with Python
PATIENCE_S = 300.0


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_pruned_packages_are_enough_to_run_a_node(tmp_path: Path) -> None:
    text = (ROOT / "deploy/Containerfile").read_text("utf-8").replace("\\\n", " ")
    (step,) = re.findall(r"^RUN (python3 -m venv .*)$", text, re.MULTILINE)
    place, source = tmp_path / "qaexchange", tmp_path / "src"
    source.mkdir()
    for target, name in copied().items():
        copy = shutil.copytree if (ROOT / name).is_dir() else shutil.copy
        copy(ROOT / name, source / target)
    step = step.replace("/opt/qaexchange", str(place)).replace("/src", str(source))
    subprocess.run(["sh", "-c", step], check=True, cwd=tmp_path)
    assert not list(place.glob("bin/pip*")) and not list(place.rglob("tests"))
    compiled = {"QAEXCHANGE_COMPILED": str(place / "compiled")}
    first_and_second_start(tmp_path, place / "bin", more=compiled)
    reported = subprocess.run(
        [place / "bin/python", "-c", "from node.host.native import loader; print(loader.use(), loader.why_not())"],
        cwd=tmp_path, env=os.environ | compiled, check=True, capture_output=True, text=True,
    )  # fmt: skip
    assert reported.stdout.split() == ["True"]


def podman(*words: str) -> str:
    return subprocess.run(["podman", *words], check=True, capture_output=True, text=True).stdout.strip()


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_the_image_is_built_and_its_node_is_healthy() -> None:
    base = os.environ.get(BASE, "")
    if shutil.which("podman") is None:
        pytest.skip("podman is not installed: apt-get install podman")
    if not base or subprocess.run(["podman", "image", "exists", base]).returncode:
        pytest.skip(f"no base image: ${BASE} has to name one that `podman image list` shows, with Python and venv")
    probe = subprocess.run(["podman", "run", "--rm", base, "true"], capture_output=True, text=True)
    if probe.returncode:
        pytest.skip(f"podman runs no containers here: {probe.stderr.strip()}")
    image, volume = "localhost/qaexchange-test", f"qaexchange-test-{os.getpid()}"
    podman(
        "build",
        "--format",
        "docker",
        "--build-arg",
        f"BASE={base}",
        "-f",
        str(ROOT / "deploy/Containerfile"),
        "-t",
        image,
        str(ROOT),
    )
    mount = ["-v", f"{volume}:/var/lib/qaexchange"]
    try:
        podman("run", "--rm", *mount, image, "sh", "-c", "qaexchange init --hosts 127.0.0.1 && rm cluster.toml")
        bundles = ["-e", "QAEXCHANGE_BUNDLES=/var/lib/qaexchange/bundles", "-e", "QAEXCHANGE_NODE=n1"]
        node = podman("run", "-d", "--read-only", "--tmpfs", "/tmp", "--cap-drop", "all", *mount, *bundles, image)
        try:
            end = time.monotonic() + PATIENCE_S
            while subprocess.run(["podman", "exec", node, "healthy"]).returncode:
                assert time.monotonic() < end, podman("logs", node)
                time.sleep(1)
            podman("stop", "-t", "60", node)
            assert podman("inspect", "--format", "{{.State.ExitCode}}", node) == "0"
        finally:
            podman("rm", "-f", node)
    finally:
        podman("volume", "rm", "-f", volume)
