"""Helpers that check that a rejected command leaves the whole state unchanged."""

from __future__ import annotations

from node.exchange import commands
from node.exchange.events import CommandRejected
from node.exchange.levels.frozen_texts import FROZEN_TEXTS
from node.exchange.levels.rules import SIX
from node.exchange.limits.idempotency import IdempotencyKeys
from node.exchange.limits.idempotency_eviction import KeyUsage
from node.exchange.messages import decode
from node.exchange.rejects import Reject
from node.views.messages.render import english
from tests.node.exchange.driver import Driver
from tests.node.exchange.object_graph import flattened


def refused(exchange: Driver, command: commands.Command, reject: Reject) -> str:
    """Apply a command, assert that it is rejected for this reason and changes nothing, and return the detail.

    Only the log position and the command's idempotency record may change.
    """
    has_id = getattr(command, "request_id", "") or getattr(command, "client_order_id", "")
    ignored = (IdempotencyKeys, KeyUsage) if has_id else ()
    before = flattened(exchange.machine, ignored=ignored)
    (event,) = exchange.do(command)
    assert isinstance(event, CommandRejected), event
    assert event.code == reject.code, (event, reject)
    after = flattened(exchange.machine, ignored=ignored)
    changed = {path for path in before | after if before.get(path) != after.get(path)}
    assert changed <= {".index", ".time_ns", ".real_ns", "._digest"}
    return frozen(event.detail)


def frozen(recorded: str) -> str:
    """Render a recorded message in the frozen wording of level 6, so that a test can check its values at any level."""
    message = decode(recorded)
    if message is not None and message.code in FROZEN_TEXTS:
        return SIX.words.record(message)
    return english(recorded)  # plain text, or a message that level 7 added
