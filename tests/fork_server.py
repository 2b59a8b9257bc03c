"""Fork servers that start test processes with the exchange or polars already imported.

Imports cost a second of CPU for each node and each query process, and a test run starts hundreds. Special cases, such
as another Python or an earlier release, start normally. CLI commands are also forked (`tests.cli_server`).

Each node name has its own fork server, so that the nodes of a cluster have different hash seeds. Otherwise, tests could
not detect state that depends on set iteration order.
"""

from __future__ import annotations

import ctypes
import gc
import importlib
import io
import json
import os
import pkgutil
import runpy
import select
import signal
import socket
import subprocess
import sys
import threading
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import IO, Any, Final

import bcrypt
import trio

from node.host.native import loader as native_loader

if __name__ == "__main__":
    native_loader.use()  # as the CLI does, before the first import of a compiled module

from api.base.ports import QueryLimits
from api.base.settings import PASSWORD_COST_MIN
from node.history import query_pool
from node.ops.local import cluster as local_cluster
from node.ops.local.cluster import start_process

# The second line of each list has lazily imported modules that most processes end up needing.
NODE: Final = (
    "node.server.app", "node.cli.operations.serve", "chaos.lab.node_control",
    "api.server.http_servers.hypercorn_server", "httpcore", "cryptography.hazmat.backends.openssl.backend",
)  # fmt: skip
COMMAND: Final = (
    "node.cli.*", "chaos.cli", "node.ops.replay",
    "typer._adapters", "httpcore", "cryptography.hazmat.backends.openssl.backend",
)  # fmt: skip
# safe to fork: polars starts threads only on first use
WORKER: Final = ("storage.parquet", "storage.queries.query", "storage.engine.tables")
start_worker: Final = query_pool.QueryProcess.start
RECORD_BYTES: Final = 100_000  # maximum request size; most of it is the environment
STARTS: Final = ("-P", "-m")  # arguments between the interpreter and the module name
UNBUFFERED: Final = "PYTHONUNBUFFERED"
LIBC: Final = ctypes.CDLL(None, use_errno=True)
NAMESPACES: Final = ("net", "mnt")  # namespaces that a fork can enter as root
TITLE_BYTES: Final = 4_000  # space reserved for the process title in `ps`


class Child:
    """A forked process, with the subset of `subprocess.Popen` that `node.ops.local.cluster` uses."""

    def __init__(self, parent: ForkServer, pid: int, stdin: Any) -> None:
        self.pid = pid
        self.stdin = stdin
        self.returncode: int | None = None
        self._parent = parent

    def poll(self) -> int | None:
        return self._ended(os.WNOHANG)

    def wait(self) -> int | None:
        return self._ended(0)

    def send_signal(self, number: signal.Signals) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)  # not reaped yet, so the pid cannot have been reused

    def _ended(self, options: int) -> int | None:
        if self.returncode is None:
            self.returncode = self._parent.ask({"pid": self.pid, "options": options})
        return self.returncode


class Worker(Child):
    """A forked query process, with the subset of `trio.Process` that `node.history.query_pool` uses."""

    def __init__(self, parent: ForkServer, pid: int, question: int, answer: int, errors: int) -> None:
        super().__init__(parent, pid, trio.lowlevel.FdStream(question))
        self.stdout = trio.lowlevel.FdStream(answer)
        self.stderr = trio.lowlevel.FdStream(errors)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    async def wait(self) -> int | None:  # type: ignore[override]
        return super().wait()  # it has already been killed


class ForkServer:
    """Handle to the fork server for one node name, or for all query processes. It exits with this process."""

    def __init__(self, modules: Sequence[str], ancestor: Path | None = None) -> None:
        """Connect to the shared fork server at `ancestor` if it exists (`tests.shared_fork_servers`), or start one."""
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        if ancestor is not None and ancestor.exists():
            self._channel = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            self._channel.connect(str(ancestor))
            return
        self._channel, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            number = theirs.fileno()
            self._process = subprocess.Popen(
                [sys.executable, "-P", __file__, *arguments(number, modules)],
                pass_fds=[number],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                process_group=0,  # Ctrl-C goes only to pytest, which then stops this process
            )

    def fork(
        self,
        words: Sequence[str],
        environ: Mapping[str, str],
        standard: Sequence[int],
        *,
        beside: str = "thread-self",
        **more: object,
    ) -> int:
        """Fork a process that runs the module and arguments in `words`, and return its pid.

        `standard` holds its standard streams. It joins the network and mount namespaces of process `beside`. `more` may
        set `directory`, `umask`, `ignored` (signals), `title` (for `ps`) and `program` (run the CLI instead of a
        module).
        """
        request = {"words": words, "environ": dict(environ), "directory": str(Path.cwd()), **more}
        with ExitStack() as opened:
            spaces = [opened.enter_context(Path(f"/proc/{beside}/ns/{name}").open("rb")) for name in NAMESPACES]
            number: int = self.ask(request, [*standard, *(space.fileno() for space in spaces)])
        return number

    def ask(self, request: Mapping[str, Any], descriptors: Sequence[int] = ()) -> Any:
        with self._lock:
            socket.send_fds(self._channel, [json.dumps(request).encode()], descriptors)
            answer = self._channel.recv(RECORD_BYTES)
        assert answer, "the fork server has exited; see its standard error"
        return json.loads(answer)

    def close(self) -> None:
        with self._channel:
            self._channel.shutdown(socket.SHUT_WR)
            # end of file means that the server and its children have exited
            assert not self._channel.recv(1), "unexpected response from the fork server"
        if self._process is not None:
            self._process.wait()


class ForkServerPool:
    """Forking replacements for `node.ops.local.cluster.start_process` and `query_pool.QueryProcess.start`."""

    def __init__(self, ancestors: Path | None = None) -> None:
        """`ancestors` is the socket directory of the shared fork servers, when running under xdist."""
        self._ancestors = ancestors
        self._ordinary = _startup_settings(os.environ)
        self._parents: dict[str, ForkServer] = {}
        self._lock = threading.Lock()

    def parent(self, name: str, modules: Sequence[str]) -> ForkServer:
        with self._lock:
            if name not in self._parents:
                self._parents[name] = ForkServer(modules, self._ancestors and self._ancestors / name)
            return self._parents[name]

    def can_fork(self, environ: Mapping[str, str], process: str = "thread-self") -> bool:
        """Return True if a fork is equivalent to a process that `process` would start with this environment."""
        return _startup_settings(environ, process) == self._ordinary

    def start(self, command: Sequence[str], output: IO[bytes], environ: Mapping[str, str]) -> Any:
        interpreter, *rest = command
        if interpreter != sys.executable or not self.can_fork(environ):
            return start_process(command, output, environ)
        parent = self.parent(command[command.index("--node") + 1], NODE)
        theirs, ours = os.pipe()
        standard = (theirs, output.fileno(), output.fileno())
        pid = parent.fork(rest[len(STARTS) :], environ, standard, title=command)
        os.close(theirs)
        return Child(parent, pid, os.fdopen(ours, "wb"))

    async def start_worker(self, limits: QueryLimits) -> query_pool.QueryProcess:
        parent = self.parent("worker", WORKER)
        (asked, question), (answer, told) = os.pipe(), os.pipe()
        errors, complained = os.pipe()
        words = ["storage.queries.worker", str(limits.memory_bytes)]
        environ = os.environ | query_pool.worker_environment(limits)
        # Use a thread: the first call imports polars, and in-process exchanges must keep running meanwhile.
        pid = await trio.to_thread.run_sync(parent.fork, words, environ, (asked, told, complained))
        for descriptor in (asked, told, complained):
            os.close(descriptor)
        worker: Any = Worker(parent, pid, question, answer, errors)
        return query_pool.QueryProcess(worker)

    def close(self) -> None:
        for parent in self._parents.values():
            parent.close()


def arguments(number: int, modules: Sequence[str]) -> list[str]:
    """Return the fork server's arguments: its socket, the modules to import, and padding for the process title."""
    return [str(number), *modules, " " * TITLE_BYTES]


def _startup_settings(environ: Mapping[str, str], process: str = "thread-self") -> dict[str, str]:
    """Return the settings that are fixed at process start: namespaces, and interpreter and loader variables."""
    found = {name: value for name, value in environ.items() if name.startswith(("PYTHON", "LD_"))}
    found.pop(UNBUFFERED, None)  # `_open_streams` applies this one after the fork
    with suppress(FileNotFoundError):  # it has already been killed
        kept = ("user", "pid") if os.geteuid() == 0 else ("user", "pid", *NAMESPACES)
        found |= {name: str(Path(f"/proc/{process}/ns/{name}").readlink()) for name in kept}
    return found


def quick_salt(cost: int, *, ordinary: Callable[[int], bytes] = bcrypt.gensalt) -> bytes:
    """Replace `bcrypt.gensalt` to hash test passwords at bcrypt's minimum cost, which `cluster.toml` does not allow."""
    return ordinary(4 if cost >= PASSWORD_COST_MIN else cost)


def _accept_workers(listener: socket.socket) -> socket.socket:
    """Fork a server for each xdist worker that connects, until the run ends. Returns the connection in each fork."""
    while 0 not in select.select([0, listener], [], [])[0]:
        channel, _ = listener.accept()
        if os.fork() == 0:
            listener.close()
            return channel
        channel.close()
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:  # reap them, so that their CPU time counts toward the test run
            pass
    os._exit(0)


def _serve(channel: socket.socket) -> dict[str, Any]:
    """Serve fork and wait requests. Returns the request in each forked child."""
    children: set[int] = set()
    while True:
        data, descriptors, _, _ = socket.recv_fds(channel, RECORD_BYTES, 3 + len(NAMESPACES))
        if not data:  # pytest has exited or was killed
            for pid in children:
                os.kill(pid, signal.SIGKILL)
            os._exit(0)
        request: dict[str, Any] = json.loads(data)
        if "pid" in request:
            pid, status = os.waitpid(request["pid"], request["options"])
            answer = os.waitstatus_to_exitcode(status) if pid else None
            children.discard(pid)
        else:
            answer = os.fork()
            if answer == 0:
                channel.close()
                _set_up_child(request, descriptors)
                return request
            children.add(answer)
            for descriptor in descriptors:
                os.close(descriptor)
        channel.send(json.dumps(answer).encode())


def _set_up_child(request: Mapping[str, Any], descriptors: Sequence[int]) -> None:
    """Set up a forked child's streams, namespaces, environment, directory and signals like a new program's."""
    os.setpgid(0, 0)
    for target, source in enumerate(descriptors[:3]):
        os.dup2(source, target)
    for name, space in zip(NAMESPACES, descriptors[3:], strict=True):
        if Path(f"/proc/self/fd/{space}").readlink() != Path(f"/proc/self/ns/{name}").readlink():
            assert LIBC.setns(space, 0) == 0, os.strerror(ctypes.get_errno())
    for descriptor in descriptors:
        os.close(descriptor)
    os.environ.clear()
    os.environ.update(request["environ"])
    _open_streams()
    os.chdir(request["directory"])
    if "umask" in request:
        os.umask(request["umask"])
    for number in request.get("ignored", ()):
        signal.signal(number, signal.SIG_IGN)
    if "title" in request:
        _set_title(request["title"])
        sys.orig_argv = list(request["title"])  # a node may execute its command line again


def _open_streams() -> None:
    """Recreate the standard streams as the interpreter does at startup, since they cache properties like
    seekability.
    """
    unbuffered = bool(os.environ.get(UNBUFFERED))
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        old = getattr(sys, name)
        buffering = 0 if unbuffered and number else -1
        data = open(number, "wb" if number else "rb", buffering, closefd=False)  # noqa: SIM115 (it stays open)
        new = io.TextIOWrapper(
            data, old.encoding, old.errors, line_buffering=name == "stderr", write_through=unbuffered
        )
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)


def _set_title(words: Sequence[str]) -> None:
    """Overwrite this process's argument memory, which `ps` and `pgrep -f` read."""
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    begin, end = map(int, fields[45:47])
    text = b"".join(os.fsencode(word) + b"\0" for word in words)
    assert len(text) <= end - begin, "TITLE_BYTES is too small"
    ctypes.memmove(begin, text.ljust(end - begin, b"\0"), end - begin)


def _import(name: str) -> None:
    package = name.removesuffix(".*")
    module = importlib.import_module(package)
    if package != name:
        for found in pkgutil.walk_packages(module.__path__, f"{package}."):
            importlib.import_module(found.name)


def _start_node(program: str, command: Sequence[str], output: IO[bytes], environ: Mapping[str, str]) -> Any:
    """Replace `node.ops.local.cluster.start_process` inside a CLI command, to start nodes through the launcher."""
    return start_process([program, *command[len(STARTS) + 2 :]], output, environ)


def main() -> None:
    for name in sys.argv[2:-1]:
        _import(name)
    if "node.server.app" in sys.modules:
        from node.host.config import default as config_default
        from node.host.config import loader as config_loader

        config_loader.load_config(config_default.path(), {})  # caches the product table and msgspec's type info
    bcrypt.gensalt = quick_salt
    gc.collect()
    gc.freeze()  # frozen objects are never scanned, so their pages stay shared
    channel = socket.socket(fileno=int(sys.argv[1]))
    if channel.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        channel = _accept_workers(channel)
    request = _serve(channel)
    words: list[str] = request["words"]
    if program := request.get("program"):
        from node import cli

        sys.argv = [program, *words]
        if words[0] == "up":  # other commands restart nodes and need their real pids
            local_cluster.start_process = partial(_start_node, program)
        raise SystemExit(cli.main())
    sys.argv = words
    runpy.run_module(words[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning, __name__)
    main()
