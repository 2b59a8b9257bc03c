"""An account's recent deposits and withdrawals, stored encoded to save memory with 100,000 accounts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from node.exchange import messages
from node.exchange.events import FundsMoved
from node.exchange.funds.ledger import Account
from node.exchange.types import FUNDS_FLOWS_KEPT


class Flow(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A deposit or withdrawal, with its log index and time."""

    index: int
    time_ns: int
    moved: FundsMoved


_encoder: Final = msgspec.msgpack.Encoder()
_decoder: Final = msgspec.msgpack.Decoder(Flow)


def keep(account: Account, index: int, time_ns: int, moved: FundsMoved) -> None:
    """Record a deposit or withdrawal in an account's list of recent cash flows, evicting the oldest if the list is
    full.
    """
    account.flows.append(_encoder.encode(Flow(index, time_ns, moved)))
    if len(account.flows) > FUNDS_FLOWS_KEPT:
        account.flows.popleft()


def newest_first(account: Account) -> Iterator[Flow]:
    """Iterate over an account's last `types.FUNDS_FLOWS_KEPT` cash flows, newest first."""
    return map(_decoder.decode, reversed(account.flows))


def newest_adjustment(account: Account) -> Flow | None:
    """Return an administrator's last correction of an account's cash, if it is among the recent cash flows."""
    for flow in newest_first(account):
        remark = messages.decode(flow.moved.remark)
        if remark is not None and remark.code in ("remark_adjustment", "remark_adjustment_of"):
            return flow
    return None


def flows(account: Account) -> list[Flow]:
    """Return the recent deposits and withdrawals that an account keeps in memory, oldest first."""
    return [*newest_first(account)][::-1]
