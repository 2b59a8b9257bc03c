"""Runs the command line as a user does, in a folder of its own."""

import os
import re
import signal
import subprocess
import sys
import time
from contextlib import contextmanager, suppress

import psutil

from api.base.settings import PASSWORD_COST_MIN
from node.host.config import default
from node.host.config.loader import tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import loopback_nodes
from qaexchange import SyncClient

WAIT_S = 300  # under Wine on a busy machine, one process takes a minute to start
COMMAND = (sys.executable, "-P", "-m", "node")
# On Windows, Ctrl-C goes to a whole console, and only a process of that console can send it.
PRESS_CTRL_C = """
import ctypes, signal, sys
kernel = ctypes.windll.kernel32
kernel.FreeConsole()
assert kernel.AttachConsole(int(sys.argv[1])), ctypes.WinError()
assert kernel.SetConsoleCtrlHandler(None, True), ctypes.WinError()
assert kernel.GenerateConsoleCtrlEvent(signal.CTRL_C_EVENT, 0), ctypes.WinError()
"""


def wait_until(condition, explain=str):
    deadline = time.monotonic() + WAIT_S
    while not (result := condition()):
        assert time.monotonic() < deadline, explain()
        time.sleep(0.1)
    return result


def is_alive(process):
    try:
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


class Folder:
    """A folder with the shipped cluster.toml, on free ports, with one product and patient elections."""

    def __init__(self, path, nodes, **changes):
        self.path = path / "我的 exchange"
        self.path.mkdir()
        self.environ = os.environ | {"XDG_STATE_HOME": str(path / "state"), "XDG_CACHE_HOME": str(path / "cache")}
        tables = tables_of(default.path())
        del tables["products"]
        tables["contracts"] = [table for table in tables["contracts"] if table["product"] == "cu"]
        tables["nodes"] = loopback_nodes(nodes, fix=True)
        tables["api"]["password_cost"] = PASSWORD_COST_MIN
        tables["market"]["settle_at"] = ""
        tables.setdefault("history", {})["query_seconds"] = 120  # includes the start of the query's process
        tables["demo"]["traders"] = 1
        if nodes > 1:
            tables["raft"] |= {"heartbeat_ms": 100, "election_min_ms": 1_000, "election_max_ms": 2_000}
        tables["raft"]["submit_timeout_ms"] = 10_000
        for name, change in changes.items():
            tables[name] |= change
        (self.path / "cluster.toml").write_text(to_toml(tables), "utf-8")
        self.urls = [f"http://{node['api']}" for node in tables["nodes"]]
        self.fix_addresses = [node["fix"] for node in tables["nodes"]]

    def client(self):
        return SyncClient(self.urls, timeout_s=WAIT_S)

    def run(self, *words, token="", status=0):
        """Run a command to its end, and return its output."""
        environ = self.environ | ({"QAEXCHANGE_TOKEN": token} if token else {})
        done = subprocess.run(
            [*COMMAND, *map(str, words)], cwd=self.path, env=environ, input=b"", capture_output=True, timeout=WAIT_S
        )
        output = (done.stdout + done.stderr).decode(errors="replace")
        assert done.returncode == status, output
        return output

    @contextmanager
    def up(self, *words):
        """Start `up`, and yield it once it is ready. Whatever is left of it is killed afterwards."""
        up = Up(self, words)
        try:
            up.expect("CTP programs: ")
            yield up
        finally:
            up.kill_all()
        assert "Traceback" not in up.logs(), up.logs()


class Up:
    def __init__(self, folder, words):
        self._folder = folder
        self._output = folder.path / "up.log"
        with self._output.open("wb") as output:
            self.process = subprocess.Popen(
                [*COMMAND, "up", *map(str, words)],
                cwd=folder.path,
                env=folder.environ,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                creationflags=getattr(subprocess, "CREATE_NO_WINDOW", 0),  # a console of its own
            )
        self._parent = psutil.Process(self.process.pid)
        self._seen = {self._parent}

    def logs(self):
        paths = (self._output, *sorted(self._folder.path.rglob("node.log")))
        return "\n".join(path.read_text("utf-8", "replace") for path in paths)

    def expect(self, pattern):
        """Wait until `up` has printed something, and return the match."""

        def printed():
            has_exited = self.process.poll() is not None
            match = re.search(pattern, self._output.read_text("utf-8", "replace"))
            assert match or not has_exited, self.logs()
            return match

        return wait_until(printed, self.logs)

    def processes(self):
        """Return `up` and those of its descendants that are alive."""
        with suppress(psutil.NoSuchProcess):
            self._seen.update(self._parent.children(recursive=True))
        return [process for process in self._seen if is_alive(process)]

    def interrupt(self):
        """Press Ctrl-C."""
        self.processes()
        if sys.platform == "win32":
            command = [sys.executable, "-c", PRESS_CTRL_C, str(self.process.pid)]
            done = subprocess.run(command, input="", capture_output=True, text=True, timeout=WAIT_S)
            assert done.returncode == 0, done.stderr
        else:
            self.process.send_signal(signal.SIGINT)

    def kill_all(self):
        for process in self.processes():
            with suppress(psutil.NoSuchProcess):
                process.kill()
        self.wait()

    def wait(self):
        """Wait until no process is left, and return the exit status."""
        self.process.wait(WAIT_S)
        self.process.stdin.close()
        wait_until(lambda: not self.processes(), self.logs)
        return self.process.returncode
