"""Starts, stops and pauses child processes on each operating system.

Windows has no signals between processes. There, a child stops when its lifeline asks
(`node.host.runtime.parent_watch`).
The Python of a virtual environment is also only a launcher there, so the real process is among its descendants.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import IO, Final

STOP_REQUEST: Final = b"stop\n"  # the last input of a lifeline whose parent is still there

Process = subprocess.Popen[bytes]

if sys.platform == "win32":
    import psutil

    STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGBREAK)
    KILLED: Final = int(signal.SIGTERM)  # the exit status that psutil gives a process that it kills
    _PLAIN_WORD: Final = re.compile(r"[\w.:\\/-]+")

    def start(command: Sequence[str], output: IO[bytes], environ: Mapping[str, str]) -> Process:
        return subprocess.Popen(  # noqa: S603 (our own interpreter and module)
            command,
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            env={**environ, "PYTHONIOENCODING": "utf-8"},  # or the log would be in the system's code page
            creationflags=subprocess.CREATE_NEW_PROCESS_GROUP,
        )

    def ask_to_stop(process: Process) -> None:
        assert process.stdin is not None
        with suppress(OSError, ValueError), process.stdin as lifeline:  # it has exited, or was asked before
            lifeline.write(STOP_REQUEST)

    def kill(process: Process) -> None:
        family = _family(process)
        for member in family:
            with suppress(psutil.Error):
                member.kill()
        psutil.wait_procs(family)  # until then, they hold their ports and locks

    def pause(process: Process) -> None:
        for member in _family(process):
            with suppress(psutil.Error):
                member.suspend()

    def resume(process: Process) -> None:
        for member in _family(process):
            with suppress(psutil.Error):
                member.resume()

    def _family(process: Process) -> list[psutil.Process]:
        try:
            parent = psutil.Process(process.pid)  # `process` holds a handle, so the pid cannot have been reused
            return [parent, *parent.children(recursive=True)]
        except psutil.Error:
            return []

    def terminate_self() -> None:
        signal.raise_signal(signal.SIGTERM)  # `os.kill` would end the process without running its handler

    def take_input(descriptor: int) -> int:
        # While a thread waits for standard input, loading a library or starting a child can hang.
        own = os.dup(descriptor)
        nothing = os.open(os.devnull, os.O_RDONLY)
        os.dup2(nothing, descriptor)
        os.close(nothing)
        return own

    def shell_command(variables: Mapping[str, str], words: Sequence[str]) -> str:
        def quoted(text: str) -> str:
            return "'" + text.replace("'", "''") + "'"

        settings = [f"$env:{name}={quoted(value)};" for name, value in variables.items()]
        call = [] if _PLAIN_WORD.fullmatch(words[0]) else ["&"]
        arguments = [word if _PLAIN_WORD.fullmatch(word) else quoted(word) for word in words]
        return " ".join([*settings, *call, *arguments])

else:
    STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    KILLED: Final = -signal.SIGKILL

    def start(command: Sequence[str], output: IO[bytes], environ: Mapping[str, str]) -> Process:
        """Start a child that Ctrl-C does not reach, with a pipe as its standard input. Raises OSError."""
        return subprocess.Popen(  # noqa: S603 (our own interpreter and module)
            command, stdin=subprocess.PIPE, stdout=output, stderr=output, env=environ, process_group=0
        )

    # Popen checks that the process has not been reaped, so the pid cannot have been reused.

    def ask_to_stop(process: Process) -> None:
        process.send_signal(signal.SIGTERM)

    def kill(process: Process) -> None:
        process.send_signal(signal.SIGKILL)

    def pause(process: Process) -> None:
        process.send_signal(signal.SIGSTOP)

    def resume(process: Process) -> None:
        process.send_signal(signal.SIGCONT)

    def terminate_self() -> None:
        """Send this process SIGTERM, from any thread."""
        os.kill(os.getpid(), signal.SIGTERM)

    def take_input(descriptor: int) -> int:
        """Return a descriptor through which a thread may wait for a pipe that the process has inherited."""
        return descriptor

    def shell_command(variables: Mapping[str, str], words: Sequence[str]) -> str:
        """Return the line that runs a command with these variables in the user's shell; on Windows, PowerShell."""
        settings = [f"{name}={shlex.quote(value)}" for name, value in variables.items()]
        return " ".join([*settings, shlex.join(words)])


def stop_signals() -> list[signal.Signals]:
    """Return the signals that should stop a command. Under `nohup`, SIGHUP stays ignored."""
    return [number for number in STOP_SIGNALS if number.name != "SIGHUP" or signal.getsignal(number) != signal.SIG_IGN]
