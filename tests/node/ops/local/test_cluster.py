"""`LocalCluster` and `qaexchange up` start, kill, pause and restart real node processes, and leave no orphans."""

# ruff: noqa: ASYNC110, ASYNC220 (processes have no trio.Event, and are started as a shell would start them)

from __future__ import annotations

import errno
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
import trio

from node.host.config.loader import load_config
from node.host.errors import LocalClusterError
from node.host.runtime import log_file
from node.host.security import certificates
from node.host.status.cluster_status import StatusPoller
from node.ops.install.preflight import bind_problem
from node.ops.local import cluster as local_cluster
from node.ops.local.cluster import LocalCluster, check_free, describe_exit
from node.ops.local.ports import free_ports
from tests.fork_server import start_process


def alive(pid: int) -> bool:
    """Return True if the process exists and is not a zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError:
        return False


async def gone(pids: list[int]) -> None:
    with trio.fail_after(100):
        while any(alive(pid) for pid in pids):
            await trio.sleep(0.05)


@pytest.fixture
def without_fork_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """Start nodes as in production, without the fork server."""
    monkeypatch.setattr(local_cluster, "start_process", start_process)


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[LocalCluster]:
    async with LocalCluster.temporary(tmp_path, instruments=[]) as cluster:
        await cluster.wait_until_ready()
        yield cluster


def test_a_temporary_cluster_has_free_ports_secrets_and_the_given_terms(tmp_path):
    cluster = LocalCluster.temporary(tmp_path, nodes=5, raft={"heartbeat_ms": 20}, demo={"traders": 0})
    config = cluster.config
    ports = [address.port for node in config.nodes for address in (node.raft, node.api)]
    assert len(set(ports)) == 10
    assert config.raft.heartbeat_ms == 20
    assert config.raft.election_max_ms == 600
    assert config.demo.traders == 0
    assert config.instruments
    assert config.data_dir == tmp_path / "data"
    assert (config.secrets_dir / "jwt.json").exists()
    assert load_config(config.path, {}) == config
    assert not any(cluster.is_running(node.name) for node in config.nodes)


def test_free_ports_are_different_and_outside_the_ephemeral_range():
    ports = free_ports(50)
    assert len(set(ports)) == 50
    assert all(port < 32_768 for port in ports)


def test_reserved_ports_cause_no_warning_at_exit():
    program = "from node.ops.local.ports import free_ports; free_ports(2)"
    words = [sys.executable, "-W", "always::ResourceWarning", "-c", program]
    assert subprocess.run(words, capture_output=True, text=True, check=True).stderr == ""


async def test_reserved_port_blocks_other_searches_but_a_server_can_reuse_it():
    (port,) = free_ports(1)
    for _ in range(2):
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", port))  # as a search for a free port would
        (listener,) = await trio.open_tcp_listeners(port, host="127.0.0.1")
        async with listener, await trio.open_tcp_stream("127.0.0.1", port), await listener.accept():
            pass


def test_a_denied_port_is_not_blamed_on_another_exchange(tmp_path, monkeypatch):
    node = LocalCluster.temporary(tmp_path, 1, instruments=[]).config.nodes[0]

    def deny(*_):
        raise OSError(errno.EACCES, "Permission denied")  # as for a port that Hyper-V has reserved

    monkeypatch.setattr(socket.socket, "bind", deny)
    advice = "Permission denied; choose another port in cluster.toml$"
    with pytest.raises(LocalClusterError, match=advice):
        check_free(node)
    assert re.search(advice, bind_problem(node))


async def test_address_in_use_is_reported_and_nothing_is_left_running(tmp_path):
    cluster = LocalCluster.temporary(tmp_path, instruments=[])
    node = cluster.config.nodes[2]
    (listener,) = await trio.open_tcp_listeners(node.api.port, host=node.api.host)
    async with listener:
        with pytest.raises(
            LocalClusterError, match=rf"n3: api address {node.api} cannot be used: Address already in use"
        ):
            async with cluster:
                raise AssertionError("it started")
    assert not any(cluster.is_running(name) for name in ("n1", "n2", "n3"))


@pytest.mark.integration
async def test_restart_waits_for_a_child_that_still_holds_the_killed_nodes_address(tmp_path, monkeypatch):
    async with LocalCluster.temporary(tmp_path, nodes=1, instruments=[]) as cluster:
        address = cluster.config.nodes[0].raft
        cluster.kill("n1")
        with socket.create_server((address.host, address.port)) as orphan, monkeypatch.context() as patch:
            patch.setattr("time.sleep", lambda _: orphan.close())
            cluster.start("n1")
        await cluster.wait_until_ready()
        assert cluster.is_running("n1")


@pytest.mark.integration
@pytest.mark.usefixtures("without_fork_server")
async def test_node_that_dies_at_startup_is_reported_with_its_log(tmp_path):
    cluster = LocalCluster.temporary(tmp_path, nodes=1)
    (cluster.config.secrets_dir / "jwt.json").unlink()
    async with cluster:
        with pytest.raises(LocalClusterError, match=r"n1 ended with exit status 2; .*(?s:.*)jwt\.json: missing; run"):
            await cluster.wait_until_ready()


@pytest.mark.integration
async def test_killed_leader_is_replaced_and_rejoins(cluster):
    async with StatusPoller(cluster.config) as observer:
        first = (await observer.look()).leader
        assert first is not None
        pid = cluster.pid(first.node)
        cluster.kill(first.node)
        assert not alive(pid)
        assert cluster.exit_status(first.node) == -signal.SIGKILL
        with pytest.raises(LocalClusterError, match="is not running"):
            cluster.kill(first.node)
        overview = await cluster.wait_until_ready()
        second = overview.leader
        assert second is not None
        assert second.node != first.node
        assert second.term > first.term
        assert overview.result_for(first.node).problem == "not running"
        await cluster.restart(first.node)
        overview = await cluster.wait_until_ready()
        assert len(overview.views) == 3
        assert overview.disagreements == ()


@pytest.mark.integration
async def test_a_paused_node_is_silent_until_it_is_resumed(cluster):
    async with StatusPoller(cluster.config, timeout_s=0.5) as observer:
        overview = await observer.look()
        assert overview.leader is not None
        name = next(node.name for node in cluster.config.nodes if node.name != overview.leader.node)
        cluster.pause(name)
        assert cluster.is_running(name)
        assert (await observer.look()).result_for(name).problem == "no answer within 0.5 s"
        cluster.resume(name)
        cluster.resume(name)
        await cluster.wait_until_ready()


@pytest.mark.integration
async def test_full_log_is_rotated_and_stop_ends_only_own_processes(cluster, monkeypatch):
    path = cluster.log_path("n1")
    os.truncate(path, log_file.BYTES_MAX + 1)  # simulate output from a library
    with trio.fail_after(100):
        while not log_file.previous(path).exists() or path.stat().st_size > log_file.BYTES_MAX:
            await trio.sleep(0.05)
    monkeypatch.setattr("node.ops.local.cluster.STOP_GRACE_S", 100)  # do not kill a node that is slow on a busy machine
    pids = [cluster.pid(node.name) for node in cluster.config.nodes]
    cluster.pause("n2")  # a paused node must also be stopped
    await cluster.stop()
    assert not any(alive(pid) for pid in pids)
    assert {cluster.exit_status(name) for name in ("n1", "n2", "n3")} == {0}
    assert " n1 " in cluster.log_tail("n1"), "the last lines must be in the new file"
    await cluster.stop()


@pytest.mark.integration
async def test_externally_started_node_is_seen_but_not_stopped(cluster, qaexchange):
    cluster.kill("n2")
    command = [qaexchange, "serve", "--node", "n2", "--config", str(cluster.config.path)]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as other:
        try:
            async with StatusPoller(cluster.config) as observer:
                with trio.fail_after(100):
                    while (await observer.look()).result_for("n2").view is None:
                        await trio.sleep(0.1)
            assert not cluster.is_running("n2")
            await cluster.stop()
            assert other.poll() is None
        finally:
            other.terminate()
        assert other.wait(timeout=100) == 0


@pytest.mark.integration
async def test_no_node_outlives_a_parent_that_was_killed(tmp_path):
    cluster = LocalCluster.temporary(tmp_path, instruments=[])
    program = (
        "import trio, sys\n"
        "from pathlib import Path\n"
        "from node.host.config.loader import load_config\n"
        "from node.ops.local.cluster import LocalCluster\n"
        "async def main():\n"
        "    async with LocalCluster(load_config(Path(sys.argv[1]), {})) as cluster:\n"
        "        await cluster.wait_until_ready()\n"
        "        cluster.pause('n3')\n"
        "        print(*(cluster.pid(n) for n in ('n1', 'n2', 'n3')), flush=True)\n"
        "        await trio.sleep_forever()\n"
        "trio.run(main)\n"
    )
    parent = subprocess.Popen([sys.executable, "-c", program, str(cluster.config.path)], stdout=subprocess.PIPE)
    assert parent.stdout is not None
    pids = [int(pid) for pid in (await trio.to_thread.run_sync(parent.stdout.readline)).split()]
    try:
        assert len(pids) == 3
        assert all(alive(pid) for pid in pids)
        parent.kill()
        parent.wait()
        parent.stdout.close()
        await gone(pids)
    finally:
        for pid in filter(alive, pids):
            os.kill(pid, signal.SIGKILL)


def test_describe_exit_formats_statuses_and_signals():
    assert describe_exit(1) == "exit status 1"
    assert describe_exit(-9) == "signal SIGKILL"
    assert describe_exit(None) == "no exit status"


# --- qaexchange up --------------------------------------------------------------------------------------------------


@pytest.mark.integration
def test_up_shows_the_cluster_and_stops_cleanly(tmp_path):
    """Uses real process startup, unlike the other tests, whose `qaexchange` is forked."""
    config = LocalCluster.temporary(tmp_path).config
    command = [sys.executable, "-m", "node", "up", "--plain", "--no-demo", "--once", "--config", str(config.path)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(
        r"^\d\d:\d\d:\d\dZ n1 \w+ term=\d+ commit=\d+ applied=\d+ hash=[0-9a-f]{12}", done.stdout, re.MULTILINE
    )
    assert done.stdout.endswith("Stopped.\n")
    assert done.stderr == ""


@pytest.mark.integration
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=["SIGINT", "SIGTERM"])
async def test_up_exits_with_0_on_a_signal_and_stops_its_nodes(tmp_path, number, qaexchange):
    cluster = LocalCluster.temporary(tmp_path)
    command = [qaexchange, "up", "--plain", "--no-demo", "--config", str(cluster.config.path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as up:
        assert up.stdout is not None
        while " term=" not in (line := await trio.to_thread.run_sync(up.stdout.readline)):
            assert line, "up ended by itself"
        up.send_signal(number)
        rest = await trio.to_thread.run_sync(up.stdout.read)
    assert up.returncode == 0
    assert rest.endswith("Stopped.\n")
    async with StatusPoller(cluster.config) as observer:
        assert {sighting.problem for sighting in (await observer.look()).results} == {"not running"}


@pytest.mark.integration
async def test_a_second_up_is_refused_while_the_first_still_starts(tmp_path, qaexchange):
    config = LocalCluster.temporary(tmp_path, nodes=1).config
    command = [qaexchange, "up", "--plain", "--no-demo", "--config", str(config.path)]
    async with trio.open_nursery() as nursery:
        first = await nursery.start(partial(trio.run_process, command, stdout=subprocess.PIPE, check=False))
        assert (await first.stdout.receive_some()).startswith(b"Starting")
        second = await trio.run_process([*command, "--once"], capture_stderr=True, check=False)
        first.terminate()
    assert second.returncode == 1 and b"another `qaexchange up` is running on" in second.stderr


@pytest.mark.integration
async def test_up_creates_missing_secrets(tmp_path, qaexchange):
    config = LocalCluster.temporary(tmp_path, nodes=1).config
    shutil.rmtree(config.secrets_dir)
    command = [qaexchange, "up", "--plain", "--no-demo", "--once", "--config", str(config.path)]
    done = await trio.run_process(command, capture_stdout=True)
    assert re.search(rb"Administrator: admin   password: \S+\n", done.stdout)
    assert done.stdout.startswith(b"Administrator") and b"ertificate" not in done.stdout


@pytest.mark.integration
async def test_up_creates_missing_certificates_and_keeps_other_secrets(tmp_path, qaexchange):
    config = LocalCluster.temporary(tmp_path, nodes=1).config
    shutil.rmtree(config.tls_dir)
    kept = {path: path.read_bytes() for path in config.secrets_dir.iterdir()}
    command = [qaexchange, "up", "--plain", "--no-demo", "--once", "--config", str(config.path)]
    done = await trio.run_process(command, capture_stdout=True)
    assert b"Certificates for the peer connections of n1" in done.stdout
    assert b"password" not in done.stdout
    assert {path: path.read_bytes() for path in kept} == kept


@pytest.mark.integration
async def test_node_rejoins_after_a_restart_with_a_renewed_certificate(tmp_path):
    async with LocalCluster.temporary(tmp_path) as cluster:
        await cluster.wait_until_ready()
        certificates.issue(cluster.config, "n2")
        await cluster.restart("n2")
        overview = await cluster.wait_until_ready()
        assert {view.certificate_days_left for view in overview.views} <= {729, 730}


@pytest.mark.integration
async def test_up_shows_a_killed_node_as_down_until_it_returns(tmp_path, qaexchange):
    config = LocalCluster.temporary(tmp_path, demo={"history_days": 0}).config
    command = [qaexchange, "up", "--plain", "--config", str(config.path)]
    serve = [qaexchange, "serve", "--node", "n2", "--config", str(config.path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as up:
        assert up.stdout is not None

        async def read_until(pattern: str) -> str:
            with trio.fail_after(100):
                while not re.search(pattern, line := await trio.to_thread.run_sync(up.stdout.readline)):
                    assert line, "up ended by itself"
            return line

        await read_until(r"; demo traders: 4 trading, .* [1-9]\d* acknowledged")
        os.kill(process_of("n2", config.path), signal.SIGKILL)
        way_back = await read_until(r"^n2 exited with signal SIGKILL; ")
        assert way_back.endswith(f"serve --node n2 --config {config.path}\n")
        await read_until(r"; n2 down \(not running\); ")
        with subprocess.Popen(serve, stderr=subprocess.DEVNULL) as other:
            await read_until(r"; n2 (follower|leader) term=")
            up.send_signal(signal.SIGINT)
            rest = await trio.to_thread.run_sync(up.stdout.read)
            assert other.poll() is None
            other.terminate()
    assert up.returncode == 0
    assert "n2 was started by a separate `qaexchange serve` and is still running." in rest


def process_of(node: str, config: Path) -> int:
    """Return the pid of a node of this cluster."""
    wanted = f"serve --node {node} --config {config}".encode()
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if wanted in (path / "cmdline").read_bytes().replace(b"\0", b" "):
                return int(path.name)
    raise AssertionError(f"no process runs {node}")
