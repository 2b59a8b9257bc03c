"""A real nginx with the configuration of docs/proxy.md, in front of a real cluster."""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from node.ops.local.cluster import LocalCluster
from node.ops.local.ports import free_ports
from tests.raft_timings import RELAXED_TIMINGS

MANUAL = Path(__file__).parents[2] / "docs/proxy.md"
NAME = "localhost"
PATIENCE_S = 60.0


def program() -> str:
    """Return the path of nginx, or skip the test if it is not installed."""
    found = shutil.which(
        "nginx", path=os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path(), "/usr/sbin"])
    )
    if found is None:
        pytest.skip("nginx is not installed: apt-get install nginx")
    return found


def cluster_in(directory: Path) -> LocalCluster:
    api = {"forward_to_leader": True, "trusted_proxies": ["127.0.0.1"], "address_connections_max": 0}
    return LocalCluster.temporary(directory, api=api, tls={"clients": "tls", "names": [NAME]}, raft=RELAXED_TIMINGS)


def recipe(language: str, cluster: LocalCluster, port: int) -> str:
    """Return the manual's configuration, with only addresses, names and paths replaced."""
    (text,) = re.findall(rf"^```{language}\n(.*?)^```", MANUAL.read_text("utf-8"), re.MULTILINE | re.DOTALL)
    tls = cluster.config.tls_dir
    replacements = {
        **{f"10.0.0.{number}:8101": str(node.api) for number, node in enumerate(cluster.config.nodes, 1)},
        "listen 443": f"listen 127.0.0.1:{port}",
        "exchange.example.com": NAME,
        "/etc/ssl/exchange.pem": str(tls / "n1.pem"),
        "/etc/ssl/exchange.key": str(tls / "n1.key"),
        "/etc/qaexchange/ca.pem": str(tls / "ca.pem"),
    }
    for documented, here in replacements.items():
        text = text.replace(documented, here)
    return text


@contextmanager
def in_front_of(cluster: LocalCluster, directory: Path) -> Iterator[str]:
    """Run nginx in front of the cluster and yield its URL."""
    (port,) = free_ports(1)
    directory.mkdir()
    temporary = "".join(f"{kind}_temp_path {kind};\n" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(
        "daemon off; master_process off; pid nginx.pid; error_log error.log; events {}\n"
        f"http {{\naccess_log access.log;\n{temporary}{recipe('nginx', cluster, port)}}}\n"
    )
    with subprocess.Popen([program(), "-p", directory, "-c", "nginx.conf", "-e", "error.log"]) as nginx:
        try:
            deadline = time.monotonic() + PATIENCE_S
            while not _listens(port):
                assert nginx.poll() is None and time.monotonic() < deadline, (directory / "error.log").read_text()
                time.sleep(0.02)
            yield f"https://127.0.0.1:{port}/exchange"
        finally:
            nginx.kill()


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
