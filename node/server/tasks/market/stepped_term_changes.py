"""Makes a change that works in steps look like one command to its proposer (`node.exchange.contracts.term_changes`).

The outcome follows the last step. Its receipt is that step's, and its result has the events of all steps.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import msgspec

from consensus.errors import ConsensusError, OutcomeUnknown
from consensus.flow_control.group_commit import Done, Outcome
from node.exchange.admin import settlement_correction
from node.exchange.codec import decode_command
from node.exchange.commands import Command, CorrectSettlement
from node.exchange.contracts import listing, term_changes
from node.exchange.events import ChangeContinued, ChangePaused, Event


def prefixes(*kinds: type[Command]) -> tuple[bytes, ...]:
    """Return the possible first bytes of commands that have a preview: the number of their fields, and their tag."""
    return tuple(
        msgspec.msgpack.encode([kind.__struct_config__.tag, *[None] * count])[:-count]
        for kind in kinds
        for count in (len(kind.__struct_fields__), len(kind.__struct_fields__) - 1)  # with and without `previewed`
    )


_PREFIXES: Final = prefixes(*term_changes.HANDLERS)


def is_change(raw: bytes) -> bool:
    """Return True if a command may start a change that works in steps."""
    if not raw.startswith(_PREFIXES):
        return False
    command = decode_command(raw)
    if isinstance(command, CorrectSettlement):
        return settlement_correction.comes_alone(command)
    return listing.is_requested(getattr(command, "by", ""), getattr(command, "origin", ""))


def _is_paused(events: list[Event]) -> bool:
    return any(type(event) is ChangePaused for event in events)


@dataclass(frozen=True, slots=True)
class _Paused:
    done: Done
    events: list[Event]  # so far


class SteppedChanges:
    """The changes that this node has proposed, and whose proposers have no outcome yet."""

    def __init__(self) -> None:
        self.proposed = 0  # and not yet applied
        self._paused: _Paused | None = None

    @property
    def is_active(self) -> bool:
        return self.proposed > 0 or self._paused is not None

    def applied(self, done: Done, outcome: Outcome) -> None:
        """Take the outcome of a change's own command, and pass it on unless more steps follow."""
        self.proposed -= 1
        if isinstance(outcome, ConsensusError) or not _is_paused(outcome[0].result):
            done(outcome)
        else:
            self._paused = _Paused(done, list(outcome[0].result))

    def clock_applied(self, done: Done, outcome: Outcome) -> None:
        """Take the outcome of a proposal with an AdvanceClock, which may have continued the change, and pass it on."""
        if isinstance(outcome, ConsensusError):
            self.give_up()  # its events may be missing
        else:
            for receipt in outcome:
                paused = self._paused
                events = receipt.result
                if paused is None or not any(type(event) is ChangeContinued for event in events):
                    continue
                paused.events.extend(events[1:])
                if not _is_paused(events):
                    self._paused = None
                    paused.done([msgspec.structs.replace(receipt, result=paused.events)])
        done(outcome)

    def give_up(self) -> None:
        """Tell a paused change's proposer that this node cannot report its result. Any leader finishes the change."""
        paused, self._paused = self._paused, None
        if paused is not None:
            paused.done(OutcomeUnknown("the change has begun, but this node cannot report its last step"))
