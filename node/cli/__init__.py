"""The `qaexchange` command line.

`root` assembles the top-level commands. Each has its own module, which is imported only when the command runs.
Commands that call a running exchange are built with `subcommands`, authenticate through `credentials` and print through
`output`.

Exit status: 0 on success, 1 on failure or a failed check, 2 for an invalid configuration or command line. Expected
errors (`node.host.errors`) are printed as one line on stderr.
"""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Final

lazy from typer.completion import completion_init  # type: ignore[attr-defined]

from node.host.errors import OperatorError
from node.host.native import loader as native_loader
from node.host.runtime.plain_text import make_streams_tolerant, plain
lazy from node.cli.operations import serve, status
lazy from node.cli.options import COMPLETION_VARIABLE
lazy from node.cli.root import command as root_command
lazy from node.host.native import fallback

LINUX_ONLY: Final = frozenset(("chaos", "compile", "doctor", "reject-command", "service"))  # except `chaos inject`
# These commands only make blocking requests to a running exchange.
BLOCKING_COMMANDS: Final = frozenset(
    ("account", "announcements", "key", "limits", "login", "logout", "order", "second-factor", "session", "whoami")
)
# These only call a running exchange, so loading the compiled state machine would waste a tenth of their time.
_CLIENT_COMMANDS: Final = BLOCKING_COMMANDS | {"--version", "status", "watch"}
# httpcore imports these optional packages if they are installed, but a blocking HTTP/1.1 client uses none of them.
_UNUSED_BY_BLOCKING: Final = ("anyio", "h2", "trio")
STATUS_TIMEOUT_S: Final = 1.0
GC_THRESHOLD: Final = (
    50_000  # allocations between collections; startup allocates about 100,000 objects and little garbage
)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit status. `arguments` excludes the program name and defaults to argv."""
    words = sys.argv[1:] if arguments is None else list(arguments)
    gc.set_threshold(GC_THRESHOLD)
    if _needs_compiled_code(words):
        native_loader.use()
    # Block httpx's optional CLI module, which would import click, pygments and rich.
    sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]
    if arguments is None and words[:1] and words[0] in BLOCKING_COMMANDS:  # a caller of `main` may need them later
        for name in _UNUSED_BY_BLOCKING:
            sys.modules.setdefault(name, None)  # type: ignore[arg-type]
    make_streams_tolerant()
    if arguments is None and words[:1] in (["backup"], ["restore"]):
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that they delete their unfinished files
    try:
        return _run(words)
    except SystemExit as leaving:
        return leaving.code if isinstance(leaving.code, int) else int(leaving.code is not None)
    except KeyboardInterrupt:
        return 130
    except BaseException as error:
        expected = _only_cause(error)
        if isinstance(expected, KeyboardInterrupt):
            return 130
        if isinstance(expected, BrokenPipeError):  # the reader exited, as with `| head`
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # so that the flush at exit cannot fail
            return 1
        if not isinstance(expected, OperatorError):
            if arguments is None and _only_replays(words):
                _repeat_if_compiled_code_failed(error)
            raise
        print(f"qaexchange: {plain(str(expected))}", file=sys.stderr)  # noqa: T201
        return expected.exit_status


def _needs_compiled_code(words: Sequence[str]) -> bool:
    return bool(words) and words[0] not in _CLIENT_COMMANDS and not _plants_a_bug(words)


def _plants_a_bug(words: Sequence[str]) -> bool:
    """Return True for `chaos sim --mutation` and `--mutations`, whose patches compiled code would not see."""
    return words[:2] == ["chaos", "sim"] and any(word.startswith("--mutation") for word in words)


def _only_replays(words: Sequence[str]) -> bool:
    """Return True for a command that replays a log offline, and so is safe to repeat after it failed."""
    return (
        words[:1] in (["restore"], ["rewind"], ["verify"]) or words[:2] == ["backup", "drill"] or "--rehearse" in words
    )


def _repeat_if_compiled_code_failed(error: BaseException) -> None:
    if failure := fallback.describe(error, fatal=True):
        print(f"qaexchange: {fallback.RESTARTING}: {failure}", file=sys.stderr)  # noqa: T201
        fallback.execute_interpreted()


def _check_system(words: list[str]) -> None:
    """Raise OperatorError if the command cannot run on this operating system."""
    if sys.platform == "linux" or not words or words[0] not in LINUX_ONLY:
        return
    if words[0] == "chaos" and words[1:2] in ([], ["-h"], ["--help"], ["inject"]):
        return
    command = " ".join(words[:2]) if words[0] == "chaos" else words[0]
    if sys.platform == "win32":
        raise OperatorError(f"`{command}` needs Linux; on Windows, run it in WSL or a container")
    system = "macOS" if sys.platform == "darwin" else sys.platform
    raise OperatorError(f"`{command}` needs Linux; on {system}, run it in a container or a virtual machine")


def _check_python() -> None:
    """Raise OperatorError if this Python lacks `compression.zstd`, which is optional in CPython's build."""
    if find_spec("_zstd") is None:
        raise OperatorError(
            f"{sys.executable} was built without Zstandard, which the stored data needs; "
            "use a Python that has `compression.zstd`, such as that of `uv python install 3.15`"
        )


def _run(words: Sequence[str]) -> int:
    _check_system(list(words))
    _check_python()
    # Fast paths for `serve` and `status` as service files and health checks call them. Importing typer takes a third of
    # the startup time, and it would stay in a node's memory.
    match words:
        case ["status"] | ["status", "--json"]:
            return _status(None, words)
        case (
            ["status", "--config", config]
            | ["status", "--config", config, "--json"]
            | ["status", "--json", "--config", config]
        ) if not config.startswith("-"):
            return _status(Path(config), words)
    lifeline = words[-1:] == ["--lifeline"]
    match words[:-1] if lifeline else words:
        case ["serve", "--node", name]:
            return _serve(None, name, lifeline)
        case ["serve", "--node", name, "--config", config]:
            return _serve(Path(config), name, lifeline)
    if COMPLETION_VARIABLE in os.environ:
        completion_init()
    root_command(words[0] if words else "")(args=words, prog_name="qaexchange")
    return 0


def _serve(config: Path | None, name: str, lifeline: bool) -> int:
    return serve.run(config, name, lifeline=lifeline)


def _status(config: Path | None, words: Sequence[str]) -> int:
    return status.run(config, as_json="--json" in words, timeout_s=STATUS_TIMEOUT_S)


def _only_cause(error: BaseException) -> BaseException:
    """Unwrap exception groups that contain a single exception, such as those that trio nurseries raise."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


__all__ = ["main"]
