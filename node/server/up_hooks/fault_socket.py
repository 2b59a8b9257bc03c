"""Lets `qaexchange up` and its nodes take requests for faults (`qaexchange chaos inject`).

`node.server.up_hooks.fault_port` carries the requests, and accepts only those of the same user or of root.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final, Literal

import msgspec
import trio

from node.host.errors import LocalClusterError, OperatorError
from node.prices.playback.exchanges import PREFIX
from node.server.up_hooks import fault_port

log = logging.getLogger(__name__)

UP: Final = ""  # stands for `up` itself, in place of a node's name
SECONDS_MAX: Final = 600
TIMEOUT_S: Final = 30.0


class Request(msgspec.Struct, frozen=True):
    fault: Literal["kill", "pause", "isolate", "drop-reply"]
    node: str
    seconds: Annotated[float, msgspec.Meta(gt=0, le=SECONDS_MAX)]


class _Reply(msgspec.Struct, frozen=True):
    text: str
    is_error: bool = False


# Injects a fault, passes a description to `task_status.started`, and heals it. May raise OperatorError before that.
Handler = Callable[..., Awaitable[None]]


async def serve(data_dir: Path, owner: str, handler: Handler) -> None:
    """Take requests until cancelled. `owner` is the name of a node, or `UP`."""

    async def respond(message: bytes) -> bytes:
        try:
            request = msgspec.json.decode(message, type=Request)
            reply = _Reply(str(await nursery.start(handler, request)))
        except (OperatorError, ValueError) as error:
            reply = _Reply(str(error), is_error=True)
        return msgspec.json.encode(reply)

    async with trio.open_nursery() as nursery:
        try:
            await fault_port.serve(data_dir, owner, respond)
        except OSError as error:
            log.warning("`qaexchange chaos inject` will not work: %s", error)


def ask(data_dir: Path, request: Request) -> str:
    """Have a fault injected, and return its description. Raises LocalClusterError."""
    owner = UP if request.fault in ("kill", "pause") else request.node
    try:
        answer = _ask_running_exchange(data_dir, owner, msgspec.json.encode(request))
        reply = msgspec.json.decode(answer, type=_Reply)
    except ConnectionRefusedError, FileNotFoundError:
        raise LocalClusterError(
            f"{request.node} was not started by a `qaexchange up` that runs on {data_dir}; only such nodes take faults"
        ) from None
    except (OSError, ValueError) as error:
        raise LocalClusterError(f"cannot inject a fault into {request.node}: {error}") from None
    if reply.is_error:
        raise LocalClusterError(reply.text)
    return reply.text


def _ask_running_exchange(data_dir: Path, owner: str, message: bytes) -> bytes:
    """Ask the exchange in `data_dir`, or else that of `up --play`, which has a directory of its own there."""
    for directory in (data_dir, *sorted(data_dir.glob(f"{PREFIX}*/"))):
        with suppress(ConnectionRefusedError, FileNotFoundError):
            return fault_port.ask(directory, owner, message, TIMEOUT_S)
    raise ConnectionRefusedError
