"""Files, locks, sockets and processes keep the rules that the rest of the code relies on."""

import importlib
import os
import pkgutil
import random
import socket
import subprocess
import sys

import pytest
import trio

from api.access.limits import listener
from consensus.network import system as sockets
from node import cli
from node.host.errors import LocalClusterError
from node.host.native import build as native_build
from node.host.native import loader, toolchain
from node.host.runtime import log_file, processes
from node.server.up_hooks import demo_lock, fault_port, fault_socket, node_faults
from qaexchange import poller
from storage import files, system
from storage.errors import DirectoryInUse


def test_the_portable_paths_are_in_use():
    assert cli.sys.platform != "linux"
    assert not hasattr(poller.select, "epoll")
    assert not hasattr(cli.os, "fork") or sys.platform == "darwin"
    code = "from node import cli; print(cli.sys.platform)"
    child = subprocess.run([sys.executable, "-c", code], input="", capture_output=True, text=True, check=True)
    assert child.stdout.strip() == cli.sys.platform


@pytest.mark.parametrize("command", ["chaos run", "compile", "doctor", "reject-command", "service"])
def test_a_command_that_needs_linux_says_so_in_one_line(command, capsys):
    assert cli.main(command.split()) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith(f"qaexchange: `{command}` needs Linux; on ")


def test_ctp_run_says_that_it_needs_linux(capsys):
    assert cli.main(["ctp", "run", "--", "program"]) == 1
    assert capsys.readouterr().err == "qaexchange: `ctp run` needs Linux\n"


def test_a_wheel_can_be_compiled_on_macos(tmp_path, monkeypatch):
    (tmp_path / "Python.h").touch()
    monkeypatch.setattr(toolchain.shutil, "which", str)
    monkeypatch.setattr(toolchain.sysconfig, "get_path", lambda _: tmp_path)
    assert toolchain.missing_tool() == ("compiling needs Linux or macOS" if sys.platform == "win32" else "")


async def test_a_node_does_not_compile_in_the_background(monkeypatch):
    monkeypatch.delenv(loader.SWITCH, raising=False)
    monkeypatch.setattr(loader, "_why", "it is not compiled yet")
    monkeypatch.setattr(native_build, "missing_tool", str)
    with trio.fail_after(native_build.START_DELAY_S / 6):
        await native_build.run()
    assert "only on Linux" in loader.why_not()


def test_every_other_command_has_help(capsys):
    from node.cli.root import command

    for name in ("chaos", *sorted(set(command("").list_commands(None)) - cli.LINUX_ONLY)):
        assert cli.main([name, "--help"]) == 0, name
    assert cli.main(["--help"]) == 0
    assert "whoami" in capsys.readouterr().out


def test_every_other_command_can_be_imported():
    for module in pkgutil.walk_packages(cli.__path__, "node.cli."):
        if module.name.rpartition(".")[2].replace("_", "-") not in cli.LINUX_ONLY:
            importlib.import_module(module.name)


def test_a_cluster_is_set_up_and_a_client_joins(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert cli.main(["init", "--hosts", "127.0.0.1,127.0.0.2,127.0.0.3"]) == 0
    bundle = next(tmp_path.rglob("clients.tar.gz"))
    (tmp_path / "client").mkdir()
    monkeypatch.chdir("client")
    assert cli.main(["join", str(bundle)]) == 0
    assert (tmp_path / "client" / "cluster.toml").exists()


def test_a_file_reads_back_what_was_written_after_a_rename_and_a_deletion(tmp_path):
    rng = random.Random(1)
    content = b"\n\r\n\x1a" + rng.randbytes(100_000)
    file = files.AppendFile(tmp_path / "日志.new", create=True)
    file.preallocate(2 * len(content))
    while file.size < len(content):
        file.write(content[file.size : file.size + rng.randrange(5_000)])
    file.finish(file.size, b"")
    (tmp_path / "日志").write_bytes(b"older")
    file.rename(tmp_path / "日志")
    assert file.path.read_bytes() == content

    with system.open_shared(file.path) as reader:
        files.remove(file.path)
        files.replace(file.path, b"newer")
        for _ in range(100):
            offset = rng.randrange(len(content) + 5_000)
            length = rng.randrange(10_000)
            assert system.os.pread(reader.fileno(), length, offset) == content[offset : offset + length]
    file.close()
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"日志": b"newer"}


def test_a_lock_keeps_others_out_until_it_is_released(tmp_path):
    lock = files.DirectoryLock(tmp_path)
    with pytest.raises(DirectoryInUse):
        files.DirectoryLock(tmp_path)
    lock.release()
    files.DirectoryLock(tmp_path).release()

    first = system.open_for_lock(tmp_path)
    second = system.open_for_lock(tmp_path)
    system.lock(first)
    with pytest.raises(BlockingIOError):
        system.lock(second)
    system.unlock(first)
    system.lock(second)
    os.close(first)
    os.close(second)


def test_a_held_text_ends_with_its_holder_even_while_another_reader_looks(tmp_path):
    path = tmp_path / "held"
    with demo_lock.hold_file(path, "8401"):
        assert demo_lock.read_held(path) == "8401"
    with path.open("rb") as other:
        system.lock(other.fileno(), shared=True)
        assert demo_lock.read_held(path) == ""


def test_a_log_rotates_twice_while_the_parent_holds_its_first_file(tmp_path):
    path = tmp_path / "node.log"
    code = """
import os, pathlib, sys
from node.host.runtime import log_file
log_file.BYTES_MAX = 1
os.path.samestat = lambda a, b: a.st_ino == b.st_ino  # Wine forgets the device of a renamed file
for text in (b"first", b"second"):
    os.write(2, text)
    log_file.rotate_if_full(pathlib.Path(sys.argv[1]))
os.write(1, b"third")
"""
    with system.open_shared(path, "ab") as output:
        subprocess.run([sys.executable, "-c", code, path], input=b"", stdout=output, stderr=output, check=True)
    assert log_file.previous(path).read_bytes() == b"second"
    assert path.read_bytes() == b"third"


def test_a_process_may_be_asked_twice_to_stop(tmp_path):
    with (tmp_path / "log").open("wb") as output:
        process = processes.start([sys.executable, "-c", "import sys; sys.stdin.read()"], output, os.environ)
    processes.ask_to_stop(process)
    processes.ask_to_stop(process)
    process.wait(60)
    process.stdin.close()


def test_a_closed_socket_counts_as_a_broken_connection():
    closed = socket.socket()
    closed.close()
    assert sockets.is_abandoned(closed.fileno())
    with pytest.raises(OSError, match="Bad file descriptor"):
        sockets.read_socket(closed.fileno(), 1)
    with pytest.raises(OSError, match="Bad file descriptor"):
        sockets.write_socket(closed.fileno(), b"x")


@pytest.mark.parametrize(("megabytes", "survives"), [(10, True), (200, False)])
def test_a_query_process_ends_above_its_memory_limit(megabytes, survives):
    code = f"""
import time
from storage.queries import memory
memory.confine(100 * 2**20)
print("confined", flush=True)
held = b"x" * {megabytes} * 2**20
time.sleep({0.2 if survives else 60})
"""
    done = subprocess.run([sys.executable, "-c", code], input=b"", capture_output=True)
    assert (done.stdout.strip(), done.stderr.strip()) == (b"confined", b"" if survives else b"MemoryError")
    assert (done.returncode == 0) is survives


async def test_a_dropped_reply_disconnects_the_clients_of_that_port_only():
    accepted = []
    clients = []
    for _ in range(2):
        (listening,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        async with listener.PacedListener(listening) as paced:
            clients.append(await trio.open_tcp_stream(*listening.socket.getsockname()))
            accepted.append(await paced.accept())
    node_faults._disconnect([accepted[0].socket.getsockname()[1]])
    assert await clients[0].receive_some() == b""
    assert not sockets.is_abandoned(accepted[1].socket.fileno())

    await clients[1].aclose()
    await trio.lowlevel.wait_readable(accepted[1].socket)
    assert sockets.is_abandoned(accepted[1].socket.fileno())
    for stream in (clients[0], *accepted):
        await stream.aclose()


async def test_a_fault_reaches_the_running_exchange_of_up_play(tmp_path):
    async def handle(request, *, task_status):
        task_status.started("done")

    (tmp_path / "play-0123456789ab").mkdir()
    running = tmp_path / "play-ba9876543210"
    running.mkdir()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fault_socket.serve, running, fault_socket.UP, handle)
        await trio.testing.wait_all_tasks_blocked()
        request = fault_socket.Request("kill", "n1", 1)
        assert await trio.to_thread.run_sync(fault_socket.ask, tmp_path, request) == "done"
        nursery.cancel_scope.cancel()


async def test_the_fault_port_obeys_only_those_who_can_read_its_token(tmp_path):
    injected = []

    async def handle(request, *, task_status):
        injected.append(request.fault)
        task_status.started("done")

    async def ask():
        return await trio.to_thread.run_sync(fault_socket.ask, tmp_path, fault_socket.Request("kill", "n1", 1))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(fault_socket.serve, tmp_path, fault_socket.UP, handle)
        await trio.testing.wait_all_tasks_blocked()
        (path,) = (tmp_path / fault_port.DIRECTORY).iterdir()
        assert sys.platform == "win32" or not path.stat().st_mode & 0o077
        port = int(path.read_text().split()[0])
        request = b'{"fault": "pause", "node": "n1", "seconds": 1}'
        for token in [b"", bytes(fault_port.TOKEN_BYTES)] * fault_port.CLIENTS_MAX:
            async with await trio.open_tcp_stream("127.0.0.1", port) as stranger:
                await stranger.send_all(token + request)
                stranger.socket.shutdown(socket.SHUT_WR)
                assert await stranger.receive_some() == b""
        assert await ask() == "done"
        nursery.cancel_scope.cancel()
    assert injected == ["kill"]
    with pytest.raises(LocalClusterError, match="was not started by"):
        await ask()
