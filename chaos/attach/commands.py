"""Runs the user's commands that cause and heal a fault.

The commands get names and addresses only as environment variables. Each runs in a session of its own, so that Ctrl-C
does not reach it. The shell that will heal is started before the fault, and waits on a pipe. It proceeds when it is
told to, or when the pipe closes because this process was killed.
"""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from chaos.attach.file import CommandFault
from chaos.records import directory
from node.host.config.loader import ClusterConfig
from node.host.runtime.plain_text import plain
from node.ops.local.cluster import describe_exit

HEAL_ATTEMPTS: Final = 3
HEAL_PAUSE_S: Final = 2.0
GRACE_S: Final = 5.0  # for an interrupted `run` to end by itself, so that its remote part does not follow the heal
TAIL_BYTES: Final = 300
# The outer shell keeps its standard input, the pipe, open until the command has ended.
_AT_ONCE: Final = '/bin/sh -euc -- "$1" < /dev/null; exit "$?"'
_WHEN_TOLD: Final = f"read -r _; {_AT_ONCE}"


def variables(config: ClusterConfig, name: str) -> dict[str, str]:
    """Return the environment variables that tell a command which node to hit."""
    node = config.node(name)
    raft_ports = {address.port for member in config.nodes for address in (member.raft, member.raft_bind)}
    return {
        "CHAOS_CLUSTER": config.id,
        "CHAOS_NODE": node.name,
        "CHAOS_HOST": node.api.host,
        "CHAOS_API_PORT": str(node.api.port),
        "CHAOS_RAFT_HOST": node.raft.host,
        "CHAOS_RAFT_PORT": str(node.raft.port),
        "CHAOS_RAFT_PORTS": ",".join(map(str, sorted(raft_ports))),
    }


def save_heal_script(path: Path, fault: CommandFault, targets: Sequence[Mapping[str, str]]) -> None:
    """Write a script that runs a fault's heal with each node's variables, even if it fails for one. Raises OSError."""
    lines = [
        f"# Heals the fault {fault.name!r}. This file is deleted once the nodes have recovered.",
        "# If `qaexchange status` still shows a problem after you have run it, undo this command by hand:",
        *(f"#   {line}" for line in fault.run.splitlines()),
        f"cd {shlex.quote(str(Path.cwd()))} || exit",
        f"heal={shlex.quote(fault.heal)}",
        "status=0",
    ]
    for values in targets:
        assignments = " ".join(f"{name}={shlex.quote(value)}" for name, value in values.items())
        lines.append(f'{assignments} /bin/sh -euc -- "$heal" || status=$?')
    path.write_text("\n".join([*lines, 'exit "$status"', ""]), "utf-8")


async def on_all(steps: Sequence[Callable[[], Awaitable[str]]]) -> str:
    """Run a fault's command for all of its nodes at once. Return the first problem, or an empty string."""
    problems = []

    async def take(step: Callable[[], Awaitable[str]]) -> None:
        problems.append(await step())

    async with trio.open_nursery() as nursery:
        for step in steps:
            nursery.start_soon(take, step)
    return next(filter(None, problems), "")


class Commands:
    """The two commands of one fault, for one node. Once `prepare` has returned, the caller must call `heal`."""

    def __init__(self, fault: CommandFault, values: Mapping[str, str], to: Path) -> None:
        self._fault = fault
        self._values = values
        self._output = to / directory.COMMAND_OUTPUT
        self._healer: subprocess.Popen[bytes] | None = None

    def prepare(self) -> None:
        """Start the shell that will run the heal. Raises OSError."""
        self._healer = self._start(_WHEN_TOLD, self._fault.heal, subprocess.PIPE)

    async def run(self) -> str:
        """Cause the fault. Return why the command failed, or an empty string."""
        assert self._healer is not None and self._healer.stdin is not None
        offset = self._begin_output("run")
        process = self._start(_AT_ONCE, self._fault.run, self._healer.stdin.fileno())
        try:
            return await self._result(process, offset)
        finally:
            with trio.move_on_after(GRACE_S, shield=True):
                await _exit_of(process)
            _kill(process)

    async def heal(self) -> str:
        """Heal the fault, even if the task is cancelled. Return why the last attempt failed, or an empty string."""
        with trio.CancelScope(shield=True):
            problem = await self._try_to_heal()
            for _ in range(HEAL_ATTEMPTS - 1):
                if problem:
                    await trio.sleep(HEAL_PAUSE_S)
                    problem = await self._try_to_heal()
        return problem

    async def _try_to_heal(self) -> str:
        offset = self._begin_output("heal")
        healer, self._healer = self._healer, None
        try:
            healer = healer or self._start(_WHEN_TOLD, self._fault.heal, subprocess.PIPE)
            assert healer.stdin is not None
            with healer.stdin:
                healer.stdin.write(b"\n")
        except OSError as error:
            return f"could not start: {error}"
        return await self._result(healer, offset)

    def _start(self, wrapper: str, command: str, stdin: int) -> subprocess.Popen[bytes]:
        with self._output.open("ab") as output:
            return subprocess.Popen(  # noqa: S603 (the user's own command)
                ["/bin/sh", "-c", wrapper, "sh", command],
                stdin=stdin,
                stdout=output,
                stderr=output,
                env={**os.environ, **self._values},
                start_new_session=True,
            )

    async def _result(self, process: subprocess.Popen[bytes], offset: int) -> str:
        with trio.move_on_after(self._fault.timeout):
            await _exit_of(process)
        if process.returncode == 0:
            return ""
        if process.returncode is None:
            _kill(process)
            problem = f"did not end within timeout = {self._fault.timeout:g}"
        else:
            problem = f"ended with {describe_exit(process.returncode)}"
        tail = self._tail(offset)
        return f"{problem} ({tail})" if tail else problem

    def _begin_output(self, what: str) -> int:
        """Write a heading, and return where the command's output will begin. A full disk must not stop a heal."""
        with suppress(OSError), self._output.open("ab") as output:
            output.write(f"--- {what}: {self._fault.name}, on {self._values['CHAOS_NODE']}\n".encode())
            return output.tell()
        return 0

    def _tail(self, offset: int) -> str:
        with suppress(OSError), self._output.open("rb") as output:
            output.seek(max(offset, output.seek(0, os.SEEK_END) - TAIL_BYTES))
            return plain(" ".join(output.read(TAIL_BYTES).decode(errors="replace").split()))
        return ""


async def _exit_of(process: subprocess.Popen[bytes]) -> None:
    while process.poll() is None:  # noqa: ASYNC110 (trio's own start of a process can be cancelled halfway)
        await trio.sleep(0.02)


def _kill(process: subprocess.Popen[bytes]) -> None:
    """Kill a command that is still running, with its children."""
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
