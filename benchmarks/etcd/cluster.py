"""Three etcd nodes, and a small client for their JSON gateway.

etcd syncs its log and uses our timeouts (`consensus.config`): 40 ms heartbeats and 300 to 600 ms elections.
"""

from __future__ import annotations

import base64
import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import fields
from pathlib import Path
from typing import Any

import trio

from consensus.config import ReplicaConfig
from node.ops.local.ports import free_ports

NAMES = ("e1", "e2", "e3")
HOW_TO_INSTALL = "apt-get install etcd-server (Debian), or put the etcd binary on PATH"
_VALUE = base64.b64encode(bytes(100)).decode()
_OURS = {field.name: field.default for field in fields(ReplicaConfig)}


def found() -> str | None:
    """Return the path of etcd, or None if it is not installed."""
    return shutil.which("etcd")


class EtcdProcesses:
    """Three etcd processes in `directory`, on free ports. `client_ports` maps their names to ports."""

    def __init__(self, directory: Path, election_ms: int | None = None) -> None:
        ports = free_ports(2 * len(NAMES))
        self.client_ports = dict(zip(NAMES, ports[::2], strict=True))
        self.peer_ports = dict(zip(NAMES, ports[1::2], strict=True))
        self.advertised_ports = self.peer_ports  # replace it to put proxies between the nodes
        self._directory = directory
        self._election_ms = election_ms
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str) -> None:
        """Start a node, reusing its data if it has any."""
        program = found()
        assert program is not None
        client = f"http://127.0.0.1:{self.client_ports[name]}"
        peer_urls = {peer: f"http://127.0.0.1:{port}" for peer, port in self.advertised_ports.items()}
        options = {
            "name": name,
            "data-dir": str(self._directory / name),
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": f"http://127.0.0.1:{self.peer_ports[name]}",
            "initial-advertise-peer-urls": peer_urls[name],
            "initial-cluster": ",".join(f"{peer}={url}" for peer, url in peer_urls.items()),
            "heartbeat-interval": str(_OURS["heartbeat_ms"]),
            # etcd waits between one and two times this
            "election-timeout": str(self._election_ms or _OURS["election_min_ms"]),
            "logger": "zap",
            "log-level": "error",
        }
        command = [program, *(f"--{option}={value}" for option, value in options.items())]
        self._processes[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self._processes.values()]

    def pid(self, name: str) -> int:
        return self._processes[name].pid

    def kill(self, name: str) -> None:
        process = self._processes.pop(name)
        process.kill()
        process.wait()

    def stop(self) -> None:
        for name in tuple(self._processes):
            self.kill(name)


@contextmanager
def processes(directory: Path, election_ms: int | None = None) -> Iterator[EtcdProcesses]:
    directory.mkdir(parents=True, exist_ok=True)
    nodes = EtcdProcesses(directory, election_ms)
    try:
        for name in NAMES:
            nodes.start(name)
        yield nodes
    finally:
        nodes.stop()


class Connection:
    """One HTTP/1.1 connection that stays open; one request at a time."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._stream: trio.SocketStream | None = None

    async def post(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """Post a request and return the JSON response. Raises OSError or trio.BrokenResourceError on failure."""
        data = json.dumps(body).encode()
        if self._stream is None:
            self._stream = await trio.open_tcp_stream("127.0.0.1", self._port)
        head = f"POST /v3/{path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(data)}\r\n\r\n"
        await self._stream.send_all(head.encode() + data)
        received = b""
        while b"\r\n\r\n" not in received:
            received += await self._more()
        header, _, content = received.partition(b"\r\n\r\n")
        status, *lines = header.split(b"\r\n")
        fields = {name.lower(): value.strip() for name, _, value in (line.partition(b":") for line in lines)}
        if b"content-length" not in fields:  # the gateway sends long answers, and some errors, in chunks
            while not content.endswith(b"0\r\n\r\n"):
                content += await self._more()
            content = b"".join(content.split(b"\r\n")[1::2])
        else:
            while len(content) < int(fields[b"content-length"]):
                content += await self._more()
        if b" 200 " not in status + b" ":
            raise OSError(f"{path}: {status.decode()} {content[:200].decode(errors='replace')}")
        answer: dict[str, Any] = json.loads(content)
        return answer

    async def _more(self) -> bytes:
        assert self._stream is not None
        piece = await self._stream.receive_some()
        if not piece:
            raise trio.BrokenResourceError("etcd closed the connection")
        return bytes(piece)

    async def close(self) -> None:
        if self._stream is not None:
            await self._stream.aclose()
            self._stream = None


async def leader(nodes: EtcdProcesses) -> str | None:
    """Return the name of the node that reports itself as leader."""
    for name, port in nodes.client_ports.items():
        connection = Connection(port)
        try:
            with trio.fail_after(1.0):
                status = await connection.post("maintenance/status", {})
        except OSError, trio.BrokenResourceError, trio.TooSlowError:
            continue
        finally:
            await connection.close()
        if status.get("leader", "0") == status["header"]["member_id"]:
            return name
    return None


async def caught_up(nodes: EtcdProcesses, name: str) -> None:
    """Wait until a node serves a linearizable read."""
    while True:
        connection = Connection(nodes.client_ports[name])
        try:
            with trio.fail_after(2):  # a read during an election can be lost
                await connection.post("kv/range", {"key": put(0)["key"], "count_only": True})
            return
        except OSError, trio.BrokenResourceError, trio.TooSlowError:
            await trio.sleep(0.05)
        finally:
            await connection.close()


def put(number: int) -> dict[str, str]:
    return {"key": base64.b64encode(b"%016d" % number).decode(), "value": _VALUE}
