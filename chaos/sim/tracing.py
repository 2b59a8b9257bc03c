"""Formats the trace of a simulated run, with one line per event, and the nodes' states when a guarantee is violated."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from consensus.log import entry
from consensus.network import wire
from consensus.network.wire import Message

if TYPE_CHECKING:
    from chaos.sim.node import SimNode
    from chaos.sim.process import Process

Trace = Callable[[str, str, str], None]  # node (`*` for all, c1 for a client), log position, event
HEADER = "seconds      node term, applied ≤ committed ≤ durable ≤ last of the log   event"
_AROUND = 2  # entries shown on each side of the violating one
_WORDS = {"response_vote": "votes", "prevote_ok": "would vote", "higher_term": "corrects", "timeout_now": "hands over"}
_LAST = 6  # entries shown per log if the violation has no index


def line(at_s: float, node: str, where: str, event: str) -> str:
    """Format one event of the simulation's trace as a line, in the columns of `HEADER`."""
    return f"{at_s:11.6f}  {node:<4} {where:<26} {event}"


def where(node: SimNode | None) -> str:
    """Format a node's term and its applied, committed, durable and last indexes."""
    if node is None:
        return "down"
    raft, journal = node.core.raft, node.journal
    return (
        f"t{raft.term} {raft.raftLastApplied} ≤ {raft.raftCommitIndex} ≤ {journal.durable_index} ≤ {journal.last_index}"
    )


def describe(frame: bytes) -> str:
    """Describe a frame sent between nodes as a Raft message, such as an append or a vote request, for the trace."""
    term, sequence, message = wire.decode(frame)
    return f"{_describe_body(message)} (term {term}{f', request {sequence}' if sequence else ''})"


def _describe_body(message: Message) -> str:
    kind = message["type"]
    if kind == "append_entries":
        entries = message["entries"]
        after = f"after {message['prevLogIdx']} of term {message['prevLogTerm']}, committed {message['commit_index']}"
        return f"append {_span(entries)} {after}" if entries else f"heartbeat {after}"
    if kind == "next_node_idx":
        index = message["next_node_idx"]
        return f"acknowledges up to {index - 1}" if message["success"] else f"refuses, asks for {index}"
    if kind in ("request_vote", "prevote"):
        what = "asks before an election" if kind == "prevote" else "asks for a vote"
        agreed = ", by transfer" if message.get("agreed") else ""
        position = f"{message['last_log_index']} of term {message['last_log_term']}"
        return f"{what} in term {message['term']}, log to {position}{agreed}"
    if kind == "report":
        round_trips_s = message["report"].round_trips_s
        return "reaches " + ", ".join(f"{name} in {seconds * 1000:.0f} ms" for name, seconds in round_trips_s.items())
    facts = " ".join(f"{key} {value}" for key, value in message.items() if key != "type")
    names = {
        "response_vote": "votes",
        "prevote_ok": "would vote",
        "higher_term": "corrects",
        "timeout_now": "hands over",
    }
    return f"{names.get(kind, kind)} {facts}".rstrip()


def _span(entries: Sequence[tuple[bytes, int, int]]) -> str:
    first, last = entries[0][1], entries[-1][1]
    terms = sorted({term for _, _, term in entries})
    return f"{first if first == last else f'{first}..{last}'} of term {', '.join(map(str, terms))}"


def evidence(processes: Iterable[Process], index: int | None) -> list[str]:
    """Describe each node's state and its log entries around `index`, one line per node, to help diagnose a
    violation.
    """
    lines = []
    for process in processes:
        node = process.node
        if node is None:
            lines.append(f"{process.name}: down{', its disk is damaged' if process.ruined else ''}")
            continue
        journal = node.journal
        around = journal.last_index - _LAST + 1 + _AROUND if index is None else index
        until = journal.last_index if index is None else index + _AROUND
        held = range(max(journal.first_index, around - _AROUND), min(journal.last_index, until) + 1)
        under = f"up to {journal.base.index} dropped; " if journal.base.index else ""
        lines.append(
            f"{process.name}: {node.core.role()}{', paused' if process.paused else ''}, {where(node)}, "
            f"digest {node.machine.digest().hex()[:12]}; {under}{' '.join(_held(journal.at(i)) for i in held)}"
        )
    return lines


def _held(item: tuple[bytes, int, int]) -> str:
    data, index, term = item
    what = f"{len(entry.decode(data).commands)} commands" if entry.is_commands(data) else "no commands"
    return f"[{index}: term {term}, {what}]"
