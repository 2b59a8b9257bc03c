"""Messages that API workers and their node no longer exchange."""

from __future__ import annotations

from api.workers.protocol import Message
from node.exchange.events import AnyEvent


class Prepared(Message, frozen=True):
    """An order that an API worker has already encoded as a command. The node must still check that the account belongs
    to the user, and that the tick size is current.
    """

    account_id: str  # must belong to the user
    instrument_id: str
    tick_units: int  # must be the instrument's current tick size
    command: bytes


class Place(Message, frozen=True, tag=8):
    """A message from an API worker to the node, with orders that the worker has already encoded as commands.

    The node responds with the orders' events (`Executed`), or with finished responses (`Replied`) to which the worker
    adds the clients' request ids.
    """

    number: int
    user_id: str
    key_id: str
    orders: list[Prepared]


class Executed(Message, frozen=True, tag=9):
    """A message from the node to an API worker with the events that each of its submitted orders produced. All of them
    come from one log entry.
    """

    number: int
    index: int
    time_ns: int
    digest: bytes
    results: list[list[AnyEvent]]
